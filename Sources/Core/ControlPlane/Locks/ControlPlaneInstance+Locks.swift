// Handles clients' lock requests. Only log entries decide who gets a lock (see `LockTable`). The
// client's node resends a request to the leader until an entry decides it, and replies to the
// client when it applies that entry. Each entry identifies its request, so a lock granted to a
// duplicate request or to a disconnected client is released within one round trip.

import Placement
import Primitives
import Raft

extension ControlPlaneInstance {
    /// The bit that marks Raft tickets for lock requests; the other bits hold the request number.
    static let lockTicket: UInt64 = 1 << 63

    // MARK: Requests

    mutating func take(
        _ request: LockRequest, _ ticket: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        guard state.topology != nil else {
            return effects.append(.answered(ticket: ticket, .refused(.noCluster)))
        }
        var isNew = false
        if case .acquire = request.action { isNew = true }
        guard locking.requests.jobs.count < settings.lockRequestLimit, !(isNew && decidesNothing)
        else {
            return effects.append(.answered(ticket: ticket, .refused(.busy)))
        }
        let number = locking.requests.nextRequest()
        var waitEnd = now
        if case .acquire(_, _, let milliseconds) = request.action {
            waitEnd = now.advanced(by: .milliseconds(milliseconds))
        }
        locking.requests.add(
            LockJob(
                ticket: ticket, request: request,
                caller: LockCaller(
                    node: id, bootID: identity.bootID, session: request.session, request: number),
                waitEnd: waitEnd, phase: .asking(again: now),
                decisionDeadline: now.advanced(by: lockPatience)))
        sendToLeader(number, at: now, &effects)
    }

    private var lockPatience: Duration { .milliseconds(settings.lockTimeoutMilliseconds) }

    /// Cancels the request of a client that has disconnected.
    mutating func abandon(_ ticket: UInt64, at now: Instant, _ effects: inout [Effect]) {
        if let job = locking.requests.jobs.first(where: { $0.ticket == ticket }) {
            locking.requests[job.caller.request] = nil
            takeBack(job, at: now, &effects)
        } else if let grant = locking.requests.takeGrant(ticket) {
            takeBack(grant.name, grant.caller, at: now, &effects)
        }
    }

    /// Sends a request to the leader.
    private mutating func sendToLeader(
        _ number: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        guard let job = locking.requests[number] else { return }
        guard let leader = raft.leader else {
            locking.requests[number]?.phase = .asking(again: now.advanced(by: .milliseconds(20)))
            return
        }
        locking.requests[number]?.phase = .asking(again: now.advanced(by: .milliseconds(500)))
        if let renewal = renewal(for: job) {
            guard leader != id else { return receive(renewal, from: id, at: now, &effects) }
            return send(.lockRenewal(renewal), to: leader, &effects)
        }
        let (name, caller) = (job.request.name, job.caller)
        let command: LockCommand =
            switch job.request.action {
            case .acquire(let opaque, let seconds, let milliseconds):
                .acquire(
                    name, LockClaim(caller: caller, opaque: opaque, seconds: seconds),
                    waits: milliseconds > 0)
            case .renew(let token, let seconds):
                .renew(name, token: token, seconds: seconds, caller)
            case .release(let token): .release(name, token: token, caller)
            case .seize: .seize(name, caller)
            }
        propose(command, ticket: Self.lockTicket | number, at: now, &effects)
    }

    private func renewal(for job: LockJob) -> LockRenewal? {
        guard !job.needsEntry else { return nil }
        func renewal(_ token: UInt64, _ seconds: Int) -> LockRenewal {
            LockRenewal(
                bootID: identity.bootID, request: job.caller.request, name: job.request.name,
                token: token, seconds: seconds)
        }
        if let token = job.unconfirmed { return renewal(token, 0) }
        guard case .renew(let token, let seconds) = job.request.action else { return nil }
        return renewal(token, seconds)
    }

    private mutating func propose(
        _ command: LockCommand, ticket: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        stepRaft(
            .propose(.command(dated(.lock(command), at: now)), ticket: ticket), at: now, &effects)
    }

    /// Schedules a quick retry if Raft did not append a lock proposal.
    ///
    /// An appended proposal is answered when its entry is applied.
    mutating func lockProposalAnswered(
        _ ticket: UInt64, _ outcome: RaftInstance.ProposalOutcome, at now: Instant
    ) {
        if case .appended = outcome { return }
        let number = ticket & ~Self.lockTicket
        guard case .asking = locking.requests[number]?.phase else { return }
        locking.requests[number]?.phase = .asking(again: now.advanced(by: .milliseconds(20)))
    }

