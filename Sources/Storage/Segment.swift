// A store's record of each of its segments, and the queues it keeps them in.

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
    /// Slots of this segment; more than 1 for a value larger than a segment.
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
    /// A sequence number assigned when the segment is queued, so that the oldest has the lowest.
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
    /// The shard that owns the segment.
    var owner: UInt16 = 0

    /// The index of the segment's eviction queue: one per TTL class for new items, then one per TTL
    /// class for items that survived an eviction.
    var queue: Int { Int(ttlClass) + (isMain ? TTLClass.count : 0) }
}

/// TTL classes, which let items with similar expiry share segments (Segcache, section 4.2).
enum TTLClass {
    /// Class 0 never expires; the others cover up to 2^30 seconds, with four classes per doubling.
    static let count = 128

    static func of(_ expiry: Expiry, nowTick: Int64) -> Int {
        guard expiry.tick != 0 else { return 0 }
        let seconds = max(1, (Int64(expiry.tick) - nowTick) / Expiry.ticksPerSecond)
        let log = 63 - seconds.leadingZeroBitCount
        let fraction =
            log >= 2 ? Int(seconds >> Int64(log - 2)) & 3 : Int(seconds << Int64(2 - log)) & 3
        return min(count - 1, 1 + log * 4 + fraction)
    }
}

/// The full segments of one TTL class, oldest first, linked through their metadata.
struct SegmentQueue {
    var head: UInt32 = 0
    var tail: UInt32 = 0

    mutating func append(_ slot: UInt32, _ infos: UnsafeMutablePointer<SegmentInfo>) {
        infos[Int(slot)].previous = tail
        infos[Int(slot)].next = 0
        if tail == 0 { head = slot } else { infos[Int(tail)].next = slot }
        tail = slot
    }

    /// Puts a segment before all others.
    mutating func prepend(_ slot: UInt32, _ infos: UnsafeMutablePointer<SegmentInfo>) {
        infos[Int(slot)].previous = 0
        infos[Int(slot)].next = head
        if head == 0 { tail = slot } else { infos[Int(head)].previous = slot }
        head = slot
    }

    mutating func remove(_ slot: UInt32, _ infos: UnsafeMutablePointer<SegmentInfo>) {
        let info = infos[Int(slot)]
        if info.previous == 0 {
            head = info.next
        } else {
            infos[Int(info.previous)].next = info.next
        }
        if info.next == 0 {
            tail = info.previous
        } else {
            infos[Int(info.next)].previous = info.previous
        }
        infos[Int(slot)].next = 0
        infos[Int(slot)].previous = 0
    }
}

/// A segment that items of one class are being appended to.
struct OpenSegment {
    var slot: UInt32 = 0
    var ttlClass: UInt8 = 0
    var isMain = false
}
