// Rights to fill missing keys, as far as one loop's connections are concerned: who has one, and who
// waits for its end.
//
// 1. A lease ends with its winner's connection, on whichever node that is.
// 2. A read that waits is asked for again when the lease has ended, whoever owns its key by then.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// One loop's fill leases, and its reads that wait for other clients' values.
struct LoopFills {
    /// A lease that a client of this loop has: the next reader gets it when the client is gone.
    private struct Win {
        var hash: KeyHash
        /// The time at which the client got it.
        var since: Instant
        /// The node that gave it, and this node's request; nil for this node itself.
        var owner: (id: NodeID, request: UInt64)?
    }

    /// The leases remembered of one connection; older ones end with their time.
    static let winLimit = 256
    /// Bytes of answers copied in one turn: a thousand clients may wait for one large value.
    private static let turnBytes = 4 << 20
    /// The interval between two looks at what waits.
    private static let stepMilliseconds: Int64 = 10

    private let host: any RouterHost
    var reads = WaitingReads()
    /// The ends of leases that somebody waits for.
    var endings: FillEndings
    /// The leases of clients, the oldest first.
    private var wins: [ConnectionNumber: [Win]] = [:]
    private var nextStep = Instant(nanoseconds: 0)

    init(_ host: any RouterHost) {
        self.host = host
        endings = FillEndings(loop: host.loop, of: host.loops)
    }

    /// The time that the loop may wait for events; nil if there is nothing to look after.
    var waitMilliseconds: Int64? {
        if endings.hasNews || endings.hasEnded { return 0 }
        if reads.hasReady { return 1 }
        return reads.isWaiting || endings.hasListeners ? Self.stepMilliseconds : nil
    }

    // MARK: Winners

    /// Names a connection as the leases do; another node's has a request for each of its clients.
    private func holder(_ connection: ConnectionNumber, _ request: UInt64?) -> FillLeases.Holder {
        // 0 is nobody's.
        let number = UInt64(host.loop + 1) << 56 | UInt64(connection.place) << 32
        return FillLeases.Holder(
            connection: number | UInt64(connection.life), request: request ?? 0)
    }

    /// Binds a lease to the client that has won it, or to the request of that client's node.
    ///
    /// If the connection has gone while its command waited, the lease is over.
    mutating func bind(
        _ grant: FillLeases.Grant, to connection: ConnectionNumber, request: UInt64?,
        in shard: inout ShardInstance, _ forwarder: borrowing Forwarder
    ) {
        let holder = holder(connection, request)
        shard.fills.assign(grant, to: holder)
        if forwarder.replies.client(of: connection) == nil {
            shard.fills.release(grant.hash, by: holder, at: forwarder.now)
        } else if request == nil {
            note(Win(hash: grant.hash, since: forwarder.now), of: connection)
        }
        endings.collect(from: &shard)
    }

    private mutating func note(_ win: Win, of connection: ConnectionNumber) {
        var known = wins.removeValue(forKey: connection) ?? []
        known.removeAll { $0.hash == win.hash }
        if known.count >= Self.winLimit { known.removeFirst() }
        known.append(win)
        wins[connection] = known
    }

    /// Returns true if a client was told to fill a key a moment ago: many look once more when they
    /// have their lock, and would wait for themselves.
    ///
    /// It says so once: the next time the key may have been filled, and be missing again.
    mutating func isFilling(_ hash: KeyHash, _ connection: ConnectionNumber, at now: Instant)
        -> Bool
    {
        let begin = Instant(nanoseconds: now.nanoseconds - FillLeases.firstNanoseconds)
        guard
            let place = wins[connection]?.firstIndex(where: { $0.hash == hash && $0.since > begin })
        else { return false }
        wins[connection]?[place].since = Instant(nanoseconds: .min)
        return true
    }

    /// Ends a lease, as its client is gone; that of another node has got it by `request`.
    mutating func release(
        _ hash: KeyHash, of connection: ConnectionNumber, request: UInt64?, at now: Instant
    ) {
        let (host, holder) = (host, holder(connection, request))
        host.use(hash) { shard in
            shard.fills.release(hash, by: holder, at: now)
            endings.collect(from: &shard)
        }
    }

    /// Ends the leases and the wait of a connection that closes: their next readers may fill.
    mutating func disconnect(_ connection: ConnectionNumber, _ forwarder: inout Forwarder) {
        reads.forget(connection)
        let (host, now, number) = (host, forwarder.now, holder(connection, nil).connection)
        if forwarder.replies.isPeer(connection) {
            host.forEach { shard in
                shard.fills.releaseAll(of: number, at: now)
                endings.collect(from: &shard)
            }
        }
        for win in wins.removeValue(forKey: connection) ?? [] {
            if let owner = win.owner {
                forwarder.tell(.fillGivenUp(win.hash, request: owner.request), to: owner.id)
            } else {
                release(win.hash, of: connection, request: nil, at: now)
            }
        }
    }

