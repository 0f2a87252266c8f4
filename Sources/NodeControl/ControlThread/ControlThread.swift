// The control thread: sockets, clock and disk around the control plane, which has none.
internal import CLinux
internal import Coherence
internal import ControlPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Placement
internal import Primitives
internal import SWIM
internal import Storage
internal import Synchronization
internal import TLS

/// Runs a ``ControlPlaneInstance``; lives on one thread.
final class ControlThread {
    /// The interval of the control plane's ticks while anything is in flight; its own deadlines may
    /// come sooner.
    static let tickNanoseconds: Int64 = 20_000_000
    /// And how often where nothing is.
    ///
    /// At 10 ms an idle node cost more than 1 % of a core, most of it for waking up.
    private static let idleTickNanoseconds: Int64 = 100_000_000
    /// A wake-up for something else takes a tick along that is due so soon.
    private static let earlyNanoseconds: Int64 = 10_000_000
    /// It does not do so more often, either.
    private static let shortestTickNanoseconds: Int64 = 5_000_000
    /// The interval of the upkeep of loops and links.
    private static let careNanoseconds: Int64 = 100_000_000
    private static let eventLimit = 64

    let node: any ControlledNode
    let cluster: ClusterShared
    let disk: DiskThread?
    var instance: ControlPlaneInstance
    var events = EventLog()
    /// The latest lines of the log.
    var lines = RepeatedLines()
    /// Decisions on hot keys, and flushes of prefixes: both are many, and must not push out others.
    var hotKeyEvents = EventLog()
    var flushEvents = EventLog()
    /// Log lines of the start.
    var start: StartReport
    /// Names that events have told, also of members that are gone.
    var memberNames: [NodeID: String] = [:]

    var counters = ControlCounters()
    /// The time that hand-offs have taken.
    var pace = HandOffPace()

    let epoll: Int32
    let datagrams: [DatagramSocket]
    let listeners: [Listener]
    var incoming: [Int32: IncomingLink] = [:]
    /// True while connections of other nodes wait until there are descriptors again.
    var acceptsPaused = false
    var outgoing: [SWIMInstance.Address: OutgoingLink] = [:]
    /// Opens them.
    let caller: PeerCaller
    var refusals: [String] = []
    /// For all encrypted links of this thread; nil where there are none.
    let workspace: TLSWorkspace?
    /// Handshakes that may go on in this turn: leases and heartbeats wait for them.
    var handshakesLeft = 0

    /// The way of tables to the loops and the shards.
    var tables = TableInstaller()
    /// Questions of persons and programs, in the order in which they came.
    var verbs: [ControlRequest] = []
    /// Requests under way, by ticket.
    var requests: [UInt64: ControlRequest] = [:]
    var nextTicket: UInt64 = 1
    var nextDataLoop = 0

    var now: Instant
    var nextTick: Instant
    private var nextCare: Instant
    private var ownAddress: OwnAddress?
    var isServing = true
    var isEnding = false

    init(
        _ node: any ControlledNode, _ cluster: ClusterShared, disk: DiskThread?,
        instance: ControlPlaneInstance, effects: [ControlPlaneInstance.Effect],
        sockets: PeerSockets
    ) throws(NodeError) {
        self.node = node
        self.cluster = cluster
        self.disk = disk
        self.instance = instance
        workspace = cluster.tls == nil ? nil : TLSWorkspace()
        datagrams = sockets.datagrams
        listeners = sockets.listeners
        now = node.clock.now
        nextTick = now
        nextCare = now
        start = StartReport(at: now)
        ownAddress = node.listeners.first.map { OwnAddress(cluster.member.client, $0) }
        epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
        guard epoll >= 0 else { throw .system(call: "epoll_create1", code: errno) }
        caller = cluster.caller(epoll, for: .control, workspace)
        for descriptor in [cluster.mailbox.bell.descriptor]
            + datagrams.map(\.descriptor) + listeners.map(\.descriptor)
        {
            guard
                kiln_epoll_add(epoll, descriptor, EPOLLIN.rawValue, UInt64(descriptor)) == 0
            else { throw .system(call: "epoll_ctl", code: errno) }
        }
        carryOut(effects)
        step(.dated(unixMilliseconds: node.clock.wallMicroseconds / 1_000))
    }

