// The node's interface for one loop's router.
internal import Coherence
internal import ControlPlane
internal import DataPlane
internal import Logging
internal import MemcacheProtocol
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization
internal import Storage

/// Gives a router access to its node's shards, sessions and leases, and delivers its events.
final class LoopHost: RouterHost {
    private let shared: NodeShared
    private let shards: ShardAccess
    private let parser: RequestParser
    /// Each iteration reads these, and going through `shared` would retain them each time.
    private let cluster: ClusterShared?
    private let outages: SharedOutages?
    let loop: Int

    init(_ shared: NodeShared, loop: Int, _ parser: RequestParser) {
        (self.shared, self.loop, self.parser) = (shared, loop, parser)
        shards = shared.shards.access
        (cluster, outages) = (shared.cluster, shared.cluster?.outages)
    }

    var loops: Int { shared.configuration.threads }
    var now: Instant { shared.clock.now }
    var servedRequests: UInt64? { shared.counters[loop][.keys] }
    var clientRequests: UInt64? { shared.total(.clientKeys) &+ shared.total(.nearReads) }
    var lease: ServeLease { cluster?.lease ?? ServeLease() }
    var leaseCells: LeaseCells? { shared.coherence?.leases.cells }
    var copiesHotKeys: Bool { shared.hotKeys.mode == .on }
    var near: (any NearHost)? { shared.regions }
    var flash: (any FlashDevice)? { shared.shards.flash }
    var isGuest: Bool { cluster?.guest != nil }
    var count: Int { shards.count }
    var owesDeletes: Bool { outages?.owesDeletes ?? false }
    var machineClock: MachineClock {
        MachineClock(id: NodeClock.machine.machineBootID, origin: shared.clock.origin)
    }

    /// The cluster and hot-key replication state, which must not be accessed on a standalone node.
    private var clustered: (cluster: ClusterShared, copies: CoherenceShared) {
        guard let cluster = shared.cluster, let copies = shared.coherence else {
            preconditionFailure("a standalone node has no cluster state")
        }
        return (cluster, copies)
    }

    func shard(of hash: KeyHash) -> Int { shards.shard(of: hash) }

    func use<Result: Sendable>(_ number: Int, _ body: (inout ShardInstance) -> Result) -> Result {
        shards.withShard(number) { body(&$0) }
    }

    func use(_ body: (inout HandOffProgress) -> Void) {
        clustered.cluster.handOffs.withLock { body(&$0) }
    }

    func useOutageLedger<Result: Sendable>(_ body: (inout OutageLedger) -> Result) -> Result {
        clustered.cluster.outages.use(body)
    }

    func useSessions<Result: Sendable>(_ body: (inout ReadSessions) -> Result) -> Result {
        clustered.copies.sessions.withLock { body(&$0) }
    }

    func useLeases<Result: Sendable>(
        of owner: NodeID, _ body: (inout ReadLeaseTable) -> Result
    ) -> Result {
        clustered.copies.leases.use(of: owner, body)
    }

    func account(of client: UInt) -> UInt64 {
        let name = ConnectionPointer(bitPattern: client)?.state.access.account?.name
        return name.map { KeyHash(of: $0.span.bytes).value } ?? 0
    }

    func forbidsCopies(of key: UnsafeRawBufferPointer) -> Bool {
        shared.hotKeys.forbidsCopies(of: key)
    }

    func run(
        _ command: QueuedCommand, in shard: inout ShardInstance, at now: Moment,
        reply: inout ReplyBuffer
    ) -> (result: CommandResult, isRetrieval: Bool) {
        shard.run(command, parser: parser, at: now, reply: &reply)
    }

    func handle(_ message: CoherenceMessage) -> CoherenceMessage.Body? {
        switch message.body {
        case .hotKeys, .heat, .inquiry, .account, .decided:
            shared.counters[loop].add(.peerReports, 1)
        default: break
        }
        switch message.body {
        case .hotKeys(let keys):
            clustered.copies.learn(keys, of: message.sender) { all in
                for box in shared.inboxes { box.post(.hotKeys(all)) }
            }
        case .heat(let heat):
            shared.noteWork()
            shared.hotKeys.put(heat, of: message.sender)
        case .inquiry(let inquiry):
            guard shared.hotKeys.isOn else {
                var account = CoherenceMessage.Account(number: inquiry.number)
                account.load.addTotals(of: shared)
                return .account(account)
            }
            shared.hotKeys.ask(inquiry, of: message.sender)
        case .account(let account): shared.hotKeys.enqueueReply(account, of: message.sender)
        case .decided(let decisions):
            clustered.cluster.post(.decided(decisions, by: message.sender, isActedOn: true))
        default: break
        }
        return nil
    }

    func notify(_ news: RouterEvent) {
        switch news {
        case .mail(let mail, let loop): shared.inboxes[loop].post(.router(mail))
        case .handOff(.reached(let moment)): moment.reach()
        case .handOff(.report(let report)): clustered.cluster.post(.handOff(report))
        case .handOff(.stuck(let id)):
            let handOff = clustered.cluster.moves.withLock { $0.name(of: id) }
            shared.logger.warning(
                "\(handOff) was aborted: the target is not accepting items, so the keys stay here"
            )
        case .backup(let report): clustered.cluster.post(.backup(report))
        case .itemsRestamped(let epoch): clustered.cluster.post(.itemsRestamped(epoch: epoch))
        case .sentHandOffBytes(let count): shared.counters[loop].add(.handOffBytes, count)
        case .fillWaits(let begun, let givenUp):
            shared.counters[loop].add(.fillWaits, begun)
            shared.counters[loop].add(.fillWaitsUnfilled, givenUp)
        case .copyEnded(let hash):
            if let regions = shared.regions { RegionMirror.endCopies(of: hash, in: regions.all) }
        case .admitted:
            let cluster = clustered.cluster
            shared.shards.pool.recordOwner(
                cluster: cluster.clusterID.load(ordering: .acquiring), bootID: cluster.bootID)
        case .restartStageEnded(let stage):
            clustered.cluster.post(.restart(.loopEnded(stage, loops: loops)))
        case .guest(.table(let bytes)): clustered.cluster.post(.table(bytes))
        case .guest(.serves(let owner, let end)):
            cluster?.guest?.noteAnswer(of: owner)
            if end > lease.end {
                clustered.cluster.setLease(ServeLease(end: end, settled: 0, delivered: 0))
            }
        case .guest(.heat(let heat)):
            shared.counters[loop].add(.peerReports, 1)
            shared.noteWork()
            shared.hotKeys.put(heat, of: ClusterHeat.guests)
        case .guest(.load(var load, let guest)):
            load.concerns &= NodeConcerns.ofGuests.rawValue
            shared.counters[loop].add(.peerReports, 1)
            clustered.cluster.guests.record(load, of: guest)
        case .owed(let delete): outages?.files?.append(delete, loop: loop, shared.logger)
        case .stillOwed(let deletes):
            outages?.files?.replace(with: deletes, loop: loop, shared.logger)
        case .guest(.awaits(let bound)): clustered.cluster.post(.guestAwaits(bound: bound))
        case .copiesRecalled: clustered.cluster.post(.copiesRecalled)
        case .flushedCopies: clustered.cluster.hasFlushedCopies.store(true, ordering: .releasing)
        }
    }
}
