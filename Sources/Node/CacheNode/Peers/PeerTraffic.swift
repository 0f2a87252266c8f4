// Performs the I/O between one loop and the other nodes, as directed by the loop's router.
internal import Coherence
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

/// Manages an event loop's links to other nodes and performs the I/O that its router requests.
struct PeerTraffic: ~Copyable {
    /// The maximum number of peer links, enough for all current members and any that just left.
    static let linkLimit = 2_048

    private let anchor = Anchor()

    let shared: NodeShared
    let shards: ShardAccess
    /// The index of the event loop.
    let number: Int
    /// The parser for commands from other nodes.
    let parser: RequestParser
    let caller: PeerCaller?
    /// The links, indexed by the numbers that the router and epoll use.
    private(set) var links: [PeerLink?] = []
    /// The request for a delayed `flush_all` that is due but not yet complete.
    var dueFlush: ControlRequest?
    /// The flushes in flight that stand for the deletes that did not fit into the ledger.
    var owedFlushes: [(prefix: [UInt8], request: ControlRequest)] = []
    /// The running count of items per key range, and the time when the next count starts.
    var census: RangeCensus?
    var nextCensus = Instant(nanoseconds: 0)
    /// The earliest time for the next request for a new epoch.
    var nextEpochRequest = Instant(nanoseconds: 0)
    /// The time of the next search for silent links.
    var nextHealthReview = Instant(nanoseconds: 0)
    var guestReports = GuestReports()
    /// True on a near node, whose `stats` include the commands that it forwards.
    let countsCommands: Bool

    init(_ clients: borrowing LoopClients, _ parser: RequestParser) {
        shared = clients.shared
        shards = clients.shards
        number = clients.number
        self.parser = parser
        countsCommands = shared.configuration.isNear
        caller = shared.cluster?.caller(clients.epoll, for: .data, clients.encryption.workspace)
    }

    /// Returns true if any open link has unsent frames.
    func hasFrames(_ router: borrowing ClusterRouter) -> Bool {
        // A link that the router has just added may not be in `links` yet.
        router.activeLinks.contains {
            $0 < links.count && links[$0]?.state == .open && links[$0]?.unsent != 0
        }
    }

    // MARK: Iterations

    /// Prepares the router for an event loop iteration; call it after the iteration's last `recv`.
    mutating func beginTurn(_ clients: inout LoopClients, _ router: inout ClusterRouter) {
        router.beginTurn(at: clients.now)
        if let flushes = shared.cluster?.flushes {
            router.reviewFlushes(flushes.progress) { flushes.prefixes }
        }
        carryOut(&clients, &router)
        flushReplies(&clients, &router)
    }

    /// Ends an iteration by checking timeouts and sending frames and replies.
    mutating func finishTurn(
        holdsFrames: Bool, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) {
        if router.hasLingeringConnections { clients.postponeCuts(&router) }
        router.finishTurn(hasRoom: !clients.memory.isOverUnreadLimit)
        carryOut(&clients, &router)
        if !router.activeLinks.isEmpty { visitLinks(holdsFrames: holdsFrames, &clients, &router) }
        flushReplies(&clients, &router)
        let (first, again) = router.takeSentCounts()
        if first > 0 { clients.counters.add(.forwardedRequests, first) }
        if again > 0 { clients.counters.add(.resentRequests, again) }
    }

    /// Checks the links that have work, and sends their frames.
    @inline(never)
    private mutating func visitLinks(
        holdsFrames: Bool, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) {
        var position = 0
        while position < router.activeLinks.count {
            defer { position += 1 }
            guard let link = links[router.activeLinks[position]] else { continue }
            expire(link, &clients, &router)
            if !holdsFrames && link.unsent > 0 && link.state == .open {
                use(link, &clients, &router) { _, _, _ throws(PeerFailure) in try link.transmit() }
            }
            router.resumeBlocked(on: link.slot)
            carryOut(&clients, &router)
        }
        router.deactivateIdleLinks()
    }

