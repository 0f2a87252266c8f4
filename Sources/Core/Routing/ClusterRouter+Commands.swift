// Commands that cannot be executed immediately, because they are forwarded or must wait on this
// node.
//
// Several methods here reserve a slot in a connection's reply queue. Their `reply` parameter holds
// the replies to the connection's earlier commands, which are queued first to preserve the order.
internal import Coherence
public import DataPlane
public import MemcacheProtocol
internal import Placement
public import Primitives

extension ClusterRouter {
    /// The maximum number of keys from one command line that are batched for other nodes at a time.
    @inlinable
    public static var gatheredLimit: Int { 64 }
    /// The longest time that a read may wait for another client to fill its key.
    public static let longestWaitMilliseconds: UInt32 = 60_000

    // MARK: Forwarding

    /// Decides how to route a command whose key this node does not currently serve.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - key: The command's key.
    ///   - hash: The key's hash.
    ///   - place: Where the key is served, according to the gate.
    ///   - isAlone: True if the client has sent no other commands. Pipelined commands always go to
    ///     the owner, which keeps them in order.
    ///   - connection: The connection's number, if it has one.
    /// - Returns: The route.
    public mutating func route(
        _ command: borrowing Command, _ key: RawSpan, _ hash: KeyHash, _ place: KeyPlace,
        isAlone: Bool, of connection: ConnectionNumber?
    ) -> KeyRoute {
        guard let gate else { return .refused(place.refusal) }
        if place.isElsewhere, command.isAnsweredByCopy, let held = heldKey(key, hash),
            !forwarder.links.isHeld(at: Int(held.owner))
        {
            return .copy(held)
        }
        if case .other(let owner) = place {
            guard isAlone, !copies.roles.isEmpty, command.isCopyRead,
                connection.map({ replies.mayAskHolder(hash, of: $0) }) != false
            else { return .member(owner, isToHolder: false) }
            let reader = copies.reader(of: key, hash, ownedBy: owner, gate, forwarder)
            return .member(reader, isToHolder: reader != owner)
        }
        // A write waits until this node may serve its key, whereas a read misses at once.
        guard ForwardFailure(command).isOfChange, !replies.isPeer(connection) else {
            return .refused(place.refusal)
        }
        // A node that is not a member, but owes a delete, stands for itself after the last member.
        let own = gate.pointee.table.ownIndex ?? gate.pointee.table.topology.members.count
        if place == .withheld, forwarder.outages.admits(command, at: now.instant) {
            return .member(own, isToHolder: false)
        }
        return place == .unsettled ? .member(own, isToHolder: false) : .refused(place.refusal)
    }

    /// Forwards a command to the member that ``route(_:_:_:_:isAlone:of:)`` chose.
    public mutating func forward(
        _ command: borrowing PeerCommand, _ text: UnsafeRawBufferPointer, to member: Int,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
        copies.near?.prepare(command, to: member, forwarder)
        if reply.count > 0 {
            forwarder.replies.append(&reply, to: connection, host)
        } else if command.failure == .end,
            forwarder.join(
                text, command.hash, to: member, isToHolder: command.isToHolder, of: connection)
        {
            return
        }
        forwarder.forward(command, text, to: member, of: connection)
    }

    /// Adds a key of a multi-key read to the batch that will be sent to the key's owner.
    public mutating func gather(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ verb: Verb, exptime: Int32,
        for member: Int, of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
        if line.mustSend(before: member, of: connection) { sendGathered(behind: &reply) }
        guard let queue = replies.connections.find(connection) else { return }
        line.add(key, hash, verb, exptime: exptime, for: member, queue, at: reply.count)
        isGathering = true
    }

    /// Sends the batched keys to their owners; the hits are later merged in the order of the keys.
    public mutating func sendGathered(behind reply: inout ReplyBuffer) {
        isGathering = false
        line.send(behind: &reply, &forwarder, host)
    }

    /// Forwards a binary request as the equivalent text command, or refuses it if `member` is nil.
    public mutating func forward(
        binary request: KeyedCommand, to member: Int?, isToHolder: Bool,
        of connection: inout RoutedConnection, behind reply: inout ReplyBuffer
    ) {
        guard case .binary(let received, let head) = request.form else {
            preconditionFailure("a text command is forwarded as it was received")
        }
        let (verb, key) = (received.command.pointee.verb, request.key)
        let failure = ForwardFailure(received.command.pointee)
        guard let member else {
            return head.pointee.appendWithheld(
                key.bytes, isChange: failure.isOfChange, to: &reply.bytes)
        }
        let isText = Command.isText(key.bytes)
        let text = request.translated(received)
        let queue = queue(of: &connection)
        defer { withExtendedLifetime(text) {} }
        awaitResponse(head.pointee, key, of: queue, behind: &reply)
        // Only a plain `gets` may share a frame with other reads.
        var command = PeerCommand(
            head.pointee.opcode.verb ?? verb, request.hash,
            verb == .gets && !isText ? .metaMiss : failure)
        command.isToHolder = isToHolder
        command.mayFill = received.command.pointee.becomesMetaGet(isText: isText)
        forward(command, text.unsafeBytes, to: member, of: queue, behind: &reply)
    }

