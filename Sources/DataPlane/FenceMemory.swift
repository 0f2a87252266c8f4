// Remembers the fencing tokens of a shard's keys, even after their items are gone. A late write
// from a previous lock holder must still be rejected after the item was deleted, expired or
// evicted.

import Placement

/// A bounded map from each key written with a fencing token to its highest token.
struct FenceMemory {
    /// The maximum number of keys remembered, which takes 64 KiB per shard.
    static let limit = 4_096

    /// The highest token of each key, indexed by the key's hash.
    private var tokens: [UInt64: UInt64] = [:]
    /// The highest token evicted from the map.
    ///
    /// If neither the map nor the item has a token for a key, a write with a token below this floor
    /// may be a late write.
    private(set) var floor: UInt64 = 0

    /// The number of keys remembered.
    var count: Int { tokens.count }

    /// Returns an upper bound on the tokens that a key has been written with.
    func highest(_ hash: UInt64, isOnItem: Bool) -> UInt64 {
        tokens[hash] ?? (isOnItem ? 0 : floor)
    }

    /// Records `token` as the key's highest token.
    mutating func record(_ hash: UInt64, _ token: UInt64) {
        tokens[hash] = token
        guard tokens.count > Self.limit else { return }
        // Evict the lower half in one go, so that evictions are rare.
        let middle = tokens.values.sorted()[Self.limit / 2]
        tokens = tokens.filter { $0.value > middle }
        floor = max(floor, middle)
    }

    // MARK: Hand-offs

    /// Returns the tokens of the keys in `arcs`, or of all keys if placement is not by hash.
    func tokens(in arcs: ArcSet) -> [(hash: UInt64, token: UInt64)] {
        tokens.filter { !arcs.isByHash || arcs.contains(position: $0.key) }
            .sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// Merges in a token that the key was written with on another node.
    mutating func raise(_ hash: UInt64, to token: UInt64) {
        record(hash, max(tokens[hash] ?? 0, token))
    }

    /// Merges in the floor of another node.
    mutating func raiseFloor(to token: UInt64) { floor = max(floor, token) }
}
