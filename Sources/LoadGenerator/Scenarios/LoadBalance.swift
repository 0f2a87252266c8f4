// Measures how evenly the servers are loaded, and how quickly the load evens out after a hot-key
// burst starts.

/// A server's counter at one moment.
struct HitCount: Equatable, Sendable {
    /// The time of the answer, in nanoseconds.
    var at: Int64
    /// The number of reads that the server has answered from its own memory since its start
    /// (`get_hits`).
    var hits: UInt64
}

/// The balance of load across the servers before, during and after a hot-key burst.
public struct LoadBalance: Equatable, Sendable {
    /// The verdict on whether the load became balanced during the burst.
    public enum Verdict: Equatable, Sendable {
        /// The load became balanced this many seconds into the burst.
        ///
        /// That is the end of the first of three consecutive windows in which no server exceeded
        /// ``LoadBalance/limit`` times the mean.
        case balanced(afterSeconds: Double)
        /// The load did not become balanced.
        case unbalanced
        /// Balance was not observed, but some windows lack data because a server answered late.
        case unknown
    }

    /// The load counts as balanced if no server exceeds this multiple of the mean.
    public static let limit = 1.15
    /// The number of successive windows that have to be balanced.
    public static let windows = 3
    /// The length of a window, in nanoseconds.
    public static let windowNanoseconds: Int64 = 100_000_000
    /// The longest allowed gap between two polls of a server; after a longer gap, the window's
    /// balance is unknown.
    static let longestWindowNanoseconds: Int64 = 300_000_000

    /// The verdict.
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
            // Consider only windows that are entirely within the burst, for every server.
            let starts = one.compactMap { $0?.at }
            let ends = next.compactMap { $0?.at }
            guard (starts.min() ?? crowd.lowerBound) >= crowd.lowerBound,
                (ends.max() ?? crowd.lowerBound) < crowd.upperBound
            else {
                // If this window overran the burst only because a server answered late, the result
                // is unknown.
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

    /// Returns the busiest server's rate divided by the mean, over the time span that `isIn`
    /// selects.
    private static func ratio(
        _ counts: [[HitCount?]], _ isIn: (Int64) -> Bool
    ) -> Double? {
        let whole = counts.filter { row in
            row.allSatisfy { $0.map { isIn($0.at) } ?? false }
        }
        guard let first = whole.first, let last = whole.last else { return nil }
        return ratio(first, last, longest: .max)
    }

    /// Returns the highest rate divided by the mean; nil if a rate is unknown, or all are zero.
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
