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

    /// Prefetches a bucket's items, so that ``visit(bucket:at:_:)`` does not stall on cache misses.
    public mutating func prefetch(bucket: Int) {
        guard bucket < index.bucketCount else { return }
        let (segments, shift) = (segments, slotShift)
        index.forEach(bucket: bucket) { word in
            let position = Index.position(word)
            kiln_prefetch(segments + (Int(position.slot) &<< shift &+ position.offset))
        }
    }
}

extension Item {
    /// The key's bytes; valid as long as the item.
    public var keyBytes: UnsafeRawBufferPointer { layout.key }

    /// The value's bytes; valid as long as the item.
    public var valueBytes: UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(start: layout.valueStart, count: layout.valueCount)
    }

    /// True if a client has read the item since it was stored.
    public var wasRead: Bool { layout.wasFetched }

    /// Everything set on the item besides its value.
    public var attributes: ItemAttributes { layout.attributes }
}
