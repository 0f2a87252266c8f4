// Writes to keys that other nodes hold copies of are deferred until all copies are invalidated.
//
//     command ─▶ enqueue ─▶ the shard's queue, until the key's invalidation round completes
//             └▶ expect ──▶ a slot in the connection's reply queue
//     holders ─▶ acknowledge, or their sessions expire ─▶ the loop that notices runs the queue
//     results ─▶ the connection's loop ─▶ finish ─▶ send the reply, or forward the command
//
// Rules, in addition to those of `InvalidationRounds` and `Forwarder`:
//
// 1. A command runs once, on whichever event loop sees the round complete. The connection's own
//    loop sends the reply.
// 2. A connection's commands on a key stay in order: if one is deferred, later ones are too.
// 3. An event loop monitors the rounds that its commands wait for, so that unresponsive holders
//    time out promptly.
// 4. A connection whose command finds the loop's queues full is paused until its commands have run.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Storage

/// A connection's command that is waiting on this node for its key's copies to be invalidated.
struct DeferredCommand: Equatable, Sendable {
    let hash: KeyHash
    /// The command's identifier in ``DeferredCommands``.
    let ticket: UInt64
}

/// An owner's answer to the note of a near node's request.
struct ReplyNote {
    /// The note of the reply, if it has grants.
    let bytes: [UInt8]?
    let piece: ReplyPiece?
    /// True if the request must be returned, because its key is about to change.
    let awaitsChange: Bool
}

/// One event loop's commands that wait for copies to be invalidated, and its messages to the nodes
/// that hold those copies.
struct DeferredCommands: ~Copyable {
    /// The interval at which unacknowledged invalidations are checked for timeouts.
    private static let stepInterval = Interval.milliseconds(5)

    /// The multiple of the limits on queued commands at which further ones are refused.
    ///
    /// Only the rest of a batch is queued after a pause, so it takes many connections to get there.
    static let refusalFactor = 4

    let host: any RouterHost
    /// The number and the size of queued commands from which their senders are paused.
    var limit = WaitReason.copies.limit
    private var queuedBytes = 0
    /// False only in tests, which check that the resulting stale reads are detected.
    var waitsForCopies = true
    /// The reply destination of each deferred command, keyed by ticket.
    private(set) var replies: [UInt64: DeferredReply] = [:]
    private var nextNumber: UInt64 = 0
    /// The invalidations to send to holders at the end of the event loop iteration.
    var effects: [InvalidationRounds.Effect] = []
    /// The indexes of the shards whose pending invalidations this event loop checks for timeouts.
    private var shards: [Int] = []
    /// The time by which ``step(at:)`` must be called, while ``isWaiting`` is true.
    private(set) var nextDeadline = Instant(nanoseconds: 0)
    /// The piece to which the current request's reply is cut, and the offset of that reply's text.
    var servedPiece: (piece: ReplyPiece, start: Int)?
    /// The answer to the note of the request that is about to be executed.
    var replyNote: (request: PeerFrame, answer: ReplyNote)?

    init(_ host: any RouterHost) { self.host = host }

    /// True if this event loop has pending invalidations to check for timeouts.
    var isWaiting: Bool { !shards.isEmpty }

    // MARK: Holders

    /// Answers a holder's request for a read lease.
    func answer(
        _ renewal: CoherenceMessage.Renewal, of holder: NodeID, at now: Instant
    ) -> CoherenceMessage.Body? {
        let end = host.lease.end
        return host.useSessions(at: now) {
            $0.answer(renewal, of: holder, at: now, serveUntil: end)
        }
    }

    /// Records that a holder has dropped the copies of a recalled session, or of its prefixes.
    func confirmRecall(_ answer: CoherenceMessage.Body, by holder: NodeID, at now: Instant) {
        let isDone = host.useSessions(at: now) { sessions in
            switch answer {
            case .forgotten(let session): sessions.confirmRecall(session, by: holder)
            case .prefixesDropped(let session): sessions.confirmPrefixes(session, by: holder)
            default: assertionFailure("a message that answers no recall")
            }
            return sessions.isRecallDone(at: now)
        }
        if isDone { host.notify(.copiesRecalled) }
    }

    /// Removes the records of expired holders from a shard, and protects some held items.
    ///
    /// An item that near nodes answer for looks unused, and would otherwise be evicted first.
    func sweep(_ shard: inout ShardInstance, at now: Instant) {
        guard shard.rounds.isActive else { return }
        host.useSessions(at: now) { shard.rounds.sweep($0, at: now) }
        var held: [KeyHash] = []
        shard.rounds.sweepDirectory(turnover: shard.store.turnover) { held.append($0) }
        for hash in held { shard.store.noteUse(of: hash) }
    }

