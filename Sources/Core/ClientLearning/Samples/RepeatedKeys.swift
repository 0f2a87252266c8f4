// Tells a server list from a balancer without knowing any hash: with a list, a key that is asked
// for again arrives at the same node.
internal import Placement
internal import Primitives

/// The nodes and connections at which a sample of the keys has arrived.
struct RepeatedKeys: Sendable {
    /// A count of the keys that have been sampled repeatedly.
    struct Tally {
        /// The keys that keep to each member.
        fileprivate var steadyKeys: [NodeID: Int] = [:]
        /// The keys that keep to one member although several connections ask for them.
        private(set) var shared = 0
        /// The keys that have arrived at different members.
        private(set) var moved = 0
        /// The connections of the steady keys, by their members and tags.
        private var tags: Set<UInt64> = []

        /// The keys that keep to one member.
        var steady: Int { steadyKeys.values.reduce(0, +) }
        /// The numbers of members and of connections at which the steady keys arrive.
        var spread: (members: Int, connections: Int) { (steadyKeys.count, tags.count) }
        /// The steady keys that are not at the member that has most of them.
        var elsewhere: Int { steady - (steadyKeys.values.max() ?? 0) }

        /// The share of the keys that would seem steady if a balancer chose among these members.
        var chance: Double {
            Double(steadyKeys.values.reduce(0) { $0 + $1 * $1 }) / Double(max(1, steady * steady))
        }

        fileprivate mutating func add(_ slot: Slot) {
            guard slot.stays >= (slot.hasMoved ? RepeatedKeys.staysAfterMove : 1) else {
                if slot.hasMoved { moved += 1 }
                return
            }
            steadyKeys[slot.member, default: 0] += 1
            tags.insert(slot.member.value << 8 | UInt64(slot.connection))
            if slot.isShared { shared += 1 }
        }
    }

    fileprivate struct Slot {
        var hash: UInt64
        var member: NodeID
        /// The time of the last arrival that counted.
        var time: Instant
        var connection: UInt8
        /// The counted arrivals at `member` after the first.
        var stays: UInt8 = 0
        var hasMoved = false
        var isShared = false
        /// True if the table in use knows the key's home.
        var isFollowed: Bool
    }

    /// The number of keys tracked.
    static let limit = 8_192
    /// The pause after which another arrival at the same member counts.
    ///
    /// The `set` that follows a miss uses the same connection, behind a balancer too.
    private static let pause: Duration = .seconds(2)
    /// The time for which a key keeps its slot, and counts, without arriving again.
    private static let memory: Duration = .seconds(90)
    /// The arrivals that make a key steady again after a failover or a change of the list.
    fileprivate static let staysAfterMove: UInt8 = 3

    private var slots: [Slot?] = []

    /// Records the arrival of a sampled request.
    mutating func add(_ request: ClientObserver.Request, isFollowed: Bool, at now: Instant) {
        if slots.isEmpty { slots = Array(repeating: nil, count: Self.limit) }
        let (hash, member) = (request.hash.value, request.key.member)
        let place = Int(hash % UInt64(Self.limit))
        let first = Slot(
            hash: hash, member: member, time: now, connection: request.connection,
            isFollowed: isFollowed)
        guard var slot = slots[place], now < slot.time.advanced(by: Self.memory) else {
            return slots[place] = first
        }
        guard slot.hash == hash else { return }
        if slot.member != member {
            slot = first
            slot.hasMoved = true
        } else if now >= slot.time.advanced(by: Self.pause) {
            (slot.time, slot.stays) = (now, min(slot.stays + 1, Self.staysAfterMove))
        }
        if slot.connection != request.connection { slot.isShared = true }
        slot.isFollowed = isFollowed
        slots[place] = slot
    }

    /// Counts all keys, and those whose home the table does not know.
    func tallies(at now: Instant) -> (all: Tally, unfollowed: Tally) {
        var (all, unfollowed) = (Tally(), Tally())
        for case let slot? in slots where now < slot.time.advanced(by: Self.memory) {
            all.add(slot)
            if !slot.isFollowed { unfollowed.add(slot) }
        }
        return (all, unfollowed)
    }
}
