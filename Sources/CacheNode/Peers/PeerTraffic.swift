// What goes between one loop and the other nodes of its cluster.
//
//     turn begins ─▶ answers about copies; clients go on that waited for a table or a flush
//     commands ────▶ requests to owners, with a place among their connection's replies
//     turn ends ───▶ invalidations, retries, hand-offs, time-outs; then the bytes leave
internal import Glibc
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing

/// One loop's side of the cluster: it carries out what the rules in `Routing` ask for.
///
/// On a node that is alone it has no ``peers``, and only rights to fill keys to look after.
struct PeerTraffic: ~Copyable {
    private let anchor = Anchor()

    let shared: NodeShared
    let shards: ShardAccess
    /// The number of the loop.
    let number: Int
    /// Reads commands as other nodes may send them.
    let parser: RequestParser
    /// The way to other nodes; nil on a node that is alone.
    let peers: LoopClusterState?
    /// Judges each key; nil on a node that is alone, or belongs to no cluster yet.
    ///
    /// At an address of its own: a key's question must not count references to the table's parts.
    private(set) var gate: UnsafeMutablePointer<ServeGate>?
    /// The router's requests that are not carried out yet.
    var effects: [ClusterRouter.Effect] = []
    private var effectsDone = 0
    /// The request of another node that is being executed.
    var served: ServedRequest?
    /// The loop's state for copies of hot keys.
    var coherence: LoopCoherence
    /// Arcs that come or go, and clients that change keys of them too fast.
    var handOffs: LoopHandOffs
    var slowed = SlowedClients()
    /// Keys that a client fills while others wait for that.
    var fills: LoopFills
    /// Flushes that this node got, and who waits for them.
    var flushes: LoopFlushes

    init(_ clients: borrowing LoopClients, _ parser: RequestParser) {
        shared = clients.shared
        shards = clients.shards
        number = clients.number
        self.parser = parser
        let (loops, epoll) = (shared.configuration.threads, clients.epoll)
        coherence = LoopCoherence(loop: number, shared.configuration.balance)
        handOffs = LoopHandOffs(loop: number, of: loops)
        fills = LoopFills(endings: FillEndings(loop: number, of: loops))
        flushes = LoopFlushes(shared.configuration)
        let workspace = clients.encryption.workspace
        peers = shared.coherence.flatMap { [shared] coherence in
            shared.cluster.map { cluster in
                LoopClusterState(cluster, coherence, cluster.caller(epoll, for: .data, workspace))
            }
        }
    }

    deinit {
        gate?.deinitialize(count: 1)
        gate?.deallocate()
    }

    /// Uses another table and lease for all keys.
    mutating func use(_ next: ServeGate) {
        if let gate {
            gate.pointee = next
        } else {
            gate = .allocate(capacity: 1)
            gate?.initialize(to: next)
        }
    }

    /// Judges by the lease and the clock as they are now.
    mutating func readLease(_ clients: inout LoopClients) {
        guard let peers else { return }
        gate?.pointee.begin(peers.cluster.lease, at: clients.now.instant)
        clients.router.begin(at: clients.now.instant)
    }

    // MARK: Turns

    /// Begins a turn, after its last `recv`.
    @inline(__always)
    mutating func beginTurn(_ clients: inout LoopClients) {
        if let peers { beginTurn(peers, &clients) }
    }

    private mutating func beginTurn(_ peers: LoopClusterState, _ clients: inout LoopClients) {
        readLease(&clients)
        takeAnswers(peers, &clients)
        clients.router.resumeForTable(effects: &effects)
        if !effects.isEmpty { carryOut(&clients) }
        reviewFlush(peers, &clients)
        flushReplies(&clients)
    }

    /// Ends the turn of what goes between nodes: time-outs, attempts, frames, replies.
    @inline(__always)
    mutating func finishTurn(_ clients: inout LoopClients) {
        if fills.isActive(clients.reads) { finishFilling(&clients) }
        if let peers { finishTurn(peers, &clients) }
        if clients.router.hasReplies { flushReplies(&clients) }
    }

