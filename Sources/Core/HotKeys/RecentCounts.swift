/// The recent reads and writes of a key, estimated from samples.
///
/// One sub-window is too short to measure the share of writes. For example, a key with 200
/// operations per second and 5 % writes has only two or three writes in 250 ms. Counts are
/// therefore kept for longer, and differences that chance could explain are ignored.
struct RecentCounts: Equatable, Sendable {
    /// The factor by which older counts decay in each sub-window; 7/8 keeps about two seconds'
    /// worth.
    private static let decay = 0.875
    /// The number of standard deviations by which writes must exceed the limit to be significant.
    private static let deviations = 2.0

    private var reads = 0.0
    private var writes = 0.0
    /// The variance of ``writes``, which arises because each sample represents many requests.
    private var variance = 0.0

    /// Adds the rates of a sub-window in which one request in `period` was sampled.
    mutating func add(_ rates: KeyCounts, _ period: Double) {
        let seconds = Double(HotKeyDetector.subWindowNanoseconds) / 1e9
        reads = reads * Self.decay + rates.reads * seconds
        writes = writes * Self.decay + rates.writes * seconds
        variance = variance * Self.decay * Self.decay + rates.writes * seconds * max(1, period)
    }

    /// Returns true if the share of writes exceeds `share` by a statistically significant margin.
    func exceeds(_ share: Double) -> Bool {
        writes - Self.deviations * variance.squareRoot() > share * (reads + writes)
    }
}
