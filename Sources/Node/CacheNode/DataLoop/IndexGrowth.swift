// Measures the duration of commands that grow an index.
internal import DataPlane
internal import NodeTransport
internal import Storage

/// Measures the latency of commands that grow a shard's hash index.
struct IndexGrowth {
    /// A snapshot taken before a command that may grow the hash index.
    struct Mark {
        /// The index's bucket count; 0 if the command cannot grow the index.
        var buckets = 0
        var roomCount: UInt64 = 0
        /// The thread's CPU time; 0 if it was not read.
        var start: Int64 = 0
    }

    /// The number of event loop iterations for which commands are timed after an index has grown.
    ///
    /// Timing is off otherwise, because reading the thread's CPU clock is a system call. An index
    /// that has just grown usually keeps growing.
    private static let timedTurns = 4

    private var turnsLeft = 0

    mutating func endTurn() { if turnsLeft > 0 { turnsLeft -= 1 } }

    @inline(__always)
    func mark(of shard: borrowing ShardInstance, _ clock: NodeClock) -> Mark {
        guard shard.store.nextInsertGrowsIndex else { return Mark() }
        return Mark(
            buckets: shard.store.bucketCount, roomCount: shard.store.roomCount,
            start: turnsLeft > 0 ? clock.threadNanoseconds : 0)
    }

    /// Records a command's duration if the command grew the index.
    ///
    /// The duration is CPU time, so scheduling delays do not count. Commands that also open or
    /// merge a segment are skipped, because the first touch of a huge page can take milliseconds.
    @inline(never)
    mutating func record(
        _ shard: borrowing ShardInstance, since mark: Mark, _ clock: NodeClock,
        _ counters: LoopCounters
    ) {
        guard shard.store.bucketCount != mark.buckets else { return }
        turnsLeft = Self.timedTurns
        guard mark.start != 0 && mark.roomCount == shard.store.roomCount else { return }
        let elapsed = UInt64(max(0, clock.threadNanoseconds - mark.start))
        counters.raise(.indexGrowthPause, to: elapsed)
        counters.record(.indexGrowth, nanoseconds: elapsed, count: 1)
    }
}
