// Tells a server list from a balancer without knowing any hash: with a list, a key that is asked
// for again arrives at the same node.
internal import Placement
internal import Primitives

/// The nodes and connections at which a sample of the keys has arrived.
struct RepeatedKeys: Sendable {
    /// The arrivals of one key.
    struct Slot {
        var key: SampledKey
        var hash: UInt64
        /// The time of the last arrival that counted.
        var time: Instant
        /// The connection of the first arrival at the key's present member.
        var connection: UInt8
        /// The counted arrivals at that member after the first.
        var stays: UInt8 = 0
        var hasMoved = false
        /// True if another connection has asked that member for the key, too.
        var isShared = false
        /// True if the table in use knows the key's home.
        var isFollowed: Bool

        /// True if the key keeps to its member; it recovers from a failover or a change of the
        /// list.
        var isSteady: Bool { stays >= (hasMoved ? 3 : 1) }
        /// True if the key has stayed so often that no balancer's chance explains it.
        var isFirm: Bool { stays >= 8 && !hasMoved }
    }

    /// The number of keys tracked.
    static let limit = 8_192
    /// The pause after which another arrival at the same member counts.
    ///
    /// The `set` that follows a miss uses the same connection, behind a balancer too.
    private static let pause: Duration = .seconds(2)
    /// The time for which a key keeps its slot, and counts, without arriving again.
    private static let memory: Duration = .seconds(90)

    private var slots: [Slot?] = []

    /// Records the arrival of a sampled request.
    mutating func add(_ request: ClientObserver.Request, isFollowed: Bool, at now: Instant) {
        if slots.isEmpty { slots = Array(repeating: nil, count: Self.limit) }
        let place = Int(request.hash.value % UInt64(Self.limit))
        let first = Slot(
            key: request.key, hash: request.hash.value, time: now, connection: request.connection,
            isFollowed: isFollowed)
        guard var slot = slots[place], now < slot.time.advanced(by: Self.memory) else {
            return slots[place] = first
        }
        guard slot.hash == first.hash else { return }
        if slot.key.member != first.key.member {
            slot = first
            slot.hasMoved = true
        } else if now >= slot.time.advanced(by: Self.pause) {
            (slot.time, slot.stays) = (now, min(slot.stays, .max - 1) + 1)
        }
        if slot.connection != request.connection { slot.isShared = true }
        slot.isFollowed = isFollowed
        slots[place] = slot
    }

    /// Returns the keys that have lately stayed or moved.
    func repeated(at now: Instant) -> [Slot] {
        let oldest = now.advanced(by: .zero - Self.memory)
        return slots.compactMap { slot in
            guard let slot, slot.isSteady || slot.hasMoved, slot.time > oldest else { return nil }
            return slot
        }
    }
}

extension [RepeatedKeys.Slot] {
    /// The number of keys at each member, in ascending order.
    private var counts: [Int] {
        reduce(into: [NodeID: Int]()) { $0[$1.key.member, default: 0] += 1 }.values.sorted()
    }

    /// The number of keys that are not at the member that has most of them.
    var elsewhere: Int { count - (counts.last ?? 0) }

    /// The share of the keys that would seem steady if a balancer chose among their members.
    var chance: Double {
        Double(counts.reduce(0) { $0 + $1 * $1 }) / Double(Swift.max(1, count * count))
    }

    /// True if similar keys go to different members, but over the same connection to each.
    ///
    /// That is what one client with a list does with its own keys. Behind a balancer, a client's
    /// keys all go to one member, or their names say nothing about the client.
    var areSpreadByClients: Bool {
        let sorted = prefix(1_024).sorted { $0.key.bytes.lexicographicallyPrecedes($1.key.bytes) }
        var (last, tags) = ([NodeID: UInt8](), Set<UInt64>())
        var otherConnections = 0
        for slot in sorted {
            tags.insert(slot.key.member.value << 8 | UInt64(slot.connection))
            let before = last.updateValue(slot.connection, forKey: slot.key.member)
            if before ?? slot.connection != slot.connection { otherConnections += 1 }
        }
        let otherMembers = zip(sorted, sorted.dropFirst()).count { $0.key.member != $1.key.member }
        return otherMembers >= 2 * tags.count && otherConnections <= 2 * (tags.count - last.count)
    }
}
