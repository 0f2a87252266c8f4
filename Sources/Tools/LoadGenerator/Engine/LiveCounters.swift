import Synchronization

/// A thread's running totals since it started.
struct LiveSums: Sendable {
    var requests: UInt64 = 0
    var keysRead: UInt64 = 0
    var hits: UInt64 = 0
    var errors: UInt64 = 0
    /// The sum of all latencies in nanoseconds, which may wrap around.
    var latencies: UInt64 = 0
    /// The number of keys preloaded before the run.
    var loaded: UInt64 = 0
}

/// The totals that a worker thread publishes to the main thread.
final class LiveCounters: Sendable {
    private let shown = Mutex(LiveSums())

    var sums: LiveSums {
        get { shown.withLock { $0 } }
        set { shown.withLock { $0 = newValue } }
    }
}
