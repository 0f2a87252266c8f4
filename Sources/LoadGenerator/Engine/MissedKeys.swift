import DequeModule

/// The missed keys that are waiting for the simulated origin, in the order in which it will answer.
struct MissedKeys {
    /// The maximum number of keys in flight.
    ///
    /// Further misses are not filled, as with an origin that sheds load.
    static let limit = 65_536

    private var keys: Deque<(key: UInt64, due: Int64)>

    /// Preallocates space for `limit` keys if an origin is simulated.
    init(isUsed: Bool = true) { keys = Deque(minimumCapacity: isUsed ? Self.limit : 0) }

    /// The number of keys in flight.
    var count: Int { keys.count }

    /// Adds `key`, which the origin answers at `due`, but not before earlier keys.
    mutating func append(_ key: UInt64, due: Int64) {
        if count < Self.limit { keys.append((key, due)) }
    }

    /// Removes and returns the first key if the origin has answered it.
    mutating func popFirst(at now: Int64) -> UInt64? {
        guard let first = keys.first, first.due <= now else { return nil }
        return keys.removeFirst().key
    }
}
