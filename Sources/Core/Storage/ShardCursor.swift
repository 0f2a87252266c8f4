// Visits all items of a store, a few index buckets at a time, so that its lock is held briefly.
internal import CIntrinsics
public import Primitives

/// The position of a scan of one store.
///
/// A scan visits every item that is stored from its first step to its last. It may visit an item
/// twice if the index grows meanwhile. The index does not shrink while any copy of an unfinished
/// cursor exists, so a caller can keep a copy and go back to it.
public struct ShardCursor: Sendable {
    /// True once the scan has passed the last bucket.
    public fileprivate(set) var isFinished = false
    /// The next bucket.
    fileprivate var bucket = 0
    fileprivate var hold: ScanHold?
    fileprivate let bucketsPerStep: Int
    /// The distance between two visited buckets.
    fileprivate let stride: Int
    fileprivate let holdsIndex: Bool

    /// Creates the cursor of a complete scan; a bucket has about five items.
    public init(bucketsPerStep: Int) {
        self.bucketsPerStep = bucketsPerStep
        stride = 1
        holdsIndex = true
    }

    /// Creates a cursor for estimates, which visits one in `stride` buckets.
    ///
    /// It lets the index shrink, and may then pass over some items.
    public init(samplingEvery stride: Int, bucketsPerStep: Int) {
        self.bucketsPerStep = bucketsPerStep
        self.stride = stride
        holdsIndex = false
    }
}

extension Store {
    /// The number of buckets whose items are prefetched ahead of a scan, about 20 items.
    static let scanLead = 4

    /// The number of buckets in the index, which follows the number of items.
    public var bucketCount: Int { index.bucketCount }

    /// Calls `body` with each servable item of a scan's next step, and advances the cursor.
    ///
    /// - Parameters:
    ///   - cursor: The scan's position.
    ///   - frequency: Items with a lower read count are skipped without touching their memory.
    ///   - now: The current time.
    ///   - body: Must not change the store. If it returns false, the step ends with that bucket.
    /// - Returns: The number of buckets visited and of their items, including expired and flushed
    ///   ones.
    @discardableResult
    public mutating func visit(
        _ cursor: inout ShardCursor, frequency: Int = 0, at now: Instant, _ body: (Item) -> Bool
    ) -> (buckets: Int, items: Int) {
        guard !cursor.isFinished else { return (0, 0) }
        // The closure below uses copies of these fields, because it would copy the whole store.
        let (segments, shift) = (segments, slotShift)
        let (bound, floor, flushed) = (minVersion, floor, flushed)
        var visited = (buckets: 0, items: 0)
        var continues = true
        for lead in 0..<Self.scanLead {
            prefetch(bucket: cursor.bucket + lead * cursor.stride, frequency: frequency)
        }
        while continues, visited.buckets < cursor.bucketsPerStep, cursor.bucket < index.bucketCount
        {
            prefetch(bucket: cursor.bucket + Self.scanLead * cursor.stride, frequency: frequency)
            index.forEach(bucket: cursor.bucket) { word in
                visited.items += 1
                guard frequency == 0 || Index.frequency(word) >= frequency else { return }
                let position = Index.position(word)
                let layout = ItemLayout(
                    segments + (Int(position.slot) &<< shift &+ position.offset))
                let version = layout.version
                let isFlushed =
                    version < floor && (version < bound || flushed.covers(layout.key, version))
                guard !isFlushed, !layout.expiry.hasPassed(at: now) else { return }
                if !body(Item(layout: layout, word: word)) { continues = false }
            }
            visited.buckets += 1
            cursor.bucket += cursor.stride
        }
        cursor.isFinished = cursor.bucket >= index.bucketCount
        cursor.hold = cursor.holdsIndex && !cursor.isFinished ? scanHold : nil
        return visited
    }

    /// Prefetches those items of a bucket that have at least this read count.
    mutating func prefetch(bucket: Int, frequency: Int = 0) {
        guard bucket < index.bucketCount else { return }
        let (segments, shift) = (segments, slotShift)
        index.forEach(bucket: bucket) { word in
            guard frequency == 0 || Index.frequency(word) >= frequency else { return }
            let position = Index.position(word)
            let start = segments + (Int(position.slot) &<< shift &+ position.offset)
            // The header and a typical key often span two cache lines.
            kiln_prefetch(start)
            kiln_prefetch(start + 56)
        }
    }

    /// Removes items that were found since the store last changed.
    ///
    /// Removing one item moves no other, so the handles stay valid.
    public mutating func remove(all items: [Item]) {
        for item in items { remove(item) }
    }

    /// Returns true if the item's key starts with `prefix`.
    public func isItem(_ item: Item, under prefix: [UInt8]) -> Bool {
        prefix.isEmpty || item.layout.key.starts(with: prefix)
    }

    /// Bytes the item takes, header and padding included.
    public func bytes(of item: Item) -> Int { item.layout.bytes }
}