    /// Starts the thread.
    static func start(_ control: consuming sending ControlThread) throws(NodeError) -> pthread_t {
        try NodeThread.start("kiln-control") { control.run() }
    }

    private func run() {
        withUnsafeTemporaryAllocation(of: epoll_event.self, capacity: Self.eventLimit) { events in
            guard let first = events.baseAddress else { return }
            while !isEnding { turn(first) }
        }
        disk?.add(.end)
        cluster.hasEnded.store(true, ordering: .releasing)
    }

    private func turn(_ events: UnsafeMutablePointer<epoll_event>) {
        let left = verbs.isEmpty ? max(0, nextTick.nanoseconds - node.clock.now.nanoseconds) : 0
        let ready = epoll_wait(
            epoll, events, Int32(Self.eventLimit), Int32((left + 999_999) / 1_000_000))
        now = node.clock.now
        handshakesLeft = PeerHandshake.limitPerTurn
        for position in 0..<Int(max(0, ready)) {
            handle(
                Int32(truncatingIfNeeded: kiln_epoll_data(events + position)),
                kiln_epoll_events(events + position))
        }
        answerVerb()
        // What came while the thread did not run has been fed: now time may pass.
        // A tick that is due soon is taken along: waking up costs more than it does.
        let early = ready > 0 ? Self.earlyNanoseconds : 0
        guard now.nanoseconds >= nextTick.nanoseconds - early else {
            // What has come in may have made it more urgent.
            nextTick = min(nextTick, deadline)
            return
        }
        step(.tick)
        endRecall()
        nextTick = deadline
        guard now >= nextCare else { return }
        nextCare = now.advanced(by: .nanoseconds(Self.careNanoseconds))
        let upkeep = node.upkeep
        watchLoops(upkeep)
        step(.dated(unixMilliseconds: node.clock.wallMicroseconds / 1_000))
        expireLinks()
        logRepetitions()
        collectRanges()
        if let address = ownAddress?.change(cluster.resolver, at: now) {
            step(.resolved(clientIP: address))
        }
        step(.stored(bytes: upkeep.storedBytes))
        if let flush = upkeep.sweptFlush { step(.flushesSwept(through: flush)) }
        publishFigures()
        reportStart()
    }

    /// The time of the next tick: soon while anything is in flight, late otherwise.
    private var deadline: Instant {
        let (next, probe) = Self.deadlines(&instance)
        let isIdle = next > now && !tables.isBusy
        let soonest = now.advanced(by: .nanoseconds(Self.shortestTickNanoseconds))
        let latest = now.advanced(
            by: .nanoseconds(isIdle ? Self.idleTickNanoseconds : Self.tickNanoseconds))
        return max(soonest, min(latest, isIdle ? next : latest, probe))
    }

    /// Returns the next deadlines of the instance and of membership in it.
    ///
    /// Asked by way of the property, they would have a reference to each part of it counted.
    private static func deadlines(
        _ instance: inout ControlPlaneInstance
    ) -> (next: Instant, probe: Instant) {
        (instance.nextDeadline, instance.swim.nextDeadline)
    }

    private func handle(_ descriptor: Int32, _ events: UInt32) {
        if descriptor == cluster.mailbox.bell.descriptor { return readMail() }
        if datagrams.contains(where: { $0.descriptor == descriptor }) {
            return receiveDatagrams(descriptor)
        }
        if listeners.contains(where: { $0.descriptor == descriptor }) { return accept(descriptor) }
        if incoming[descriptor] != nil { return receive(from: descriptor) }
        if let link = outgoing.values.first(where: { $0.descriptor == descriptor }) {
            handle(link, events)
        }
    }

    /// Lets the control plane take one step, and carries out what it asks for.
    func step(_ input: ControlPlaneInstance.Input) {
        var effects: [ControlPlaneInstance.Effect] = []
        instance.step(input, at: now, effects: &effects)
        carryOut(effects)
    }

