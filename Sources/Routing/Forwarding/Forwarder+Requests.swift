// Commands on keys that other nodes own: sent there, with a place among their connection's replies.
internal import MemcacheProtocol
internal import Placement
internal import Primitives

extension Forwarder {
    // MARK: Commands

    /// Sends a command to a member; its reply takes the next place among the connection's.
    ///
    /// A link that is being opened for the first time keeps it until then; over any other that is
    /// not open it fails at once.
    mutating func forward(
        _ command: borrowing PeerCommand, _ text: UnsafeRawBufferPointer, to member: Int,
        of connection: ConnectionNumber
    ) {
        guard let queue = replies.connections.find(connection) else { return }
        replies.markDirty(queue)
        let isUnordered =
            !command.failure.isOfChange && !queue.pointee.keys.isOrdered(command.hash)
        note(command, queue, isUnordered: isUnordered)
        let request = PendingRequest(
            command, of: connection, slot: queue.pointee.expect(), isUnordered: isUnordered,
            at: now)
        send(request, text, to: member, queue)
    }

    /// Sends a request whose reply has its place.
    ///
    /// If the member is this node itself, it owns the key and may not serve it yet: it asks itself
    /// a little later.
    @inline(__always)
    mutating func send(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer, to member: Int,
        _ queue: UnsafeMutablePointer<ReplyQueue>
    ) {
        if let link = links.number(at: member) {
            guard dispatch(request, text, over: link) else { return }
        } else if !keepForRetry(request, Array(text), epoch: 0) {
            return fail(request, isKnown: true)
        }
        pauseIfNeeded(queue, after: request)
    }

    /// Asks the owner of its key for the reply that a read has reserved.
    mutating func ask(for read: WaitingRead, of connection: ConnectionNumber) {
        guard let queue = replies.connections.find(connection) else { return }
        var command = read.command
        command.echo = read.classic == nil ? parser.echo(of: read.text) : nil
        let request = PendingRequest(
            command, of: connection, slot: read.slot, isUnordered: false, at: now)
        guard let link = way(to: read.key.span.bytes) else { return fail(request, isKnown: true) }
        queue.pointee.setReserved(read.slot, false)
        read.text.withUnsafeBytes { _ = dispatch(request, $0, over: link) }
    }

    /// Lets a read go with the one before it, if both are of one connection and go the same way;
    /// returns false if it needs a request of its own.
    ///
    /// - Precondition: Nothing is composed that has to come between their replies.
    mutating func join(
        _ text: UnsafeRawBufferPointer, _ hash: KeyHash, to member: Int, isToHolder: Bool,
        of connection: ConnectionNumber
    ) -> Bool {
        guard let queue = replies.connections.find(connection), !queue.pointee.keys.isOrdered(hash),
            let link = links.number(at: member).flatMap({ links[$0] }),
            let open = link.pointee.state.open, case let output = link.pointee.output,
            open.pointee.join(
                text, hash, queue.pointee, isToHolder: isToHolder, output: &output.bytes,
                sent: output.sent, at: now)
        else { return false }
        queue.pointee.keys.note(hash)
        _ = queue.pointee.expect()
        sentCounts.first += 1
        if queue.pointee.isFull(afterRead: true) { effects.append(.pause(connection)) }
        return true
    }

    // MARK: Places

    /// Notes the key of a command, which later ones must not overtake.
    @inline(__always)
    func note(
        _ command: borrowing PeerCommand, _ queue: UnsafeMutablePointer<ReplyQueue>,
        isUnordered: Bool
    ) {
        if !isUnordered { queue.pointee.keys.markOrdered(command.hash) }
        queue.pointee.keys.note(command.hash)
        if queue.pointee.waitingCount == 0 { queue.pointee.keys.begin(command.hash) }
    }

    /// Lets no further command be read where it could overtake this one, or would wait for more
    /// than its client may.
    private mutating func pauseIfNeeded(
        _ queue: UnsafeMutablePointer<ReplyQueue>, after request: borrowing PendingRequest
    ) {
        // Commands behind a holder's answer go to the owner: their answers must not be older, nor
        // their changes be seen by the read before them.
        if request.isToHolder { queue.pointee.pauseUntilAnswered() }
        if queue.pointee.isFull(afterRead: request.verb.mayReturnValue) {
            effects.append(.pause(queue.pointee.number))
        }
    }

    // MARK: Frames

    /// Sends a request, keeps it until its link is open, or fails it; returns false in the last
    /// case.
    mutating func dispatch(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer, over number: Int
    ) -> Bool {
        if let link = links[number] {
            if link.pointee.takesRequests,
                let open = link.pointee.state.open
            {
                send(request, text, over: open, &link.pointee.output.bytes)
                return true
            }
            if !link.pointee.isSuspect && link.pointee.state.keep(request, text) { return true }
        }
        fail(request, isKnown: true)
        return false
    }

    /// Appends the frame of a request to what a link sends.
    mutating func send(
        _ request: PendingRequest, _ text: UnsafeRawBufferPointer,
        over link: UnsafeMutablePointer<OpenLink>, _ output: inout ByteWriter
    ) {
        if request.attempts > 0 { sentCounts.again += 1 } else { sentCounts.first += 1 }
        let latest = Instant(
            nanoseconds: request.deadline.nanoseconds - PendingRequest.turnNanoseconds)
        let isUnordered =
            request.isUnordered && link.pointee.version >= PeerVersions.unorderedReads
        let former = formerText(request, text, link)
        let start = output.count
        let identifier = link.pointee.add(request)
        PeerFrame(
            isUnordered ? .unorderedRead : .request, payloadCount: former?.count ?? text.count,
            identifier: identifier, epoch: epoch,
            deadline: link.pointee.clockDistance.reading(at: latest)
        ).encode(into: &output)
        if let former {
            output.append(former.span.bytes)
        } else {
            output.append(unsafe: text)
        }
        guard isUnordered && request.failure == .end && !request.waitsForFill else { return }
        link.pointee.beginFrame(from: start, to: output.count, of: request, at: now)
    }

    /// Returns a binary client's command as nodes of former releases take it; nil if it need not be
    /// changed.
    @inline(__always)
    private func formerText(
        _ request: borrowing PendingRequest, _ text: UnsafeRawBufferPointer,
        _ link: UnsafeMutablePointer<OpenLink>
    ) -> [UInt8]? {
        guard link.pointee.version < PeerVersions.longKeys,
            replies.connections.find(request.connection)?.pointee.awaitsResponses == true
        else { return nil }
        return Command.withoutStubFlag(text)
    }
}
