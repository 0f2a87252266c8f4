// One event loop's fill leases. A fill lease gives one client, the winner, the right to load a
// missing key while other clients wait.
//
// 1. A lease ends if the winner disconnects, even if the winner is a client of another node.
// 2. When a lease ends, each waiting read is retried at the key's current owner.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// The fill leases held by one event loop's clients, and the reads waiting for other clients'
/// fills.
struct LoopFills {
    /// A lease held by a client of this event loop, which is released if the client disconnects.
    private struct Win {
        var hash: KeyHash
        /// The time at which the client won the lease.
        var since: Instant
        /// The remote node that granted the lease and the request number, or nil for a local lease.
        var owner: (id: NodeID, request: UInt64)?
    }

    /// The maximum number of fill leases tracked per connection.
    ///
    /// Beyond this, the oldest lease is forgotten, so it is not released when the client
    /// disconnects.
    static let winLimit = 256
    /// The maximum total size of replies to waiting reads in one event loop iteration.
    ///
    /// The limit is needed because a thousand clients may be waiting for the same large value.
    private static let turnBytes = 4 << 20
    /// The interval at which waiting reads and leases are checked for timeouts.
    private static let stepInterval = Interval.milliseconds(10)

    private let host: any RouterHost
    var reads = WaitingReads()
    /// Tracks who must be notified when a fill lease ends.
    var endings: FillEndings
    /// The leases held by each client, oldest first.
    private var wins: [ConnectionNumber: [Win]] = [:]
    private var nextStep = Instant(nanoseconds: 0)

    init(_ host: any RouterHost) {
        self.host = host
        endings = FillEndings(loop: host.loop, of: host.loops)
    }

    /// True if ``finishTurn(at:hasRoom:_:_:)`` has work, now or later.
    @inline(__always)
    var isBusy: Bool {
        endings.hasUndistributed || endings.hasEnded || reads.hasReady || reads.isWaiting
            || endings.hasListeners
    }

    /// Returns the time by which ``finishTurn(at:hasRoom:_:_:)`` must be called, while it is busy.
    func nextDeadline(after now: Instant) -> Instant {
        if endings.hasUndistributed || endings.hasEnded { return now }
        return reads.hasReady ? now + .milliseconds(1) : nextStep
    }

    // MARK: Winners

    /// Returns the ID under which a connection holds fill leases.
    ///
    /// On a link from another node, `request` distinguishes that node's clients.
    private func holder(_ connection: ConnectionNumber, _ request: UInt64?) -> FillLeases.Holder {
        // Add 1 to the loop number, because 0 means no connection.
        let number = UInt64(host.loop + 1) << 56 | UInt64(connection.place) << 32
        return FillLeases.Holder(
            connection: number | UInt64(connection.generation), request: request ?? 0)
    }

