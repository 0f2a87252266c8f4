// The three ways to wait, and their one timer. `WaitReason` lists the reasons.

internal import MemcacheProtocol
internal import Primitives

/// One event loop's paused connections, parked commands and held replies.
struct Waits {
    /// A pause that an event outside its connection ends.
    struct Pause {
        let connection: ConnectionNumber
        let reason: WaitReason
        /// The link, epoch or flush that the connection waits for.
        let subject: UInt64
        let end: Instant
    }

    fileprivate(set) var paused: [Pause] = []
    var parked = ParkedCommands()
    var replies = HeldReplyTable()
    /// The needs that the commands of the ``ServedRequest`` have had so far.
    ///
    /// Inside that type, the arrays would add 2 % to the instructions of every forwarded request.
    var servedNeeds = ReplyNeeds()
    var throttled = WriteThrottle()
    /// A time at or before the earliest deadline.
    fileprivate(set) var nextEnd = Instant.distantFuture

    /// Removes the pauses of a connection that has closed.
    mutating func removePauses(of connection: ConnectionNumber) {
        paused.removeAll { $0.connection == connection }
    }

    /// Makes a held reply wait for its turn.
    mutating func throttle(_ ticket: HeldReplyTable.Ticket, bytes: Int, at now: Instant) {
        throttled.add(ticket, bytes: bytes, at: now)
        nextEnd = min(nextEnd, throttled.nextDeadline)
    }
}

extension ReplyQueue {
    /// Adds a reason to pause the connection.
    mutating func pause(for reason: WaitReason, _ effects: inout [RouterEffect]) {
        if pauses.isEmpty { effects.append(.pause(number)) }
        pauses[reason] = true
    }

    /// Removes a reason, and returns true if that resumes the connection.
    @discardableResult
    mutating func unpause(_ reason: WaitReason, _ effects: inout [RouterEffect]) -> Bool {
        guard pauses[reason] else { return false }
        pauses[reason] = false
        if pauses.isEmpty { effects.append(.resume(number)) }
        return pauses.isEmpty
    }
}

extension Responder {
    // MARK: Pauses

    /// Pauses a connection for a reason that its own replies or the read window will end.
    mutating func pause(_ queue: UnsafeMutablePointer<ReplyQueue>, for reason: WaitReason) {
        queue.pointee.pause(for: reason, &effects)
    }

    /// Pauses a connection until ``unpause(_:where:)`` names its subject, or the wait times out.
    ///
    /// `end` replaces the reason's own timeout.
    mutating func pause(
        _ connection: ConnectionNumber, for reason: WaitReason, on subject: UInt64,
        until end: Instant? = nil
    ) {
        guard let queue = replies.connections.find(connection), !queue.pointee.pauses[reason] else {
            return
        }
        pause(queue, for: reason)
        let end = end ?? reason.timeout.map { now + $0 } ?? .distantFuture
        waits.paused.append(
            Waits.Pause(connection: connection, reason: reason, subject: subject, end: end))
        waits.nextEnd = min(waits.nextEnd, end)
    }

    /// Ends the pauses for a reason whose subjects meet a condition, and returns their connections.
    @discardableResult
    mutating func unpause(_ reason: WaitReason, where isOver: (UInt64) -> Bool)
        -> [ConnectionNumber]
    {
        endPauses { $0.reason == reason && isOver($0.subject) }.map(\.connection)
    }

    private mutating func endPauses(where isOver: (Waits.Pause) -> Bool) -> [Waits.Pause] {
        let over = waits.paused.filter(isOver)
        if !over.isEmpty { waits.paused.removeAll(where: isOver) }
        for pause in over {
            replies.connections.find(pause.connection)?.pointee.unpause(pause.reason, &effects)
        }
        return over
    }

    // MARK: Parked commands

    /// Parks a command, or returns false if too many are waiting.
    ///
    /// A link keeps its commands in order. Any other command pauses its connection, because later
    /// ones might use its key.
    mutating func park(_ command: ParkedCommand) -> Bool {
        guard waits.parked.add(command) else { return false }
        if command.reason != .lateAnswer { waits.nextEnd = min(waits.nextEnd, command.end) }
        if command.link == nil, let queue = replies.connections.find(command.request.connection) {
            pause(queue, for: .order)
        }
        return true
    }

    /// Returns true if a request must not be sent any more, because its client is not waiting.
    func isAbandoned(_ command: ParkedCommand) -> Bool {
        let request = command.request
        guard let queue = replies.connections.find(request.connection),
            !queue.pointee.isBehindCut(request.slot)
        else { return true }
        if request.isBackedUp, request.verb.hasDataBlock || request.isRepeat {
            return queue.pointee.abandoned >= .backedUp
        }
        if command.kind == .backedUpRead, queue.pointee.abandoned >= .slowReads {
            return now - command.waitStart >= Timing.hangUpWait
        }
        return queue.pointee.hasGivenUp && (command.write != nil || request.verb.hasDataBlock)
    }

    /// Returns true if a read of a backed-up key could see a later write of its client.
    func isWritten(after read: PendingRequest) -> Bool {
        replies.connections.find(read.connection)?.pointee.keys.isWritten(
            read.hash, after: read.slot) != false
    }

    // MARK: The timer

    /// Ends and returns the pauses whose deadline has passed, and sets the timer again.
    ///
    /// Call ``Forwarder/expireParked(_:)`` first.
    mutating func endOverduePauses() -> [Waits.Pause] {
        let now = now
        var next = waits.throttled.nextDeadline
        for reason in WaitReason.allCases where reason != .lateAnswer {
            for command in waits.parked[reason] { next = min(next, command.end) }
        }
        let over = endPauses { $0.end <= now }
        waits.nextEnd = waits.paused.reduce(next) { min($0, $1.end) }
        return over
    }
}
