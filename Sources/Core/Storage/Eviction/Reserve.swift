// The items that eviction leaves alone while they take little of a node's memory.
internal import CIntrinsics
internal import Primitives

/// The sizes and evictions of a store's reserved items.
public struct ReserveStatistics: Equatable, Sendable {
    /// The size of the items, including their values on flash.
    public var bytes = 0
    /// The part of ``bytes`` that is on flash.
    public var flashBytes = 0
    /// The items that were evicted before they expired.
    public var evictions: UInt64 = 0

    /// Creates statistics with all values zero.
    public init() {}
}

/// A store's part of the reserve; see Store+Reserve.swift.
struct Reserve {
    /// The bytes of reserved items that eviction may keep for each byte that it has to free.
    ///
    /// A write that needs more exceeds the memory limit instead, so all such writes together
    /// exceed it by at most an eighth of the reserve.
    static let effort = 8

    /// The progress of a count of the items that were stored before the prefixes changed.
    ///
    /// Items are grouped by the low bits of their hashes, which growth of the index does not
    /// change. The groups below `next` are counted.
    struct Recount {
        let mask: UInt64
        var next: UInt64 = 0
    }

    /// The prefixes of the reserved keys, each after a byte with its length.
    private(set) var prefixes: [UInt8] = []
    /// True if there are prefixes.
    private(set) var isInUse = false
    /// The share of the node's reserved items that fitted their limit when the pool was last asked.
    var fittingShare = 0.0
    /// The choice of the items that are protected while not all of them fit.
    var ranking = ReserveRanking()
    /// True if reserved items of the previous process are missing.
    var lacksItems = false
    /// True while a write can get its memory only from reserved items.
    var isWaived = false
    var counts = ReserveStatistics()
    /// The bytes that the pool knows of.
    var chargedBytes = 0
    var recount: Recount?
    /// The bytes of reserved items that the current series of evictions may still keep.
    var allowance = 0
    /// The search for values on flash, with its start, and the earliest start of the next one.
    var search: (cursor: ShardCursor, beganAt: Instant)?
    var nextSearch = Instant.distantPast

    /// True if all reserved items are protected.
    var protectsAll: Bool { isInUse && !isWaived && fittingShare >= 1 }
    /// True if some of them are.
    var isProtecting: Bool { protectsAll || isInUse && !isWaived && ranking.idleLimit != nil }
    /// True if every key is reserved, so that there are no other items to protect them from.
    private(set) var coversAll = false

    /// True if the current series of evictions must end, because it has kept too many items.
    var isSpent: Bool { isProtecting && allowance <= 0 }

    /// Replaces the prefixes, and returns true if they have changed.
    mutating func adopt(_ list: [[UInt8]]) -> Bool {
        let joined = list.flatMap { [UInt8($0.count)] + $0 }
        guard joined != prefixes else { return false }
        (prefixes, isInUse, coversAll) = (joined, !list.isEmpty, list.contains([]))
        return true
    }

    /// Returns true if an item's key has one of the prefixes.
    @inline(__always)
    func covers(_ layout: ItemLayout) -> Bool { covers(key: layout.key) }

    /// Returns true if a key has one of the prefixes.
    func covers(key bytes: UnsafeRawBufferPointer) -> Bool {
        let keyCount = bytes.count
        return prefixes.withUnsafeBytes { list in
            guard var entry = list.baseAddress, let key = bytes.baseAddress else { return false }
            let end = entry + list.count
            while entry < end {
                let count = Int(entry.load(as: UInt8.self))
                if count == 0 { return true }
                if count <= keyCount && kiln_equal(key, entry + 1, UInt(count)) != 0 { return true }
                entry += count &+ 1
            }
            return false
        }
    }

    /// Returns true if an item must stay in memory now.
    @inline(__always)
    func protects(_ layout: ItemLayout) -> Bool {
        isProtecting && covers(layout) && (fittingShare >= 1 || ranking.protects(layout))
    }

    /// Adds an item to the sizes, or subtracts it if `sign` is -1.
    mutating func add(_ layout: ItemLayout, sign: Int) {
        let flashBytes = layout.flashValue?.place.count ?? 0
        counts.bytes &+= sign &* (layout.bytes &+ flashBytes)
        counts.flashBytes &+= sign &* flashBytes
    }
}
