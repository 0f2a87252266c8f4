public import Primitives

/// Limits how fast new copies replace others in a near node's full memory.
///
/// If applications read far more keys than fit, most copies are replaced before their first use,
/// and fetching them only costs time. The node then asks for more earlier reads of a key, which
/// favours the popular ones.
public struct Turnover: Sendable {
    /// The shortest time in which all copies may be replaced, on average.
    static let period = Interval.seconds(120)
    /// The lead that makes a fetch need one more read.
    private static let step = Interval.milliseconds(500)
    /// The largest lead, and so the longest time for which a burst delays new copies.
    static let leadLimit = Interval.seconds(5)

    /// The copies that were replaced since the last review.
    private var replaced = 0
    /// The time by which the replacements so far would have been allowed.
    private var paidAt = Instant.distantPast
    /// The number of earlier reads that a key needs for a copy, unless it is hot.
    public private(set) var requiredReads = 1

    /// Records that copies have made room for a new one.
    public mutating func noteReplaced(_ count: Int) { replaced += count }

    /// Adjusts ``requiredReads`` for a node that holds `copies`.
    public mutating func review(copies: Int, at now: Instant) {
        let held = Int64(max(1, copies))
        let cost = Self.period.nanoseconds / held * min(Int64(replaced), held)
        replaced = 0
        paidAt = min(max(paidAt, now) + Interval(nanoseconds: cost), now + Self.leadLimit)
        requiredReads = 1 + Int((paidAt - now).nanoseconds / Self.step.nanoseconds)
    }
}
