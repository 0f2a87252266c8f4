// Keeps the owed deletes by owner, so that a million for a lost one cost nothing while they wait.
internal import Primitives

/// The keys of one event loop's owed deletes, as they wait to be sent and while they are in flight.
struct DeliveryQueue {
    /// The keys of one owner.
    struct Lane {
        /// The keys to send, the newest last and first to go.
        fileprivate var keys: [KeyHash] = []
        /// The keys whose delivery has failed, which go when the others have had their turn.
        fileprivate var failed: [KeyHash] = []
        /// The time for the next attempt after a failure; nil if the last attempt has succeeded.
        fileprivate var retryAt: Instant?
    }

    /// The maximum number of deletes in flight.
    static let sentLimit = 1_024
    /// The pause after an owner has not executed a delete.
    static let retryInterval = Interval.milliseconds(10)
    /// The number of deletes that are then sent to find out whether it serves again.
    static let probeCount = 16

    /// The keys whose owner has yet to be looked up.
    private(set) var unsorted: [KeyHash] = []
    /// The lanes, by the owner's index in the table of ``epoch``.
    private(set) var lanes: [Lane] = []
    private var epoch: UInt64 = 0
    private var sent: [Int: (key: KeyHash, owner: NodeID, lane: Int, epoch: UInt64)] = [:]
    private var nextNumber = 0

    /// The number of further deletes that may be sent.
    var room: Int { Self.sentLimit - sent.count }

    mutating func add(_ key: KeyHash) { unsorted.append(key) }

    /// Makes all keys find their owners again if the routing table has changed.
    mutating func follow(epoch: UInt64, members: Int) {
        guard epoch != self.epoch else { return }
        self.epoch = epoch
        unsorted = lanes.flatMap { $0.failed + $0.keys } + unsorted
        lanes = Array(repeating: Lane(), count: members)
    }

    /// Removes and returns the newest key that has no lane.
    mutating func takeUnsorted() -> KeyHash? { unsorted.popLast() }

    mutating func add(_ key: KeyHash, to lane: Int) { lanes[lane].keys.append(key) }

    /// Returns true if a lane has keys, and is not pausing after a failure.
    func isDue(_ lane: Int, at now: Instant) -> Bool {
        !(lanes[lane].keys.isEmpty && lanes[lane].failed.isEmpty)
            && now >= lanes[lane].retryAt ?? now
    }

    /// Removes and returns the keys that a lane sends now, at most `limit`.
    mutating func take(from lane: Int, limit: Int, at now: Instant) -> [KeyHash] {
        var count = min(limit, room)
        if lanes[lane].retryAt != nil {
            count = min(count, Self.probeCount)
            lanes[lane].retryAt = now + Self.retryInterval
        }
        if lanes[lane].keys.isEmpty {
            lanes[lane].keys = exchange(&lanes[lane].failed, with: []).reversed()
        }
        count = min(count, lanes[lane].keys.count)
        defer { lanes[lane].keys.removeLast(count) }
        return lanes[lane].keys.suffix(count).reversed()
    }

    /// Puts back a key that cannot be sent yet.
    mutating func postpone(_ key: KeyHash, in lane: Int, at now: Instant) {
        lanes[lane].failed.append(key)
        lanes[lane].retryAt = now + Self.retryInterval
    }

    /// Records a delete in flight, and returns its number.
    mutating func begin(_ key: KeyHash, to owner: NodeID, in lane: Int) -> Int {
        defer { nextNumber += 1 }
        sent[nextNumber] = (key, owner, lane, epoch)
        return nextNumber
    }

    /// Ends a delete in flight, and returns its key and owner.
    ///
    /// One that has failed is sent again.
    mutating func end(_ number: Int, hasFailed: Bool, at now: Instant) -> (KeyHash, NodeID)? {
        guard let (key, owner, lane, epoch) = sent.removeValue(forKey: number) else { return nil }
        switch (epoch == self.epoch, hasFailed) {
        case (true, true): postpone(key, in: lane, at: now)
        case (true, false): lanes[lane].retryAt = nil
        case (false, true): add(key)
        case (false, false): break
        }
        return (key, owner)
    }
}
