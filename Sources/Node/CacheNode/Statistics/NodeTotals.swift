// A node's counters and gauges, summed over its loops and shards.
internal import DataPlane
internal import Storage

/// A node's statistics, summed over all event loops and shards.
///
/// This is not an atomic snapshot, because the loops keep running while it is computed.
struct NodeTotals: Sendable {
    /// The loop counters, indexed by ``LoopCounter``.
    var loops = [UInt64](repeating: 0, count: LoopCounter.allCases.count)
    var shards = ShardCounters()
    var store = StoreStatistics()
    /// Events dropped because a shard's event log was full.
    var eventsDropped: UInt64 = 0
    /// The total number of buckets in all shards' hash indexes.
    var indexBuckets = 0
    /// Counters of fill leases, since the start.
    var fills = FillLeases.Statistics()
    /// Items that were kept and reused after this node regained ownership of their keys.
    var keptItems: UInt64 = 0

    subscript(_ counter: LoopCounter) -> UInt64 { loops[counter.rawValue] }

    /// Sums the current statistics; call this only on an event loop.
    init(of shared: NodeShared) {
        addLoops(of: shared)
        for shard in 0..<shared.shards.access.count {
            add(shared.shards.access.withShard(shard) { ShardSummary(of: &$0) })
        }
    }

    /// Sums the values that the loops published at their last tick; safe on any thread.
    init(publishedBy shared: NodeShared) {
        addLoops(of: shared)
        for summary in shared.summaries { add(summary.value) }
    }

    private mutating func addLoops(of shared: NodeShared) {
        for counter in LoopCounter.allCases {
            for loop in shared.counters {
                let value = loop[counter]
                loops[counter.rawValue] =
                    counter.isMaximum
                    ? max(loops[counter.rawValue], value) : loops[counter.rawValue] &+ value
            }
        }
        shards.addReads(
            hits: self[.lockFreeReads] &+ self[.regionHits], misses: self[.regionMisses])
    }

    private mutating func add(_ part: ShardSummary) {
        shards.add(part.counters)
        store.add(part.store)
        eventsDropped &+= part.eventsDropped
        indexBuckets += part.indexBuckets
        fills.add(part.fills)
        keptItems &+= part.keptItems
    }

    /// Creates zero totals.
    init() {}

    /// Returns the totals with the counters of `base` subtracted; gauges are unchanged.
    func since(_ base: NodeTotals) -> NodeTotals {
        var result = self
        for counter in LoopCounter.allCases where counter.isCount {
            result.loops[counter.rawValue] &-= base.loops[counter.rawValue]
        }
        result.shards.subtract(base.shards)
        result.store.subtractCounts(of: base.store)
        result.eventsDropped &-= base.eventsDropped
        return result
    }
}

extension LoopCounter {
    /// True if the node's value is the maximum over the loops instead of the sum.
    var isMaximum: Bool {
        switch self {
        case .longestTurn, .longestResent, .indexGrowthPause: true
        default: false
        }
    }

    /// True if this is a monotonic counter, which `stats reset` restarts from zero.
    var isCount: Bool {
        switch self {
        case .currentConnections, .blockedConnections, .bufferBytes, .acceptsPaused: false
        case .clientKeyRate, .forwardedKeyRate, .encryptedWriters: false
        default: !isMaximum
        }
    }
}

/// The latency histogram of one command group, summed over all event loops.
struct LatencySummary {
    private let buckets: [UInt64]
    private let total: UInt64

    init(of group: CommandGroup, in shared: NodeShared, since base: [UInt64]) {
        var sum =
            base.isEmpty
            ? [UInt64](repeating: 0, count: LoopCounters.histogramWords) : base.map { 0 &- $0 }
        for loop in shared.counters {
            for (bucket, count) in loop.histogram(group).enumerated() { sum[bucket] &+= count }
        }
        self.init(buckets: sum)
    }

    init(buckets: [UInt64]) {
        self.buckets = buckets
        total = buckets.reduce(0, &+)
    }

    /// The number of commands counted.
    var count: UInt64 { total }

    /// The count of every bucket, used as the baseline after a reset.
    var counts: [UInt64] { buckets }

    /// Returns a latency quantile in nanoseconds, overestimated by at most 1/16.
    ///
    /// For example, `thousandths: 990` gives the 99th percentile.
    func quantile(thousandths: UInt64) -> UInt64 {
        guard total > 0 else { return 0 }
        let rank = (total * thousandths + 999) / 1000
        var seen: UInt64 = 0
        for (bucket, count) in buckets.enumerated() {
            seen += count
            if seen >= rank && count > 0 { return LoopCounters.upperBound(ofBucket: bucket) }
        }
        return 0
    }
}
