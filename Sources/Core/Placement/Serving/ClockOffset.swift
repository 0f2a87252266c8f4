// Estimates the offset between this node's clock and a peer's, so that a local deadline can be
// converted to the peer's clock.
//
// Node clocks start at arbitrary values and drift. By the time a reading of the peer's clock
// arrives, that clock has already advanced. The measured offset is therefore a lower bound: it is
// too low by the message's travel time. The possible drift since the measurement is subtracted as
// well. A new bound replaces the known one only if it is higher, because a slow message gives a
// poor bound. As a result, a request is never executed after its sender has stopped waiting for it.
// At worst it is rejected too early, and the reply carries a new reading that corrects the
// estimate.
//
// The peer's reading minus the time at which it was requested is an upper bound on the offset. If
// the known lower bound exceeds that, one of the clocks has jumped, and the new reading is used.
public import Primitives

/// A lower bound on how far a peer's clock is ahead of this node's clock.
public struct ClockOffset: Equatable, Sendable {
    /// The assumed maximum drift between two clocks, in thousandths.
    ///
    /// Each clock may be off by 1 %. Serve leases make the same assumption.
    public static let driftPerMille: Int64 = 20
    /// The interval after which the peer is asked for a new reading of its clock.
    ///
    /// In that time the clocks may drift apart by 0.1 s, which is a tenth of the request timeout.
    public static let refreshInterval = Interval.seconds(5)

    /// The peer's clock minus this node's clock at the last comparison.
    public private(set) var nanoseconds: Int64
    /// The time of the last comparison, on this node's clock.
    public private(set) var comparedAt: Instant

    /// Creates an estimate from a `reading` of the peer's clock that arrived at `now`.
    public init(_ reading: Instant, at now: Instant) {
        // Use wrapping arithmetic, so that a bad reading from another node cannot crash this one.
        nanoseconds = reading.nanoseconds &- now.nanoseconds
        comparedAt = now
    }

    /// Updates the estimate with a `reading` of the peer's clock that was requested at `question`
    /// and arrived at `now`.
    public mutating func compare(_ reading: Instant, askedAt question: Instant, at now: Instant) {
        let hasLeapt = self.reading(at: question) > reading
        guard hasLeapt || reading >= self.reading(at: now) else { return }
        self = ClockOffset(reading, at: now)
    }

    /// Returns the earliest time that the peer's clock can show when this node's clock shows
    /// `instant`.
    public func reading(at instant: Instant) -> Instant {
        let age = abs(instant.nanoseconds - comparedAt.nanoseconds)
        let doubt = age / 1_000 * Self.driftPerMille + Self.driftPerMille
        return Instant(nanoseconds: instant.nanoseconds &+ nanoseconds &- doubt)
    }

    /// Returns true if the clocks should be compared again.
    public func needsRefresh(at now: Instant) -> Bool {
        now - comparedAt >= Self.refreshInterval
    }
}