    // MARK: Copies

    /// Returns the owner and lease of a key that this node may hold a copy of, otherwise nil.
    public func heldKey(_ key: RawSpan, _ hash: KeyHash) -> HeldKey? {
        guard !copies.roles.isEmpty, let gate else { return nil }
        return copies.heldKey(key, hash, gate, forwarder.links)
    }

    /// Answers a read from a near node's shared memory; if this returns nil, forward it next.
    public mutating func answer(
        _ read: NearRead, of connection: ConnectionNumber?, into reply: inout ReplyBuffer
    ) -> CommandResult? { copies.answer(read, of: connection, forwarder, into: &reply.bytes) }

    /// Calls `read` to answer from a local copy, unless the read would overtake an earlier command.
    ///
    /// If the copy is missing, this requests it from the key's owner. `awaited` is called if that
    /// request is now in flight.
    ///
    /// - Returns: The route that the read must take instead, or nil if it was answered.
    @inlinable @inline(__always)
    public mutating func readCopy(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ held: HeldKey,
        of connection: ConnectionNumber?, by read: () -> Bool, awaited: () -> Void = {}
    ) -> KeyRoute? {
        let mayRead = connection.map { !replies.mustFollow(hash, of: $0) } ?? true
        if mayRead && read() { return nil }
        return miss(key, hash, held, of: connection, fetches: mayRead, awaited)
    }

    @usableFromInline
    mutating func miss(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ held: HeldKey,
        of connection: ConnectionNumber?, fetches: Bool, _ awaited: () -> Void
    ) -> KeyRoute {
        if fetches && copies.fetch(key, hash, held, &forwarder) { awaited() }
        // A peer's request must not be forwarded again, so the peer has to ask the owner itself.
        return replies.isPeer(connection)
            ? .refused(.moved) : .member(Int(held.owner), isToHolder: false)
    }

    /// Invalidates all copies of keys that are no longer hot.
    public mutating func coolDown(_ hashes: [KeyHash]) {
        for hash in hashes { deferred.recall(hash) }
    }

    // MARK: Fills

    /// Suspends a meta get whose client asked to wait while another client fills the key.
    ///
    /// - Parameters:
    ///   - command: The meta get.
    ///   - text: The command's bytes.
    ///   - start: The offset in `reply` of the response saying that another client holds the lease,
    ///     or nil if the key's owner is another node and must be asked first.
    ///   - connection: The client's connection, whose later commands wait too.
    ///   - reply: The replies built so far for the connection.
    /// - Returns: False if the command does not wait.
    public mutating func awaitFill(
        _ command: borrowing Command, _ text: [UInt8], lostFrom start: Int?,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) -> Bool {
        guard !replies.isPeer(connection), let key = forwarder.parser.key(of: text),
            !outages.owes(KeyHash(of: key.span.bytes))
        else { return false }
        let losing = start.map { Array(reply.bytes.unsafeBytes[$0...]) }
        if let start { reply.bytes.truncate(to: start) }
        let read = WaitingRead(
            text: text, key: key, hash: KeyHash(of: key.span.bytes),
            deadline: end(ofWait: command.meta.waitMilliseconds), classic: nil,
            failure: ForwardFailure(command))
        begin(read, losing: losing, of: connection, &reply)
        return true
    }

    /// Suspends a classic or binary get for up to `milliseconds` while its key is being filled.
    ///
    /// Returns false if this client is the one filling the key.
    public mutating func awaitFill(
        _ get: KeyedCommand, milliseconds: UInt32, of connection: ConnectionNumber,
        behind reply: inout ReplyBuffer
    ) -> Bool {
        guard !fills.isFilling(get.hash, connection, at: now.instant) else { return false }
        if let head = get.head { awaitResponse(head, get.key, of: connection, behind: &reply) }
        let read = WaitingRead(
            text: WaitingRead.question(for: get.key), key: Array(get.key), hash: get.hash,
            deadline: end(ofWait: milliseconds), classic: get.parsed.verb, failure: .end)
        begin(read, losing: nil, of: connection, &reply)
        return true
    }

    private func end(ofWait milliseconds: UInt32) -> Instant {
        now.instant.advanced(by: .milliseconds(min(milliseconds, Self.longestWaitMilliseconds)))
    }

    private mutating func begin(
        _ read: WaitingRead, losing: [UInt8]?, of connection: ConnectionNumber,
        _ reply: inout ReplyBuffer
    ) {
        holdBack(&reply, of: connection)
        fills.reads.begin(read, of: connection, &forwarder)
        if let losing { return fills.lose(connection, losing, read.hash, &forwarder) }
        fills.ask(connection, at: now, &forwarder)
    }

    /// Stops waiting for another client's fill, because this client has stopped sending.
    ///
    /// If `isAtOnce` is false, the read is answered after the next reply from the key's owner.
    public mutating func endWait(of connection: ConnectionNumber, isAtOnce: Bool = true) {
        fills.reads.askOnceMore(connection)
        if isAtOnce { fills.reads.giveUp(connection, &forwarder) }
    }
}
