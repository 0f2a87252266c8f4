// Keys that were stored or touched with an expiry time in the past.
internal import Primitives

/// Remembers recent keys whose items expired the moment they were written, for `get_expired`.
///
/// Such an item is removed at once, so the next lookup could not tell its key from an unknown one.
/// The table is direct-mapped: a collision loses one count of a statistic and nothing else.
struct ExpiredWrites {
    /// The number of slots: 2 KiB for a shard, allocated on first use.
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
