// One event loop's fill leases. A fill lease gives one client, the winner, the right to load a
// missing key while other clients wait.
//
// 1. A lease ends if the winner disconnects, even if the winner is a client of another node.
// 2. When a lease ends, each waiting read is asked again.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// The fill leases held by one event loop's clients, and the reads waiting for other clients'
/// fills.
struct LoopFills {
    /// A lease that a client's meta get has won, which is released if the client disconnects.
    private struct Win {
        var hash: KeyHash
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
    static let turnBytes = 4 << 20
    /// The interval at which waiting reads and leases are checked for timeouts.
    private static let stepInterval = Interval.milliseconds(10)
    /// The time between two patterns that the loop tells other owners, and the allowed burst.
    ///
    /// Keys that contain names can make every fill a new pattern.
    static let newsInterval = Interval.milliseconds(20), newsBurst: Int64 = 256

    private let host: any RouterHost
    var reads = WaitingReads()
    /// Tracks who must be notified when a fill lease ends.
    var endings: FillEndings
    /// The leases held by each client, oldest first.
    private var wins: [ConnectionNumber: [Win]] = [:]
    /// The leases that clients have taken with plain reads.
    var held = HeldMisses()
    var waits = FillWaits()
    /// The advice for the reply to the request that is being served, if that has any.
    var advice: [FillAdvice] = []
    private var nextStep = Instant(nanoseconds: 0)
    /// The time until which the patterns that were told have used up their allowance.
    private var newsEnd = Instant.distantPast

    init(_ host: any RouterHost) {
        self.host = host
        endings = FillEndings(loop: host.loop, of: host.loops)
    }

    /// True if the end of a turn has work, now or later.
    @inline(__always)
    var isBusy: Bool {
        endings.hasUndistributed || endings.hasEnded || reads.hasReady || reads.isWaiting
            || endings.hasListeners || reads.givenUp > 0
    }

    /// Returns the time by which the next turn must end, while it is busy.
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
            note(Win(hash: grant.hash), of: connection)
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

    /// Takes what a command has left in its shard, and returns its lease and its advice, if any.
    mutating func takeEvents(of shard: inout ShardInstance, _ forwarder: inout Forwarder)
        -> (grant: FillLeases.Grant?, advice: FillAdvice?)
    {
        let now = forwarder.now
        if let news = shard.fills.takeNews(), newsEnd < now + Self.newsInterval * Self.newsBurst {
            newsEnd = max(newsEnd, now) + Self.newsInterval
            forwarder.tellOwners(.filledPattern(news))
        }
        endings.collect(from: &shard)
        return (shard.fills.takeGrant(), shard.fills.takeAdvice())
    }

    /// Ends the lease that a plain read has taken, because its client has disconnected.
    mutating func release(_ hash: KeyHash, by caller: Caller) {
        let host = host
        host.use(hash) { shard in
            shard.fills.release(hash, by: caller)
            endings.collect(from: &shard)
        }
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
        for lease in held.takeAll(of: connection, at: now) {
            if let owner = lease.owner {
                forwarder.sendMessage(.missGivenUp(lease.hash, by: lease.caller), to: owner)
            } else {
                release(lease.hash, by: lease.caller)
            }
        }
    }

    // MARK: Plain reads

    /// Records that a client's plain read has taken a lease, and ends that client's waits.
    mutating func hold(
        _ advice: FillAdvice, of caller: Caller, _ connection: ConnectionNumber,
        from owner: NodeID?, at now: Instant, _ responder: inout Responder
    ) {
        guard let queue = responder.replies.connections.find(connection) else { return }
        let lease = HeldMisses.Lease(
            hash: advice.hash, owner: owner, caller: caller, overdue: now + advice.overdue)
        held.add(lease, of: connection, at: now)
        if queue.pointee.keys.request.waitsSince != nil { reads.giveUp(connection, &responder) }
    }

    /// Binds another node's link to a lease that it has taken or may wait for.
    ///
    /// Returns false if the node could not be told when the lease ends.
    mutating func subscribe(
        _ link: ConnectionNumber, to advice: FillAdvice, in shard: inout ShardInstance,
        at now: Instant
    ) -> Bool {
        guard advice.isHolder else {
            endings.listen(advice.hash, in: &shard, at: now)
            return endings.add(link, for: advice.hash, until: now + advice.overdue)
        }
        shard.fills.misses.bind(advice.hash, to: holder(link, nil).connection)
        return true
    }

