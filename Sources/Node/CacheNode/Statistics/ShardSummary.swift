// Shard statistics that the loops publish for other threads. Those threads must not access shards
// directly, because a node with one loop does not use the shard locks.
internal import DataPlane
internal import NodeTransport
internal import Primitives
internal import Storage
internal import Synchronization

/// The counters and sizes of one shard, or of several.
struct ShardSummary: Sendable {
    var statistics = ShardStatistics()
    /// Seconds since the last access of the oldest item, as of ``agedAt``.
    var oldestSeconds = 0
    /// The time of the last search for the oldest item, in seconds of the node's clock.
    var agedAt: Int64?
    /// The evictions of recently used items, and the period in which that count was last halved.
    var youngEvictions: (count: UInt64, period: Int64) = (0, 0)
    /// The last second in which backed-up items were evicted for lack of a larger reserve.
    var backupsEvictedAt: Int64?
    /// The sequence number up to which all prefix flushes have had their items removed.
    var sweptFlush = UInt64.max
    /// The state of the inherited backed-up items; nil until the loop has reported.
    var loading: ItemLoading?
}

/// A thread-safe copy of the statistics of one event loop's shards, updated on every tick.
final class PublishedSummary: Sendable {
    private let latest = Mutex(ShardSummary())

    var value: ShardSummary {
        get { latest.withLock { $0 } }
        set { latest.withLock { $0 = newValue } }
    }
}

extension NodeShared {
    /// Seconds between searches for the oldest item, since a search may scan thousands of dead
    /// items.
    private static let agingSeconds: Int64 = 10
    /// The idle time below which an evicted item counts as young.
    static let youngSeconds: UInt64 = 300
    private static let halfLifeSeconds: Int64 = 5

    /// Publishes the statistics of the shards that a loop maintains.
    func publishSummary(of loop: Int, at now: Instant) {
        var summary = ShardSummary()
        let former = summaries[loop].value
        let second = now.nanoseconds / 1_000_000_000
        let isAging = former.agedAt.map { second - $0 >= Self.agingSeconds } ?? true
        summary.loading = .complete
        summary.agedAt = isAging ? second : former.agedAt
        summary.oldestSeconds = isAging ? 0 : former.oldestSeconds
        shards.access.forEach(of: loop, among: configuration.threads) { shard in
            summary.statistics.add(ShardStatistics(of: &shard))
            summary.sweptFlush = min(summary.sweptFlush, shard.sweptFlush)
            summary.loading = max(summary.loading ?? .complete, shard.store.loading)
            if isAging {
                summary.oldestSeconds = max(
                    summary.oldestSeconds, shard.store.oldestSeconds(at: now))
            }
        }
        let period = second / Self.halfLifeSeconds
        var count = former.youngEvictions.count >> (period - former.youngEvictions.period)
        let store = summary.statistics.store
        if store.evictedSeconds < Self.youngSeconds {
            count += store.evictions - min(store.evictions, former.statistics.store.evictions)
        }
        summary.youngEvictions = (count, period)
        let reserve = summary.statistics.reserve
        let hasEvicted = reserve.evictions > former.statistics.reserve.evictions
        summary.backupsEvictedAt = hasEvicted ? second : former.backupsEvictedAt
        summaries[loop].value = summary
    }
}
