// Decides which region of the flash file is used next, and which regions are compacted.
//
//     few empty regions ─▶ a sweep counts ─▶ sparse regions? ─▶ a sweep moves their values ─┐
//                                                   ▲                                       │
//                                                   └──── still few empty regions ◀─────────┘
//
// The file has no keys, so only a sweep of the indexes can tell which values are live. A count
// never becomes too low afterwards: an item gets a place only from its own key's item, or at the
// head. If no region is empty, the head drops the sparsest region, or else the oldest.

/// A log, and what is known about the live bytes in its regions.
public struct FlashSpace: Sendable {
    /// The number of empty regions below which sweeps begin.
    private static let reserve = 3
    /// The number of regions that are written between two sweeps of a file that is full.
    private static let restingRegions = 4
    /// The bytes that may be moved for each evicted byte, and the regions that this may add up to.
    private static let (creditFactor, creditRegions) = (3, 8)

    private struct Region {
        /// The position of the region's first byte; nil if it has never been used.
        var start: UInt64?
        /// The bytes that items referred to at the last sweep; the size if none has counted them.
        var liveBytes = 0
        /// The size of the values that were written to the region; its size if that is not known.
        var placedBytes = 0
        /// The number of the sweep that found the region empty.
        var emptiedIn = 0
    }

    /// The positions and their regions.
    public private(set) var log: FlashLog
    /// The sweep that is under way.
    public private(set) var sweep: FlashSweep?
    private var regions: [Region]
    private let shardCount: Int
    /// The sum of the reports on the sweep that is under way, and their number.
    private var (tally, reports) = (FlashTally(), 0)
    private var sweepCount = 0
    /// The head when the last sweep began, and the position before which the next is not due.
    private var (counted, restEnd): (UInt64, UInt64) = (0, 0)
    /// The bytes that may still be moved.
    ///
    /// Large values can leave their new regions as sparse as the old, so moves might never end.
    private var credit = 0

    /// Takes over a log, to whose values the items of `shardCount` shards refer.
    public init(_ log: FlashLog, shardCount: Int) {
        (self.log, self.shardCount) = (log, shardCount)
        regions = Array(repeating: Region(), count: log.regionCount)
        for use in log.uses {
            let (isEmpty, size) = (log.emptyRegions.has(use.region), log.size(of: use.region))
            regions[use.region] = Region(
                start: use.start, liveBytes: isEmpty ? 0 : size, placedBytes: size)
        }
        review()
    }

    /// Each region's first position plus 1, or 0 if it is unused, and its live bytes at most.
    public var usage: [(version: UInt64, bytes: Int)] {
        regions.enumerated().map { number, region in
            let written = log.size(of: number) - (number == log.current.region ? log.rest : 0)
            return (region.start.map { $0 + 1 } ?? 0, min(region.liveBytes, written))
        }
    }

    // MARK: Finding room

    /// Returns the position for a value, or nil if it would end after `limit`.
    ///
    /// A value lies in adjacent regions, so that one call reads it.
    public mutating func reserve(_ count: Int, isMoved: Bool = false, limit: UInt64 = .max)
        -> UInt64?
    {
        let head = log.head
        guard head + UInt64(count) <= limit,
            let position = count > log.rest ? open(for: count, limit: limit) : head
        else { return nil }
        log.advance(by: Int(position + UInt64(count) - log.head))
        for use in log.uses.reversed() {
            regions[use.region].placedBytes += count
            if use.start <= position { break }
        }
        credit += isMoved ? -Int(log.head - head) : count * Self.creditFactor
        credit = min(credit, Self.creditRegions * log.regionBytes)
        return position
    }

    /// Moves the head to the last of the regions that a value needs, and returns its position.
    private mutating func open(for count: Int, limit: UInt64) -> UInt64? {
        guard let (run, usesRest) = cheapestRun(for: count),
            case let position = log.head + UInt64(usesRest ? 0 : log.rest),
            position + UInt64(count) <= limit
        else { return nil }
        for region in run {
            log.open(region)
            regions[region] = Region(start: log.head, liveBytes: log.size(of: region))
        }
        review()
        return position
    }

    /// Moves the head to the end of its block, so that the block is never written twice.
    public mutating func closeBlock(of bytes: Int) { log.closeBlock(of: bytes) }

    /// Returns the adjacent regions that cost least to use, and true if they follow the head's.
    private func cheapestRun(for count: Int) -> (ClosedRange<Int>, usesRest: Bool)? {
        let next = log.current.region + 1
        let runs = (next..<next + regions.count).compactMap { number in
            let (first, usesRest) = (number % regions.count, number == next && next < regions.count)
            let end = first * log.regionBytes + count - (usesRest ? log.rest : 0)
            return end <= log.capacity ? (first...(end - 1) / log.regionBytes, usesRest) : nil
        }
        let costs = runs.map { run, _ in run.map(cost).max(by: <) ?? (0, 0) }
        return runs.indices.min { costs[$0] < costs[$1] }.map { runs[$0] }
    }