    // MARK: Asking

    /// Asks the key's owner for the value that a connection waits for; returns the bytes copied.
    @discardableResult
    mutating func ask(
        _ connection: ConnectionNumber, at now: ClockReading, _ forwarder: inout Forwarder
    ) -> Int {
        guard let read = reads.read(of: connection) else { return 0 }
        guard host.leaseCells != nil else { return askHere(read, connection, at: now, &forwarder) }
        forwarder.ask(for: read, of: connection)
        return 0
    }

    /// Asks this node, which is alone.
    private mutating func askHere(
        _ read: WaitingRead, _ connection: ConnectionNumber, at now: ClockReading,
        _ forwarder: inout Forwarder
    ) -> Int {
        let (host, moment) = (host, Moment(now, notBefore: .lowest))
        let command = QueuedCommand(
            ticket: 0, bytes: read.text, key: read.key, deadline: read.deadline)
        let (answer, isLost) = host.use(read.hash) { shard in
            var output = ReplyBuffer(capacity: 256)
            let result = host.run(command, in: &shard, at: moment, reply: &output).result
            var answer = shard.takeFlat(&output)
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
            collect(from: &shard, for: connection, request: nil, forwarder)
            return (answer, result.fill == .lost)
        }
        if isLost {
            lose(connection, answer, read.hash, &forwarder)
        } else {
            reads.answer(connection, with: answer, &forwarder)
        }
        return answer.count
    }

    /// Takes what a shard has to tell of leases after a command of `connection`.
    mutating func collect(
        from shard: inout ShardInstance, for connection: ConnectionNumber, request: UInt64?,
        _ forwarder: borrowing Forwarder
    ) {
        guard let grant = shard.fills.takeGrant() else { return endings.collect(from: &shard) }
        bind(grant, to: connection, request: request, in: &shard, forwarder)
    }

    /// Lets a client wait whose key this node owns, as another one fetches the value.
    mutating func lose(
        _ connection: ConnectionNumber, _ reply: [UInt8], _ hash: KeyHash,
        _ forwarder: inout Forwarder
    ) {
        let isHeld = endings.listen(hash, in: host, at: forwarder.now)
        reads.lose(connection, reply, isHeld: isHeld, &forwarder)
    }

    /// Takes the answer of an owner to the request `identifier`, by which its client may have got
    /// the right to fill.
    mutating func take(
        _ reply: PeerReply, to request: PendingRequest, _ identifier: UInt64, from owner: NodeID,
        _ forwarder: inout Forwarder
    ) {
        if reply.fill == .won, forwarder.replies.client(of: request.connection) == nil {
            forwarder.tell(.fillGivenUp(request.hash, request: identifier), to: owner)
        } else if reply.fill == .won {
            let win = Win(hash: request.hash, since: forwarder.now, owner: (owner, identifier))
            note(win, of: request.connection)
        }
        if reads.take(request, reply, &forwarder) {
            forwarder.tell(.fillAwaited(request.hash), to: owner)
        }
    }

    // MARK: Waiting

    /// Ends the turn of whatever waits for the end of leases.
    ///
    /// Reads are asked for as fast as clients take the answers: one alone if there is no room.
    mutating func finishTurn(at now: ClockReading, hasRoom: Bool, _ forwarder: inout Forwarder) {
        if now.instant >= nextStep {
            nextStep = now.instant.advanced(by: .milliseconds(Self.stepMilliseconds))
            endings.step(in: host, at: now.instant)
            for connection in reads.takeDue(at: now.instant, &forwarder) {
                ask(connection, at: now, &forwarder)
            }
        }
        for (loop, hash) in endings.takeNews() { host.tell(.mail(.fillOver(hash), loop: loop)) }
        for (hash, listeners) in endings.takeEnded() {
            let message = CoherenceMessage(
                sender: forwarder.id, body: .fillOver(hash, wasHeld: true))
            let frame = PeerFrame(.coherence, epoch: forwarder.epoch)
            for node in listeners { forwarder.replies.append(frame, message.protobuf, to: node) }
            reads.leaseHasEnded(hash)
        }
        var bytes = 0
        while bytes < Self.turnBytes, let connection = reads.nextReady(at: now.instant, &forwarder)
        {
            bytes += ask(connection, at: now, &forwarder)
            guard hasRoom else { break }
        }
        if waitMilliseconds == nil { endings.rest() }
    }
}
