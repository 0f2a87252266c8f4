// Converts histograms to and from lists of points, for files, plots and comparisons.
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

    /// Returns points of the cumulative distribution, spaced more closely towards the 100th
    /// percentile.
    ///
    /// As in HdrHistogram's percentile files, there are `ticks` points from 0 to 50 %, as many from
    /// 50 to 75 %, and so on.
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

    /// The standard deviation in nanoseconds; 0 if the histogram is empty.
    public var deviationNanoseconds: Double { count == 0 ? 0 : counts.stdDeviation }
}

extension LatencyHistogram {
    /// The number of buckets, and of sub-buckets per bucket, in the underlying HdrHistogram.
    public var shape: (buckets: Int, subBuckets: Int) {
        // Three significant digits need 2,000 sub-buckets, which rounds up to 2,048. Each bucket
        // covers twice the range of the previous one (HdrHistogram, "How it works").
        let subBuckets = 2_048
        var buckets = 1
        while UInt64(subBuckets) << (buckets - 1) <= Self.highestNanoseconds { buckets += 1 }
        return (buckets, subBuckets)
    }
}
