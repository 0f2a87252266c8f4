// The leader's timers for lock expiry. A renewal normally needs a message, but no log entry.
//
// A holder counts the TTL from sending its request, on its own clock. The leader counts from
// receiving the request, and adds 1 %. A new leader does not know about earlier renewals. They were
// all confirmed before the election, so it gives every lock its full TTL from the election.
//
// Repeated leader changes must not keep an abandoned lock alive. So a leader that has not heard
// from a holder writes the lock's remaining time to the Raft log ("ages" the lock). From then on, a
// renewal also needs a log entry. The next leader allows only that remaining time. It trusts only
// its direct predecessor's record, because a leader in between may have run an older release that
// renews an aged lock without an entry.

import Primitives

/// A leader's lock timers, reset with each new leadership.
struct LockClock: Sendable {
    private struct End: Sendable {
        var stamp: UInt64
        var at: Instant
        /// True if this leader has heard from the holder.
        var isHeard: Bool
        /// The time at which this leader proposed expiring the lock; renewals fail once this is
        /// set.
        var proposedAt: Instant?
        /// The lock's remaining milliseconds, as this leader last recorded them in the Raft log.
        var told: Int?
    }

    /// The locks that have expired, and the locks whose remaining time should be written to the
    /// Raft log.
    struct Findings: Sendable {
        var ended: [EndedLock] = []
        var aged: [AgedLock] = []
    }

    /// The time after which an uncommitted expiry is proposed again.
    private static let patience: Duration = .seconds(1)
    /// The minimum interval between scans of all locks.
    private static let pause: Duration = .milliseconds(20)
    /// The minimum interval between Raft entries that record the remaining time of locks.
    ///
    /// A new leader also waits this long for renewals before it writes the first such entry.
    private static let agingPause: Duration = .seconds(1)
    /// The allowed interval, in milliseconds, between two records of the same lock's remaining
    /// time.
    ///
    /// Within this range, the interval is a sixteenth of the lock's TTL.
    private static let agingSteps = 1_000...60_000

    /// This leader's term.
    let term: UInt64
    /// The previous leader's term.
    private let formerTerm: UInt64
    private let beganAt: Instant
    private let driftPerMille: Int
    private var ends: [[UInt8]: End] = [:]
    private var nextAging: Instant
    /// The time of the next scan; no lock expires earlier.
    private(set) var nextLook: Instant

    init(term: UInt64, after formerTerm: UInt64, at now: Instant, driftPerMille: Int) {
        self.term = term
        self.formerTerm = formerTerm
        beganAt = now
        nextLook = now
        nextAging = now
        self.driftPerMille = driftPerMille
    }

    /// Restarts a lock's timer after hearing from its holder.
    mutating func restart(_ lock: Lock, at now: Instant) {
        let end = now.advanced(by: length(of: lock.holder.seconds * 1_000))
        let told = ends[lock.name].flatMap { $0.stamp == lock.stamp ? $0.told : nil }
        ends[lock.name] = End(stamp: lock.stamp, at: end, isHeard: true, told: told)
        nextLook = min(nextLook, end)
    }

    mutating func remove(_ name: [UInt8]) {
        ends[name] = nil
    }

    /// Shortens a lock's timer to the remaining time that the previous leader recorded in the Raft
    /// log.
    mutating func shorten(_ lock: Lock) {
        guard let end = ends[lock.name], end.stamp == lock.stamp, !end.isHeard,
            end.proposedAt == nil, end.told == nil
        else { return }
        let shorter = inherited(lock)
        ends[lock.name] = shorter
        nextLook = min(nextLook, shorter.at)
    }

    /// Returns true if this leader has proposed the lock's expiry.
    func hasGivenUp(_ lock: Lock) -> Bool {
        guard let end = ends[lock.name], end.stamp == lock.stamp else { return false }
        return end.proposedAt != nil
    }

    /// Returns true if this leader has proposed a Raft entry that records the lock's remaining
    /// time.
    ///
    /// Once it has, a renewal also needs an entry.
    func hasAged(_ lock: Lock) -> Bool {
        guard let end = ends[lock.name], end.stamp == lock.stamp else { return false }
        return end.told != nil
    }

    /// Returns the locks that have expired or need their remaining time recorded, in name order.
    mutating func look(at table: LockTable, _ now: Instant) -> Findings {
        guard now >= nextLook else { return Findings() }
        var findings = Findings()
        var next = now.advanced(by: .seconds(1))
        let mayAge = now >= nextAging
        for lock in table.locks {
            var end = ends[lock.name] ?? inherited(lock)
            if end.stamp != lock.stamp { end = inherited(lock) }
            let due = end.proposedAt?.advanced(by: Self.patience) ?? end.at
            if due <= now, findings.ended.count < LockCommand.endedLimit {
                end.proposedAt = now
                findings.ended.append(EndedLock(name: lock.name, stamp: lock.stamp))
            } else {
                next = min(next, due)
                if mayAge, findings.aged.count < LockCommand.endedLimit,
                    let left = newAge(of: lock, end, at: now)
                {
                    end.told = left
                    findings.aged.append(
                        AgedLock(name: lock.name, stamp: lock.stamp, milliseconds: left))
                }
            }
            ends[lock.name] = end
        }
        if !findings.aged.isEmpty { nextAging = now.advanced(by: Self.agingPause) }
        nextLook = max(next, now.advanced(by: Self.pause))
        return findings
    }

    /// Returns a lock's remaining milliseconds if they should be written to the Raft log now.
    private func newAge(of lock: Lock, _ end: End, at now: Instant) -> Int? {
        guard !end.isHeard, end.proposedAt == nil else { return nil }
        let left = Int(now.duration(to: end.at).wholeNanoseconds / 1_000_000) + 1
        guard let told = end.told else {
            // If the previous leader recorded a remaining time, record it again at once, because
            // the next leader trusts only its direct predecessor's record.
            let isKnown = lock.left?.term == formerTerm
            return isKnown || now >= beganAt.advanced(by: Self.agingPause) ? left : nil
        }
        let step = lock.holder.seconds * 1_000 / 16
        return told - left >= min(max(step, Self.agingSteps.lowerBound), Self.agingSteps.upperBound)
            ? left : nil
    }

    /// Computes the expiry of a lock whose holder this leader has not heard from.
    private func inherited(_ lock: Lock) -> End {
        var milliseconds = lock.holder.seconds * 1_000
        if let left = lock.left, left.term == formerTerm {
            milliseconds = min(milliseconds, left.milliseconds)
        }
        return End(
            stamp: lock.stamp, at: beganAt.advanced(by: length(of: milliseconds)), isHeard: false)
    }

    private func length(of milliseconds: Int) -> Duration {
        .microseconds(milliseconds * (1_000 + driftPerMille))
    }
}