    /// Records which client or forwarded request has won a fill lease.
    ///
    /// If the connection closed while the command was deferred, the lease is released immediately.
    mutating func bind(
        _ grant: FillLeases.Grant, to connection: ConnectionNumber, request: UInt64?,
        in shard: inout ShardInstance, _ responder: borrowing Responder
    ) {
        let holder = holder(connection, request)
        shard.fills.assign(grant, to: holder)
        if responder.replies.client(of: connection) == nil {
            shard.fills.release(grant.hash, by: holder, at: responder.now)
        } else if request == nil {
            note(Win(hash: grant.hash, since: responder.now), of: connection)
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

    /// Returns true if this client recently won the fill lease of a key.
    ///
    /// Many clients read the key again after winning, and would otherwise wait for their own fill.
    /// Only the first such read returns true, because by a later read the key may have been filled
    /// and gone missing again.
    mutating func isFilling(_ hash: KeyHash, _ connection: ConnectionNumber, at now: Instant)
        -> Bool
    {
        let begin = now - FillLeases.firstLength
        guard
            let place = wins[connection]?.firstIndex(where: { $0.hash == hash && $0.since > begin })
        else { return false }
        wins[connection]?[place].since = .distantPast
        return true
    }

    /// Releases a fill lease because the client that held it has disconnected.
    ///
    /// If that client is on another node, `request` is the number of the request that won the
    /// lease.
    mutating func release(
        _ hash: KeyHash, of connection: ConnectionNumber, request: UInt64?, at now: Instant
    ) {
        let host = host
        let holder = holder(connection, request)
        host.use(hash) { shard in
            shard.fills.release(hash, by: holder, at: now)
            endings.collect(from: &shard)
        }
    }

    /// Releases a closing connection's fill leases and cancels its waiting read.
    mutating func disconnect(
        _ connection: ConnectionNumber, _ forwarder: inout Forwarder, _ responder: inout Responder
    ) {
        reads.remove(connection)
        let host = host
        let now = forwarder.now
        let number = holder(connection, nil).connection
        if responder.replies.isPeer(connection) {
            host.forEach { shard in
                shard.fills.releaseAll(of: number, at: now)
                endings.collect(from: &shard)
            }
        }
        for win in wins.removeValue(forKey: connection) ?? [] {
            if let owner = win.owner {
                forwarder.sendMessage(.fillGivenUp(win.hash, request: owner.request), to: owner.id)
            } else {
                release(win.hash, of: connection, request: nil, at: now)
            }
        }
    }

    // MARK: Requests to the owner

    /// Sends a connection's waiting read to the key's owner.
    ///
    /// Returns the size of the reply if the read was executed locally, otherwise 0.
    @discardableResult
    mutating func ask(
        _ connection: ConnectionNumber, at now: ClockReading, _ forwarder: inout Forwarder,
        _ responder: inout Responder
    ) -> Int {
        guard let read = reads.read(of: connection) else { return 0 }
        guard host.leaseCells != nil else { return askHere(read, connection, at: now, &responder) }
        forwarder.ask(for: read, of: connection, &responder)
        return 0
    }

    /// Executes a waiting read locally, on a standalone node.
    private mutating func askHere(
        _ read: WaitingRead, _ connection: ConnectionNumber, at now: ClockReading,
        _ responder: inout Responder
    ) -> Int {
        let host = host
        let moment = Moment(now, notBefore: .lowest)
        let command = QueuedCommand(
            ticket: 0, bytes: read.text, key: read.key, deadline: read.deadline)
        let (answer, isLost) = host.use(read.hash) { shard in
            var output = ReplyBuffer(capacity: 256)
            let result = host.run(command, in: &shard, at: moment, reply: &output).result
            var answer = shard.takeFlat(&output)
            if let classic = read.classic, result.outcome != .refused {
                // `get` and `gets` cannot express fill leases, so reply with only a value or a
                // miss.
                if result.outcome == .hit && result.fill == .none {
                    shard.appendHit(
                        classic, key: read.key.span.bytes, hash: read.hash, at: moment,
                        reply: &output)
                }
                output.bytes.append(ReplyText.end)
                answer = shard.takeFlat(&output)
            }
            if let grant = shard.fills.takeGrant() {
                bind(grant, to: connection, request: nil, in: &shard, responder)
            }
            endings.collect(from: &shard)
            return (answer, result.fill == .lost)
        }
        if isLost {
            lose(connection, answer, read.hash, &responder)
        } else {
            reads.answer(connection, with: answer, &responder)
        }
        return answer.count
    }

    /// Makes a client wait while another client fills a key that this node owns.
    mutating func lose(
        _ connection: ConnectionNumber, _ reply: [UInt8], _ hash: KeyHash,
        _ responder: inout Responder
    ) {
        let isHeld = endings.listen(hash, in: host, at: responder.now)
        reads.lose(connection, reply, isHeld: isHeld, &responder)
    }

    /// Handles the owner's reply to a forwarded read, recording any fill lease that the read won.
    mutating func handleReply(
        _ reply: PeerReply, to request: PendingRequest, _ identifier: UInt64, from owner: NodeID,
        _ forwarder: inout Forwarder, _ responder: inout Responder
    ) {
        if reply.fill == .won, responder.replies.client(of: request.connection) == nil {
            forwarder.sendMessage(.fillGivenUp(request.hash, request: identifier), to: owner)
        } else if reply.fill == .won {
            let win = Win(hash: request.hash, since: forwarder.now, owner: (owner, identifier))
            note(win, of: request.connection)
        }
        if reads.handleReply(request, reply, &responder) {
            let key = forwarder.asGuest == nil ? nil : reads.key(of: request.connection)
            if forwarder.asGuest != nil && key == nil { return }
            forwarder.sendMessage(
                key.map { .fillOfKeyAwaited($0) } ?? .fillAwaited(request.hash), to: owner)
        }
    }

    // MARK: Waiting

    /// Checks fill timeouts, reports the fill leases that have ended, and retries waiting reads.
    ///
    /// This runs at the end of each event loop iteration. If `hasRoom` is false, clients are behind
    /// in reading their replies, so only one read is retried.
    mutating func finishTurn(
        at now: ClockReading, hasRoom: Bool, _ forwarder: inout Forwarder,
        _ responder: inout Responder
    ) {
        if now.instant >= nextStep {
            nextStep = now.instant + Self.stepInterval
            endings.step(in: host, at: now.instant)
            for connection in reads.takeDue(at: now.instant, &responder) {
                ask(connection, at: now, &forwarder, &responder)
            }
        }
        for (loop, hash) in endings.distribute() { host.notify(.mail(.fillOver(hash), loop: loop)) }
        for (hash, listeners) in endings.takeEnded() {
            let message = CoherenceMessage(
                sender: forwarder.id, body: .fillOver(hash, wasHeld: true))
            let frame = PeerFrame(.coherence, epoch: forwarder.epoch)
            for node in listeners { responder.replies.append(frame, message.protobuf, to: node) }
            reads.leaseHasEnded(hash)
        }
        var bytes = 0
        while bytes < Self.turnBytes, let connection = reads.nextReady(at: now.instant, &responder)
        {
            bytes += ask(connection, at: now, &forwarder, &responder)
            guard hasRoom else { break }
        }
        if !isBusy { endings.rest() }
    }
}
