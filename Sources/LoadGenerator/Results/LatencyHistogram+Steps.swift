// Histograms as lists, for files, plots and comparisons.
import Histogram

extension LatencyHistogram {
    /// A point of the cumulative distribution.
    public struct Step: Equatable, Sendable {
        /// The percentile, 0 through 100.
        public var percentile: Double
        /// The latency at this percentile, in nanoseconds.
        public var nanoseconds: UInt64
        /// The number of recorded latencies at or below ``nanoseconds``.
        public var countSoFar: UInt64
    }

    /// Returns the distribution at percentiles that get denser towards 100.
    ///
    /// As in HdrHistogram's percentile files, there are `ticks` points for each halving of the
    /// distance to 100.
    public func steps(ticksPerHalfDistance ticks: Int = 5) -> [Step] {
        guard count > 0 else { return [] }
        return counts.percentiles(ticksPerHalfDistance: ticks).map { value in
            Step(
                percentile: value.percentileLevelIteratedTo,
                nanoseconds: min(value.value, longestNanoseconds),
                countSoFar: value.totalCountToThisValue)
        }
    }

    /// The distinct latencies with their counts, in ascending order.
    public var recorded: [(nanoseconds: UInt64, count: UInt64)] {
        guard count > 0 else { return [] }
        return counts.recordedValues().map { (min($0.value, longestNanoseconds), $0.count) }
    }

    /// Creates a histogram from latencies with their counts; the inverse of ``recorded``.
    public init(recorded values: [(nanoseconds: UInt64, count: UInt64)]) {
        self.init()
        for (nanoseconds, count) in values where count > 0 {
            record(Int64(min(nanoseconds, Self.highestNanoseconds)), count: count)
        }
    }

    /// The standard deviation in nanoseconds; 0 without records.
    public var deviationNanoseconds: Double { count == 0 ? 0 : counts.stdDeviation }
}

extension LatencyHistogram {
    /// The layout of the counts: buckets that double in width, each with sub-buckets.
    public var shape: (buckets: Int, subBuckets: Int) {
        // Three digits need 2,000 sub-buckets, rounded up to a power of two; each bucket covers
        // twice the range of the one before (HdrHistogram, "How it works").
        let subBuckets = 2_048
        var buckets = 1
        while UInt64(subBuckets) << (buckets - 1) <= Self.highestNanoseconds { buckets += 1 }
        return (buckets, subBuckets)
    }
}
