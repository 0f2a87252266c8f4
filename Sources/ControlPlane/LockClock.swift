// The leader's timers for lock expiry. A renewal costs a message, but no log entry.
//
// A holder counts the TTL from its request, on its own clock. The leader counts from receiving the
// request, plus 1 %. A new leader does not know of renewals, but was elected after the rounds that
// confirmed them, so it gives every lock its full TTL from the election.
//
// Repeated leader changes must not keep an abandoned lock alive. So a leader that has not heard
// from a holder logs the lock's remaining time ("ages" it), after which a renewal needs an entry.
// The next leader grants only that remainder. It trusts only its direct predecessor, because a
// leader in between may have run a release that renews such a lock without an entry.

import Primitives

/// A leader's lock timers, reset with each new leadership.
struct LockClock: Sendable {
    private struct End: Sendable {
        var stamp: UInt64
        var at: Instant
        /// True if this leader has heard from the holder.
        var isHeard: Bool
        /// The time at which this leader proposed the expiry, after which renewals fail.
        var proposedAt: Instant?
        /// The remaining milliseconds that this leader last logged.
        var told: Int?
    }

    /// The locks that have expired, and those whose remaining time should be logged.
    struct Findings: Sendable {
        var ended: [EndedLock] = []
        var aged: [AgedLock] = []
    }

    /// The time after which an uncommitted expiry is proposed again.
    private static let patience: Duration = .seconds(1)
    /// The minimum interval between scans of all locks.
    private static let pause: Duration = .milliseconds(20)
    /// The interval between log entries that record locks' remaining time; a new leader also waits
    /// this long for renewals before writing the first.
    private static let agingPause: Duration = .seconds(1)
    /// The minimum and maximum milliseconds between two records of a lock's remaining time, which
    /// are normally a sixteenth of its TTL apart.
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

    mutating func forget(_ name: [UInt8]) {
        ends[name] = nil
    }

    /// Shortens a lock's timer to the remaining time that the previous leader logged.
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

    /// Returns true if this leader has proposed logging the lock's remaining time, after which a
    /// renewal needs a log entry.
    func hasAged(_ lock: Lock) -> Bool {
        guard let end = ends[lock.name], end.stamp == lock.stamp else { return false }
        return end.told != nil
    }

    /// Scans all locks, in name order.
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

    /// Returns a lock's remaining time if it should be logged now.
    private func newAge(of lock: Lock, _ end: End, at now: Instant) -> Int? {
        guard !end.isHeard, end.proposedAt == nil else { return nil }
        let left = Int(now.duration(to: end.at).wholeNanoseconds / 1_000_000) + 1
        guard let told = end.told else {
            // If the previous leader logged a remaining time, log it again at once, because the
            // next leader trusts only its direct predecessor.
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
