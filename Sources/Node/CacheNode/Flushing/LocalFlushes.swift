// The flushes that a node runs without the control plane, and the timer of a delayed `flush_all`.
internal import DataPlane
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// Flushes a standalone node's shards, and keeps the deadline of its delayed flush.
///
/// A cluster keeps that deadline in its log, once none of its members runs 0.5.0.
final class LocalFlushes: Sendable {
    private let shards: ShardTable
    /// The time at which a delayed flush is due, in nanoseconds of the node's clock; 0 for none.
    private let deadline: Atomic<Int64>
    /// Serializes prefix flushes, and updates to the persisted deadline.
    private let lock = Mutex<Void>(())

    /// Takes over the deadline that the previous process left in the shards' memory.
    init(_ shards: ShardTable) {
        self.shards = shards
        deadline = Atomic(shards.pool.flushDue)
    }

    /// Invalidates every item stored so far.
    func flushAll(at now: ClockReading) {
        deadline.store(0, ordering: .relaxed)
        for shard in 0..<shards.access.count {
            shards.access.withShard(shard) { $0.flush(at: now) }
        }
        endDue()
    }

    /// Records that a delayed flush is complete, so that the next process does not repeat it.
    func endDue() {
        lock.withLock { _ in
            // Another delayed flush may have been scheduled in the meantime.
            if deadline.load(ordering: .relaxed) == 0 { shards.pool.recordFlush(due: 0) }
        }
    }

    /// True while a delayed flush waits for its time.
    var isScheduled: Bool { deadline.load(ordering: .relaxed) != 0 }

    /// Cancels a scheduled flush.
    func cancel() {
        deadline.store(0, ordering: .relaxed)
        endDue()
    }

    /// Schedules a delayed flush, replacing any earlier schedule as memcached does.
    func schedule(after exptime: Int64, from now: ClockReading) {
        let seconds = Self.seconds(until: exptime, from: now)
        let (distance, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        let due = overflow ? Int64.max : now.instant.nanoseconds &+ min(distance, Int64.max / 2)
        lock.withLock { _ in
            deadline.store(due, ordering: .relaxed)
            shards.pool.recordFlush(due: due)
        }
    }

    /// Returns the delay that the argument of `flush_all` stands for.
    static func seconds(until exptime: Int64, from now: ClockReading) -> Int64 {
        exptime > ControlQuery.longestDelay ? max(0, exptime - now.unixSeconds) : exptime
    }

    /// Returns true if a delayed flush is due, and clears its deadline so that it runs only once.
    func takeDue(at now: ClockReading) -> Bool {
        let due = deadline.load(ordering: .relaxed)
        guard due != 0 && now.instant.nanoseconds >= due else { return false }
        deadline.store(0, ordering: .relaxed)
        return true
    }

    /// Invalidates all items under a prefix on a standalone node; returns false if too many prefix
    /// flushes are in progress.
    func flush(_ prefix: [UInt8]) -> Bool {
        lock.withLock { _ in
            // Check all shards first, so that the flush is all or nothing. The lock keeps other
            // flushes from starting in between.
            for shard in 0..<shards.access.count {
                let hasRoom = shards.access.withShard(shard) { $0.hasRoom(forFlushOf: prefix) }
                guard hasRoom else { return false }
            }
            for shard in 0..<shards.access.count {
                shards.access.withShard(shard) { $0.flush(prefix) }
            }
            return true
        }
    }
}
