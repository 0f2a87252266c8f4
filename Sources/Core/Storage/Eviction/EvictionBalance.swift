// Adapts eviction between recency and frequency.
//
// A miss on a recently evicted key shows what a little more memory would have gained for the queue
// that evicted it, new items or main (ARC: Megiddo and Modha, FAST 2003). Each such miss moves one
// number, the level, in favour of that queue. The constants were tuned with the traces of
// Benchmarks/Peers/miss_ratio.py and with public ones.

/// The age of ghosts: the bytes evicted from new and from main segments, relative to the memory.
struct GhostClock {
    /// The ticks that pass while as many bytes are evicted as the store holds.
    static let ticksPerMemory: UInt64 = 1024

    var fresh: UInt64 = 0
    var main: UInt64 = 0
}

/// The trace of an evicted key in the index.
struct Ghost: Equatable {
    /// The age up to which a returning key starts with one read: half of the memory.
    static let longestAge = GhostClock.ticksPerMemory / 2

    /// True if the item was evicted from a main segment.
    var isMain: Bool
    /// The ticks of its queue's clock since then.
    var age: UInt64
}

/// Decides how much sooner new items and large items are evicted than others.
struct EvictionBalance {
    /// The range of ``level``: new items stay from four times to a sixteenth as long as main items.
    static let levels = -2.0...4.0
    /// The age up to which a miss on a ghost moves the level: a sixteenth of the memory.
    private static let window = GhostClock.ticksPerMemory / 16
    /// The change of the level for misses or idle passes that cover the whole memory.
    private static let rate = 32.0
    /// The largest single change, which keeps the level steady in a store of few items.
    private static let largestStep = 0.25
    /// The weight of a miss on a main item, which loses its read count and must requalify.
    private static let mainWeight = 1.5
    /// The share of read items below which the main segments count as idle.
    private static let idleShare = 0.03
    /// The largest factor by which size shortens or lengthens a stay, as a power of two.
    ///
    /// Without a limit, a large value among small ones would be evicted before it can be read.
    private static let sizeLimit = 4.0

    /// The base-2 logarithm of how much longer main items stay than new ones.
    ///
    /// At 0 and below, eviction goes by recency alone.
    private(set) var level = 2.0
    private(set) var clock = GhostClock()
    /// The number of runs and segments that eviction has skipped in a row.
    var spared = 0
    /// The exact readings of ``clock``.
    private var evicted = (fresh: 0.0, main: 0.0)
    /// Moving averages of the size of evicted items, and of the share of main items that were read.
    private var (evictedBytes, readShare) = (0.0, 0.04)

    /// The weight of an item's size, from 0 for pure recency to 1 for hits per byte.
    var sizeWeight: Double { min(1, max(0, level)) }

    /// Returns the urgency of evicting a segment; only the order of the results matters.
    ///
    /// - Parameters:
    /// - age: The bytes stored since the segment was queued.
    /// - isMain: True for a main segment.
    /// - itemBytes: The mean size of its items.
    /// - meanBytes: The mean size of all items.
    /// - memoryBytes: The size of the store.
    /// - Returns: The logarithm of the weighted age.
    func urgency(age: Int, isMain: Bool, itemBytes: Int, meanBytes: Int, memoryBytes: Int) -> Double
    {
        // The newest segments go last and in order, so that every item has time to be read.
        guard age > memoryBytes / 64 else { return Self.log2(age) - 64 }
        let size = Self.log2(itemBytes) - Self.log2(meanBytes)
        return Self.log2(age) + (isMain ? 0 : level)
            + sizeWeight * min(Self.sizeLimit, max(-Self.sizeLimit, size))
    }

    /// Records evicted items, and advances their queue's clock.
    mutating func recordEvictions(_ count: Int, bytes: Int, isMain: Bool, memoryBytes: Int) {
        guard count > 0 else { return }
        let weight = evictedBytes == 0 ? 1 : min(1, Double(count) / 64)
        evictedBytes += weight * (Double(bytes) / Double(count) - evictedBytes)
        let ticks = Double(bytes) * Double(GhostClock.ticksPerMemory) / Double(memoryBytes)
        if isMain { evicted.main += ticks } else { evicted.fresh += ticks }
        clock = GhostClock(fresh: UInt64(evicted.fresh), main: UInt64(evicted.main))
    }

    /// Records how many of a segment's items had been read, and favours recency if hardly any were.
    ///
    /// No miss reports items that nobody wants any more, as after a change of all keys.
    mutating func recordPass(read: Int, of count: Int, bytes: Int, memoryBytes: Int) {
        guard count > 0 else { return }
        let share = Double(bytes) / Double(memoryBytes)
        let weight = min(1, share * 8, Double(count) / 64)
        readShare += weight * (Double(read) / Double(count) - readShare)
        // Past popularity must not delay noticing that the reads have stopped.
        readShare = min(readShare, 4 * Self.idleShare)
        guard readShare < Self.idleShare && level > 0 else { return }
        level = max(0, level - min(Self.largestStep, Self.rate * share))
    }

    /// Records a miss on an evicted key.
    mutating func recordMiss(_ ghost: Ghost, memoryBytes: Int) {
        guard ghost.age <= Self.window else { return }
        let step = min(Self.largestStep, Self.rate * evictedBytes / Double(max(1, memoryBytes)))
        level += ghost.isMain ? step * Self.mainWeight : -step
        level = min(Self.levels.upperBound, max(Self.levels.lowerBound, level))
    }

    /// Returns the base-2 logarithm, interpolating linearly between powers of two.
    private static func log2(_ number: Int) -> Double {
        let value = Double(max(1, number))
        return Double(value.exponent) + value.significand - 1
    }
}
