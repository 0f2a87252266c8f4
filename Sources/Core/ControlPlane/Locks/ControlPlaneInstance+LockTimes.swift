// The leader renews locks, and expires those that are not renewed.

import Primitives
import Raft

extension ControlPlaneInstance {
    /// The bit that marks Raft tickets for renewals; see ``lockTicket``.
    static let renewalTicket: UInt64 = 1 << 62

    /// Updates the lock timers for an applied entry.
    mutating func updateLockTimers(
        _ command: LockCommand, _ outcome: LockTable.Outcome, _ grants: [LockTable.Grant],
        at now: Instant
    ) {
        guard locking.clock != nil else { return }
        switch command {
        case .acquire(let name, _, _):
            guard case .granted = outcome else { return }
            restartClock(of: name, at: now)
        case .renew(let name, _, _, _): if outcome == .done { restartClock(of: name, at: now) }
        case .release(let name, _, _), .seize(let name, _), .withdraw(let name, _):
            handOnClock(of: name, grants, at: now)
        case .expire(let ended): for lock in ended { handOnClock(of: lock.name, grants, at: now) }
        case .age(let aged, _):
            for lock in aged {
                if let lock = state.locks.lock(lock.name) { locking.clock?.shorten(lock) }
            }
        }
    }

    private mutating func restartClock(of name: [UInt8], at now: Instant) {
        guard let lock = state.locks.lock(name) else { return }
        locking.clock?.restart(lock, at: now)
    }

    /// Drops the timer of a released lock, or restarts it for the next holder.
    private mutating func handOnClock(
        of name: [UInt8], _ grants: [LockTable.Grant], at now: Instant
    ) {
        guard let lock = state.locks.lock(name) else {
            locking.clock?.remove(name)
            return
        }
        if grants.contains(where: { $0.name == name }) { locking.clock?.restart(lock, at: now) }
    }

    /// Proposes log entries that expire overdue locks, and that record the remaining time of locks
    /// whose holders have not renewed them.
    mutating func endLocks(at now: Instant, _ effects: inout [Effect]) {
        // A leader that was just deposed may still have its timers. It must not forward expiries to
        // the new leader, which may have accepted later locking.renewals.
        guard raft.role == .leader, locking.clock?.term == raft.term else { return }
        guard let found = locking.clock?.look(at: state.locks, now) else { return }
        if !found.ended.isEmpty { propose(.expire(found.ended), at: now, &effects) }
        // The proposal above may have made this server step down as leader.
        guard !found.aged.isEmpty, let term = locking.clock?.term, raft.role == .leader else {
            return
        }
        propose(.age(found.aged, term: term), at: now, &effects)
    }

    private mutating func propose(
        _ command: LockCommand, at now: Instant, _ effects: inout [Effect]
    ) {
        stepRaft(
            .propose(.command(Command.lock(command).protobuf), ticket: Self.lockTicket), at: now,
            &effects)
    }

    /// Starts the lock timers for a new term as leader.
    mutating func beginLockClock(in term: UInt64, at now: Instant) {
        // Find the latest earlier term that has an entry in the log.
        var index = raft.lastIndex
        while let late = raft.term(at: index), late >= term { index -= 1 }
        locking.clock = LockClock(
            term: term, after: raft.term(at: index) ?? 0, at: now,
            driftPerMille: settings.driftPerMille)
    }

    // MARK: Renewals

    /// Handles a renewal, which is answered once a quorum has confirmed this server's leadership.
    mutating func receive(
        _ renewal: LockRenewal, from sender: NodeID, at now: Instant, _ effects: inout [Effect]
    ) {
        guard locking.clock != nil, locking.renewals.count < settings.lockRequestLimit else {
            return
        }
        // Restart the timer before leadership is confirmed. Expiring a lock late is always safe.
        if let lock = state.locks.lock(renewal.name), lock.token == renewal.token,
            locking.clock?.hasGivenUp(lock) == false
        {
            locking.clock?.restart(lock, at: now)
        }
        let ticket = Self.renewalTicket | nextTicket
        nextTicket += 1
        locking.renewals[ticket] = (sender, renewal)
        stepRaft(.read(ticket: ticket), at: now, &effects)
    }

    /// Answers a renewal once leadership is confirmed and all earlier commits are applied.
    mutating func answerRenewal(
        _ ticket: UInt64, isConfirmed: Bool, at now: Instant, _ effects: inout [Effect]
    ) {
        guard let (asker, renewal) = locking.renewals.removeValue(forKey: ticket), isConfirmed
        else {
            return
        }
        let verdict = LockVerdict(
            bootID: renewal.bootID, request: renewal.request, finding: finding(renewal, at: now))
        guard asker != id else { return receive(verdict, at: now, &effects) }
        send(.lockVerdict(verdict), to: asker, &effects)
    }

    private mutating func finding(_ renewal: LockRenewal, at now: Instant) -> LockVerdict.Finding {
        guard let lock = state.locks.lock(renewal.name) else { return .notFound }
        guard lock.token == renewal.token else { return .otherToken }
        guard locking.clock?.hasGivenUp(lock) == false else { return .notFound }
        let hasAged = locking.clock?.hasAged(lock) == true
        locking.clock?.restart(lock, at: now)
        // A renewal for 0 seconds only checks that the client holds the lock.
        guard renewal.seconds != 0 else { return .renewed }
        return renewal.seconds == lock.holder.seconds && !hasAged ? .renewed : .needsEntry
    }

    // MARK: The requesting node

    mutating func receive(
        _ verdict: LockVerdict, at now: Instant, _ effects: inout [Effect]
    ) {
        guard verdict.bootID == identity.bootID, let job = locking.requests[verdict.request],
            case .asking = job.phase
        else { return }
        follow(verdict.finding, job, at: now, &effects)
    }
}
