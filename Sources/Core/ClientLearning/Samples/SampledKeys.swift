// The leader's memory of which node each sampled key was asked at.
public import Primitives

/// A key, and the member at which a client last asked for it.
public struct SampledKey: Equatable, Sendable {
    /// The key.
    public var bytes: [UInt8]
    /// The member that was asked.
    public var member: NodeID

    /// Creates a sampled key.
    public init(_ bytes: [UInt8], at member: NodeID) { (self.bytes, self.member) = (bytes, member) }
}

/// The most recently sampled different keys, within limits on their number, size and age.
struct SampledKeys: Sendable {
    /// The maximum total size of the keys; each also takes about 130 bytes for its entry.
    static let byteLimit = 8 << 20
    /// The age at which a key is dropped, so that a quiet cluster, too, forgets an old server list.
    static let ageLimit: Duration = .seconds(1_800)

    private struct Entry {
        var key: SampledKey
        var hash: UInt64
        var time: Instant
        /// The number of times that the key arrived at another member than before.
        var moves = 0
        /// The number of times in a row that the key arrived at its present member.
        var run = 1

        /// True if the key's clients choose nodes by something other than the key.
        var roams: Bool { moves >= 2 && run < 4 }
    }

    /// The entries, oldest first; a key that is sampled again leaves nil and moves to the end.
    private var log: [Entry?] = []
    private var places: [UInt64: Int] = [:]
    private var byteCount = 0
    /// The members that had many keys at the last check for a new member.
    private var listedMembers: Set<NodeID> = []

    var count: Int { places.count }

    /// The keys that do not roam between members, newest first.
    var steady: [SampledKey] { log.reversed().compactMap { $0?.roams == false ? $0?.key : nil } }

    /// Records a key, and returns true if it is new or has moved.
    mutating func add(_ key: SampledKey, hash: UInt64, at now: Instant) -> Bool {
        var entry = Entry(key: key, hash: hash, time: now)
        if let place = places.updateValue(log.count, forKey: hash), let old = log[place] {
            log[place] = nil
            byteCount -= old.key.bytes.count
            entry.moves = old.moves + (old.key.member == key.member ? 0 : 1)
            if old.key.member == key.member { entry.run = old.run + 1 }
        }
        log.append(entry)
        byteCount += key.bytes.count
        return entry.run == 1
    }

    /// Trims the keys if they exceed a limit by a quarter, which spreads the cost of trimming.
    mutating func trimIfDue(to limit: Int, at now: Instant) {
        guard log.count > limit + limit / 4 || byteCount > Self.byteLimit else { return }
        trim(to: limit, at: now)
    }

    /// Drops the keys from before clients began to ask a member; returns true if there were any.
    ///
    /// Those keys come from an older server list. They can misplace several percent of a ring,
    /// even when they are too few to be detected as drift.
    mutating func dropThoseBeforeNewMember(at now: Instant) -> Bool {
        var members: [NodeID: (older: Int, count: Int)] = [:]
        for (older, entry) in log.lazy.compactMap({ $0 }).enumerated() {
            members[entry.key.member, default: (older, 0)].count += 1
        }
        let (total, least) = (count, 64)
        let listed = members.filter { $1.count >= least }
        defer { listedMembers = Set(listed.keys) }
        // A member is new if, at its present share, it would have had many of the older keys.
        let new = listed.filter {
            !listedMembers.contains($0) && $1.count * 20 >= total - $1.older
                && $1.older * $1.count >= least * (total - $1.older)
        }
        guard let older = new.values.map(\.older).max() else { return false }
        trim(to: total - older, at: now)
        return true
    }

    /// Drops the oldest keys beyond `limit`, and those that are too old.
    mutating func trim(to limit: Int, at now: Instant) {
        var kept: [Entry?] = []
        byteCount = 0
        for case let entry? in log.reversed() {
            guard kept.count < limit, byteCount < Self.byteLimit / 4 * 3,
                now < entry.time.advanced(by: Self.ageLimit)
            else { break }
            kept.append(entry)
            byteCount += entry.key.bytes.count
        }
        log = kept.reversed()
        places = Dictionary(minimumCapacity: log.count)
        for case let (place, entry?) in log.enumerated() { places[entry.hash] = place }
    }
}
