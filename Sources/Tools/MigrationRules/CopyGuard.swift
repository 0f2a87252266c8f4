/// Decides whether copies can still be made without reviving a key that a client deleted in Kiln.
///
/// A delete that finds no item appears in Kiln's log only as a lookup that missed, like a read.
/// The counters show whether there was such a delete, but not its key. So all recent misses count
/// as deletes if there was one, and copying is unsafe if clients write while the log has gaps.
public struct CopyGuard: Sendable {
    /// The result of one check.
    public struct Verdict: Equatable, Sendable {
        /// True if the misses that the log has reported since the last check may be writes.
        public var missesAreWrites: Bool
        /// True if copying must stop, and the unconfirmed copies must be deleted.
        public var mustStop: Bool
    }

    /// The time for which a log line can trail its counter, in seconds and in checks.
    static let logDelay = (seconds: 2.0, checks: 10)

    private var lastMissedWrite = -Double.infinity
    private var checksSinceMissedWrite = logDelay.checks
    private var wroteBefore = false
    private var distrustsLogUntil = -Double.infinity

    /// Creates a guard that trusts the log.
    public init() {}

    /// Records that the log may lack a line.
    ///
    /// The line may be an expected echo, which would then hide a client's line until it expires.
    public mutating func distrustLog(at now: Double) {
        distrustsLogUntil = now + EchoFilter.lifetime
    }

    /// Judges the commands of Kiln's clients since the previous check.
    public mutating func check(_ clients: Traffic, at now: Double) -> Verdict {
        checksSinceMissedWrite += 1
        if clients.misses > 0 { (lastMissedWrite, checksSinceMissedWrite) = (now, 0) }
        defer { wroteBefore = clients.writes > 0 }
        return Verdict(
            missesAreWrites: now - lastMissedWrite < Self.logDelay.seconds
                || checksSinceMissedWrite < Self.logDelay.checks,
            mustStop: clients.flushes > 0
                || (clients.writes > 0 || wroteBefore) && now <= distrustsLogUntil)
    }
}