    /// Answers a holder's request for a copy; `epoch` is the epoch of the holder's routing table.
    func answer(
        _ fetch: CoherenceMessage.Fetch, of holder: NodeID, epoch: UInt64, _ gate: ServeGate?,
        at now: Instant
    ) -> CoherenceMessage.Copy {
        var copy = CoherenceMessage.Copy(
            number: fetch.number, session: fetch.session, key: fetch.key)
        let hash = KeyHash(of: fetch.key.span.bytes)
        // Provide no copy if the holder's routing table is newer, because the key may have moved.
        guard host.copiesHotKeys, let gate, epoch <= gate.table.epoch,
            case .serve(let notBefore) = gate.verdict(fetch.key.span.bytes, hash),
            gate.table.allowsCopy(of: fetch.key.span.bytes, hash, on: holder)
        else { return copy }
        copy.item = host.use(hash) { shard in
            host.useSessions(at: now) {
                shard.answerFetch(fetch, hash, by: holder, $0, at: now, notBefore: notBefore)
            }
        }
        return copy
    }

    // MARK: Commands

    /// Queues a command until its key's copies are invalidated, starting a round if necessary.
    ///
    /// - Parameters:
    ///   - text: The command in the form a client would send it.
    ///   - key: The command's key.
    ///   - hash: The key's hash.
    ///   - deadline: The time after which the command must not run.
    ///   - writtenSince: The bound of the address at which the client asked.
    ///   - receipt: The ID of the receipt that the command leaves, if any.
    ///   - caller: The client that has sent the command.
    ///   - shard: The key's shard, whose lock is held.
    /// - Returns: The ticket for ``expect(_:ticket:_:)``, or a refusal if too many commands are
    ///   waiting.
    mutating func enqueue(
        _ text: [UInt8], key: RawSpan, _ hash: KeyHash, until deadline: Instant,
        writtenSince: UInt64 = 0, receipt: UInt64? = nil, caller: Caller = .nobody,
        in shard: inout ShardInstance
    ) -> Execution {
        let most = WaitReason.copies.limit
        guard replies.count < Self.refusalFactor * most.count,
            queuedBytes < Self.refusalFactor * most.bytes
        else { return .refused }
        // Read the clock again, so that a slow event loop iteration does not shorten the time that
        // holders have to acknowledge.
        let ticket = DeferredResult.ticket(nextNumber, of: host.loop)
        let now = host.now
        var command = QueuedCommand(
            ticket: ticket, bytes: text, key: key.withUnsafeBytes { Array($0) },
            deadline: deadline, writtenSince: writtenSince)
        command.receipt = receipt
        command.caller = caller
        shard.rounds.enqueue(command, hash, at: now, effects: &effects)
        queuedBytes += text.count
        nextNumber += 1
        watch(shard.index)
        return .deferred(ticket: ticket)
    }

    /// Schedules a key to be deleted once its copies are invalidated.
    ///
    /// This removes the old value after a rejected write, if no connection can wait for that.
    mutating func deleteLater(
        _ key: RawSpan, _ hash: KeyHash, in shard: inout ShardInstance, at now: Instant
    ) {
        // No client waits for this command. The `k` in its text is a placeholder for `key`.
        let command = QueuedCommand(
            ticket: DeferredResult.nobody, bytes: Array("delete k noreply\r\n".utf8),
            key: key.withUnsafeBytes { Array($0) }, deadline: .distantFuture)
        shard.rounds.enqueueDeletion(command, hash, at: now, effects: &effects)
        watch(shard.index)
    }

    /// Records where a deferred command's reply goes: the next slot of a client's connection, or
    /// the reply to another node's request.
    mutating func expect(_ reply: DeferredReply, ticket: UInt64, _ responder: inout Responder) {
        guard let queue = responder.replies.connections.find(reply.connection) else { return }
        var reply = reply
        if reply.request == nil { reply.slot = responder.reserveReply(reply.command.hash, queue) }
        if reply.request == nil && reply.command.isBackedUp && reply.command.failure.isOfChange {
            queue.pointee.keys.noteWrite(reply.command.hash, slot: reply.slot)
        }
        queue.pointee.deferred.append(DeferredCommand(hash: reply.command.hash, ticket: ticket))
        replies[ticket] = reply
        if replies.count >= limit.count || queuedBytes >= limit.bytes {
            responder.pause(queue, for: .copies)
        }
    }