    /// Retries or times out pending lock requests, and expires overdue locks if this node is the
    /// leader.
    mutating func continueLocks(at now: Instant, _ effects: inout [Effect]) {
        endLocks(at: now, &effects)
        guard locking.requests.nextDeadline <= now else { return }
        for job in locking.requests.jobs where job.deadline <= now {
            let number = job.caller.request
            if job.phase == .queued {
                let answer: Answer = raft.leader == nil ? .refused(.noLeader) : .lock(.taken)
                finish(job, answer, &effects)
                takeBack(job, at: now, &effects)
            } else if job.decisionDeadline <= now {
                let isRefused = raft.leader == nil || job.refusal == .noCluster
                finish(job, isRefused ? .refused(job.refusal) : .unknown, &effects)
                takeBack(job, at: now, &effects)
            } else {
                sendToLeader(number, at: now, &effects)
            }
        }
        clearOrphanedLocks(at: now, &effects)
    }

    private mutating func finish(
        _ job: LockJob, _ answer: Answer, _ effects: inout [Effect]
    ) {
        locking.requests[job.caller.request] = nil
        if case .acquire = job.request.action, case .lock(.held) = answer {
            locking.requests.note(job)
        }
        effects.append(.answered(ticket: job.ticket, answer))
    }

    // MARK: Requests of disconnected clients

    /// Withdraws an acquire request, releasing the lock if it was or will be granted.
    private mutating func takeBack(
        _ job: LockJob, at now: Instant, _ effects: inout [Effect]
    ) {
        guard case .acquire = job.request.action else { return }
        takeBack(job.request.name, job.caller, at: now, &effects)
    }

    private mutating func takeBack(
        _ name: [UInt8], _ caller: LockCaller, at now: Instant, _ effects: inout [Effect]
    ) {
        locking.requests.takeBack(name, caller, at: now)
        clearOrphanedLocks(at: now, &effects)
    }

    private mutating func clearOrphanedLocks(at now: Instant, _ effects: inout [Effect]) {
        let due = locking.requests.orphanedLocks.filter { $0.tryAt <= now }
        guard !due.isEmpty else { return }
        locking.requests.orphanedLocks.removeAll { $0.tryAt <= now }
        for orphan in due where isStillThere(orphan) {
            locking.requests.orphanedLocks.append(
                PendingLockRequests.OrphanedLock(
                    name: orphan.name, caller: orphan.caller,
                    tryAt: now.advanced(by: .milliseconds(500))))
            propose(
                .withdraw(orphan.name, orphan.caller), ticket: Self.lockTicket, at: now,
                &effects)
        }
    }

    func isStillThere(_ orphan: PendingLockRequests.OrphanedLock) -> Bool {
        guard let lock = state.locks.lock(orphan.name) else { return false }
        return lock.holder.caller == orphan.caller
            || lock.waiters.contains { $0.caller == orphan.caller }
    }

    // MARK: Entries

    mutating func apply(
        _ command: LockCommand, at index: UInt64, _ time: EventTime, _ now: Instant,
        _ effects: inout [Effect]
    ) {
        var grants: [LockTable.Grant] = []
        let outcome = state.apply(command, at: index, grants: &grants)
        updateLockTimers(command, outcome, grants, at: now)
        if case .seize(let name, _) = command, outcome == .done {
            effects.append(.happened(.lockSeized(name), time))
        }
        if let caller = command.caller, isMine(caller) {
            completeRequest(command, caller, outcome, at: now, &effects)
        }
        for grant in grants where isMine(grant.claim.caller) {
            deliverGrant(grant.token, of: grant.name, to: grant.claim.caller, at: now, &effects)
        }
    }

    private func isMine(_ caller: LockCaller) -> Bool {
        caller.node == id && caller.bootID == identity.bootID
    }

