// How long a command takes that makes an index grow.
internal import DataPlane
internal import NodeTransport
internal import Storage

/// Times commands that may make an index grow, while some do.
struct IndexGrowth {
    /// The state before such a command.
    struct Mark {
        /// Buckets of the index; 0 for a command that can't make it grow.
        var buckets = 0
        var roomCount: UInt64 = 0
        /// The thread's processor time; 0 where it was not asked for.
        var start: Int64 = 0
    }

    /// Turns after a growth in which commands are timed.
    ///
    /// Reading the thread's clock is a system call. While no index grows nobody pays for it, and
    /// where one does it goes on growing.
    private static let timedTurns = 4

    private var turnsLeft = 0

    mutating func endTurn() { if turnsLeft > 0 { turnsLeft -= 1 } }

    @inline(__always)
    func mark(of shard: borrowing ShardInstance, _ clock: NodeClock) -> Mark {
        guard shard.store.nextInsertGrowsIndex else { return Mark() }
        return Mark(
            buckets: shard.store.scanEnd, roomCount: shard.store.roomCount,
            start: turnsLeft > 0 ? clock.threadNanoseconds : 0)
    }

    /// Keeps the longest time of a command that did make its index grow.
    ///
    /// It is processor time: what the thread waits for the processor is not the index's doing. Nor
    /// is what a command spends that begins another segment, or moves others' items together: the
    /// first touch of a huge page takes milliseconds where the system has to look for one.
    @inline(never)
    mutating func note(
        _ shard: borrowing ShardInstance, since mark: Mark, _ clock: NodeClock,
        _ counters: LoopCounters
    ) {
        guard shard.store.scanEnd != mark.buckets else { return }
        turnsLeft = Self.timedTurns
        guard mark.start != 0 && mark.roomCount == shard.store.roomCount else { return }
        let elapsed = UInt64(max(0, clock.threadNanoseconds - mark.start))
        counters.raise(.indexGrowthPause, to: elapsed)
        counters.record(.indexGrowth, nanoseconds: elapsed, count: 1)
    }
}
