// Measures how evenly the servers are loaded, and how quickly the load evens out after a hot-key
// burst starts.

/// One reading of a server's `get_hits` counter.
struct HitCount: Equatable, Sendable {
    /// The time at which the reading arrived, in nanoseconds.
    var at: Int64
    /// The number of reads that the server has answered from its own memory since its start
    /// (`get_hits`).
    var hits: UInt64
}

/// The balance of load across the servers before, during and after a hot-key burst.
public struct LoadBalance: Equatable, Sendable {
    /// Tells whether the load became evenly spread over the servers during the hot-key burst.
    public enum Verdict: Equatable, Sendable {
        /// The load became balanced this many seconds after the burst began.
        ///
        /// Balance requires three consecutive polling intervals in which no server exceeds
        /// ``LoadBalance/limit`` times the mean. The time is the end of the first such interval.
        case balanced(afterSeconds: Double)
        /// The load did not become balanced.
        case unbalanced
        /// The load never appeared balanced, but some measurements are missing because a server
        /// replied late.
        case unknown
    }

    /// The load counts as balanced if no server exceeds this multiple of the mean.
    public static let limit = 1.15
    /// The number of consecutive polling intervals in which the load must be even to count as
    /// balanced.
    public static let windows = 3
    /// The interval between polls of the servers' hit counts, in nanoseconds.
    public static let windowNanoseconds: Int64 = 100_000_000
    /// If two polls of a server are further apart than this, the balance between them counts as
    /// unknown.
    static let longestWindowNanoseconds: Int64 = 300_000_000

    /// Tells whether the load became balanced during the burst, and how soon.
    public var verdict: Verdict
    /// The busiest server's reads divided by the mean, before the burst; nil if unknown.
    public var before: Double?
    /// The busiest server's reads divided by the mean, during the burst; nil if unknown.
    public var during: Double?
    /// The busiest server's reads divided by the mean, after the burst; nil if unknown.
    public var after: Double?

    /// Computes the balance from the polled counts.
    ///
    /// - Parameters:
    ///   - counts: One row per poll, in order, with each server's count or nil if it did not
    ///     answer.
    ///   - crowd: The time span of the burst, in nanoseconds.
    init(_ counts: [[HitCount?]], crowd: Range<Int64>) {
        before = Self.ratio(counts) { $0 < crowd.lowerBound }
        during = Self.ratio(counts) { crowd.contains($0) }
        after = Self.ratio(counts) { $0 >= crowd.upperBound }
        verdict = Self.verdict(counts, crowd)
    }

    private static func verdict(_ counts: [[HitCount?]], _ crowd: Range<Int64>) -> Verdict {
        var (inARow, first) = (0, 0.0)
        var isKnown = true
        for (one, next) in zip(counts, counts.dropFirst()) {
            // Use only polling intervals that lie entirely within the hot-key burst.
            let starts = one.compactMap { $0?.at }
            let ends = next.compactMap { $0?.at }
            guard (starts.min() ?? crowd.lowerBound) >= crowd.lowerBound,
                (ends.max() ?? crowd.lowerBound) < crowd.upperBound
            else {
                // If this interval extends past the burst only because a server replied late, the
                // load may have become balanced unobserved.
                if let start = starts.max(), crowd.contains(start),
                    start + longestWindowNanoseconds < crowd.upperBound
                {
                    isKnown = false
                }
                continue
            }
            guard let ratio = ratio(one, next, longest: longestWindowNanoseconds) else {
                isKnown = false
                inARow = 0
                continue
            }
            guard ratio <= limit else {
                inARow = 0
                continue
            }
            inARow += 1
            if inARow == 1 {
                first = Double((ends.max() ?? 0) - crowd.lowerBound) / 1e9
            }
            if inARow == windows { return .balanced(afterSeconds: first) }
        }
        return isKnown && !counts.isEmpty ? .unbalanced : .unknown
    }

    /// Returns the busiest server's hits per second divided by the mean of all servers.
    ///
    /// Only polls whose times satisfy `isIn` are used.
    private static func ratio(
        _ counts: [[HitCount?]], _ isIn: (Int64) -> Bool
    ) -> Double? {
        let whole = counts.filter { row in
            row.allSatisfy { $0.map { isIn($0.at) } ?? false }
        }
        guard let first = whole.first, let last = whole.last else { return nil }
        return ratio(first, last, longest: .max)
    }

    /// Returns the busiest server's hits per second between two polls, divided by the mean of all
    /// servers.
    ///
    /// The result is nil if any server's rate is unknown, or all rates are zero.
    private static func ratio(
        _ one: [HitCount?], _ next: [HitCount?], longest: Int64
    ) -> Double? {
        var rates: [Double] = []
        for (old, new) in zip(one, next) {
            guard let old, let new, new.at > old.at, new.at - old.at <= longest,
                new.hits >= old.hits
            else { return nil }
            rates.append(Double(new.hits - old.hits) / Double(new.at - old.at))
        }
        let sum = rates.reduce(0, +)
        guard sum > 0, let most = rates.max() else { return nil }
        return most * Double(rates.count) / sum
    }
}
