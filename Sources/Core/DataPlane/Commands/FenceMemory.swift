// Remembers the fencing tokens of a shard's keys, even after their items are gone. A late write
// from a previous lock holder must still be rejected after the item was deleted, expired or
// evicted.

import Handover
import Placement

/// A bounded map from each key written with a fencing token to its highest token.
struct FenceMemory {
    /// False if outdated tokens are accepted, as in some tests.
    var isChecked = true

    /// The maximum number of keys remembered, which takes 64 KiB per shard.
    static let limit = 4_096

    /// The highest token of each key, indexed by the key's hash.
    private var tokens: [UInt64: UInt64] = [:]
    /// The highest token evicted from the map.
    ///
    /// If a key's own token is unknown, a write with a token below this floor is rejected, because
    /// it may come from a previous lock holder.
    private(set) var floor: UInt64 = 0
    /// The tokens that a key's previous owner may have seen superseded.
    var ended = EndedTokens()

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
        // Evict the half with the lowest tokens all at once, so that evictions are rare.
        let middle = tokens.values.sorted()[Self.limit / 2]
        tokens = tokens.filter { $0.value > middle }
        floor = max(floor, middle)
    }

    // MARK: Hand-offs

    /// Returns the tokens of the keys in `arcs`.
    ///
    /// Only key hashes are stored, so all tokens are returned if the cluster does not place keys by
    /// hash.
    func tokens(in arcs: ArcSet) -> [(hash: UInt64, token: UInt64)] {
        tokens.filter { !arcs.isByHash || arcs.contains(position: $0.key) }
            .sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// The tokens of all keys.
    var all: [HandedShard.Fence] {
        tokens.sorted { $0.key < $1.key }.map { HandedShard.Fence(hash: $0.key, token: $0.value) }
    }

    /// Raises a key's recorded token to one received from another node, if that is higher.
    mutating func raise(_ hash: UInt64, to token: UInt64) {
        record(hash, max(tokens[hash] ?? 0, token))
    }

    /// Raises `floor` to the value received from another node, if that is higher.
    mutating func raiseFloor(to token: UInt64) { floor = max(floor, token) }
}
