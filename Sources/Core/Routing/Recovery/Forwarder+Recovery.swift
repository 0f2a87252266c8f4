// Carries out the decisions of `Recovery`. Only this file parks or fails a forwarded request.
//
//     recover ─┬▶ parked for an owner ─▶ resent, or recovered again
//              └▶ given up ─▶ conclude: owe a delete ─┬▶ answer, or fail
//                                                     └▶ parked for the late answer ─▶ answer
//
// 1. A write that is answered as not stored is never executed. It is answered only when no other
//    command of its connection on that key is pending, so that none shows the old value afterwards.
// 2. A late answer follows a delete at the key's only owner; until then it is a `SlowReply`.
// 3. While any loop of this node owes a key's delete, reads of it miss and writes to it wait.
// 4. A stopping node gives no early answer, because it might not deliver the delete.
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension Forwarder {
    // MARK: Deciding

    /// Handles a request that no owner has answered, and returns true if it is still pending.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - text: Its command; the first line is enough if it will not be sent again.
    ///   - cause: The reason why it has no answer.
    ///   - link: The link to an owner that does not execute it, unless its key has merely moved.
    ///   - epoch: The epoch of the table that names the key's new owner, if it has moved.
    ///   - responder: The event loop's responder.
    /// - Returns: False if the request has been answered.
    @inline(never) @discardableResult
    mutating func recover(
        _ request: PendingRequest, _ text: [UInt8] = [], from cause: Recovery.Cause,
        on link: Int? = nil, epoch: UInt64 = 0, _ responder: inout Responder
    ) -> Bool {
        var command = ParkedCommand(request, text, for: .owner)
        command.cause = cause
        command.failedLink = link
        command.epoch = epoch
        return recover(command, &responder)
    }

    /// Handles a request that was sent over a link and will get no reply.
    mutating func recover(
        lost request: PendingRequest, on link: UnsafeMutablePointer<Link>,
        _ responder: inout Responder
    ) {
        guard request.line != PendingRequest.owedDelete else {
            return endDelivery(request.slot, as: .failed, &responder)
        }
        // The router notices the loss of a shared fetch at the end of the turn.
        guard request.line != PendingRequest.sharedFetch else { return }
        let kept = request.line < 0 ? nil : link.pointee.lines.take(request.line)
        var command = ParkedCommand(request, kept?.line ?? [], for: .owner)
        let isOvertaken = command.kind == .backedUpRead && responder.isWritten(after: request)
        command.cause = isOvertaken ? .overtaken : .unanswered
        command.sent = kept.map { (link.pointee.member.id, $0.sending) }
        command.failedLink = request.isBackedUp ? link.pointee.number : nil
        recover(command, &responder)
    }

    @discardableResult
    private mutating func recover(_ failed: ParkedCommand, _ responder: inout Responder) -> Bool {
        var command = failed
        command.request.isUnordered = false
        command.request.line = PendingRequest.noLine
        command.write = WriteIntent(command.request, command.text, parser)
        recordOutage(of: command)
        if command.cause != .unanswered, responder.isAbandoned(command) {
            command.cause = .clientGone
        }
        let step = decide(command).step
        switch step {
        case .wait, .resend, .askBackupNode, .repeatWrite:
            if park(command, toBeSent: step, &responder) { return true }
            guard command.cause != .unanswered else {
                fail(command, &responder)
                return false
            }
        case .answer, .answerLate, .fail: break
        }
        guard command.cause != .unanswered else { return conclude(command, &responder) }
        command.giveUp(command.cause)
        if command.write != nil, responder.replies.client(of: command.request.connection) != nil {
            if park(command, &responder) { return true }
            command.giveUp(.overtaken)
        }
        return conclude(command, &responder)
    }

    private func park(_ failed: ParkedCommand, _ responder: inout Responder) -> Bool {
        var command = failed
        if command.request.attempts < .max { command.request.attempts += 1 }
        return responder.park(command)
    }

    /// Starts or continues the clocks of the outages that keep a write from its owner.
    private mutating func recordOutage(of command: ParkedCommand) {
        guard command.kind != .read, command.kind != .backedUpRead else { return }
        // A write for this node's own key first reaches a link with its second attempt.
        let isNew = command.request.attempts <= 1
        faults.recordWrite(isNew: isNew, at: now)
        guard let link = command.failedLink.flatMap({ links[$0] }) else { return }
        link.pointee.outage.recordWrite(isNew: isNew, at: now)
        links.activate(link)
    }

    private func decide(_ command: ParkedCommand) -> Recovery.Decision {
        let age = now - command.waitStart
        let clock = command.failedLink.flatMap { links[$0]?.pointee.outage }
        let outage = Outage.State(
            stage: table == nil
                ? .cutOff : faults.stage(of: clock, isGuest: asGuest != nil, at: now),
            age: max(age, now - (clock?.began ?? now)))
        return Recovery.decide(command.kind, command.cause, outage, age: age)
    }

    // MARK: Waiting for an owner

    /// Parks a request until it is sent again, or returns false if it cannot be.
    private mutating func park(
        _ command: ParkedCommand, toBeSent step: Recovery.Step, _ responder: inout Responder
    ) -> Bool {
        guard table != nil, !command.text.isEmpty,
            responder.replies.client(of: command.request.connection) != nil
        else { return false }
        var retry = command
        retry.due = nextSending(of: command.request)
        if retry.request.isToBackup { retry.request.fallback = .none }
        switch step {
        case .wait(let age):
            retry.patienceEnd = command.waitStart + age
            // The first retry of a key that has moved is due at once. Later ones back off, because
            // the nodes' tables may differ for a while.
            let isFirst = command.epoch > 0 && command.request.attempts == 0
            retry.due = isFirst ? now : min(retry.due, retry.patienceEnd)
        case .resend:
            retry.request.postponeDeadline(from: now)
            retry.due = now
        case .askBackupNode where !command.request.isToBackup && hasBackupNode(command):
            retry.request.fallback = .backupNode
            retry.due = now
        case .repeatWrite:
            guard let end = prepareRepetition(of: command, responder) else { return false }
            retry.request.fallback = .repetition
            retry.due = max(retry.due, end)
        default: break
        }
        retry.end = retry.waitStart + retry.kind.longestWait
        if retry.kind == .delete || retry.kind == .backedUpWrite { faults.hasSlowReplies = true }
        return park(retry, &responder)
    }

    /// Does the work that is due at the end of an iteration.
    @inline(__always)
    mutating func continueRecovery(_ responder: inout Responder) {
        if responder.waits.parked.reasons[.owner] { resendDue(&responder) }
        if deletes.isBusy { deliverDeletes(&responder) }
        if responder.waits.parked.reasons[.lateAnswer] { giveLateAnswers(&responder) }
    }

    /// Sends or concludes the parked requests that are due.
    @inline(never)
    private mutating func resendDue(_ responder: inout Responder) {
        for var retry in takeDueRetries(&responder) {
            if responder.isAbandoned(retry) { retry.giveUp(.clientGone) }
            if now >= retry.end { retry.giveUp(.cannotWait) }
            if retry.isGivenUp {
                conclude(retry, &responder)
            } else if mayOwe(keyOf: retry.request, retry.text) {
                wait(forOwedDelete: retry, &responder)
            } else {
                resend(retry, &responder)
            }
        }
    }

    private mutating func wait(forOwedDelete retry: ParkedCommand, _ responder: inout Responder) {
        // A read misses, because it may have waited behind the very write whose delete is owed.
        let misses = !retry.request.failure.isOfChange && !retry.request.isBackedUp
        let link = retry.write.flatMap {
            findLink(toOwnerOf: $0.key.span.bytes, &responder.effects)
        }
        recover(
            retry.request, retry.text, from: misses ? .cannotWait : .moving, on: link, &responder)
    }

    // MARK: Waiting for a link

    /// Parks a request that its link does not take, and returns true if it is still pending.
    @inline(never)
    mutating func recover(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer, notTakenBy number: Int,
        _ responder: inout Responder
    ) -> Bool {
        if let link = links[number], case let isHeld = link.pointee.hold != nil,
            isHeld || link.pointee.health == .opening && !link.pointee.isSuspect
        {
            var command = ParkedCommand(request, Array(text), for: isHeld ? .restart : .opening)
            command.link = number
            if !isHeld { command.end = request.attemptStart + Timing.linkOpening }
            if responder.park(command) { return true }
        }
        return recover(request, Array(text), from: .unreachable, on: number, &responder)
    }

    /// Sends the commands that were parked for a link, as if they had just been forwarded.
    mutating func wake(_ reason: WaitReason, on link: Int, _ responder: inout Responder) {
        for var command in responder.waits.parked.take(reason, where: { $0.link == link }) {
            // The clock may have been read again since the timer last ran.
            guard now < command.end else {
                expire(command, &responder)
                continue
            }
            if reason == .restart { command.request.postponeDeadline(from: now) }
            command.text.withUnsafeBytes { _ = offer(command.request, $0, to: link, &responder) }
        }
    }

    /// Ends the waits of the parked commands whose deadline has passed.
    mutating func expireParked(_ responder: inout Responder) {
        let now = now
        for reason in WaitReason.allCases where reason != .lateAnswer {
            for late in responder.waits.parked.take(reason, where: { $0.end <= now }) {
                expire(late, &responder)
            }
        }
    }

    private mutating func expire(_ parked: ParkedCommand, _ responder: inout Responder) {
        var command = parked
        guard command.link == nil else {
            recover(command.request, command.text, from: .unreachable, on: command.link, &responder)
            return
        }
        command.giveUp(wouldOvertake(command.request, responder) ? .overtaken : .cannotWait)
        conclude(command, &responder)
    }

    /// Concludes the commands that a closed connection has left waiting for an owner.
    mutating func recover(closed connection: ConnectionNumber, _ responder: inout Responder) {
        _ = hangUp(connection, isLate: false, &responder)
        for var command in responder.waits.parked.take(
            .owner, where: { $0.request.connection == connection })
        where command.write != nil {
            command.giveUp(.clientGone)
            conclude(command, &responder)
        }
    }

    // MARK: Concluding

    /// Ends a request that is not sent again, and returns true if it awaits its late answer.
    @discardableResult
    private mutating func conclude(_ command: ParkedCommand, _ responder: inout Responder) -> Bool {
        let decision = decide(command)
        let request = command.request
        let queue = responder.replies.connections.find(request.connection)
        var step = decision.step
        // A reply that has begun as `STORED` cannot end otherwise.
        if step == .answer, command.kind == .set, queue?.pointee.hasBegun(request.slot) == true {
            step = .answerLate
        }
        let debt =
            decision.owesDelete ? owe(command, isAwaited: step == .answerLate, responder) : nil
        switch step {
        case _ where debt == .forgotten: break
        case .answerLate where debt != .flush:
            var write = command
            write.awaitLateAnswer(afterDelete: debt != nil)
            faults.hasSlowReplies = true
            if responder.waits.parked.admitsLateAnswer(write), park(write, &responder) {
                return true
            }
        case .answer:
            if answerEarly(request, with: command.write?.answer.early, &responder) { return false }
        default: break
        }
        fail(command, maySayNothing: debt != .forgotten, &responder)
        return false
    }

    /// Answers a write that no node has executed, unless this node is stopping.
    private mutating func answerEarly(
        _ request: PendingRequest, with text: [UInt8]?, _ responder: inout Responder
    ) -> Bool {
        guard let text, deletes.host.useOutageLedger({ $0.admitEarlyAnswer() }) else {
            return false
        }
        responder.finish(request, as: .refused, with: text)
        return true
    }

    /// Fails a request.
    ///
    /// A classic `noreply` write that has not run keeps its connection, as on memcached. Closing it
    /// would make the client give up the address, and drop its next writes.
    private mutating func fail(
        _ command: ParkedCommand, maySayNothing: Bool = true, _ responder: inout Responder
    ) {
        let request = command.request
        let isKnown = command.cause != .unanswered
        if maySayNothing, isKnown, command.cause != .overtaken, command.write?.hasNoReply == true,
            answerEarly(request, with: [], &responder)
        {
            return
        }
        let isOwnKey = asGuest == nil && (command.failedLink ?? links.own) == links.own
        responder.fail(
            request, isKnown: isKnown, isWithheld: table == nil || isOwnKey && !faults.hasLease)
    }

    // MARK: Late answers

    /// Answers the writes whose delete is done, and fails those that have waited too long for it.
    @inline(never)
    private mutating func giveLateAnswers(_ responder: inout Responder) {
        let (now, steadyTime) = (now, faults.steadyTime)
        // A write waits until it can no longer be executed, in case its old owner comes back.
        let due = responder.waits.parked.take(.lateAnswer) {
            $0.awaitsDelete ? now >= $0.end : steadyTime >= $0.sent?.sending.steadyEnd ?? steadyTime
        }
        for write in due {
            guard !write.awaitsDelete, let text = write.write?.answer.late else {
                fail(write, &responder)
                continue
            }
            deletes.host.useOutageLedger { $0.lateAnswers += 1 }
            responder.finish(write.request, as: .silent, with: text)
        }
    }
}

extension Responder {
    /// Ends a request with a reply that no owner has given.
    fileprivate mutating func finish(
        _ request: PendingRequest, as result: FinishedRequest.Result, with text: [UInt8]
    ) {
        effects.append(.finished(FinishedRequest(request, result, at: now)))
        text.withUnsafeBytes { complete(request, with: $0, isSoft: true) }
    }

    /// Fails a request; `isKnown` is true if it is known not to have been executed.
    fileprivate mutating func fail(_ request: PendingRequest, isKnown: Bool, isWithheld: Bool) {
        effects.append(.finished(FinishedRequest(request, isKnown ? .refused : .silent, at: now)))
        answerFailure(request, isKnown: isKnown, isWithheld: isWithheld)
    }
}

extension RequestKind {
    /// The longest time for which a request stays parked, even behind other commands on its key.
    fileprivate var longestWait: Interval {
        switch self {
        case .read: Timing.readWait
        case .backedUpRead: Timing.backedUpReadWait
        default: Timing.longWriteWait
        }
    }
}
