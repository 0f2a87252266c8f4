// Forwards commands to the owners of their keys, reserving a slot for each in its connection's
// reply queue. `ClusterRouter.forward` begins these steps:
//
//     submit       reserves the reply slot, and creates the request
//     assign       picks the link to a member
//     offer        lets the link take the request, or else passes it to `recover`
//     issue        sets the deadline, and keeps the text if it may be needed again
//     appendFrame  writes the frame to the link's buffer
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension Forwarder {
    // MARK: Commands

    /// Reserves the connection's next reply slot for a command, and forwards it to a member.
    ///
    /// If the link is not open, the command fails immediately. The exception is a link's first
    /// connection attempt, for which the command waits.
    mutating func submit(
        _ command: borrowing PeerCommand, _ text: UnsafeRawBufferPointer, to member: Int,
        of connection: ConnectionNumber, _ responder: inout Responder
    ) {
        guard let queue = responder.replies.connections.find(connection) else { return }
        responder.replies.markDirty(queue)
        let isUnordered =
            !command.failure.isOfChange && !queue.pointee.keys.isOrdered(command.hash)
        recordKey(command, queue, isUnordered: isUnordered)
        let request = PendingRequest(
            command, of: connection, slot: queue.pointee.expect(echo: command.echo),
            isUnordered: isUnordered, at: now)
        if command.isBackedUp && command.failure.isOfChange {
            queue.pointee.keys.noteWrite(command.hash, slot: request.slot)
        }
        assign(request, text, to: member, queue, &responder)
    }

    /// Passes a request whose reply slot is already reserved to a member's link.
    ///
    /// `member` can be this node, if it owns the key but may not serve it yet. In that case the
    /// request is queued for a retry. A read also comes here if its client has a backlog.
    @inline(__always)
    mutating func assign(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer, to member: Int,
        _ queue: UnsafeMutablePointer<ReplyQueue>, _ responder: inout Responder
    ) {
        if let link = links.number(at: member) {
            guard offer(request, text, to: link, &responder) else { return }
        } else if request.isUnordered, queue.pointee.byteCount >= ReplyQueue.byteLimit {
            postpone(
                request, Array(text), bytes: request.readKeys * ReplyQueue.byteLimit, &responder)
        } else if !recover(request, Array(text), from: .moving, &responder) {
            return
        }
        pauseIfNeeded(queue, after: request, &responder)
    }

    /// Adds a read to the previous read's frame, or returns false if it needs a frame of its own.
    ///
    /// Both reads must have the same connection and destination.
    ///
    /// - Precondition: No reply has been built that belongs between the two reads' replies.
    mutating func join(
        _ text: UnsafeRawBufferPointer, _ hash: KeyHash, to member: Int, isToHolder: Bool,
        of connection: ConnectionNumber, _ responder: inout Responder
    ) -> Bool {
        guard let queue = responder.replies.connections.find(connection),
            !queue.pointee.keys.isOrdered(hash),
            let link = links.number(at: member).flatMap({ links[$0] }),
            let open = link.pointee.state.open, case let output = link.pointee.output,
            open.pointee.join(
                text, hash, queue.pointee, isToHolder: isToHolder, output: &output.bytes,
                sent: output.sent, at: now)
        else { return false }
        queue.pointee.keys.insert(hash)
        _ = queue.pointee.expect()
        sentCounts.first += 1
        queue.pointee.pauseIfFull(afterRead: true, &responder.effects)
        return true
    }

    // MARK: Ordering

    /// Records a command's key, so that later commands do not overtake it.
    @inline(__always)
    func recordKey(
        _ command: borrowing PeerCommand, _ queue: UnsafeMutablePointer<ReplyQueue>,
        isUnordered: Bool
    ) {
        if !isUnordered { queue.pointee.keys.markOrdered(command.hash) }
        queue.pointee.keys.insert(command.hash)
        if queue.pointee.waitingCount == 0 { queue.pointee.keys.begin(command.hash) }
    }

    /// Pauses the connection if a later command could overtake this request or its reply queue is
    /// full.
    private func pauseIfNeeded(
        _ queue: UnsafeMutablePointer<ReplyQueue>, after request: borrowing PendingRequest,
        _ responder: inout Responder
    ) {
        // Pause the connection until the holder replies. Later commands go to the owner, so they
        // could otherwise return an older value than this read, or write before this read runs.
        if request.isToHolder { responder.pause(queue, for: .order) }
        queue.pointee.pauseIfFull(afterRead: request.verb.mayReturnValue, &responder.effects)
    }

    // MARK: Frames

    /// Issues a request if its link takes it, and returns false if it has been answered instead.
    mutating func offer(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer, to number: Int,
        _ responder: inout Responder
    ) -> Bool {
        guard let link = links[number], link.pointee.takesRequests,
            let open = link.pointee.state.open
        else { return recover(request, text, notTakenBy: number, &responder) }
        issue(request, text, over: link, open, allowance: responder.allowance(for: request))
        return true
    }

    /// Puts a request in flight on an open link, and keeps its text if it may be needed again.
    mutating func issue(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer,
        over link: UnsafeMutablePointer<Link>, _ open: UnsafeMutablePointer<OpenLink>,
        allowance: UInt64 = 0
    ) {
        var request = request
        var latest = request.deadline - Timing.turnMargin
        if request.isBackedUp, request.failure.isOfChange {
            latest = prepare(backedUpWrite: &request, text, over: link, open)
        } else if (request.failure.isOfWrite || request.isBackedUp)
            && request.line == PendingRequest.noLine
        {
            // A fill is answered once it can no longer run, which must be before clients time out.
            if request.isFill { latest = shortDeadline(of: request, text, over: link) }
            let end = faults.steadyTime + (latest + Timing.turnMargin - now)
            request.line = link.pointee.lines.add(
                text, SentLines.Sending(epoch: epoch, steadyEnd: end))
        }
        links.activate(link)
        let isLarge = text.count >= SendBuffer.largeBytes
        appendFrame(
            request, text, isLarge: isLarge, by: latest, allowance: allowance, over: open,
            &link.pointee.output.bytes)
        if isLarge { link.pointee.output.append(large: text) }
    }

    /// Returns the latest time at which a write may run if its sender may give it up early.
    ///
    /// A write that is large, or behind a backlog, needs the ordinary time.
    func shortDeadline(
        of write: PendingRequest, _ text: UnsafeRawBufferPointer,
        over link: UnsafeMutablePointer<Link>
    ) -> Instant {
        let latest = write.deadline - Timing.turnMargin
        let isShort = link.pointee.output.unsent + text.count < OpenLink.shortOutput
        return isShort ? min(latest, now + Timing.shortDeadline) : latest
    }

    /// Appends a request's frame, but only its header if `text` is large.
    @inline(__always)
    private mutating func appendFrame(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer, isLarge: Bool,
        by latest: Instant, allowance: UInt64,
        over link: UnsafeMutablePointer<OpenLink>, _ output: inout ByteWriter
    ) {
        if request.attempts > 0 { sentCounts.again += 1 } else { sentCounts.first += 1 }
        let start = output.count
        let identifier = link.pointee.add(request) | allowance
        var header = PeerFrame(
            request.isToBackup ? .backupRead : request.isUnordered ? .unorderedRead : .request,
            payloadCount: text.count,
            identifier: identifier, epoch: epoch,
            deadline: link.pointee.clockDistance.reading(at: latest))
        if link.pointee.takesCallers { header.caller = request.caller }
        link.pointee.encode(header, into: &output)
        if isLarge { return }
        output.append(unsafe: text)
        guard request.isUnordered && request.failure == .end && !request.isBackedUp,
            !request.caller.isRepeat
        else { return }
        link.pointee.beginFrame(from: start, to: output.count, of: request, at: now)
    }
}
