// The unanswered lock requests of a node's own clients.

import Primitives

/// An unanswered lock request from one of this node's clients.
struct LockJob: Sendable {
    enum Phase: Equatable, Sendable {
        /// The leader has not decided the request yet, so it is resent at this time.
        case asking(again: Instant)
        /// The request is in the lock's queue.
        case queued
    }

    let ticket: UInt64
    let request: LockRequest
    let caller: LockCaller
    /// The time until which the client waits for the lock.
    let waitEnd: Instant
    var phase: Phase
    /// The deadline for a decision from the leader.
    var decisionDeadline: Instant
    /// The token of a granted lock that may already have expired, kept until the leader confirms
    /// that the lock is still held.
    var unconfirmed: UInt64?
    /// True if the renewal must go through the log.
    var needsEntry = false
    /// True if a snapshot replaced log entries that may have decided this request.
    var isUncertain = false
    /// The error to report if the request times out undecided.
    var refusal = Answer.Refusal.noLeader

    /// The time of the next retry or timeout.
    var deadline: Instant {
        switch phase {
        case .asking(let again): min(again, decisionDeadline)
        case .queued: waitEnd
        }
    }
}

/// The pending requests of a node's clients, and the cleanup for disconnected ones.
struct PendingLockRequests: Sendable {
    /// A queue position or lock of a disconnected client, which must be withdrawn.
    struct OrphanedLock: Sendable {
        let name: [UInt8]
        let caller: LockCaller
        var tryAt: Instant
    }

    /// A grant that was sent to a client, which may already have disconnected.
    struct Grant: Sendable {
        let ticket: UInt64
        let name: [UInt8]
        let caller: LockCaller
    }

    /// The maximum number of orphaned locks tracked; any others expire after their TTL.
    private static let orphanLimit = 4_096
    /// The number of recent grants that are remembered, so that a lock can be released if its
    /// client disconnects while the grant is being sent.
    private static let grantLimit = 256

    /// The pending lock requests, sorted by request number.
    private(set) var jobs: [LockJob] = []
    var orphanedLocks: [OrphanedLock] = []
    private var grants: [Grant] = []
    private var lastRequest: UInt64 = 0

    /// The number of the next request.
    mutating func nextRequest() -> UInt64 {
        lastRequest += 1
        return lastRequest
    }

    mutating func add(_ job: LockJob) {
        assert(
            job.caller.request > jobs.last?.caller.request ?? 0,
            "lock request numbers must increase")
        jobs.append(job)
    }

    subscript(request: UInt64) -> LockJob? {
        get { position(of: request).map { jobs[$0] } }
        set {
            guard let position = position(of: request) else { return }
            if let newValue { jobs[position] = newValue } else { jobs.remove(at: position) }
        }
    }

    private func position(of request: UInt64) -> Int? {
        let place = jobs.partitioningIndex { $0.caller.request >= request }
        return jobs[place...].first?.caller.request == request ? place : nil
    }

    mutating func takeBack(_ name: [UInt8], _ caller: LockCaller, at now: Instant) {
        if orphanedLocks.count >= Self.orphanLimit { orphanedLocks.removeFirst() }
        orphanedLocks.append(OrphanedLock(name: name, caller: caller, tryAt: now))
    }

    /// Records that a grant was sent to a client.
    mutating func note(_ job: LockJob) {
        if grants.count >= Self.grantLimit { grants.removeFirst() }
        grants.append(Grant(ticket: job.ticket, name: job.request.name, caller: job.caller))
    }

    mutating func takeGrant(_ ticket: UInt64) -> Grant? {
        grants.firstIndex { $0.ticket == ticket }.map { grants.remove(at: $0) }
    }

    /// The time of the earliest retry or timeout.
    var nextDeadline: Instant {
        var next = Instant(nanoseconds: .max)
        for job in jobs { next = min(next, job.deadline) }
        for orphan in orphanedLocks { next = min(next, orphan.tryAt) }
        return next
    }
}