    private mutating func finishTurn(_ peers: LoopClusterState, _ clients: inout LoopClients) {
        stepInvalidations(peers, &clients)
        renewLeases(peers, at: clients.now.instant)
        if clients.router.hasRetries { resend(peers, &clients) }
        if slowed.nextRelease != nil { releaseSlowed(&clients) }
        if handOffs.isActive { driveHandOffs(peers, &clients) }
        for case let link? in peers.slots {
            expire(link, &clients)
            if link.unsent > 0 && link.state == .open {
                use(link, &clients) { _, _ throws(PeerFailure) in try link.transmit() }
            }
            clients.router.resumeBlocked(on: link.slot, unsent: link.unsent, effects: &effects)
        }
        if !effects.isEmpty { carryOut(&clients) }
        flushReplies(&clients)
        let (first, again) = clients.router.takeSentCounts()
        if first > 0 { clients.counters.add(.forwardedRequests, first) }
        if again > 0 { clients.counters.add(.resentRequests, again) }
    }

    /// Milliseconds between two looks at rounds under way.
    private static let roundMilliseconds: Int64 = 5

    /// Milliseconds until something has to be looked after; `longest` if that is later.
    func waitMilliseconds(_ clients: borrowing LoopClients, longest: Int64) -> Int64 {
        // A change of the table is over sooner than the next tick.
        if clients.router.hasRetries { return 3 }
        var longest = longest
        if coherence.deferred.isWaiting {
            longest = min(longest, Self.roundMilliseconds)
        } else if number == 0, !coherence.copies.roles.wanted.isEmpty {
            let left = coherence.copies.nextRenewal.nanoseconds &- clients.now.instant.nanoseconds
            longest = min(longest, max(0, left / 1_000_000 &+ 1))
        }
        if handOffs.isActive { longest = min(longest, handOffs.waitMilliseconds) }
        if slowed.nextRelease != nil { longest = min(longest, 1) }
        if fills.isActive(clients.reads) {
            longest = min(longest, fills.waitMilliseconds(clients.reads))
        }
        return longest
    }

    // MARK: Effects

    /// Carries out what the router has asked for, in its order.
    ///
    /// Some of it makes the router ask for more, which is done in the same go.
    @inline(never)
    mutating func carryOut(_ clients: inout LoopClients) {
        while effectsDone < effects.count {
            let effect = effects[effectsDone]
            effectsDone += 1
            carryOut(effect, &clients)
        }
        effects.removeAll(keepingCapacity: true)
        effectsDone = 0
    }

    @inline(__always)
    private mutating func carryOut(
        _ effect: ClusterRouter.Effect, _ clients: inout LoopClients
    ) {
        switch effect {
        case .pause(let number): clients.connection(number)?.pointee.isPaused = true
        case .resume(let number):
            guard let connection = clients.connection(number), connection.pointee.isPaused else {
                return
            }
            clients.resumeReads(connection)
        case .reply(let number): clients.sendReplies(number)
        case .finished(let request): clients.counters.count(request)
        case .refusedByHolder(let number, let hash):
            guard let link = peers?.slots[number] else { return }
            coherence.copies.noteRefusal(hash, by: link.id, at: clients.now.instant)
        case .connect(let number, let member): peers?.connect(number, to: member)
        case .disconnect(let number):
            guard let peers, let link = peers.slots[number] else { return }
            peers.forget(link)
            drop(link, "it is no member any more", isWanted: false, &clients)
        case .suspect(let number):
            guard let peers, let link = peers.slots[number] else { return }
            peers.cluster.post(.linkClosed(link.id))
        case .hangUp(let number):
            guard let link = peers?.slots[number] else { return }
            drop(link, "a request was not answered in time", &clients)
        }
    }

    /// Sends what has become ready in the turn.
    mutating func flushReplies(_ clients: inout LoopClients) {
        guard clients.router.hasReplies else { return }
        clients.router.flush(effects: &effects)
        carryOut(&clients)
        clients.closeClientsOverBufferLimit()
    }
}

extension LoopCounters {
    /// Counts a request that is over, and what it took where it was answered.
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
        let waited = max(0, request.endedAt.nanoseconds - request.beganAt.nanoseconds)
        if request.wasResent { raise(.longestResent, to: UInt64(waited)) }
        guard request.result == .answered else { return }
        record(
            CommandGroup(request.verb), request.isToHolder ? .holder : .owner,
            nanoseconds: UInt64(waited), count: Int(request.readCount))
    }
}
