// Maps the positions of a node's log of values to the regions of its flash file.
//
//     positions   ──[ 7 ][ 8 ]     [ 10 ][ 11 ][ 12 ▏head
//     the file      [ 10 ][ 7 ][ 12 ▏9 ][ 8 ][ 11 ]
//
// Positions only rise. The head fills one region at a time, in any order. A position is lost for
// good once the head has overwritten it, or has left its region again.

/// The positions of a node's log that its file still holds, and where it holds them.
public struct FlashLog: Equatable, Sendable {
    /// The highest number of regions; a set of them is a `UInt64` with one bit for each.
    public static let regionLimit = 64

    /// A region, and the position of its first byte.
    struct Use: Equatable {
        let start: UInt64
        let region: Int
    }

    /// The size of the log's part of the file.
    public let capacity: UInt64
    /// The size of each region but the last, which may be shorter.
    public let regionBytes: Int
    /// The position at which this file came into use.
    public let start: UInt64
    /// The position of the next value.
    public private(set) var head: UInt64
    /// The uses that still count, oldest first.
    ///
    /// The last has the head, and only its region may appear twice.
    private(set) var uses: [Use]
    /// The regions in which a sweep has found no value that an item refers to.
    public internal(set) var emptyRegions: UInt64 = 0
    /// The position below which live values may soon be dropped.
    var recentStart: UInt64 = 0

    /// Continues a log that has filled its regions in their order in the file.
    public init(capacity: UInt64, regionBytes: Int, start: UInt64, head: UInt64) {
        (self.capacity, self.regionBytes, self.start) = (capacity, regionBytes, start)
        (self.head, uses) = (max(start, head), [])
        precondition(regionCount <= Self.regionLimit, "the log has too many regions")
        var position = self.head - usedBytes
        position -= position % capacity % UInt64(regionBytes)
        repeat {
            uses.append(Use(start: position, region: Int(position % capacity) / regionBytes))
            position = end(of: current)
        } while position < self.head
    }

    /// Begins a log in a new file, in which no position below `head` counts.
    public init(capacity: UInt64, regionBytes: Int, after head: UInt64) {
        let start = Self.roundUp(head, to: capacity)
        self.init(capacity: capacity, regionBytes: regionBytes, start: start, head: start)
    }

    /// Replaces the order of the regions by a recorded one, which is sorted and not empty.
    mutating func restore(_ recorded: [Use]) {
        uses = recorded
        head = min(max(head, current.start), end(of: current))
    }

    /// The number of regions.
    public var regionCount: Int { (Int(capacity) + regionBytes - 1) / regionBytes }

    /// The bytes of the file that the log has reached.
    public var usedBytes: UInt64 { min(capacity, head - start) }

    /// The use that has the head.
    var current: Use { uses[uses.count - 1] }

    /// The bytes that the head's region can still take.
    var rest: Int { Int(end(of: current) - head) }

    /// True if every position is at its remainder by the capacity, as release 0.3.0 expects.
    var isCircular: Bool {
        uses.allSatisfy { $0.start % capacity == UInt64($0.region * regionBytes) }
    }

    func size(of region: Int) -> Int { min(regionBytes, Int(capacity) - region * regionBytes) }

    func end(of use: Use) -> UInt64 { use.start + UInt64(size(of: use.region)) }

    // MARK: Finding values

    /// Returns the index of the last use that begins at or before a position; -1 if none does.
    private func useIndex(of position: UInt64) -> Int {
        var (low, high) = (0, uses.count)
        while low < high {
            let middle = (low &+ high) / 2
            if uses[middle].start <= position { low = middle &+ 1 } else { high = middle }
        }
        return low &- 1
    }

    /// Returns a value's offset in the log's part of the file; nil if any of it is lost.
    public func offset(of place: FlashPlace) -> Int? {
        var index = useIndex(of: place.position)
        guard index >= 0, place.end <= head, place.position < end(of: uses[index]) else {
            return nil
        }
        let first = uses[index]
        let lead = place.position - first.start
        guard !isOverwritten(index, lead: lead) else { return nil }
        while case let use = uses[index], end(of: use) < place.end {
            index += 1
            guard uses[index] == Use(start: end(of: use), region: use.region + 1),
                !isOverwritten(index, lead: 0)
            else { return nil }
        }
        return first.region * regionBytes + Int(lead)
    }

    /// Returns true if a use is the earlier one of the head's region, and the head is past `lead`.
    private func isOverwritten(_ index: Int, lead: UInt64) -> Bool {
        uses[index].region == current.region && index < uses.count - 1
            && lead < head - current.start
    }

    /// Returns true if the file still has a value.
    public func contains(_ place: FlashPlace) -> Bool { offset(of: place) != nil }

    /// Returns true if a value is not among those that are dropped next when the file is full.
    func isRecent(_ place: FlashPlace) -> Bool { place.position >= recentStart && contains(place) }

    /// Returns the regions that have a part of a value; nil if it is lost.
    public func regions(of place: FlashPlace) -> ClosedRange<Int>? {
        offset(of: place).map { $0 / regionBytes...($0 + place.count - 1) / regionBytes }
    }

    /// Returns where the bytes from a position below the head belong, and how many belong there.
    ///
    /// The offset is nil for bytes whose region has been used again.
    public func extent(from position: UInt64) -> (offset: Int?, count: Int) {
        let index = useIndex(of: position)
        guard index >= 0, case let use = uses[index], position < end(of: use) else {
            return (nil, Int(uses[index + 1].start - position))
        }
        return (use.region * regionBytes + Int(position - use.start), Int(end(of: use) - position))
    }

    // MARK: Moving the head

    /// Moves the head past `count` bytes, which must fit into its region.
    mutating func advance(by count: Int) { head += UInt64(count) }

    /// Moves the head to the start of a region, and skips the positions of the rest of its own.
    mutating func open(_ region: Int) {
        let last = current
        head = end(of: last)
        uses.removeAll { $0.region == last.region && $0 != last }
        uses.append(Use(start: head, region: region))
        emptyRegions &= ~(1 << UInt64(region))
    }

    /// Moves the head to the end of its block, so that the block is never written twice.
    mutating func closeBlock(of bytes: Int) { head = Self.roundUp(head, to: UInt64(bytes)) }

    private static func roundUp(_ number: UInt64, to unit: UInt64) -> UInt64 {
        (number + unit - 1) / unit * unit
    }
}