    /// Returns the times of a plain read's wait for some fills, or nil if it must not wait.
    ///
    /// A read of several keys is given up as soon as one of their fills is overdue.
    mutating func wait(
        for advice: [FillAdvice], _ key: UnsafeRawBufferPointer, of connection: ConnectionNumber,
        slot: Int, since arrival: Instant, _ responder: inout Responder
    ) -> FillWait? {
        let now = responder.now
        guard let queue = responder.replies.connections.find(connection),
            case let request = queue.pointee.keys.request, slot >= request.firstSlot,
            !held.holdsAny(connection, at: now), reads.hasRoom(for: 0, of: connection),
            wins[connection]?.contains(where: { win in advice.contains { $0.hash == win.hash } })
                != true,
            let expected = advice.map(\.expected).max(), let overdue = advice.map(\.overdue).min()
        else { return nil }
        let since = request.waitsSince ?? arrival
        let account = host.account(of: queue.pointee.client)
        let deadline = since + waits.longest(for: key, account: account, at: now)
        guard now + expected < deadline else { return nil }
        queue.pointee.keys.request.waitsSince = since
        return FillWait(until: now + overdue, deadline: deadline)
    }

    /// Lets a plain read wait, and keeps the reply that it gets if the wait is given up.
    mutating func begin(
        _ wait: FillWait, of request: PendingRequest, _ route: WaitingRead.Route, _ text: [UInt8],
        for hashes: [KeyHash], keeping reply: [UInt8]
    ) {
        if !request.caller.isRepeat { host.notify(.fillWaits(begun: 1, givenUp: 0)) }
        reads.insert(
            WaitingRead(
                request: request, route: route, text: text, hashes: hashes, deadline: wait.deadline,
                losingReply: reply, state: .waiting(until: wait.until)))
        nextStep = min(nextStep, wait.until, wait.deadline)
    }

    // MARK: Meta gets

    /// Makes a meta get wait while another client fills a key that this node owns.
    mutating func lose(_ read: WaitingRead, _ reply: [UInt8], _ responder: inout Responder) {
        let isHeld = endings.listen(read.request.hash, in: host, at: responder.now)
        if read.losingReply.isEmpty { host.notify(.fillWaits(begun: 1, givenUp: 0)) }
        reads.lose(read.id, reply, isHeld: isHeld, &responder)
    }

    /// Handles the owner's reply to a forwarded meta get, and records any lease that it has won.
    mutating func handleReply(
        _ reply: PeerReply, to request: PendingRequest, _ identifier: UInt64, from owner: NodeID,
        _ forwarder: inout Forwarder, _ responder: inout Responder
    ) {
        if reply.fill == .won, responder.replies.client(of: request.connection) == nil {
            forwarder.sendMessage(.fillGivenUp(request.hash, request: identifier), to: owner)
        } else if reply.fill == .won {
            note(Win(hash: request.hash, owner: (owner, identifier)), of: request.connection)
        }
        let id = WaitingRead.ID(request)
        guard request.waitsForFill, reply.fill == .lost, let read = reads[id] else {
            if request.waitsForFill { reads.take(id) }
            return responder.complete(request, with: reply.bytes)
        }
        if read.losingReply.isEmpty { host.notify(.fillWaits(begun: 1, givenUp: 0)) }
        reads.lose(id, Array(reply.bytes), isHeld: true, &responder)
        guard reads[id] != nil else { return }
        let key = forwarder.asGuest == nil ? nil : forwarder.parser.key(of: read.text)
        forwarder.sendMessage(
            key.map { .fillOfKeyAwaited($0) } ?? .fillAwaited(request.hash), to: owner)
    }

    // MARK: Turns

    /// Checks the timeouts of leases and waits, and reports the leases that have ended.
    mutating func step(at now: Instant, _ forwarder: inout Forwarder, _ responder: inout Responder)
    {
        if now >= nextStep {
            endings.step(in: host, at: now)
            nextStep = min(now + Self.stepInterval, reads.step(at: now, &responder))
        }
        for (loop, hash) in endings.distribute() { host.notify(.mail(.fillOver(hash), loop: loop)) }
        for (hash, listeners) in endings.takeEnded() {
            let message = CoherenceMessage(
                sender: forwarder.id, body: .fillOver(hash, wasHeld: true))
            let frame = PeerFrame(.coherence, epoch: forwarder.epoch)
            for node in listeners { responder.replies.append(frame, message.protobuf, to: node) }
            reads.leaseHasEnded(hash)
        }
    }

    /// Reports the waits that were given up.
    mutating func finishTurn() {
        if reads.givenUp > 0 {
            host.notify(.fillWaits(begun: 0, givenUp: exchange(&reads.givenUp, with: 0)))
        }
        if !isBusy { endings.rest() }
    }
}
