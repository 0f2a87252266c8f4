// Answers writes while their key has no owner, in a cluster with soft answers.
//
//     not sent ─▶ parked for an owner  ─▶ sent, if an owner appears
//                                     └─▶ after 400 ms: early answer, and a delete is owed
//     sent, no reply ──────────────────┬─▶ a delete is owed ─▶ done at an owner: late answer
//     a delete, not sent after 800 ms ─┘
//
// 1. An early answer acknowledges nothing, and its write is never executed.
// 2. A write that may have run is never sent again, and never gets an early answer.
// 3. A late answer follows a delete at the key's only owner; until then it is a `SlowReply`.
// 4. While any loop of this node owes a key's delete, reads of it miss and writes to it wait.
// 5. An owed delete is dropped only when an owner has confirmed it.
// 6. Until a new process may answer its clients (`ServeLease.isReopening`), rule 4 covers all keys.
// 7. A stopping node gives no early answer, because it might not deliver the delete.
internal import Coherence
internal import MemcacheProtocol
internal import Primitives

/// One event loop's soft answers and owed deletes.
struct LoopOutages {
    /// The keys that were found to be owed during this event loop iteration.
    ///
    /// They stay owed until the next iteration, even if another loop delivers the delete meanwhile.
    /// Otherwise a client's command could overtake its previous one, which is waiting.
    private final class OwedKeys {
        var hashes: Set<KeyHash> = []
    }

    private let host: any RouterHost
    var deletes: OwedDeletes
    var returnWait = ReturnWait()
    /// The loop's copy of the slots of the node's ``GroupBounds``; nil if its address has no bound.
    var groupBounds: UnsafeMutablePointer<UInt64>?
    private let seen = OwedKeys()
    /// True if the node owed any delete, or was reopening, when the event loop last read its clock.
    private var isOwing = false
    private(set) var isReopening = false

    init(_ host: any RouterHost) {
        self.host = host
        deletes = OwedDeletes(host)
    }

    /// Returns true if ``step(_:_:)`` has work, now or later.
    func isBusy(_ responder: borrowing Responder) -> Bool {
        !deletes.isEmpty || responder.waits.parked.reasons[.delete]
    }

    /// Returns the time by which ``step(_:_:)`` must be called.
    func nextDeadline(_ responder: borrowing Responder) -> Instant {
        isBusy(responder) ? deletes.nextDeadline(after: responder.now) : .distantFuture
    }

    /// Returns true if commands on a key must wait for an owed delete.
    @inline(__always)
    func owes(_ hash: KeyHash) -> Bool {
        isOwing && (isReopening || Self.isInLedger(hash, seen, host))
    }

    // An instance method would make every caller copy the whole struct, even if nothing is owed.
    @inline(never)
    private static func isInLedger(_ hash: KeyHash, _ seen: OwedKeys, _ host: any RouterHost)
        -> Bool
    {
        if seen.hashes.contains(hash) { return true }
        guard host.useOutageLedger({ $0.contains(hash) }) else { return false }
        seen.hashes.insert(hash)
        return true
    }

    /// Checks for owed deletes; call this after commands are received and before they are placed.
    mutating func begin(isReopening: Bool) {
        if isOwing { seen.hashes = [] }
        self.isReopening = isReopening
        isOwing = isReopening || host.owesDeletes
    }

    // MARK: Writes that were not executed

    /// Resends the retries that are due, unless they get a soft answer or must wait for a delete.
    mutating func resend(_ forwarder: inout Forwarder, _ responder: inout Responder) {
        for retry in forwarder.takeDueRetries(&responder)
        where !intercept(retry, &forwarder, &responder) {
            forwarder.resend(retry, &responder)
        }
    }

    private mutating func intercept(
        _ retry: ParkedCommand, _ forwarder: inout Forwarder, _ responder: inout Responder
    ) -> Bool {
        let request = retry.request
        guard responder.isWanted(retry) else { return false }
        guard request.failure.isOfChange || request.isBackedUp else {
            // The read may have waited behind the very write whose delete is owed.
            guard mayOwe(keyOf: request) else { return false }
            responder.fail(request, isKnown: true)
            return true
        }
        let queue = responder.replies.connections.find(request.connection)
        let hasGivenUp = queue?.pointee.hasGivenUp == true
        if request.isBackedUp, request.verb.hasDataBlock || request.isRepeat,
            queue?.pointee.abandoned != Abandonment.none
        {
            responder.fail(request, isKnown: true)
            return true
        }
        // A reply that has begun cannot become an early answer.
        let isLate =
            retry.isGivenUp ? queue?.pointee.hasBegun(request.slot) == true : retry.isOverdue
        if isLate, !hasGivenUp, retry.answer?.late != nil, retry.answer?.isAdd == false,
            responder.waits.parked[.delete].count < WaitReason.owner.limit.count
        {
            var write = ParkedCommand(request, [], for: .delete)
            write.answer = retry.answer
            return responder.park(write)
        }
        if retry.isGivenUp || hasGivenUp {
            if let answer = retry.answer {
                answerEarly(request, answer, forwarder, &responder)
                return true
            }
            if request.verb.hasDataBlock {
                responder.fail(request, isKnown: true)
                return true
            }
        }
        if mayOwe(keyOf: request) {
            let link = retry.answer.flatMap {
                forwarder.findLink(toOwnerOf: $0.key.span.bytes, &responder.effects)
            }
            if !forwarder.keepForRetry(request, retry.text, epoch: 0, failedOn: link, &responder) {
                responder.fail(request, isKnown: true)
            }
            return true
        }
        return false
    }

