// Slows down the lease renewals of an unused guest, since they are all that it costs its owners.
//
// An idle guest renews just often enough to keep its copies. A dormant one lets its read leases
// lapse, and its renewals are only a heartbeat, for which its serve lease lasts longer.
internal import Primitives

/// Decides when an idle guest renews its leases.
struct IdleRenewals {
    /// The times without requests after which a guest is idle, and dormant.
    private static let (idleTime, dormantTime) = (Interval.seconds(5), Interval.seconds(45))
    /// The time between an idle guest's renewals.
    private static let interval = Interval.milliseconds(400)
    /// The time between a dormant guest's renewals, while all are answered.
    private static let heartbeat = Interval.seconds(4)

    private var requests: UInt64?
    private var lastRequest = Instant.distantPast
    private var lastRenewal = Instant.distantPast
    private var isDormant = false

    /// The time for which an answered renewal counts as a serve lease.
    var leaseTime: Interval { GuestMembership.leaseTime + (isDormant ? Self.heartbeat : .zero) }

    /// Returns the time until which the renewals that are due may wait, or nil to send them now.
    mutating func postponement(
        after requests: UInt64?, leaseEnd: Instant, hearsAllOwners: Bool, at now: Instant
    ) -> Instant? {
        if requests == nil || requests != self.requests { lastRequest = now }
        self.requests = requests
        isDormant = now >= lastRequest + Self.dormantTime
        let isWell = hearsAllOwners && leaseEnd >= lastRenewal + leaseTime
        let next = lastRenewal + (isDormant && isWell ? Self.heartbeat : Self.interval)
        if now >= lastRequest + Self.idleTime, now < next { return next }
        lastRenewal = now
        return nil
    }
}
