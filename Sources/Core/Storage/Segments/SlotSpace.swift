// Decides where in the address range a segment is placed, and which pages are backed by memory.
//
// A free slot is in one of three places: in a *gap*, which has pages; in a *hole*, whose pages were
// returned to the system; or in the unused end of the range. Filling a gap costs nothing, whereas
// a new page costs a page fault, which takes longer than copying the page.
//
// After a restart, free slots may also be *inherited*: it is not known if they have pages. They are
// not used until they have been turned into holes, which takes a system call for each range.

/// The free slots of the pool's address range.
struct SlotSpace: Sendable {
    /// The size of a huge page in bytes.
    private static let hugePageBytes = 2 << 20

    /// The number of ranges that become holes during a restart; further ones are inherited.
    private static let promptRanges = 256

    /// The number of slots in a page; holes consist of whole pages.
    private let pageSlots: Int
    private let hugePageSlots: Int
    private var gaps = FreeRanges()
    private var holes = FreeRanges()
    private var inherited: [Range<Int>] = []
    /// The number of slots in holes, for each huge page.
    private var holeSlots: [Int32] = []
    /// The first slot that was never used.
    private(set) var freshStart: Int
    /// One past the highest slot of the range.
    var end: Int
    /// The number of slots that have pages, whether they are in use or in gaps.
    private(set) var backedSlots = 0
    /// The slots whose pages the caller has yet to release.
    var dropped: [Range<Int>] = []
    /// The slots that got pages most recently.
    var lastBacked = 0..<0

    init(_ geometry: SegmentGeometry, pageBytes: Int, end: Int) {
        pageSlots = max(1, pageBytes / geometry.slotBytes)
        hugePageSlots = Self.hugePageBytes / geometry.slotBytes
        // Slot 0 is never used, because index entries use it to mean "no item".
        freshStart = max(geometry.slotsPerInfo, pageSlots)
        self.end = end
    }

    /// The number of free slots that have pages.
    var gapSlots: Int { gaps.slotCount }

    /// True if some free slots have yet to be turned into holes.
    var hasInherited: Bool { !inherited.isEmpty }

    /// True if no slot was ever used.
    var isUntouched: Bool { backedSlots == 0 && holes.slotCount == 0 }

    /// Takes `count` slots from the gap that fits best.
    mutating func takeGap(_ count: Int) -> Int? {
        guard let gap = gaps.bestFit(count) else { return nil }
        gaps.remove(gap.prefix(count), from: gap)
        return gap.lowerBound
    }

    /// Returns the number of slots in the pages that `count` slots need at most.
    func pages(for count: Int) -> Int { (count + pageSlots - 1) & ~(pageSlots - 1) }

    /// Takes `count` slots in new pages; nil if the address range has no room.
    mutating func takeNewPages(_ count: Int) -> Int? {
        let pages: Range<Int>
        if let hole = holes.bestFit(self.pages(for: count)) {
            pages = hole.prefix(self.pages(for: count))
            holes.remove(pages, from: hole)
            countHole(pages, sign: -1)
        } else {
            let missing = self.pages(for: max(1, count - gaps.length(endingAt: freshStart)))
            guard freshStart + missing <= end else { return nil }
            pages = freshStart..<freshStart + missing
            freshStart += missing
        }
        lastBacked = pages
        backedSlots += pages.count
        let gap = gaps.insert(pages)
        gaps.remove(gap.prefix(count), from: gap)
        return gap.lowerBound
    }

    /// Frees slots, and with `dropsPages` also the pages of the gap that they become part of.
    mutating func release(_ slots: Range<Int>, dropsPages: Bool = false) {
        let gap = gaps.insert(slots)
        if dropsPages { drop(wholePages(of: gap), from: gap) }
    }

    /// Turns gaps into holes until at most `limit` slots have pages; false if that is impossible.
    @discardableResult
    mutating func shrink(to limit: Int) -> Bool {
        while backedSlots > limit {
            let excess = pages(for: backedSlots - limit)
            // Short gaps are the least useful, but each gap costs a system call.
            let wanted = max(2 * pageSlots - 1, excess / 4)
            guard let gap = gaps.bestFit(wanted) ?? gaps.longest else { return false }
            let pages = wholePages(of: gap).suffix(excess)
            guard !pages.isEmpty else { return false }
            drop(pages, from: gap)
        }
        return true
    }

    /// Marks slots above all earlier ones as used; the slots before them are free.
    mutating func adopt(_ slots: Range<Int>) {
        let skipped = freshStart..<slots.lowerBound
        backedSlots += slots.count
        freshStart = slots.upperBound
        guard !skipped.isEmpty else { return }
        inherited.append(skipped)
        if dropped.count < Self.promptRanges && skipped.count <= 8 * hugePageSlots {
            dropInherited(skipped.count)
        }
    }

    /// Turns the whole pages of up to `count` inherited slots into holes, and the rest into gaps.
    mutating func dropInherited(_ count: Int) {
        var left = count
        while left > 0, let range = inherited.popLast() {
            // Split between pages, because a part of a page would become a gap without memory.
            let start = max(range.lowerBound, (range.upperBound - left) & ~(pageSlots - 1))
            let part = start..<range.upperBound
            if part != range { inherited.append(range.lowerBound..<part.lowerBound) }
            backedSlots += part.count
            release(part, dropsPages: true)
            left -= part.count
        }
    }

    /// Completes the last page after ``adopt(_:)``, and drops the pages of the unused end.
    mutating func endAdoption() {
        let next = pages(for: freshStart)
        adopt(next..<next)
        if freshStart < end { dropped.append(freshStart..<end) }
    }

    /// Returns true if every page of the huge page with this number is backed.
    func isBacked(hugePage: Int) -> Bool {
        (hugePage + 1) * hugePageSlots <= freshStart
            && (hugePage >= holeSlots.count || holeSlots[hugePage] == 0)
    }

    private func wholePages(of gap: Range<Int>) -> Range<Int> {
        let start = pages(for: gap.lowerBound)
        return start..<max(start, gap.upperBound & ~(pageSlots - 1))
    }

    private mutating func drop(_ pages: Range<Int>, from gap: Range<Int>) {
        guard !pages.isEmpty else { return }
        gaps.remove(pages, from: gap)
        holes.insert(pages)
        countHole(pages, sign: 1)
        backedSlots -= pages.count
        dropped.append(pages)
    }

    private mutating func countHole(_ slots: Range<Int>, sign: Int) {
        let last = (slots.upperBound - 1) / hugePageSlots
        while holeSlots.count <= last { holeSlots.append(0) }
        for page in slots.lowerBound / hugePageSlots...last {
            let part = slots.clamped(to: page * hugePageSlots..<(page + 1) * hugePageSlots)
            holeSlots[page] += Int32(sign * part.count)
        }
    }
}
