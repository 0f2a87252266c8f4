// Holds the reply to a command that has run, and releases it once it needs nothing more.
//
//     command ─▶ ReplyNeeds ─▶ hold ─┬▶ flash reads the values ─────┬▶ end ─▶ release
//                                    ├▶ the backup node confirms ───┤
//                                    └▶ the throttle's time passes ─┘
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension ClusterRouter {
    /// The size above which a held reply pauses its connection.
    private static let smallReplyBytes = 1 << 10

    // MARK: Holding

    /// Holds a reply until its needs are met.
    mutating func hold(_ reply: HeldReply, until needs: ReplyNeeds) {
        let ticket = responder.waits.replies.add(reply, needs: needs.reasons)
        if let request = reply.request,
            let queue = responder.replies.connections.find(request.connection)
        {
            // The queue's limit on bytes does not count the replies that are held.
            let isLarge = reply.bytes.count > Self.smallReplyBytes
            if isLarge || values.pauses(for: needs.gaps, after: queue.pointee.waitingCount) {
                responder.pause(queue, for: .order)
            }
        }
        if let bytes = needs.throttledBytes {
            responder.waits.throttle(ticket, bytes: bytes, at: now.instant)
        }
        if !needs.changes.isEmpty {
            backups.expect(needs.changes, for: ticket, host, at: now.instant)
            // Another loop may have turned backups on in the shards before this one has the table.
            reviewPrecautions()
        }
        if !needs.gaps.isEmpty { awaitValues(needs.gaps, of: reply, ticket) }
    }

    /// Moves a client's reply, which begins at `start`, out of `reply`, and reserves a slot for it.
    ///
    /// `response` and `text` are needed only if a need fails. The result is nil if the connection
    /// has closed.
    mutating func takeReply(
        to command: PeerCommand, from start: Int, isPart: Bool = false,
        response: AwaitedResponse? = nil, text: [UInt8] = [], of connection: ConnectionNumber,
        behind reply: inout ReplyBuffer
    ) -> HeldReply? {
        let bytes = host.take(from: start, of: &reply)
        let offset = reply.count
        if isGathering { sendGathered(behind: &reply) }
        holdBack(&reply, of: connection)
        guard let queue = responder.replies.connections.find(connection) else { return nil }
        if let response { queue.pointee.awaitNext(response) }
        let slot = responder.reserveReply(command.hash, queue)
        if command.failure.isOfChange { queue.pointee.keys.noteWrite(command.hash, slot: slot) }
        queue.pointee[echoOf: slot] = command.echo
        let request = PendingRequest(
            command, of: connection, slot: slot, isPart: isPart, isUnordered: false, at: now.instant
        )
        return HeldReply(bytes, at: offset, for: .slot(request, text: text))
    }

    // MARK: Releasing

    /// Records that one need of a held reply is met or has failed.
    mutating func end(_ need: WaitReason, of ticket: HeldReplyTable.Ticket, isMet: Bool = true) {
        if let reply = responder.waits.replies.end(need, of: ticket, isMet: isMet) {
            release(reply)
        }
    }

    /// Sends a reply that has no needs left, or reports that its command's outcome is unknown.
    private mutating func release(_ reply: HeldReply) {
        switch reply.destination {
        case .slot(let request, let text) where reply.hasFailed:
            responder.replies.connections.find(request.connection)?.pointee.setReserved(
                request.slot, false)
            let isOvertaken = !request.failure.isOfChange && responder.isWritten(after: request)
            forwarder.recover(
                request, text, from: isOvertaken ? .overtaken : .unanswered, &responder)
        case .slot(let request, _):
            guard let queue = responder.replies.connections.find(request.connection) else { return }
            responder.replies.markDirty(queue)
            queue.pointee.complete(request.slot, withResponse: reply.bytes)
        case .frame(let connection, let identifier) where reply.hasFailed:
            let frame = PeerFrame(
                .notExecuted, identifier: identifier, epoch: epoch, deadline: now.instant)
            responder.replies.append(
                frame, [ServeGate.Refusal.unconfirmed.rawValue], to: connection)
        case .frame(let connection, _):
            reply.bytes.withUnsafeBytes { responder.replies.append($0, to: connection) }
        case .deferred(var result):
            result.reply = reply.bytes
            result.isUnconfirmed = reply.hasFailed
            deliver(result)
        }
    }
}
