/// The measurements shown in a running benchmark's progress line.
///
/// A snapshot is taken about once a second. To avoid slowing the load, it uses only totals that the
/// worker threads already keep.
public struct ProgressSnapshot: Equatable, Sendable {
    /// The current phase, such as `warm-up` or `run 2/3`; empty if the benchmark has only one.
    public var phase = ""
    /// The time since this phase began, in seconds.
    public var elapsedSeconds = 0.0
    /// The planned duration of this phase in seconds; nil if it ends after a number of operations.
    public var plannedSeconds: Double?
    /// The number of operations answered in this phase.
    public var requests: UInt64 = 0
    /// The number of operations after which this phase ends; nil if it has a fixed duration.
    public var plannedRequests: UInt64?
    /// The number of operations answered in the last second.
    public var lastSecondRate = 0.0
    /// The recent hit ratio, 0 through 1; nil if there were no reads.
    public var hitRatio: Double?
    /// The mean latency over the last second, in nanoseconds; nil if nothing was answered.
    ///
    /// Latency is measured from when each operation was due.
    public var meanNanoseconds: UInt64?
    /// The number of errors so far.
    public var errors: UInt64 = 0
    /// The number of keys stored so far during the loading phase.
    public var loadedKeys: UInt64 = 0
    /// The total number of keys to store during the loading phase; nil in other phases.
    public var keysToLoad: UInt64?
}
