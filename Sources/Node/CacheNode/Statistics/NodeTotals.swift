// A node's counters and gauges, summed over its loops and shards.
internal import DataPlane
internal import Storage

/// A node's statistics, summed over all event loops and shards.
///
/// This is not an atomic snapshot, because the loops keep running while it is computed.
struct NodeTotals: Sendable {
    /// The loop counters, indexed by ``LoopCounter``.
    var loops = [UInt64](repeating: 0, count: LoopCounter.allCases.count)
    var shards = ShardStatistics()

    var commands: ShardCounters { shards.commands }
    var store: StoreStatistics { shards.store }

    subscript(_ counter: LoopCounter) -> UInt64 { loops[counter.rawValue] }

    /// The value that `stats` and the metrics show for a statistic.
    subscript(_ statistic: Statistic) -> UInt64 {
        let word =
            switch statistic.source {
            case .loop(let counter): self[counter]
            case .shardWord(let offset): shards.word(at: offset)
            }
        // A gauge can briefly be negative.
        if statistic.kind == .gauge, Int64(bitPattern: word) < 0 { return 0 }
        return statistic.isNanoseconds ? (word + 999) / 1_000 : word
    }

    /// Sums the current statistics; call this only on an event loop.
    init(of shared: NodeShared) {
        addLoops(of: shared)
        for shard in 0..<shared.shards.access.count {
            shards.add(shared.shards.access.withShard(shard) { ShardStatistics(of: &$0) })
        }
    }

    /// Sums the values that the loops published at their last tick; safe on any thread.
    init(publishedBy shared: NodeShared) {
        addLoops(of: shared)
        for summary in shared.summaries { shards.add(summary.value.statistics) }
    }

    private mutating func addLoops(of shared: NodeShared) {
        for (counter, kind) in Statistic.loopCounters {
            loops[counter.rawValue] = shared.counters.reduce(0) { kind.combining($0, $1[counter]) }
        }
        shards.commands.addReads(
            hits: self[.lockFreeReads] &+ self[.regionHits] &+ self[.sharedReads],
            misses: self[.regionMisses])
    }

    /// Creates zero totals.
    init() {}

    /// Returns the totals with the counters of `base` subtracted; gauges are unchanged.
    func since(_ base: NodeTotals) -> NodeTotals {
        var result = self
        for (counter, kind) in Statistic.loopCounters where kind == .counter {
            result.loops[counter.rawValue] &-= base.loops[counter.rawValue]
        }
        result.shards.merge(base.shards) { kind, now, before in
            kind == .counter ? now &- before : now
        }
        return result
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
