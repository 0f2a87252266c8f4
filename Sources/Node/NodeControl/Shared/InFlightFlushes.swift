// Flushes requested on this node that other nodes may not have applied yet. Meanwhile, flushed
// items must not be read, and newly stored items must not be lost to the flush.
internal import NodeTransport
internal import Routing
internal import Synchronization

/// A node's `PendingFlushes`, whose progress event loops read without a lock.
package final class InFlightFlushes: Sendable {
    private let flushes = Mutex(PendingFlushes())
    private let asked = Atomic<UInt64>(0)
    private let done = Atomic<UInt64>(0)

    /// Records a flush request and returns its sequence number, starting at 1.
    package func begin(_ prefix: [UInt8]) -> UInt64 {
        flushes.withLock { flushes in
            let number = flushes.begin(prefix)
            asked.store(number, ordering: .releasing)
            return number
        }
    }

    /// Records that a flush has completed or failed.
    package func end(_ number: UInt64) {
        flushes.withLock { flushes in
            flushes.end(number)
            done.store(flushes.progress.done, ordering: .releasing)
        }
    }

    /// The number of the latest flush requested, and the number up to which all flushes have
    /// finished.
    package var progress: (asked: UInt64, done: UInt64) {
        let done = done.load(ordering: .acquiring)
        return (asked.load(ordering: .acquiring), done)
    }

    /// The key prefixes of the flushes in flight.
    package var prefixes: [[UInt8]] { flushes.withLock { $0.prefixes } }
}
