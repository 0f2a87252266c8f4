// Latency histograms. Percentiles of merged runs must be computed from the full counts, never by
// averaging percentiles.
public import Histogram

/// An HdrHistogram of latencies in nanoseconds, with three significant digits and a maximum of one
/// hour.
///
/// Each thread has its own histogram, so recording needs no lock and takes about 5 ns. The
/// histograms are merged after the run.
public struct LatencyHistogram: Sendable {
    /// The highest latency that the histogram can represent, in nanoseconds: one hour.
    @usableFromInline
    static let highestNanoseconds: UInt64 = 3_600_000_000_000

    /// The recorded counts by latency in nanoseconds.
    public private(set) var counts = Histogram<UInt64>(
        lowestDiscernibleValue: 1, highestTrackableValue: highestNanoseconds,
        numberOfSignificantValueDigits: .three)

    /// Creates an empty histogram, which takes about 260 KiB of memory.
    public init() {}

    /// The number of recorded latencies.
    public var count: UInt64 { counts.totalCount }

    /// Records `nanoseconds`, `count` times; a negative latency counts as zero.
    @inline(__always)
    mutating func record(_ nanoseconds: Int64, count: UInt64) {
        counts.record(
            min(UInt64(max(nanoseconds, 0)), Self.highestNanoseconds), count: count)
    }

    /// Removes all records.
    mutating func removeAll() { counts.reset() }

    /// Adds the records of `other`.
    public mutating func add(_ other: LatencyHistogram) {
        counts.add(other.counts)
    }

    /// Returns the latency at `percentile` in nanoseconds, or 0 if the histogram is empty.
    public func nanoseconds(atPercentile percentile: Double) -> UInt64 {
        count == 0 ? 0 : counts.valueAtPercentile(percentile)
    }

    /// The longest latency recorded, in nanoseconds.
    public var longestNanoseconds: UInt64 { count == 0 ? 0 : counts.maxRecorded }

    /// The mean latency in nanoseconds; 0 if the histogram is empty.
    public var meanNanoseconds: Double { count == 0 ? 0 : counts.mean }
}

extension LatencyHistogram: Decodable {
    /// The largest total count accepted when decoding a histogram.
    ///
    /// Reaching it would take over a year at 100 million operations per second.
    private static let countLimit = 0x1p52

    /// Decodes the `[latency, count]` pairs in a report's JSON member `histogram`.
    public init(from decoder: any Decoder) throws {
        struct Report: Decodable {
            let histogram: [[UInt64]]
        }
        let json = try decoder.singleValueContainer()
        let pairs = try json.decode(Report.self).histogram
        guard pairs.allSatisfy({ $0.count == 2 }),
            pairs.reduce(0, { $0 + Double($1[1]) }) <= Self.countLimit
        else {
            throw DecodingError.dataCorruptedError(
                in: json,
                debugDescription: "a histogram has an invalid [latency, count] pair")
        }
        self.init(recorded: pairs.map { (nanoseconds: $0[0], count: $0[1]) })
    }
}

// MARK: Steps

// Converts histograms to and from lists of points, for files, plots and comparisons.

extension LatencyHistogram {
    /// A point of the cumulative distribution.
    public struct Step: Equatable, Sendable {
        /// The percentile, 0 through 100.
        public var percentile: Double
        /// The latency at this percentile, in nanoseconds.
        public var nanoseconds: UInt64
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
                nanoseconds: min(value.value, longestNanoseconds))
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

    /// The distribution in milliseconds, in HdrHistogram's `.hgrm` format.
    ///
    /// The library prints counts with 32 bits, so they are right up to 2.1 billion requests.
    public var percentileDistribution: String {
        var text = ""
        counts.outputPercentileDistribution(to: &text, outputValueUnitScalingRatio: 1e6)
        return text
    }
}
