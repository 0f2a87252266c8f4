// Reuses the space of a replaced or removed large value for the next value of the same size.
//
// For small items, segments are append-only, and compaction reclaims dead bytes. For large values
// that would copy their neighbours over and over, so the last few freed extents are remembered.
internal import Primitives

/// The space occupied by a dead item.
struct Extent {
    var position = ItemPosition(slot: 0, offset: 0)
    var bytes = 0
}

/// The most recently freed extents, newest on top.
struct ExtentStack {
    /// The stack's capacity, enough for the values replaced in one event loop iteration.
    ///
    /// It is kept small because the stack is searched linearly.
    static let limit = 32

    private var extents = InlineArray<32, Extent>(repeating: Extent())
    private(set) var count = 0

    /// Adds an extent, dropping the oldest if the stack is full.
    mutating func push(_ extent: Extent) {
        if count == Self.limit { remove(at: 0) }
        extents[count] = extent
        count += 1
    }

    /// Removes and returns the newest extent that satisfies `fits`.
    mutating func take(where fits: (Extent) -> Bool) -> Extent? {
        for entry in stride(from: count - 1, through: 0, by: -1) where fits(extents[entry]) {
            let extent = extents[entry]
            remove(at: entry)
            return extent
        }
        return nil
    }

    /// Removes the extents of a segment that is about to be reused.
    mutating func removeAll(in slot: UInt32) {
        for entry in stride(from: count - 1, through: 0, by: -1)
        where extents[entry].position.slot == slot {
            remove(at: entry)
        }
    }

    private mutating func remove(at entry: Int) {
        for following in entry + 1..<max(count, entry + 1) {
            extents[following - 1] = extents[following]
        }
        count -= 1
    }
}

extension Store {
    /// Returns the space of a dead item of exactly this size and TTL class, if any can be reused.
    mutating func reuse(_ bytes: Int, ttlClass: Int) -> ItemPosition? {
        guard bytes >= Self.pinnableBytes && extents.count > 0 else { return nil }
        let (infos, compacted) = (infos, compaction.slot)
        let extent = extents.take { extent in
            // Reusing space in the segment being compacted could prevent it from being freed.
            guard extent.bytes == bytes, extent.position.slot != compacted else { return false }
            let info = infos[Int(extent.position.slot)]
            return info.pins == 0 && Int(info.ttlClass) == ttlClass
        }
        return extent?.position
    }
}