    /// Sends the replies that became ready in this iteration.
    @inline(__always)
    private mutating func flushReplies(_ clients: inout LoopClients, _ router: inout ClusterRouter)
    {
        // Count first, so that a client which has its reply finds the command in `stats`.
        while countsCommands, let (outcome, count) = router.takeCommandCount() {
            clients.counters.add(outcome.counter, count)
        }
        guard router.flush() else { return }
        carryOut(&clients, &router)
        clients.closeClientsOverBufferLimit(&router)
    }

    // MARK: Effects

    /// Performs the actions that the router has requested, in order.
    ///
    /// Actions requested in the meantime are performed in the same call.
    @inline(__always)
    mutating func carryOut(_ clients: inout LoopClients, _ router: inout ClusterRouter) {
        guard router.hasEffects else { return }
        while let effect = router.nextEffect() { carryOut(effect, &clients, &router) }
    }

    private mutating func carryOut(
        _ effect: RouterEffect, _ clients: inout LoopClients, _ router: inout ClusterRouter
    ) {
        switch effect {
        case .pause(let number): router.connection(number)?.state.pause()
        case .resume(let number):
            guard let connection = router.connection(number), connection.state.isPaused else {
                return
            }
            clients.resumeReads(connection, &router)
        case .reply(let number): clients.sendReplies(number, &router)
        case .finished(let request): clients.counters.count(request)
        case .connect(let number): connect(number, router)
        case .disconnect(let number):
            // The router has already dropped this link and may have reused its number.
            _ = links[number].take()?.reset("it is no longer a member", at: clients.now.instant)
        case .suspect(let number):
            if let link = links[number] { shared.cluster?.post(.linkClosed(link.id)) }
        case .hangUp(let number):
            guard let link = links[number] else { return }
            let isLeaving = link.guest?.entrance != nil && router.isHeld(link: number)
            let reason = isLeaving ? "it is no longer needed" : "a request was not answered in time"
            drop(link, reason, &clients, &router)
        case .retry(let number): links[number]?.retry(at: clients.now.instant)
        case .tunnel(let number, let node):
            guard let link = links[number] else { return }
            openTunnel(for: link, through: node, at: clients.now.instant, router)
        case .tryDirect(let number):
            if let link = links[number] { tryDirect(link, at: clients.now.instant) }
        }
    }

    /// Creates a link to a member, which may be this node itself.
    private mutating func connect(_ number: Int, _ router: borrowing ClusterRouter) {
        precondition(number < Self.linkLimit, "peer link number \(number) exceeds the limit")
        while links.count <= number { links.append(nil) }
        guard let caller, let own = shared.cluster?.member,
            let (member, output) = router.end(ofLink: number)
        else { return }
        let purpose: GuestGreeting.Purpose = router.isLeaseLink(number) ? .leases : .requests
        let members = router.table?.topology.members ?? []
        let dialer = shared.cluster?.guest.map {
            GuestDialer($0, purpose, to: member, among: members)
        }
        links[number] = PeerLink(
            caller, to: member.id == own.id ? own : member, output, slot: number, guest: dialer)
    }
}

extension LoopCounters {
    /// Counts a finished request and records its latency if it was answered.
    fileprivate func count(_ request: FinishedRequest) {
        let counter: LoopCounter =
            switch (request.result, request.isToHolder) {
            case (.answered, false): .ownerAnswered
            case (.refused, false): .ownerRefused
            case (.silent, false): .ownerSilent
            case (.answered, true): .holderAnswered
            case (.refused, true): .holderRefused
            case (.silent, true): .holderSilent
            }
        add(counter, Int(request.readCount))
        add(.forwardedReads, Int(request.readKeys))
        let waited = max(0, request.endedAt.nanoseconds - request.beganAt.nanoseconds)
        if request.wasResent { raise(.longestResent, to: UInt64(waited)) }
        guard request.result == .answered else {
            let keys = Int(max(request.readCount, request.readKeys))
            return add(request.result == .refused ? .refusedKeys : .unansweredKeys, keys)
        }
        record(
            CommandGroup(request.verb), request.isToHolder ? .holder : .owner,
            nanoseconds: UInt64(waited), count: Int(request.readCount))
    }
}
