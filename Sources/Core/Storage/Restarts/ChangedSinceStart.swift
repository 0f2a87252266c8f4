// An item that is loaded after its key has changed is stale, so changes are recorded meanwhile.
internal import Primitives

/// The keys that have changed while a store loads its previous process's items.
///
/// A Bloom filter has all of them, and drops a few unchanged items too. That must not happen to a
/// reserved item, so the reserved keys are also recorded exactly.
struct ChangedSinceStart {
    /// The shard's bytes for each bit of the filter; more keys change while a large shard loads.
    private static let bytesPerBit = 128
    private static let bitLimit = 1 << 28
    /// The bits of the filter for each reserved key that may be recorded.
    private static let bitsPerReservedKey = 16

    private var filter: KeyFilter
    /// The reserved keys; nil if there were too many, or if the prefixes have changed since.
    private var reserved: Set<KeyHash>? = []
    private let reservedLimit: Int

    init(shareBytes: Int) {
        var bits = KeyFilter.bitCount
        while bits < min(shareBytes / Self.bytesPerBit, Self.bitLimit) { bits *= 2 }
        filter = KeyFilter(bitCount: bits)
        reservedLimit = bits / Self.bitsPerReservedKey
    }

    var isEmpty: Bool { filter.count == 0 }
    /// True if the filter would reject nearly half of the unchanged items.
    var isFull: Bool { filter.isFull }
    /// True if no unchanged reserved item is taken for a changed one.
    var isExact: Bool { reserved != nil }

    mutating func insert(_ hash: KeyHash, isReserved: Bool) {
        filter.insert(hash)
        guard isReserved else { return }
        reserved?.insert(hash)
        if reserved?.count ?? 0 > reservedLimit { reserved = nil }
    }

    /// Records that other keys are reserved from now on.
    mutating func changePrefixes() { if !isEmpty { reserved = nil } }

    /// Returns true if a key may have changed.
    @inline(__always)
    func contains(_ hash: KeyHash, isReserved: @autoclosure () -> Bool) -> Bool {
        filter.contains(hash) && (!isReserved() || reserved?.contains(hash) != false)
    }
}
