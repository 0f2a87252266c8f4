// Iterates over a segment's items in the order they were appended.
internal import CIntrinsics
internal import Primitives

/// A live item visited by a walk.
struct WalkedItem {
    var layout: ItemLayout
    var position: ItemPosition
    var word: UnsafeMutablePointer<UInt64>
    /// The key's hash, mixed with the store's secret.
    var mixed: UInt64
}

/// A batch of items whose index buckets are prefetched together, to avoid cache misses.
struct WalkBatch {
    /// The batch size: large enough to overlap cache misses, and small enough for the L1 cache.
    static let limit = 32
    /// The distance at which a walk prefetches a segment's bytes.
    ///
    /// Each header locates the next one, so the walk would otherwise wait for memory once per item.
    static let prefetchBytes = 2048
    /// The mean item size above which that wait is shorter than fetching all of an item's bytes.
    static let prefetchedItemBytes = 1024

    var items = InlineArray<32, (offset: Int, mixed: UInt64)>(repeating: (0, 0))
    var count = 0
}

extension Store {
    /// Calls `body` with each live item of a segment; `body` may move or remove only that item.
    ///
    /// - Parameters:
    /// - slot: The segment.
    /// - stride: Visit only one in this many items.
    /// - start: The offset of the first item.
    /// - bytes: The minimum number of bytes to cover, unless the segment ends first.
    /// - body: Called with each item.
    /// - Returns: The offset of the next item, or the end of the segment.
    @inline(__always)
    @discardableResult
    mutating func walk(
        _ slot: UInt32, every stride: Int = 1, from start: Int = 0, through bytes: Int = .max,
        _ body: (inout Store, WalkedItem) -> Void
    ) -> Int {
        let used = Int(info(slot).pointee.usedBytes)
        let end = bytes < used - start ? start + bytes : used
        var offset = start
        var skipped = 0
        var prefetched =
            info(slot).pointee.meanBytes <= WalkBatch.prefetchedItemBytes ? start : used
        while offset < end {
            var batch = WalkBatch()
            while offset < end && batch.count < WalkBatch.limit {
                let layout = layout(at: ItemPosition(slot: slot, offset: offset))
                while prefetched < min(used, offset &+ WalkBatch.prefetchBytes) {
                    kiln_prefetch(layout.address + (prefetched &- offset))
                    prefetched &+= 64
                }
                skipped += 1
                if skipped >= stride && layout.isLive {
                    skipped = 0
                    let mixed = mixedHash(of: layout)
                    index.prefetch(mixed)
                    batch.items[batch.count] = (offset, mixed)
                    batch.count += 1
                }
                offset += layout.bytes
            }
            for entry in 0..<batch.count {
                let position = ItemPosition(slot: slot, offset: batch.items[entry].offset)
                guard let word = index.find(batch.items[entry].mixed, at: position) else {
                    preconditionFailure("a live item at \(position) is missing from the index")
                }
                body(
                    &self,
                    WalkedItem(
                        layout: layout(at: position), position: position, word: word,
                        mixed: batch.items[entry].mixed))
            }
        }
        return offset
    }
}