    private mutating func completeRequest(
        _ command: LockCommand, _ caller: LockCaller, _ outcome: LockTable.Outcome,
        at now: Instant, _ effects: inout [Effect]
    ) {
        if case .acquire(let name, _, _) = command, case .granted(let token) = outcome {
            return deliverGrant(token, of: name, to: caller, at: now, &effects)
        }
        guard let job = locking.requests[caller.request] else {
            // The client has disconnected, or this is a duplicate of a request already answered.
            guard case .acquire(let name, _, _) = command, outcome == .queued else { return }
            return takeBack(name, caller, at: now, &effects)
        }
        // A withdrawal carries the original request's number, but is not the answer to that
        // request.
        if case .withdraw = command { return }
        switch outcome {
        case .granted: break
        case .repeated(let token):
            deliverGrant(token, of: job.request.name, to: caller, at: now, &effects)
        case .queued: locking.requests[caller.request]?.phase = .queued
        case .held: finish(job, .lock(.taken), &effects)
        case .done:
            if case .renew(let token, _) = job.request.action {
                finish(job, .lock(.held(token: token)), &effects)
            } else {
                finish(job, .lock(.done), &effects)
            }
        case .notFound: finish(job, job.isUncertain ? .unknown : .lock(.notFound), &effects)
        case .otherToken: finish(job, job.isUncertain ? .unknown : .lock(.otherToken), &effects)
        case .stranger:
            locking.requests[caller.request]?.refusal = .noCluster
            locking.requests[caller.request]?.phase = .asking(
                again: now.advanced(by: .milliseconds(50)))
        case .tooMany: finish(job, .lock(.tooMany), &effects)
        case .impossible: finish(job, .unchanged(.impossible), &effects)
        }
    }

    /// Acts on the leader's reply to a renewal, or to a check that a granted lock is still held.
    mutating func follow(
        _ finding: LockVerdict.Finding, _ job: LockJob, at now: Instant, _ effects: inout [Effect]
    ) {
        let number = job.caller.request
        switch (finding, job.request.action) {
        case (.renewed, .acquire):
            guard let token = job.unconfirmed else { return }
            finish(job, .lock(.held(token: token)), &effects)
        case (.renewed, .renew(let token, _)):
            finish(job, .lock(.held(token: token)), &effects)
        case (.needsEntry, _):
            locking.requests[number]?.needsEntry = true
            sendToLeader(number, at: now, &effects)
        case (.notFound, .acquire), (.otherToken, .acquire):
            // The lock expired before this node learned of the grant, so the client keeps waiting.
            locking.requests[number]?.unconfirmed = nil
            locking.requests[number]?.decisionDeadline = max(job.decisionDeadline, job.waitEnd)
            sendToLeader(number, at: now, &effects)
        case (.notFound, _): finish(job, .lock(.notFound), &effects)
        case (.otherToken, _): finish(job, .lock(.otherToken), &effects)
        case (.renewed, _): break
        }
    }

    /// Delivers a granted lock to its client, or releases it if the client has gone.
    private mutating func deliverGrant(
        _ token: UInt64, of name: [UInt8], to caller: LockCaller, at now: Instant,
        _ effects: inout [Effect]
    ) {
        guard let job = locking.requests[caller.request] else {
            return takeBack(name, caller, at: now, &effects)
        }
        // After a partition or a disk stall, the granted lock may have expired long ago, so ask the
        // leader first. Skip that check if this node has a valid lease and its disk did not stall.
        guard disk.appliesLate || now >= lease.end else {
            return finish(job, .lock(.held(token: token)), &effects)
        }
        let decisionDeadline = now.advanced(by: lockPatience)
        locking.requests[caller.request]?.unconfirmed = token
        locking.requests[caller.request]?.decisionDeadline = decisionDeadline
        sendToLeader(caller.request, at: now, &effects)
    }

    /// Rechecks pending lock requests, because a snapshot or a membership change may have changed
    /// the locks' queues.
    mutating func reviewLocks(hasSkippedEntries: Bool, at now: Instant, _ effects: inout [Effect]) {
        let decisionDeadline = now.advanced(by: lockPatience)
        for job in locking.requests.jobs {
            let (name, caller) = (job.request.name, job.caller)
            if hasSkippedEntries { locking.requests[caller.request]?.isUncertain = true }
            guard case .acquire = job.request.action, job.unconfirmed == nil else { continue }
            let lock = state.locks.lock(name)
            if let lock, lock.holder.caller == caller {
                deliverGrant(lock.token, of: name, to: caller, at: now, &effects)
            } else if lock?.waiters.contains(where: { $0.caller == caller }) == true {
                locking.requests[caller.request]?.phase = .queued
            } else if job.phase == .queued {
                locking.requests[caller.request]?.phase = .asking(again: now)
                locking.requests[caller.request]?.decisionDeadline = max(
                    decisionDeadline, job.waitEnd)
            }
        }
    }
}
