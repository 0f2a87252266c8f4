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