    /// Delivers the result of one of this loop's deferred commands, or forwards the command if the
    /// key has a new owner.
    ///
    /// - Returns: The command's reply destination, or nil if the ticket is unknown.
    mutating func finish(
        _ result: DeferredResult, _ forwarder: inout Forwarder, _ responder: inout Responder
    ) -> DeferredReply? {
        queuedBytes -= result.command.count
        guard let reply = replies.removeValue(forKey: result.ticket) else { return nil }
        guard let queue = responder.replies.connections.find(reply.connection) else {
            // The reply is dropped, but a client's write that has failed may owe a delete.
            if reply.request == nil, result.reply == nil || result.isUnconfirmed {
                recover(reply, result, &forwarder, &responder)
            }
            return reply
        }
        // The tickets are in ascending order, and usually finish in it.
        let place = queue.pointee.deferred.firstIndex { $0.ticket == result.ticket }
        if let place { queue.pointee.deferred.remove(at: place) }
        responder.replies.markDirty(queue)
        for earlier in queue.pointee.deferred.prefix(place ?? 0)
        where result.reply != nil && earlier.hash == reply.command.hash {
            // The command that just ran has overtaken this earlier one, so the earlier one must
            // fail instead of being retried.
            replies[earlier.ticket]?.isOvertaken = true
        }
        if let request = reply.request {
            let refusal: ServeGate.Refusal =
                result.isUnconfirmed ? .unconfirmed : reply.isOvertaken ? .overtaken : .moved
            let frame = PeerFrame(
                result.reply == nil || result.isUnconfirmed ? .notExecuted : .reply,
                identifier: request,
                epoch: forwarder.epoch, deadline: forwarder.now)
            responder.replies.append(
                frame, result.text(isWhole: true) ?? [refusal.rawValue] + result.command,
                to: reply.connection)
        } else {
            answerClient(reply, result, queue, &forwarder, &responder)
        }
        return reply
    }

    private func answerClient(
        _ reply: DeferredReply, _ result: DeferredResult,
        _ queue: UnsafeMutablePointer<ReplyQueue>, _ forwarder: inout Forwarder,
        _ responder: inout Responder
    ) {
        queue.pointee[echoOf: reply.slot] = reply.command.echo
        guard let text = result.text(isWhole: !reply.isPart) else {
            queue.pointee.setReserved(reply.slot, false)
            return recover(reply, result, &forwarder, &responder)
        }
        guard !responder.withholdIfOvertaking(reply.pending(at: forwarder.now)) else { return }
        let shown = reply.command.failure == .silent ? [] : text
        responder.replies.complete(reply.slot, of: reply.connection, with: shown)
    }

    /// Treats a command that has not run, or is not confirmed, like a forwarded one.
    ///
    /// Another node may own its key by now.
    private func recover(
        _ reply: DeferredReply, _ result: DeferredResult, _ forwarder: inout Forwarder,
        _ responder: inout Responder
    ) {
        let cause: Recovery.Cause =
            result.isUnconfirmed
            ? .unanswered : reply.isOvertaken ? .overtaken : reply.isPart ? .cannotWait : .moving
        forwarder.recover(reply.pending(at: forwarder.now), result.command, from: cause, &responder)
    }

    // MARK: Invalidations

    /// Invalidates all copies of a key that is no longer hot.
    mutating func recall(_ hash: KeyHash) {
        // Read the clock again, because an outdated start time would make holders time out early.
        let host = host
        let now = host.now
        host.use(hash) { $0.rounds.recall(hash, at: now, effects: &effects) }
        watch(host.shard(of: hash))
    }

    /// Records that a holder invalidated its copy, and returns true if no other holder is awaited.
    func acknowledge(_ copy: CoherenceMessage.Invalidation, by holder: NodeID, at now: Instant)
        -> Bool
    {
        host.use(copy.hash) { shard in
            host.useSessions(at: now) { shard.rounds.acknowledge(copy, by: holder, &$0, at: now) }
        }
    }

    /// Checks invalidations for timeouts if due, and returns the keys whose commands can now run.
    mutating func step(at now: Instant) -> [KeyHash] {
        guard now >= nextDeadline else { return [] }
        nextDeadline = now + Self.stepInterval
        // Stop checking the shards whose invalidations have all completed.
        shards.removeAll { [host] in !host.use($0) { $0.rounds.hasRounds } }
        return shards.flatMap { number in
            host.use(number) { shard in
                host.useSessions(at: now) { shard.rounds.step(&$0, at: now) }
            }
        }
    }

