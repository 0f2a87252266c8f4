// Commands that are not simply executed: they go to another node, or wait on this one.
//
// Whatever takes a place among its connection's replies is given the `reply` that the loop has
// composed for that connection so far, and moves it in front of that place.
internal import Coherence
public import DataPlane
public import MemcacheProtocol
internal import Placement
public import Primitives

extension ClusterRouter {
    /// Keys of one line gathered for other nodes at a time, at most.
    @inlinable
    public static var gatheredLimit: Int { 64 }
    /// The longest time that a read may wait for another client's value.
    public static let longestWaitMilliseconds: UInt32 = 60_000

    // MARK: Other nodes

    /// Decides the way of a command on a key that this node does not serve now.
    ///
    /// - Parameters:
    ///   - command: The command.
    ///   - key: Its key.
    ///   - hash: The hash of the key.
    ///   - place: The place of the key.
    ///   - isAlone: True if it is all that its client has sent: what comes with it goes to the
    ///     owner, where it keeps its order.
    ///   - connection: Its connection, if that has a number.
    /// - Returns: The way.
    public mutating func route(
        _ command: borrowing Command, _ key: RawSpan, _ hash: KeyHash, _ place: KeyPlace,
        isAlone: Bool, of connection: ConnectionNumber?
    ) -> KeyRoute {
        guard let gate else { return .refused(place.refusal) }
        if place.isElsewhere, command.isAnsweredByCopy, let held = heldKey(key, hash) {
            return .copy(held)
        }
        if case .other(let owner) = place {
            guard isAlone, !copies.roles.isEmpty, command.isCopyRead,
                connection.map({ replies.mayAskHolder(hash, of: $0) }) != false
            else { return .member(owner, isToHolder: false) }
            let reader = copies.reader(of: key, hash, ownedBy: owner, gate, forwarder)
            return .member(reader, isToHolder: reader != owner)
        }
        // A change waits until this node may serve its key; a read is a miss meanwhile.
        guard place == .unsettled, ForwardFailure(command).isOfChange, !replies.isPeer(connection),
            let own = gate.pointee.table.ownIndex
        else { return .refused(place.refusal) }
        return .member(own, isToHolder: false)
    }

    /// Sends a command to the member that ``route(_:_:_:_:isAlone:of:)`` has named.
    public mutating func forward(
        _ command: borrowing PeerCommand, _ text: UnsafeRawBufferPointer, to member: Int,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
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

    /// Adds a key to what its owner is asked at the end of the line.
    public mutating func gather(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ verb: Verb, exptime: Int32,
        for member: Int, of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) {
        if line.mustSend(before: member, of: connection) { sendGathered(behind: &reply) }
        guard let queue = replies.connections.find(connection) else { return }
        line.add(key, hash, verb, exptime: exptime, for: member, queue, at: reply.count)
        isGathering = true
    }

    /// Asks the owners of the keys gathered so far; their hits are put in the order of the keys.
    public mutating func sendGathered(behind reply: inout ReplyBuffer) {
        isGathering = false
        line.send(behind: &reply, &forwarder, host)
    }

    /// Moves what is composed for a connection behind its replies that wait.
    public mutating func holdBack(_ reply: inout ReplyBuffer, of connection: ConnectionNumber) {
        if reply.count > 0 { forwarder.replies.append(&reply, to: connection, host) }
    }

    // MARK: Copies

    /// Returns the owner of a key that this node may hold a copy of; nil for any other key.
    public func heldKey(_ key: RawSpan, _ hash: KeyHash) -> HeldKey? {
        guard !copies.roles.isEmpty, let gate else { return nil }
        return copies.heldKey(key, hash, gate)
    }

    /// Has `read` answer from a copy, unless that could overtake something of its connection; if
    /// there is no copy, the owner is asked for one, and `awaited` is called.
    ///
    /// - Returns: The way that the read has to go instead; nil if it is answered.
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
        // A request is forwarded once: the node that has sent it asks the owner itself.
        return replies.isPeer(connection)
            ? .refused(.moved) : .member(Int(held.owner), isToHolder: false)
    }

    /// Ends all copies of keys that are not hot any more.
    public mutating func coolDown(_ hashes: [KeyHash]) {
        for hash in hashes { deferred.recall(hash) }
    }

    // MARK: Changes that wait for copies to end

    /// Returns true if a command must not be executed before the copies of its key have ended.
    ///
    /// - Precondition: The shard's lock is held.
    public func mustWait(
        _ command: Command, _ key: RawSpan, _ hash: KeyHash,
        in shard: inout ShardInstance, at moment: Moment
    ) -> Bool {
        host.useSessions(at: moment.clocks.instant) {
            shard.mustWait(command, key: key, hash: hash, $0, at: moment)
        }
    }

    /// Returns true if a command has to wait, as another one of its connection on that key does.
    ///
    /// Another node's reads that wait for nothing don't: what waits may be another client's.
    public func mustWait(behindEarlier hash: KeyHash, of connection: ConnectionNumber) -> Bool {
        guard request(of: connection)?.isUnordered != true,
            let queue = replies.connections.find(connection)
        else { return false }
        return queue.pointee.deferred.contains { $0.hash == hash }
    }

