// Executes commands on chosen keys, and holds and releases their replies.
public import DataPlane
import MemcacheProtocol
import Placement
public import Primitives
import Storage

extension ClusterRouter {
    /// Returns true if the cluster backs up a key, so that its commands wait for an owner.
    @inline(__always)
    public func isChosen(_ key: UnsafeRawBufferPointer) -> Bool {
        isCareful && backups.plan?.table.isChosen(key.bytes) == true
    }

    /// True while the node sends or keeps backups, or is giving them up.
    public var hasBackups: Bool { backups.plan != nil }

    /// Does the periodic work for backups; call this on every tick.
    public mutating func tendBackups() {
        backups.tend(host, &forwarder)
        reviewCare()
    }

    /// The replies that wait for a confirmation, and the reads taken as a backup node so far.
    public var backupCounts: (held: Int, reads: UInt64) { (backups.held.count, backups.readCount) }

    mutating func reviewCare() { isCareful = hasDeferred || backups.plan != nil || values.isForced }

    // MARK: Executing

    /// Executes a command that may have to wait, or returns nil if it is an ordinary one.
    @usableFromInline @inline(never)
    mutating func executeCarefully(
        _ command: KeyedCommand, of connection: inout RoutedConnection, notBefore: Version,
        in shard: inout ShardInstance, reply: inout ReplyBuffer
    ) -> Execution? {
        if hasDeferred, isBehindDeferred(command.hash, connection) {
            // The earlier invalidation may already have finished on another event loop. Queuing is
            // still safe, because a new invalidation completes at once if no node holds a copy.
            return enqueue(command, of: &connection, in: &shard)
        }
        if values.isForced {
            shard.store.demote(command.key.bytes, hash: command.hash, at: now.instant)
        }
        let isChosen = isChosen(command.key)
        guard isChosen || shard.backups.source.covers(command.key.bytes, command.hash) else {
            return nil
        }
        if shard.backups.source.isFull && !command.isAnsweredByCopy { return .refused }

        let (start, bound) = (reply.bytes.count, isChosen ? 0 : addressBound(of: connection))
        let execution = run(
            command, of: &connection, at: Moment(now, notBefore: notBefore, writtenSince: bound),
            in: &shard, reply: &reply)
        if case .held = execution { _ = awaitsBackup(of: command.hash, in: &shard) }
        // A miss is always allowed, so it reveals nothing.
        guard case .done(let result) = execution,
            result.outcome != .miss || command.parsed.mayChangeItem,
            awaitsBackup(of: command.hash, in: &shard), !connection.isPeer
        else { return execution }
        return .held(result, replyStart: start)
    }

    /// Returns true if the current command's reply must wait for a key's state to be confirmed.
    mutating func awaitsBackup(of hash: KeyHash, in shard: inout ShardInstance) -> Bool {
        guard let change = shard.awaitedChange(of: hash) else { return false }
        expect(change)
        return true
    }

    mutating func expect(_ change: AwaitedChange) {
        backups.held.current.append(change)
        backups.loopsToWake |= 1 << UInt64(change.shard % host.loops)
    }

    // MARK: Holding

    /// Moves the reply that begins at `start` out of `reply`, and reserves a slot for it.
    mutating func hold(
        _ command: KeyedCommand, from start: Int, of connection: ConnectionNumber,
        behind reply: inout ReplyBuffer
    ) {
        if case .retrieval(_, _, isPart: false) = command.form { reply.bytes.append(ReplyText.end) }
        let described = command.described
        hold(
            described, from: start, isPart: command.isPart,
            response: command.head.map { AwaitedResponse($0, key: command.key) },
            text: described.failure.isOfChange || !hasBackups ? nil : command.text, of: connection,
            behind: &reply)
    }

    /// Holds a reply; `response` and `text` are needed only if it is never confirmed.
    mutating func hold(
        _ command: PeerCommand, from start: Int, isPart: Bool = false,
        response: AwaitedResponse? = nil, text: [UInt8]? = nil, of connection: ConnectionNumber,
        behind reply: inout ReplyBuffer
    ) {
        let bytes = host.take(from: start, of: &reply)
        let base = reply.count
        if isGathering { sendGathered(behind: &reply) }
        holdBack(&reply, of: connection)
        guard let queue = replies.connections.find(connection) else { return forgetAwaited() }
        if let response { queue.pointee.awaitNext(response) }
        let slot = forwarder.reserveReply(command.hash, queue)
        if command.failure.isOfChange { queue.pointee.keys.noteWrite(command.hash, slot: slot) }
        queue.pointee[echoOf: slot] = command.echo
        // The queue's limit on bytes does not count the replies that are held.
        if bytes.count > HeldReplies.smallBytes || values.pauses(after: queue.pointee.waitingCount)
        {
            forwarder.pause(queue, for: .order)
        }
        var request = PendingRequest(
            command, of: connection, slot: slot, isPart: isPart, isUnordered: false,
            at: now.instant)
        request.isChosen = true
        hold(.slot(request, bytes, text: text), base: base)
    }

    /// Holds the reply to an earlier command until these changes are confirmed.
    mutating func hold(_ reply: HeldReplies.Reply, until changes: [AwaitedChange]) {
        // A peer's request may be waiting for changes too.
        let others = backups.held.current
        backups.held.current = []
        for change in changes { expect(change) }
        backups.held.add(reply, at: now.instant)
        backups.held.current = others
    }

    // MARK: Releasing

    /// Sends changes to the backup node, and releases the replies that it has confirmed.
    @inline(never)
    mutating func finishBackupTurn() {
        guard backups.plan != nil else { return }
        backups.send(host, &forwarder)
        for (reply, isConfirmed) in backups.held.takeDue(host, at: now.instant) {
            release(reply, isConfirmed: isConfirmed)
        }
        if !backups.held.isEmpty { forwarder.outages.hasSlowReplies = true }
    }

    mutating func release(_ reply: HeldReplies.Reply, isConfirmed: Bool) {
        switch reply {
        case .slot(let request, let bytes, let text):
            guard let queue = replies.connections.find(request.connection) else { return }
            replies.markDirty(queue)
            guard isConfirmed else {
                queue.pointee.setReserved(request.slot, false)
                if let text, forwarder.repeatRead(request, text, failedOn: nil) { return }
                return forwarder.answerFailure(request, isKnown: false)
            }
            queue.pointee.complete(request.slot, withResponse: bytes)
        case .frame(let connection, _, let bytes) where isConfirmed:
            bytes.withUnsafeBytes { replies.append($0, to: connection) }
        case .frame(let connection, let identifier, _):
            let frame = PeerFrame(
                .notExecuted, identifier: identifier, epoch: epoch, deadline: now.instant)
            replies.append(frame, [ServeGate.Refusal.unconfirmed.rawValue], to: connection)
        case .deferred(var result):
            (result.awaited, result.isUnconfirmed) = (nil, !isConfirmed)
            complete(result)
        }
    }
}