    /// Orders the regions: empty ones, then sparse ones, and then the others by age.
    ///
    /// The region that has been empty for longest is first, because replies may still wait for
    /// values from the others.
    private func cost(_ number: Int) -> (Int, UInt64) {
        let region = regions[number]
        if region.liveBytes == 0 { return (0, UInt64(region.emptiedIn)) }
        return isSparse(number) ? (1, UInt64(region.liveBytes)) : (2, region.start ?? 0)
    }

    /// Returns true if a quarter of a region and of its values is dead, so that it is worth moving.
    private func isSparse(_ number: Int) -> Bool {
        regions[number].liveBytes * 4 <= min(regions[number].placedBytes, log.size(of: number)) * 3
    }

    private var emptyCount: Int { regions.count { $0.liveBytes == 0 } }

    // MARK: Sweeps

    /// Adds one shard's report on the sweep, which ends with the last.
    public mutating func add(_ report: FlashTally) {
        guard let ended = sweep else { preconditionFailure("a shard reports on no sweep") }
        tally.add(report)
        reports += 1
        guard reports == shardCount else { return }
        for use in log.uses where regions[use.region].start == use.start {
            let isCounted = log.end(of: use) <= ended.end && use != log.current
            guard isCounted, regions[use.region].liveBytes > 0 else { continue }
            regions[use.region].liveBytes = tally.bytes[use.region]
            guard tally.bytes[use.region] == 0 else { continue }
            regions[use.region].emptiedIn = ended.number
            log.emptyRegions |= 1 << UInt64(use.region)
        }
        (sweep, tally, reports) = (nil, FlashTally(), 0)
        // Moves that free nothing, as on a failing device, are not repeated at once.
        let hasFailed = ended.sources != 0 && ended.sources & log.emptyRegions == 0
        let wantsMoves = emptyCount < Self.reserve && credit > 0 && !hasFailed
        if wantsMoves, case let sources = chooseSources(), sources != 0 {
            beginSweep(moving: sources)
        }
        let liveBytes = usage.reduce(0) { $0 + $1.bytes }
        let isFull = emptyCount == 0 && sweep == nil && liveBytes > log.capacity / 8 * 7
        restEnd = ended.end + UInt64(isFull ? Self.restingRegions * log.regionBytes : 0)
        markRecent()
    }

    /// Begins a sweep before it is due, if values are written and few regions are empty.
    ///
    /// Many values may have died while the head was in one region.
    public mutating func recount() {
        if sweep == nil, emptyCount < Self.reserve, log.head > counted { beginSweep(moving: 0) }
    }

    /// Begins a sweep if the head is running out of empty regions.
    private mutating func review() {
        if sweep == nil, emptyCount < Self.reserve, log.head >= restEnd { beginSweep(moving: 0) }
        markRecent()
    }

    private mutating func beginSweep(moving sources: UInt64) {
        (sweepCount, counted) = (sweepCount + 1, log.head)
        sweep = FlashSweep(number: sweepCount, end: log.head, sources: sources)
    }

    /// Returns the sparsest regions, as many as restore the reserve and can be moved at a time.
    private func chooseSources() -> UInt64 {
        let sparse = regions.indices.filter { regions[$0].liveBytes > 0 && isSparse($0) }
        let room = emptyCount * log.regionBytes + log.rest
        var (sources, movedBytes, freedBytes) = (UInt64(0), 0, 0)
        for number in sparse.sorted(by: { regions[$0].liveBytes < regions[$1].liveBytes }) {
            movedBytes += regions[number].liveBytes
            // One region stays for the values that are evicted meanwhile.
            guard sources == 0 || movedBytes <= room - log.regionBytes else { break }
            sources |= 1 << UInt64(number)
            freedBytes += log.size(of: number) - regions[number].liveBytes
            if room + freedBytes >= (Self.reserve + 1) * log.regionBytes { break }
        }
        return sources
    }

    /// Finds the live values that are dropped before another quarter of the file has been written.
    private mutating func markRecent() {
        let sparse = regions.indices.filter(isSparse)
        let freeBytes = sparse.reduce(0) { $0 + log.size(of: $1) - regions[$1].liveBytes }
        let count = (Int(log.capacity) / 4 - freeBytes) / log.regionBytes
        let full = regions.indices.filter { !isSparse($0) }.compactMap { regions[$0].start }
        log.recentStart = count > 0 ? full.sorted().prefix(count + 1).last ?? 0 : 0
    }
}

extension UInt64 {
    /// Returns true if this set of regions has a region.
    func has(_ region: Int) -> Bool { self >> UInt64(region) & 1 == 1 }
}