    /// Queues a command that must wait, as a client sends it, in its shard, whose lock is held.
    ///
    /// - Returns: Its fate, for ``expect(_:_:isPart:of:behind:)`` once the lock is released.
    public mutating func enqueue(
        _ text: [UInt8], key: RawSpan, _ hash: KeyHash, isPart: Bool,
        of connection: ConnectionNumber, in shard: inout ShardInstance
    ) -> Deferral {
        let request = request(of: connection)
        // Another node's line of several keys is answered without those that would have to wait,
        // and so are its reads that wait for nothing.
        if let request, isPart || request.isUnordered { return .skipped }
        let deadline = request?.deadline ?? Instant(nanoseconds: .max)
        return deferred.enqueue(text, key: key, hash, until: deadline, in: &shard)
    }

    /// Keeps a place for the reply of a command that was queued, or refuses it.
    ///
    /// - Returns: False if its client can be told only by the end of its connection.
    public mutating func expect(
        _ deferral: Deferral, _ command: PeerCommand, isPart: Bool,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) -> Bool {
        let request = request(of: connection)?.identifier
        guard case .deferred(let ticket) = deferral else {
            let error: StaticString = "SERVER_ERROR too many commands wait for this key\r\n"
            if deferral == .skipped
                || command.failure.refuse(error: error, repeating: command.echo, into: &reply.bytes)
            {
                return true
            }
            // The node that has sent it closes its client's connection; this one is many clients'.
            if request != nil { served?.refusal = .withheld }
            return request != nil
        }
        if isGathering { sendGathered(behind: &reply) }
        if request == nil { holdBack(&reply, of: connection) } else { served?.isDeferred = true }
        let place = DeferredReply(
            connection: connection, command: command, request: request, isPart: isPart)
        deferred.expect(place, ticket: ticket, &forwarder)
        hasDeferred = true
        return true
    }

    /// Has the value of a key go once its copies have ended, as the one that would replace it is
    /// refused; returns false if there are no copies.
    public mutating func deleteLater(
        _ key: RawSpan, _ hash: KeyHash, in shard: inout ShardInstance
    ) -> Bool {
        deferred.deleteLater(key, hash, in: &shard, at: now.instant)
    }

    // MARK: Fills

    /// Takes what a shard, whose lock is held, has to tell of fill leases after a command.
    public mutating func collectFills(
        from shard: inout ShardInstance, for connection: ConnectionNumber
    ) {
        let request = request(of: connection)?.identifier
        fills.collect(from: &shard, for: connection, request: request, forwarder)
    }

    /// Lets a client's meta get wait that would rather do so than be told that another client
    /// fetches the value.
    ///
    /// - Parameters:
    ///   - command: The meta get.
    ///   - text: Its bytes.
    ///   - start: The offset in `reply` from which this node has just told it so; nil if another
    ///     node has to be asked.
    ///   - connection: Its connection, whose further commands come after it.
    ///   - reply: The replies composed for it.
    /// - Returns: False if it does not wait.
    public mutating func awaitFill(
        _ command: borrowing Command, _ text: [UInt8], lostFrom start: Int?,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) -> Bool {
        guard !replies.isPeer(connection), let key = forwarder.parser.key(of: text) else {
            return false
        }
        let losing = start.map { Array(reply.bytes.unsafeBytes[$0...]) }
        if let start { reply.bytes.truncate(to: start) }
        let read = WaitingRead(
            text: text, key: key, hash: KeyHash(of: key.span.bytes),
            deadline: end(ofWait: command.meta.waitMilliseconds), classic: nil,
            failure: ForwardFailure(command))
        begin(read, losing: losing, of: connection, &reply)
        return true
    }

    /// Lets a classic get wait for so many milliseconds if another client fetches the value of its
    /// key; returns false if this client does.
    public mutating func awaitFill(
        _ verb: Verb, _ key: UnsafeRawBufferPointer, _ hash: KeyHash, milliseconds: UInt32,
        of connection: ConnectionNumber, behind reply: inout ReplyBuffer
    ) -> Bool {
        guard !fills.isFilling(hash, connection, at: now.instant) else { return false }
        let read = WaitingRead(
            text: WaitingRead.question(for: key), key: Array(key), hash: hash,
            deadline: end(ofWait: milliseconds), classic: verb, failure: .end)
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

    /// Returns true if the client of a connection waits for another one's value.
    public func awaitsFill(_ connection: ConnectionNumber) -> Bool {
        fills.reads.read(of: connection) != nil
    }

    /// Lets a client wait no longer that says nothing more; or, unless `isAtOnce`, no longer than
    /// until the key's owner is asked the next time.
    public mutating func endWait(of connection: ConnectionNumber, isAtOnce: Bool = true) {
        fills.reads.askOnceMore(connection)
        if isAtOnce { fills.reads.giveUp(connection, &forwarder) }
    }

    // MARK: Hand-offs

    /// Lets a client wait that changes keys faster than they can be sent to their next owner.
    ///
    /// One behind another node waits for its answer: the link is others', too.
    public mutating func slowDown(_ connection: ConnectionNumber) {
        guard replies.isPeer(connection) else { return slowed.pause(connection, &forwarder) }
        served?.isSlowed = true
    }
}
