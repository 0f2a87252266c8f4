// Picks one request in S at random for sampling. Taking exactly every S-th request would always hit
// the same key if a client cycled through S keys.
internal import Primitives

/// Generates the random gaps between samples.
///
/// The gaps are geometrically distributed, so every request has the same probability of being
/// sampled, regardless of earlier requests (Vitter, ACM TOMS 13(1), 1987, section 2).
///
/// The distribution is approximated by 256 equally likely gaps, selected by one random byte.
/// ``meanGap`` is their exact mean, so counts scaled by it are unbiased.
public struct GeometricSampler: Sendable {
    /// The mean distance between two samples, in requests; 1 if every request is sampled.
    public private(set) var meanGap = 1.0
    /// The configured number of requests per sample.
    public private(set) var period = 1
    private var gaps: [UInt32]
    private var random: SeededGenerator
    private var spare: UInt64 = 0
    private var spareBytes = 0

    /// The maximum number of requests per sample.
    public static let longestPeriod = 1024
    private static let steps = 256

    /// Creates a sampler that samples every request.
    public init(seed: UInt64) {
        random = SeededGenerator(seed: seed)
        gaps = Array(repeating: 1, count: Self.steps)
    }

    /// Samples one request in `period` from now on.
    ///
    /// `period` is clamped to 1 through ``longestPeriod``. Changing it takes a few microseconds.
    public mutating func setPeriod(_ period: Int) {
        let period = min(max(period, 1), Self.longestPeriod)
        guard period != self.period else { return }
        self.period = period
        // The gaps are the quantiles of the geometric distribution at the midpoints of 256 equal
        // intervals. `longer` is the probability that a gap is longer than `gap`, which is (1 -
        // 1/period)^gap.
        let step = 1 - 1 / Double(period)
        var longer = step
        var gap = 1
        var sum = 0
        for part in 0..<Self.steps {
            let below = (Double(part) + 0.5) / Double(Self.steps)
            while 1 - longer < below {
                longer *= step
                gap += 1
            }
            gaps[part] = UInt32(gap)
            sum += gap
        }
        meanGap = Double(sum) / Double(Self.steps)
    }

    /// Returns a random distance to the next sample, where 1 means the very next request.
    public mutating func nextGap() -> Int {
        if period == 1 { return 1 }
        if spareBytes == 0 {
            spare = random.next()
            spareBytes = 8
        }
        let byte = Int(truncatingIfNeeded: spare & 0xFF)
        spare &>>= 8
        spareBytes &-= 1
        return Int(gaps[byte])
    }
}
