// A set of free address ranges with a best-fit search in constant time, after TLSF (Masmano et al.,
// ECRTS 2004).

/// Ranges of free slots; adjacent ranges are always merged.
struct FreeRanges: Sendable {
    /// The number of size classes: 16 for each doubling of a 32-bit length.
    private static let classCount = 512
    /// The number of ranges of one class that a search compares.
    private static let searchLimit = 8

    /// The ranges of each size class, in no particular order.
    private var classes = [[Range<Int>]](repeating: [], count: classCount)
    private var occupied = BitSet512()
    /// The end of the range that starts at a slot, and its place in its class.
    private var byStart = SlotMap<(end: Int, place: Int)>()
    /// The start of the range that ends at a slot.
    private var byEnd = SlotMap<Int>()
    /// The total number of slots.
    private(set) var slotCount = 0

    /// Adds a range that overlaps no other, and returns it merged with its neighbours.
    @discardableResult
    mutating func insert(_ range: Range<Int>) -> Range<Int> {
        guard !range.isEmpty else { return range }
        var (start, end) = (range.lowerBound, range.upperBound)
        if let before = byEnd[start] { start = remove(startingAt: before).lowerBound }
        if byStart[end] != nil { end = remove(startingAt: end).upperBound }
        add(start..<end)
        return start..<end
    }

    /// Removes `part` from `range`, which must be one of the set's ranges.
    mutating func remove(_ part: Range<Int>, from range: Range<Int>) {
        remove(startingAt: range.lowerBound)
        add(range.lowerBound..<part.lowerBound)
        add(part.upperBound..<range.upperBound)
    }

    /// Returns the length of the range that ends at `end`; 0 if there is none.
    func length(endingAt end: Int) -> Int { byEnd[end].map { end - $0 } ?? 0 }

    /// Returns one of the shortest ranges with at least `count` slots.
    func bestFit(_ count: Int) -> Range<Int>? {
        var number = occupied.first(from: Self.sizeClass(count))
        while let current = number {
            let fitting = classes[current].suffix(Self.searchLimit).lazy.filter {
                $0.count >= count
            }
            if let best = fitting.min(by: { $0.count < $1.count }) { return best }
            number = occupied.first(from: current + 1)
        }
        return nil
    }

    /// One of the longest ranges.
    var longest: Range<Int>? { occupied.last.flatMap { classes[$0].last } }

    private static func sizeClass(_ count: Int) -> Int {
        let shift = max(0, 59 - count.leadingZeroBitCount)
        return shift * 16 + count >> shift
    }

    private mutating func add(_ range: Range<Int>) {
        guard !range.isEmpty else { return }
        let number = Self.sizeClass(range.count)
        byStart[range.lowerBound] = (range.upperBound, classes[number].count)
        byEnd[range.upperBound] = range.lowerBound
        classes[number].append(range)
        occupied[number] = true
        slotCount += range.count
    }

    @discardableResult
    private mutating func remove(startingAt start: Int) -> Range<Int> {
        guard let (end, place) = byStart[start] else {
            preconditionFailure("no free range starts at slot \(start)")
        }
        byStart[start] = nil
        byEnd[end] = nil
        let number = Self.sizeClass(end - start)
        let last = classes[number].removeLast()
        if place < classes[number].count {
            classes[number][place] = last
            byStart[last.lowerBound] = (last.upperBound, place)
        }
        occupied[number] = !classes[number].isEmpty
        slotCount -= end - start
        return start..<end
    }
}
