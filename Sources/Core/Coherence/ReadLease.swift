// A read lease as seen by its holder, who may serve copies of one owner's keys until it expires.
public import Primitives

/// A node's right to serve copies of one owner's keys.
public struct ReadLease: Equatable, Sendable {
    /// The lease's session number, or 0 if there is none.
    ///
    /// Only copies fetched in this session may be served.
    public private(set) var session: UInt64 = 0
    /// The time at which the lease expires, on this node's clock.
    public private(set) var end = Instant(nanoseconds: .min)
    /// The first session granted to this process, or nil if there has been none.
    private var first: UInt64?
    /// The newest session that the owner has recalled, kept so that a delayed grant cannot reopen
    /// it.
    private var revoked: UInt64 = 0
    /// The send time of the latest renewal request that was granted.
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

    /// The time at which the next request is due.
    public var nextRequest: Instant {
        Instant(nanoseconds: askedAt.nanoseconds + ReadSessions.renewalInterval)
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
        guard echo > latestEcho, grant.session > revoked,
            echo.nanoseconds <= .max - ReadSessions.longestLease
        else { return }
        latestEcho = echo
        if grant.nanoseconds <= ReadSessions.renewalInterval {
            // The owner waits for an acknowledgement, which is probably on its way.
            let early = ReadSessions.renewalInterval - ReadSessions.retryInterval
            askedAt = min(askedAt, Instant(nanoseconds: echo.nanoseconds &- early))
        }
        let nanoseconds = min(max(0, grant.nanoseconds), ReadSessions.longestLease)
        let counted = nanoseconds - nanoseconds * ReadSessions.driftPercent / 100
        let end = Instant(nanoseconds: echo.nanoseconds + counted)
        self.end = grant.session == session ? max(self.end, end) : end
        assert(
            self.end.nanoseconds <= echo.nanoseconds + ReadSessions.longestLease,
            "a read lease exceeds the maximum duration")
        first = min(first ?? grant.session, grant.session)
        session = grant.session
    }

    /// Returns true if `session` may belong to this process rather than to one before a restart.
    ///
    /// A node may confirm an invalidation only for its own sessions, because local programs may
    /// still be reading the previous process's copies from shared memory. Comparing with `first` is
    /// enough, because session numbers always increase and each new process gets a new session.
    public func wasGiven(_ session: UInt64) -> Bool { first.map { session >= $0 } ?? false }

    /// Drops the lease of a session that its owner has recalled.
    ///
    /// An owner's session numbers increase even across restarts, so all earlier sessions have ended
    /// too. Grants and recalls use different links, so a grant may arrive after its recall.
    public mutating func revoke(_ session: UInt64) {
        revoked = max(revoked, session)
        guard session == self.session else { return }
        self.session = 0
        end = Instant(nanoseconds: .min)
    }
}
