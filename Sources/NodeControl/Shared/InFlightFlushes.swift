// Flushes requested on this node that other nodes may not have applied yet. Meanwhile, flushed
// items must not be read, and newly stored items must not be lost to the flush.
internal import NodeTransport
internal import Synchronization

/// The flushes of one node that are not done yet.
package final class InFlightFlushes: Sendable {
    private struct Flush {
        let number: UInt64
        /// Empty for `flush_all`.
        let prefix: [UInt8]
    }

    /// The maximum number of flushes in flight, equal to the control plane's request limit.
    private static let limit = 512

    private let flushes = Mutex<[Flush]>([])
    private let asked = Atomic<UInt64>(0)
    private let done = Atomic<UInt64>(0)

    /// Records a flush request and returns its sequence number, starting at 1.
    package func begin(_ prefix: [UInt8]) -> UInt64 {
        flushes.withLock { flushes in
            let number = asked.add(1, ordering: .acquiringAndReleasing).newValue
            if flushes.count >= Self.limit { flushes.removeFirst() }
            flushes.append(Flush(number: number, prefix: prefix))
            return number
        }
    }

    /// Records that a flush has completed or failed.
    package func end(_ number: UInt64) {
        flushes.withLock { flushes in
            flushes.removeAll { $0.number == number }
            let latest = asked.load(ordering: .acquiring)
            done.store(flushes.first.map { $0.number - 1 } ?? latest, ordering: .releasing)
        }
    }

    /// The number of the latest flush requested, and the number up to which all flushes have
    /// finished.
    package var progress: (asked: UInt64, done: UInt64) {
        let done = done.load(ordering: .acquiring)
        return (asked.load(ordering: .acquiring), done)
    }

    /// The key prefixes of the flushes in flight.
    package var prefixes: [[UInt8]] { flushes.withLock { $0.map(\.prefix) } }
}
