import DequeModule

/// A queue of keys that missed the cache and are waiting for the simulated origin to supply a
/// value.
struct MissedKeys {
    /// The maximum number of keys waiting for the simulated origin.
    ///
    /// Further missed keys are dropped, as if the origin were shedding load.
    static let limit = 65_536

    private var keys: Deque<(key: UInt64, due: Int64)>

    /// Preallocates space for `limit` keys if an origin is simulated.
    init(isUsed: Bool = true) { keys = Deque(minimumCapacity: isUsed ? Self.limit : 0) }

    /// The number of keys waiting for the simulated origin.
    var count: Int { keys.count }

    /// Queues `key` until time `due`, or drops it if the queue is full.
    ///
    /// Keys leave the queue in the order in which they were added.
    mutating func append(_ key: UInt64, due: Int64) {
        if count < Self.limit { keys.append((key, due)) }
    }

    /// Removes and returns the oldest key if its simulated origin delay has passed.
    mutating func popFirst(at now: Int64) -> UInt64? {
        guard let first = keys.first, first.due <= now else { return nil }
        return keys.removeFirst().key
    }
}
