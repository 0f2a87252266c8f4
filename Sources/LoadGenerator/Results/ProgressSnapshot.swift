/// The measurements of a running benchmark for its progress line.
///
/// The engine creates one about every second. That must not slow the load, so it contains only sums
/// that the threads keep anyway.
public struct ProgressSnapshot: Equatable, Sendable {
    /// The current part, such as `warm-up`, `run 2/3` or a scenario's phase; empty if there is only
    /// one.
    public var phase = ""
    /// The time since this part began, in seconds.
    public var elapsedSeconds = 0.0
    /// The planned duration of this part, in seconds; nil if it ends after a number of operations.
    public var plannedSeconds: Double?
    /// The number of operations answered in this part.
    public var requests: UInt64 = 0
    /// The number of operations after which this part ends; nil if it ends after a time.
    public var plannedRequests: UInt64?
    /// The number of operations answered in the last second.
    public var lastSecondRate = 0.0
    /// The share of read keys that were found so far, 0 through 1; nil without reads.
    public var hitRatio: Double?
    /// The mean latency from the due time in the last second, in nanoseconds; nil without answers.
    public var meanNanoseconds: UInt64?
    /// The number of errors so far.
    public var errors: UInt64 = 0
    /// The number of keys stored so far during the loading phase.
    public var loadedKeys: UInt64 = 0
    /// The total number of keys to store during the loading phase; nil in other phases.
    public var keysToLoad: UInt64?
}
