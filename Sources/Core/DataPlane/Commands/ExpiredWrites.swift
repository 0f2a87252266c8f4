// Keys that were stored or touched with an expiry time in the past.
internal import Primitives

/// Remembers recent keys that were written already expired, for the `get_expired` statistic.
///
/// Such an item is removed at once, so without this table the next lookup would see an unknown key.
/// The table is direct-mapped, because a collision only makes the statistic miss one event.
struct ExpiredWrites {
    /// The number of slots, which take 2 KiB per shard and are allocated on first use.
    static let capacity = 256

    private var hashes: [UInt64] = []

    mutating func insert(_ hash: KeyHash) {
        if hashes.isEmpty { hashes = Array(repeating: 0, count: Self.capacity) }
        hashes[Self.slot(of: hash)] = hash.value
    }

    /// Forgets a key; returns true if it was remembered.
    mutating func remove(_ hash: KeyHash) -> Bool {
        guard !hashes.isEmpty, hashes[Self.slot(of: hash)] == hash.value else { return false }
        hashes[Self.slot(of: hash)] = 0
        return true
    }

    private static func slot(of hash: KeyHash) -> Int { Int(hash.value % UInt64(capacity)) }
}