    // MARK: Mail

    private func readMail() {
        for mail in cluster.mailbox.takeAll() {
            switch mail {
            case .persisted: step(.persisted)
            case .diskFull:
                node.logger.error(
                    """
                    the disk under --data-dir is full: this node serves on and has no say in what \
                    the cluster decides; make room and restart it
                    """)
                step(.diskFailed)
            case .diskFailed(let error):
                node.logger.critical("\(error)")
                exit(error.exitCode)
            case .loopsAcknowledged: continueInstalling()
            case .copiesRecalled: endRecall()
            case .linkClosed(let id): step(.linkClosed(id))
            case .handOff(let report): step(.handOff(report))
            case .request(let request): take(request)
            case .abandoned(let request): abandon(request)
            case .replicate(let mark, let replicas): replicate(mark, replicas)
            case .heatCounted(let operations, let arcs):
                step(.heatCounted(operations: operations, arcs: arcs))
            case .decided(let decisions, let owner, let isActedOn):
                for decision in decisions { note(decision, by: owner, isActedOn: isActedOn) }
            case .leave:
                // A lone node has nobody to say good-bye to.
                step(.leave)
            }
        }
    }

    /// A process whose loops hang answers no pings: others would send it requests for nothing.
    private func watchLoops(_ upkeep: LoopUpkeep) {
        let silence = now.nanoseconds - (upkeep.oldestTurn ?? now).nanoseconds
        let isAlive = silence < LoopUpkeep.hangNanoseconds
        guard isAlive != isServing else { return }
        isServing = isAlive
        step(.serving(isAlive))
    }

    /// Hands on what the loops have counted.
    private func collectRanges() {
        guard !tables.isBusy, let table = cluster.table.withLock({ $0 })?.gate.table,
            table.topology.ring.kind == .range, let samples = cluster.ranges.take(table)
        else { return }
        step(.rangesCounted(samples, epoch: table.epoch))
    }

    // MARK: Tables

    /// Gives all loops a table, and the flushes that came before it or under it.
    func tellLoops(_ news: TableNews) {
        let former = cluster.table.withLock { $0 }
        let made =
            if let former, former.epoch == news.topology.epoch {
                ClusterTable(former, news.flushes)
            } else {
                ClusterTable(table(of: news.topology), news.flushes, life: cluster.life)
            }
        cluster.table.withLock { $0 = made }
        tellAllLoops(.install(made))
    }

    private func table(of topology: Topology) -> RoutingTable {
        do throws(PlacementError) {
            let topology = UnsafeSwitches.active.topology(topology)
            return try RoutingTable(topology, for: instance.id)
        } catch {
            // The state machine has checked it: this is a bug, and serving on would be another.
            node.logger.critical(
                "this node exits on a bug: it can't use table \(topology.epoch): \(error)")
            exit(70)
        }
    }

    /// Goes on with a table as all loops have done what they were told last.
    private func continueInstalling() {
        guard case .telling = tables.state else { return finishInstalling() }
        let hasFlushedCopies = cluster.hasFlushedCopies.exchange(
            false, ordering: .acquiringAndReleasing)
        if tables.loopsFollow(of: instance.id, hasFlushedCopies: hasFlushedCopies) {
            node.recallCopies()
        }
        endRecall()
    }

    /// Goes on with a table once no copy is served any more.
    func endRecall() {
        guard case .recalling = tables.state, node.areCopiesRecalled else { return }
        guard let epoch = tables.copiesHaveEnded() else { return finishInstalling() }
        tellAllLoops(.adoptEpoch(epoch))
    }

    /// Gives an order whose end loops acknowledge.
    private func tellAllLoops(_ order: LoopOrder) {
        cluster.expectLoops(node.loopCount)
        for loop in 0..<node.loopCount { node.tell(order, loop: loop) }
    }

    private func finishInstalling() {
        guard let (installed, next) = tables.shardsFollow() else { return }
        if let next { tellLoops(next) }
        step(.installed(epoch: installed.topology.epoch, flush: installed.flushes.newest))
    }
}
