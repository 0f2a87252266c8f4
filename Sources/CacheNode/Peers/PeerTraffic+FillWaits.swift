// Clients that miss a key while another one fetches its value, and would rather wait for that:
// ``WaitingReads`` keeps them, this asks the keys' owners.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Storage

extension PeerTraffic {
    /// Keeps a place for the reply of a read that may wait; the connection's further commands come
    /// after it.
    ///
    /// - Parameters:
    ///   - text: The read, as a client sends it.
    ///   - key: Its key, decoded.
    ///   - hash: The hash of the key.
    ///   - milliseconds: The time that its client has.
    ///   - classic: The classic command that it stands for; nil for a meta get.
    ///   - failure: The answer if the owner can't be asked.
    ///   - connection: The client's connection.
    ///   - clients: The loop's connections.
    /// - Returns: The queue of its reply.
    mutating func keep(
        _ text: [UInt8], _ key: [UInt8], _ hash: KeyHash, milliseconds: UInt32,
        classic: Verb? = nil, _ failure: ForwardFailure, _ connection: ConnectionPointer,
        _ clients: inout LoopClients
    ) -> ConnectionNumber {
        let queue = clients.prepareQueue(connection)
        let patience = Int64(min(milliseconds, FillRule.waitRange.upperBound))
        let end = clients.now.instant.advanced(by: .milliseconds(patience))
        clients.reads.begin(
            WaitingRead(text, key: key, hash, until: end, classic: classic, failure),
            of: queue, router: &clients.router, effects: &effects)
        carryOut(&clients)
        connection.pointee.waitsForFill = true
        return queue
    }

    /// Lets a client wait no longer that says nothing more: most of them are gone, and their places
    /// are others'.
    mutating func endWaitIfGone(
        _ connection: ConnectionPointer, _ clients: inout LoopClients
    ) {
        // What it has sent behind the read is still to be done.
        guard let queue = connection.pointee.routed, connection.pointee.input.count == 0,
            connection.pointee.saysNothingMore
        else { return }
        connection.pointee.phase = .closing
        clients.reads.giveUp(queue, router: &clients.router)
    }

    // MARK: Asking

    /// Asks the key's owner for the value.
    mutating func ask(_ queue: ConnectionNumber, _ clients: inout LoopClients) {
        guard clients.connection(queue) != nil, let read = clients.reads.read(of: queue) else {
            return
        }
        guard let peers else { return askHere(read, queue, &clients) }
        var command = read.command
        command.echo = read.classic == nil ? clients.router.echo(of: read.text) : nil
        let number = clients.router.way(to: read.key.span.bytes, effects: &effects)
        // The link to this node itself may be new.
        carryOut(&clients)
        if let link = number.flatMap({ peers.slots[$0] }) {
            read.text.withUnsafeBytes {
                clients.router.ask(
                    for: read.slot, command, $0, of: queue, over: link.slot, output: &link.output,
                    sent: link.sent, effects: &effects)
            }
        } else {
            clients.router.giveUp(read.slot, command, of: queue, effects: &effects)
        }
        if !effects.isEmpty { carryOut(&clients) }
    }

    /// Asks this node, which is alone.
    private mutating func askHere(
        _ read: WaitingRead, _ queue: ConnectionNumber, _ clients: inout LoopClients
    ) {
        let moment = Moment(clients.now, notBefore: .lowest)
        let command = QueuedCommand(
            ticket: 0, bytes: read.text, key: read.key, deadline: read.deadline)
        let connection = clients.connection(queue)
        var answer: [UInt8] = []
        var result = CommandResult.miss
        shards.withShard(shards.shard(of: read.hash)) { shard in
            var output = ReplyBuffer(capacity: 256)
            result = shard.run(command, parser: parser, at: moment, reply: &output).result
            answer = shard.takeFlat(&output)
            if let classic = read.classic, result.outcome != .refused {
                // The right to fill is the node's matter: its client gets a value or a miss.
                if result.outcome == .hit && result.fill == .none {
                    shard.appendHit(
                        classic, key: read.key.span.bytes, hash: read.hash, at: moment,
                        reply: &output)
                }
                output.bytes.append(ReplyText.end)
                answer = shard.takeFlat(&output)
            }
            collectFills(&shard, for: connection, at: moment.clocks.instant)
        }
        fills.answerBytes += answer.count
        if result.fill == .lost {
            lose(queue, answer, read.hash, &clients)
        } else {
            clients.reads.answer(queue, with: answer, router: &clients.router)
        }
    }

    /// Lets a client wait whose key this node owns, as another one fetches the value.
    mutating func lose(
        _ queue: ConnectionNumber, _ reply: [UInt8], _ hash: KeyHash, _ clients: inout LoopClients
    ) {
        let time = clients.now.instant
        let isHeld = fills.endings.listen(hash, in: shards, at: time)
        let mayWait = clients.connection(queue)?.pointee.phase != .closing
        clients.reads.lose(
            queue, reply, isHeld: isHeld, mayWait: mayWait, at: time, router: &clients.router)
    }

    /// Takes the answer of an owner to a request by which its client may have got the right to
    /// fill.
    mutating func take(
        _ request: PendingRequest, _ reply: UnsafeRawBufferPointer, _ identifier: UInt64,
        _ link: PeerLink, _ clients: inout LoopClients
    ) {
        let (connection, time) = (clients.connection(request.connection), clients.now.instant)
        let peerReply = PeerReply(reply)
        if peerReply.fill == .won {
            if let connection {
                connection.pointee.note(
                    FillWin(hash: request.hash, since: time, owner: (link.id, identifier)))
            } else {
                giveUp(request.hash, link.id, request: identifier)
            }
        }
        let mustTell = clients.reads.take(
            request, peerReply, mayWait: connection?.pointee.phase != .closing, at: time,
            router: &clients.router, effects: &effects)
        if mustTell { peers?.tell(.fillAwaited(request.hash), over: link) }
    }

    // MARK: Waiting

    /// Ends the turn of whatever waits for the end of leases.
    mutating func finishFilling(_ clients: inout LoopClients) {
        let time = clients.now.instant
        if time >= fills.nextStep { stepFills(&clients) }
        if fills.endings.hasEnded {
            for (hash, listeners) in fills.endings.takeEnded() {
                tell(listeners, thatIsOver: hash, &clients)
                clients.reads.leaseHasEnded(hash)
            }
        }
        // As many are asked for as clients take the answers.
        fills.answerBytes = 0
        var isFirst = true
        while isFirst
            || fills.answerBytes < LoopFills.turnBytes && !clients.memory.isOverUnreadLimit,
            let queue = clients.reads.nextReady(at: time, router: &clients.router)
        {
            isFirst = false
            ask(queue, &clients)
        }
    }

    /// Looks after leases whose time is up, and clients whose patience is.
    private mutating func stepFills(_ clients: inout LoopClients) {
        let time = clients.now.instant
        fills.nextStep = time.advanced(by: .nanoseconds(LoopFills.stepNanoseconds))
        guard fills.isActive(clients.reads) else { return fills.endings.rest() }
        fills.endings.step(in: shards, at: time)
        tellEndings()
        for queue in clients.reads.takeDue(at: time, router: &clients.router) {
            ask(queue, &clients)
        }
    }
}
