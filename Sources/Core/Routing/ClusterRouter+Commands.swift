// Commands that cannot be executed immediately, because they are forwarded or must wait on this
// node.
//
// Several methods here reserve a slot in a connection's reply queue. Their `reply` parameter holds
// the replies to the connection's earlier commands, which are queued first to preserve the order.
internal import Coherence
public import DataPlane
internal import MemcacheProtocol
internal import Placement
public import Primitives

extension ClusterRouter {
    /// The maximum number of keys from one command line that are batched for other nodes at a time.
    @inlinable
    public static var gatheredLimit: Int { 64 }
    /// The longest time that a read may wait for another client to fill its key.
    public static let longestWaitMilliseconds: UInt32 = 60_000

    // MARK: Forwarding

    /// Forwards a command to the member that its route names.
    @inline(__always)
    mutating func forward(
        _ command: borrowing PeerCommand, _ text: UnsafeRawBufferPointer, to member: Int,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
        if command.failure.isOfChange { copies.near?.prepare(command, to: member, forwarder) }
        if reply.count > 0 {
            responder.replies.append(&reply, to: connection, host)
        } else if command.failure == .end, !command.isBackedUp,
            forwarder.join(
                text, command.hash, to: member, isToHolder: command.isToHolder, of: connection,
                &responder)
        {
            return
        }
        forwarder.submit(command, text, to: member, of: connection, &responder)
    }

    /// Adds a key of a multi-key read to the batch that will be sent to the key's owner.
    mutating func gather(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ verb: Verb, exptime: Int32,
        isBackedUp: Bool,
        for member: Int, of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
        let isOrdered =
            responder.replies.connections.find(connection)?.pointee.keys.isOrdered(hash) == true
        if line.mustSend(before: member, isAlone: isBackedUp || isOrdered, of: connection) {
            sendGathered(behind: &reply)
        }
        guard let queue = responder.replies.connections.find(connection) else { return }
        line.add(key, hash, verb, exptime: exptime, for: member, queue, at: reply.count)
        isGathering = true
        line.isBackedUp = isBackedUp
        line.isOrdered = isOrdered
    }

    /// Sends the batched keys to their owners; the hits are later merged in the order of the keys.
    public mutating func sendGathered(behind reply: inout ReplyBuffer) {
        isGathering = false
        line.send(behind: &reply, &forwarder, &responder, host)
    }

    // MARK: Copies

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
    mutating func awaitFill(
        _ command: borrowing Command, _ text: [UInt8], lostFrom start: Int?,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) -> Bool {
        guard !responder.replies.isPeer(connection), let key = forwarder.parser.key(of: text),
            !key.withUnsafeBytes({ outages.owes($0, KeyHash(of: $0.bytes)) })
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
        now.instant + min(.milliseconds(Int64(milliseconds)), WaitReason.fill.timeout ?? .zero)
    }

    private mutating func begin(
        _ read: WaitingRead, losing: [UInt8]?, of connection: ConnectionNumber,
        _ reply: inout ReplyBuffer
    ) {
        holdBack(&reply, of: connection)
        fills.reads.begin(read, of: connection, &responder)
        if let losing { return fills.lose(connection, losing, read.hash, &responder) }
        fills.ask(connection, at: now, &forwarder, &responder)
    }

    /// Stops waiting for another client's fill, because this client has stopped sending.
    ///
    /// If `isAtOnce` is false, the read is answered after the next reply from the key's owner.
    public mutating func endWait(of connection: ConnectionNumber, isAtOnce: Bool = true) {
        fills.reads.askOnceMore(connection)
        if isAtOnce { fills.reads.giveUp(connection, &responder) }
    }
}
