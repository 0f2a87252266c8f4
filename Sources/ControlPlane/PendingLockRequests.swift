// A node's own clients and their requests about locks, until each is answered.

import Algorithms
import Primitives

/// A request of a client of this node that is not answered yet.
struct LockJob: Sendable {
    enum Phase: Equatable, Sendable {
        /// It has to be decided, and is asked for again at that time.
        case asking(again: Instant)
        /// It stands in the lock's queue.
        case queued
    }

    let ticket: UInt64
    let request: LockRequest
    let caller: LockCaller
    /// The time until which the client waits for the lock.
    let waitEnd: Instant
    var phase: Phase
    /// The time until which it waits for somebody who decides.
    var patienceEnd: Instant
    /// The token it was given while this node was not sure to be up to date: the leader is asked.
    var unconfirmed: UInt64?
    /// The holder's time changes: a renewal is an entry.
    var needsEntry = false
    /// Entries were skipped: what one of them may have done cannot be told.
    var isUncertain = false
    /// The reason why it was not decided so far.
    var refusal = Answer.Refusal.noLeader

    /// The time of its next retry or time-out.
    var deadline: Instant {
        switch phase {
        case .asking(let again): min(again, patienceEnd)
        case .queued: waitEnd
        }
    }
}

/// The requests of a node's clients, and what is left of those that have gone.
struct PendingLockRequests: Sendable {
    /// Something to take back: a place in a queue, or a lock, of a client that has gone.
    struct OrphanedLock: Sendable {
        let name: [UInt8]
        let caller: LockCaller
        var tryAt: Instant
    }

    /// A lock that a client was told to have, which may have been too late.
    struct Grant: Sendable {
        let ticket: UInt64
        let name: [UInt8]
        let caller: LockCaller
    }

    /// Remnants remembered, at most; one that is forgotten ends with its time.
    private static let orphanLimit = 4_096
    /// Grants remembered: a client that has gone is noticed within a moment, or by its silence.
    private static let grantLimit = 256

    /// In ascending order of their callers' request numbers.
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
            job.caller.request > jobs.last?.caller.request ?? 0, "requests are numbered in order")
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

    /// Notes that a client has been told to have a lock.
    mutating func note(_ job: LockJob) {
        if grants.count >= Self.grantLimit { grants.removeFirst() }
        grants.append(Grant(ticket: job.ticket, name: job.request.name, caller: job.caller))
    }

    mutating func takeGrant(_ ticket: UInt64) -> Grant? {
        grants.firstIndex { $0.ticket == ticket }.map { grants.remove(at: $0) }
    }

    /// The earliest retry or time-out of all.
    var nextDeadline: Instant {
        var next = Instant(nanoseconds: .max)
        for job in jobs { next = min(next, job.deadline) }
        for orphan in orphanedLocks { next = min(next, orphan.tryAt) }
        return next
    }
}
