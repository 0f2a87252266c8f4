// Slows down the lease renewals of an unused guest, since they are all that it costs its owners.
internal import Primitives

/// Decides when an idle guest renews its leases.
struct IdleRenewals {
    /// The time without requests after which a guest is idle.
    private static let quietTime = Interval.seconds(5)
    /// The time between an idle guest's renewals, which is just short enough to keep its copies.
    private static let interval = Interval.milliseconds(400)

    private var requests: UInt64?
    private var idleFrom = Instant.distantPast
    private var nextRenewal = Instant.distantPast

    /// Returns the time until which the renewals that are due may wait, or nil to send them now.
    mutating func postponement(after requests: UInt64?, at now: Instant) -> Instant? {
        if requests == nil || requests != self.requests { idleFrom = now + Self.quietTime }
        self.requests = requests
        if now >= idleFrom, now < nextRenewal { return nextRenewal }
        nextRenewal = now + Self.interval
        return nil
    }
}