    /// Sends the pending invalidations to holders.
    ///
    /// An unreachable holder is treated as unresponsive, and its session will expire.
    mutating func tellHolders(_ forwarder: inout Forwarder, _ responder: inout Responder) {
        for case .invalidate(let holder, let session, let id, let hash) in effects {
            forwarder.sendMessage(
                .invalidation(.init(session: session, id: id, hash: hash)), to: holder, of: session,
                host, &responder)
        }
        effects.removeAll(keepingCapacity: true)
    }

    /// Starts checking a shard's pending invalidations for timeouts.
    mutating func watch(_ shard: Int) {
        if !shards.contains(shard) { shards.append(shard) }
    }
}

extension DeferredResult {
    private static let end = Array("END\r\n".utf8)

    /// Returns the reply text, or nil if the command was not run or not confirmed.
    ///
    /// If `isWhole` is true, the reply to a retrieval includes the final `END`.
    fileprivate func text(isWhole: Bool) -> [UInt8]? {
        isUnconfirmed ? nil : reply.map { isWhole && isRetrieval ? $0 + Self.end : $0 }
    }
}

// MARK: Near nodes

// The owner's answers to near nodes: grants for their fetches, and the end of released copies.

extension DeferredCommands {
    /// Applies the note of a near node's request, and keeps the answer for the request's reply.
    mutating func apply(
        _ note: NearNote, of holder: NodeID, in frame: PeerFrame, _ gate: UnsafePointer<ServeGate>?,
        at now: ClockReading
    ) {
        var answer = NearNote()
        answer.grants = note.fetches.map {
            grant($0, to: holder, in: frame, gate, at: now)
        }
        // If the release is ignored, the write invalidates the copy like any other.
        if let release = note.release { _ = apply(release, of: holder) }
        let awaitsChange = zip(note.fetches, answer.grants).contains { fetch, grant in
            fetch.awaitsChange && grant.refusal == .changing
                && host.use(grant.hash) { $0.rounds.isAboutToChange(grant.hash, at: now.instant) }
        }
        let isGranted = answer.grants.first?.kind == .value
        var piece = note.piece.flatMap { $0.start > 0 || isGranted ? $0 : nil }
        if piece?.count ?? 0 > Pieces.usualBytes { piece?.count = Pieces.usualBytes }
        let bytes = answer.grants.isEmpty ? nil : answer.protobuf
        replyNote =
            bytes == nil && piece == nil
            ? nil : (frame, ReplyNote(bytes: bytes, piece: piece, awaitsChange: awaitsChange))
    }

    /// Returns the note for the reply to a request, which is empty if the request had no fetches.
    @inline(__always)
    mutating func takeReplyNote(_ identifier: UInt64, deadline: Instant) -> ReplyNote? {
        guard replyNote != nil, let (request, answer) = replyNote.take() else { return nil }
        return request.identifier == identifier && request.deadline == deadline ? answer : nil
    }

    private mutating func grant(
        _ fetch: NearFetch, to holder: NodeID, in frame: PeerFrame,
        _ gate: UnsafePointer<ServeGate>?,
        at now: ClockReading
    ) -> NearGrant {
        let hash = KeyHash(of: fetch.key.span.bytes)
        var grant = NearGrant(number: fetch.number, hash: hash)
        // Provide no copy if the holder's routing table is newer, because the key may have moved.
        guard host.copiesHotKeys, let gate, frame.epoch <= gate.pointee.table.epoch,
            !fetch.key.isEmpty,
            case .serve(let notBefore) = ServeGate.verdict(gate, fetch.key.span.bytes, hash)
        else { return grant }
        if !fetch.isHot, fetch.key.withUnsafeBytes(host.forbidsCopies) {
            grant.refusal = .forbidden
            return grant
        }
        let host = host
        let moment = Moment(now, notBefore: notBefore)
        let startsRound = host.use(hash) { shard in
            let mayKeep = host.useSessions(at: now.instant) {
                $0.mayKeep(holder, session: fetch.session, at: now.instant)
            }
            guard mayKeep else { return false }
            fetch.answer(
                &grant, of: holder, for: frame.caller, in: &shard, at: moment, effects: &effects)
            return grant.refusal == .directoryFull && shard.rounds.hasRounds
        }
        if startsRound { watch(host.shard(of: hash)) }
        return grant
    }

    /// Stops listing a near node for the keys that it has released.
    ///
    /// - Returns: The keys that it must release again, because a fetch has overtaken the release.
    func apply(_ release: NearRelease, of holder: NodeID) -> CoherenceMessage.Body? {
        var rest = release
        rest.hashes.removeAll { value in
            let hash = KeyHash(value: value)
            return host.use(hash) { $0.rounds.release(hash, by: holder, release) }
        }
        return rest.hashes.isEmpty ? nil : .retained(rest)
    }
}
