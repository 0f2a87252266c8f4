// The holder's half of read leases: the time until which copies from one owner may be served.
public import Primitives

/// A node's right to serve copies of one owner's keys.
public struct ReadLease: Equatable, Sendable {
    /// The session that the copies must belong to; 0 for none.
    public private(set) var session: UInt64 = 0
    /// The time at which the lease expires, on this node's clock.
    public private(set) var end = Instant(nanoseconds: .min)
    /// The first session granted to this process, or nil if there has been none.
    private var first: UInt64?
    /// The newest session that the owner has recalled; a late grant must not reopen it.
    private var forgotten: UInt64 = 0
    /// The time at which this node sent the request for the most recently applied grant.
    private var latestEcho = Instant(nanoseconds: .min)
    /// The time of the last request to the owner.
    private var askedAt = Instant(nanoseconds: .min)

    /// Creates an instance without a lease.
    public init() {}

    /// Returns true if copies of `session` may be served.
    @inlinable
    public func covers(_ session: UInt64, at now: Instant) -> Bool {
        session == self.session && now < end
    }

    /// Returns true if it is time to renew the lease, and records that a request is being sent.
    public mutating func isDue(at now: Instant) -> Bool {
        guard now.nanoseconds - ReadSessions.renewalInterval >= askedAt.nanoseconds else {
            return false
        }
        askedAt = now
        return true
    }

    /// Applies a grant from the owner.
    ///
    /// This invalidates the copies of any other session, because ``covers(_:at:)`` compares their
    /// session with the new one.
    ///
    /// - Parameters:
    ///   - grant: The session and the granted duration.
    ///   - echo: This node's clock when it sent the request.
    public mutating func apply(_ grant: ReadSessions.Grant, echo: Instant) {
        // Ignore a grant that is out of order, is for a recalled session, or echoes an impossible
        // time.
        guard echo > latestEcho, grant.session > forgotten,
            echo.nanoseconds <= .max - ReadSessions.longestLease
        else { return }
        latestEcho = echo
        let nanoseconds = min(max(0, grant.nanoseconds), ReadSessions.longestLease)
        let counted = nanoseconds - nanoseconds * ReadSessions.driftPercent / 100
        let end = Instant(nanoseconds: echo.nanoseconds + counted)
        self.end = grant.session == session ? max(self.end, end) : end
        assert(
            self.end.nanoseconds <= echo.nanoseconds + ReadSessions.longestLease,
            "a lease lasts longer than the longest lease, counted from its request")
        first = min(first ?? grant.session, grant.session)
        session = grant.session
    }

    /// Returns true if `session` may have been granted to this process and not to a previous one.
    ///
    /// A node may confirm an invalidation only for its own sessions, because local programs may
    /// still be reading the previous process's copies from shared memory. An owner's session
    /// numbers always increase, and each new holder process gets a new session.
    public func wasGiven(_ session: UInt64) -> Bool { first.map { session >= $0 } ?? false }

    /// Drops the lease of a session that its owner has recalled.
    ///
    /// An owner's session numbers increase even across restarts, so all earlier sessions have ended
    /// too. Grants and recalls use different links, so a grant may arrive after its recall.
    public mutating func forget(_ session: UInt64) {
        forgotten = max(forgotten, session)
        guard session == self.session else { return }
        self.session = 0
        end = Instant(nanoseconds: .min)
    }
}