    /// Returns true if a delete is owed for a request's key, or for any key if it has several.
    private func mayOwe(keyOf request: PendingRequest) -> Bool {
        isReopening
            || host.owesDeletes
                && (request.keyCount > 1 || host.useOutageLedger { $0.contains(request.hash) })
    }

    /// Answers a write that no node has executed.
    private mutating func answerEarly(
        _ request: PendingRequest, _ answer: SoftAnswer, _ forwarder: borrowing Forwarder,
        _ responder: inout Responder
    ) {
        guard
            answer.isAdd
                || deletes.owe(
                    answer.key, answer.target, since: forwarder.endOfWrites(to: request.hash),
                    forwarder),
            let text = answer.early,
            host.useOutageLedger({ $0.admitEarlyAnswer() })
        else { return responder.fail(request, isKnown: true) }
        reply(to: request, with: text, as: .refused, &responder)
    }

    private func reply(
        to request: PendingRequest, with text: [UInt8], as result: FinishedRequest.Result,
        _ responder: inout Responder
    ) {
        responder.effects.append(.finished(FinishedRequest(request, result, at: responder.now)))
        text.withUnsafeBytes { responder.complete(request, with: $0, isSoft: true) }
    }

    /// Turns the waiting writes of a closed connection into owed deletes.
    mutating func disconnect(
        _ connection: ConnectionNumber, _ forwarder: inout Forwarder, _ responder: inout Responder
    ) {
        _ = hangUp(connection, isLate: false, &forwarder, &responder)
        let retries = responder.waits.parked.take(.owner) { $0.request.connection == connection }
        // An earlier write of the connection may still wait on this node.
        let isAlone = responder.replies.connections.find(connection)?.pointee.waitingCount == 1
        let least = isAlone ? forwarder.now : forwarder.now + PendingRequest.timeout
        for retry in retries {
            guard let answer = retry.answer, !answer.isAdd else { continue }
            // The ledger counts an overflow; there is no client left to tell.
            let since = max(least, forwarder.endOfWrites(to: retry.request.hash))
            _ = deletes.owe(answer.key, answer.target, since: since, forwarder)
        }
    }

    // MARK: Writes that wait for a delete

    /// Delivers owed deletes, and answers the writes that have waited for them.
    mutating func step(_ forwarder: inout Forwarder, _ responder: inout Responder) {
        // Record new deletes first, so that an earlier delete of the key cannot settle them.
        let writes = responder.waits.parked[.delete].compactMap {
            owe(for: $0, &forwarder, &responder)
        }
        let settled = deletes.takeResults(&forwarder)
        let waiting = writes.compactMap { review($0, settled, forwarder, &responder) }
        responder.waits.parked.replace(.delete, with: waiting)
        deletes.send(&forwarder, &responder)
    }

    /// Records the delete that a write waits for; returns nil if the write has been answered.
    private mutating func owe(
        for write: ParkedCommand, _ forwarder: inout Forwarder, _ responder: inout Responder
    )
        -> ParkedCommand?
    {
        guard write.stage == .new else { return write }
        // A write that was sent can be executed until its deadline.
        let others = forwarder.endOfWrites(to: write.request.hash)
        let since = write.sent == nil ? others : max(others, write.request.deadline)
        let repetition = write.sent.flatMap { owner, sending in
            sending.attempt.map { OwedDeletes.Target.unlessExecuted($0.first, sentTo: owner) }
        }
        guard let answer = write.answer,
            deletes.owe(
                answer.key, answer.target == .any ? repetition ?? .any : answer.target,
                since: since, forwarder),
            answer.late != nil
        else {
            responder.fail(write.request, isKnown: write.sent == nil)
            return nil
        }
        var write = write
        write.stage = .owed
        forwarder.faults.hasSlowReplies = true
        return write
    }

    /// Answers a write if its outcome is decided, or else returns it.
    private func review(
        _ write: ParkedCommand, _ settled: [[UInt8]: OwedDeletes.Ownership],
        _ forwarder: borrowing Forwarder, _ responder: inout Responder
    ) -> ParkedCommand? {
        var write = write
        var isUnknown = false
        let request = write.request
        let now = forwarder.now
        if write.stage == .owed, let ownership = write.answer.flatMap({ settled[$0.key] }) {
            write.stage = .deleted
            isUnknown = !write.isErased(by: ownership)
            if let (owner, sending) = write.sent, ownership.owner != owner,
                forwarder.isVoid(requestTo: owner, sentIn: sending.epoch)
            {
                write.sent?.sending.steadyDeadline = .distantPast
            }
        }
        guard write.stage == .deleted, !isUnknown, let text = write.answer?.late else {
            if write.stage == .owed && now < write.end { return write }
            responder.fail(request, isKnown: false)
            return nil
        }
        // Wait until the write can no longer be executed, in case its old owner comes back.
        if let end = write.sent?.sending.steadyDeadline, forwarder.faults.steadyTime < end {
            return write
        }
        host.useOutageLedger { $0.lateAnswers += 1 }
        reply(to: request, with: text, as: .silent, &responder)
        return nil
    }
}

extension ParkedCommand {
    /// Returns true if, under this ownership, it makes no difference whether the write was
    /// executed.
    fileprivate func isErased(by ownership: OwedDeletes.Ownership) -> Bool {
        guard let sent, answer?.isAdd == true else { return true }
        // The item of an `add` is spared, so it is gone only if another node has started without
        // it.
        return ownership.emptySince > sent.sending.epoch && ownership.owner != sent.owner
    }
}
