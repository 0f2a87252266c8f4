// The queues in which full segments wait for expiry or eviction.

/// The metadata of all segments, by their first slot.
struct SegmentTable {
    private let start: UnsafeMutablePointer<SegmentInfo>
    private let shift: Int

    init(_ start: UnsafeMutableRawPointer, _ geometry: SegmentGeometry) {
        precondition(
            MemoryLayout<SegmentInfo>.stride == StoreMemory.infoBytes,
            "SegmentInfo does not have the size of StoreMemory.infoBytes")
        self.start = start.assumingMemoryBound(to: SegmentInfo.self)
        shift = geometry.infoShift
    }

    @inline(__always)
    subscript(slot: UInt32) -> UnsafeMutablePointer<SegmentInfo> { start + Int(slot) &>> shift }

    /// Replaces a segment's metadata.
    func write(_ info: SegmentInfo, at slot: UInt32) {
        var placed = info
        placed.lead = UInt8(slot & (1 << shift - 1))
        self[slot].pointee = placed
    }
}

/// A store's full segments, oldest first in each queue, linked through their metadata.
///
/// The segments of one queue have similar times to live and item sizes (``SegmentInfo/queue``), so
/// only its head needs to be inspected.
struct SegmentQueues {
    /// The number of queues.
    static let count = 512

    private let table: SegmentTable
    private(set) var ends = [(head: UInt32, tail: UInt32)](repeating: (0, 0), count: count)
    private var occupied = BitSet512()
    /// The number of slots in main segments.
    private(set) var mainSlots = 0
    /// The number of slots in segments of references.
    private(set) var referenceSlots = 0

    init(_ table: SegmentTable) { self.table = table }

    /// Calls `body` with the oldest segment of each queue that is not empty.
    @inline(__always)
    func forEachHead(_ body: (UInt32) -> Void) {
        var queue = occupied.first(from: 0)
        while let current = queue {
            body(ends[current].head)
            queue = occupied.first(from: current + 1)
        }
    }

    /// Returns the segment after `slot`, going through all queues in a circle; 0 if there is none.
    ///
    /// The segment after 0 is the first.
    func segment(after slot: UInt32) -> UInt32 {
        if slot != 0 && table[slot].pointee.next != 0 { return table[slot].pointee.next }
        let start = slot == 0 ? 0 : table[slot].pointee.queue + 1
        return (occupied.first(from: start) ?? occupied.first(from: 0)).map { ends[$0].head } ?? 0
    }

    /// Puts a segment at the end of its queue, or with `isOldest` before all others.
    mutating func insert(_ slot: UInt32, isOldest: Bool = false) {
        let info = table[slot]
        let queue = info.pointee.queue
        let (previous, next) = isOldest ? (0, ends[queue].head) : (ends[queue].tail, 0)
        link(previous, slot, in: queue)
        link(slot, next, in: queue)
        occupied[queue] = true
        if info.pointee.isMain { mainSlots += Int(info.pointee.runCount) }
        if info.pointee.holdsReferences { referenceSlots += Int(info.pointee.runCount) }
    }

    mutating func remove(_ slot: UInt32) {
        let info = table[slot].pointee
        link(info.previous, info.next, in: info.queue)
        occupied[info.queue] = ends[info.queue].head != 0
        if info.isMain { mainSlots -= Int(info.runCount) }
        if info.holdsReferences { referenceSlots -= Int(info.runCount) }
    }

    private mutating func link(_ first: UInt32, _ second: UInt32, in queue: Int) {
        if first == 0 { ends[queue].head = second } else { table[first].pointee.next = second }
        if second == 0 { ends[queue].tail = first } else { table[second].pointee.previous = first }
    }
}
