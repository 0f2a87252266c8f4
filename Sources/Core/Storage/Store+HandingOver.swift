// Scans a store for items to hand off, like ``Store/scan(bucket:at:_:)`` but without copying the
// store for each item.
internal import CIntrinsics
public import Primitives

extension Store {
    /// Calls `body` with each servable item of one index bucket; `body` must not change the store.
    ///
    /// - Parameters:
    /// - bucket: The bucket's number, below ``Store/scanEnd``.
    /// - frequency: Items with a lower frequency are skipped without touching their memory.
    /// - now: The current time.
    /// - body: Called with each item.
    public mutating func visit(
        bucket: Int, frequency: Int = 0, at now: Instant, _ body: (Item) -> Void
    ) {
        let (segments, shift) = (segments, slotShift)
        let (bound, floor, flushed) = (minVersion, floor, flushed)
        index.forEach(bucket: bucket) { word in
            guard frequency == 0 || Index.frequency(word) >= frequency else { return }
            let position = Index.position(word)
            let layout = ItemLayout(segments + (Int(position.slot) &<< shift &+ position.offset))
            let version = layout.version
            let isFlushed =
                version < floor && (version < bound || flushed.covers(layout.key, version))
            guard !isFlushed, !layout.expiry.hasPassed(at: now) else { return }
            body(Item(layout: layout, word: word))
        }
    }

    /// The number of buckets whose items are prefetched ahead of a scan, about 20 items.
    static let scanLead = 4

    /// Calls `body` with each servable item of consecutive buckets, prefetching ahead.
    ///
    /// `body` must not change the store. If it returns false, the scan stops after that bucket.
    ///
    /// - Returns: The first bucket that was not visited.
    public mutating func visit(buckets: Range<Int>, at now: Instant, _ body: (Item) -> Bool) -> Int
    {
        let (segments, shift) = (segments, slotShift)
        let (bound, floor, flushed) = (minVersion, floor, flushed)
        for bucket in buckets.prefix(Self.scanLead) { prefetch(bucket: bucket) }
        for bucket in buckets {
            prefetch(bucket: bucket + Self.scanLead)
            var continues = true
            index.forEach(bucket: bucket) { word in
                let position = Index.position(word)
                let layout = ItemLayout(
                    segments + (Int(position.slot) &<< shift &+ position.offset))
                let version = layout.version
                let isFlushed =
                    version < floor && (version < bound || flushed.covers(layout.key, version))
                guard !isFlushed, !layout.expiry.hasPassed(at: now) else { return }
                if !body(Item(layout: layout, word: word)) { continues = false }
            }
            guard continues else { return bucket + 1 }
        }
        return buckets.upperBound
    }

    /// Removes items that were found since the store last changed.
    ///
    /// Removing one item moves no other, so the handles stay valid.
    public mutating func remove(all items: [Item]) {
        for item in items { remove(item) }
    }

    /// Prefetches a bucket's items, so that ``visit(bucket:at:_:)`` does not stall on cache misses.
    public mutating func prefetch(bucket: Int) {
        guard bucket < index.bucketCount else { return }
        let (segments, shift) = (segments, slotShift)
        index.forEach(bucket: bucket) { word in
            let position = Index.position(word)
            let start = segments + (Int(position.slot) &<< shift &+ position.offset)
            // The header and a typical key often span two cache lines.
            kiln_prefetch(start)
            kiln_prefetch(start + 56)
        }
    }
}

extension Item {
    /// Prefetches the start of the value, which is about to be copied.
    public func prefetchValue() {
        for offset in stride(from: 0, to: min(layout.valueCount, 512), by: 64) {
            kiln_prefetch(layout.valueStart + offset)
        }
    }

    /// The key's bytes; valid as long as the item.
    public var keyBytes: UnsafeRawBufferPointer { layout.key }

    /// The bytes of a value that is not on flash; valid as long as the item.
    public var valueBytes: UnsafeRawBufferPointer {
        precondition(!layout.isReference, "the value is on flash")
        return UnsafeRawBufferPointer(start: layout.valueStart, count: layout.valueCount)
    }

    /// True if a client has read the item since it was stored.
    public var wasRead: Bool { layout.wasFetched }

    /// Everything set on the item besides its value.
    public var attributes: ItemAttributes { layout.attributes }
}
