// A store's record of each of its segments.

/// The state of a segment.
enum SegmentState: UInt8 {
    /// Unused, or kept as a spare.
    case free
    /// Items are being appended.
    case open
    /// Full, and queued for eviction with the other segments of its TTL class.
    case sealed
}

/// A segment's metadata, which must fit in ``StoreMemory/infoBytes``.
struct SegmentInfo {
    /// Bytes appended so far.
    var usedBytes: UInt32 = 0
    /// The number of slots that the segment occupies.
    var runCount: UInt32 = 1
    /// The total size of the live items.
    var liveBytes: Int = 0
    /// The number of live items.
    var liveItems: UInt32 = 0
    /// The number of values being sent from or received into the segment, which block its reuse.
    var pins: UInt32 = 0
    /// The adjacent segments in the eviction queue; 0 for none.
    var next: UInt32 = 0
    var previous: UInt32 = 0
    /// The store's clock (``Store/nextSequence``) when the segment was opened or last queued.
    var sequence: UInt64 = 0
    /// The highest version of its items.
    var maxVersion: UInt64 = 0
    /// The latest expiry of its items; meaningless if ``hasImmortal`` is set.
    var maxExpiryTick: UInt32 = 0
    /// True if one of its items never expires.
    var hasImmortal = false
    var ttlClass: UInt8 = 0
    var state = SegmentState.free
    /// True if the segment's items have survived an eviction pass, and false if they are new.
    var isMain = false
    /// True if the segment is from a previous process and its items are not indexed yet.
    var isUnread = false
    /// The position of the segment's first slot among the slots that share this entry.
    var lead: UInt8 = 0
    /// The shard that owns the segment.
    var owner: UInt16 = 0
    /// 0 for a segment of small items; for a run, a class from 1 to 8 that rises with its size.
    var sizeClass: UInt8 = 0

    /// True if the segment is the run of one large item.
    var isRun: Bool { sizeClass != 0 }

    /// True if the segment's items are references to values on flash.
    var holdsReferences: Bool { ttlClass == TTLClass.references }

    /// The mean size of the live items.
    var meanBytes: Int { liveBytes / max(1, Int(liveItems)) }

    /// The number of the segment's queue.
    ///
    /// Segments of small items have a queue per TTL class, and runs have one per size class and
    /// eight TTL classes. Main segments have a second set of queues.
    var queue: Int {
        let group = min(15, (Int(ttlClass) + 7) / 8)
        let number = isRun ? TTLClass.count + Int(sizeClass - 1) * 16 + group : Int(ttlClass)
        return number + (isMain ? SegmentQueues.count / 2 : 0)
    }

    /// Returns the size class of the run for an item, which is larger than `packedLimit`.
    static func sizeClass(_ bytes: Int, _ geometry: SegmentGeometry) -> UInt8 {
        UInt8(max(1, min(8, 64 - (bytes / geometry.packedLimit).leadingZeroBitCount)))
    }
}

/// TTL classes, which let items with similar expiry share segments (Segcache, section 4.2).
enum TTLClass {
    /// Class 0 never expires; the others cover up to 2^30 seconds, with four classes per doubling.
    static let count = 128
    /// The class of references to values on flash, whatever their expiry.
    static let references = count - 1

    static func of(_ expiry: Expiry, nowTick: Int64) -> Int {
        guard expiry.tick != 0 else { return 0 }
        let seconds = max(1, (Int64(expiry.tick) - nowTick) / Expiry.ticksPerSecond)
        let log = 63 - seconds.leadingZeroBitCount
        let fraction =
            log >= 2 ? Int(seconds >> Int64(log - 2)) & 3 : Int(seconds << Int64(2 - log)) & 3
        return min(references - 1, 1 + log * 4 + fraction)
    }
}

/// A segment that items of one class are being appended to.
struct OpenSegment {
    var slot: UInt32 = 0
    var ttlClass: UInt8 = 0
    var isMain = false
}
