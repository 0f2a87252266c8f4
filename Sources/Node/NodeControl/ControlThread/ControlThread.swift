// The control thread provides sockets, clock and disk to the control plane, which does no I/O.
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

/// Runs a ``ControlPlaneInstance`` on a single thread.
final class ControlThread {
    /// The tick interval while work is in flight; a deadline may cause an earlier tick.
    static let tickNanoseconds: Int64 = 20_000_000
    /// The interval of periodic maintenance, which includes a tick unless the node rests.
    ///
    /// Maintenance runs within this range if the thread is awake anyway. Raft's heartbeats arrive
    /// every 100 ms, so it rarely needs a wakeup of its own.
    private static let careNanoseconds: ClosedRange<Int64> = 80_000_000...120_000_000
    /// The interval at which a resting node updates its metrics and reports.
    private static let restNanoseconds: Int64 = 1_000_000_000
    /// The minimum interval between ticks.
    private static let shortestTickNanoseconds: Int64 = 5_000_000
    private static let eventLimit = 64

    let node: any ControlledNode
    let cluster: ClusterShared
    let disk: DiskThread?
    var instance: ControlPlaneInstance
    var events = EventLog()
    /// Recent log lines, used to suppress repeats.
    var lines = RepeatedLines()
    /// Hot-key decisions and prefix flushes have separate logs, so they cannot displace other
    /// events.
    var hotKeyEvents = EventLog()
    var flushEvents = EventLog()
    /// The state of the startup warnings.
    var start: StartReport
    /// Member names learned from events, including those of departed members.
    var memberNames: [NodeID: String] = [:]

    var counters = ControlCounters()
    /// The measured speed of hand-offs.
    var pace = HandOffPace()
    let following = ClientFollowing()

    let epoll: Int32
    let datagrams: [DatagramSocket]
    let listeners: [Listener]
    var incoming: [Int32: IncomingLink] = [:]
    /// True while accepting peer connections is paused for lack of file descriptors.
    var acceptsPaused = false
    var outgoing: [SWIMInstance.Address: OutgoingLink] = [:]
    /// Opens the outgoing links.
    let caller: PeerCaller
    var refusals: [String] = []
    /// Shared by this thread's encrypted links; nil without TLS.
    let workspace: TLSWorkspace?
    /// The number of TLS handshake steps still allowed in this iteration; the limit keeps
    /// handshakes from delaying leases and heartbeats.
    var handshakesLeft = 0

    /// Tracks the installation of routing tables on the event loops and shards.
    var tables = TableInstaller()
    /// Queued verbs, in arrival order.
    var verbs: [ControlRequest] = []
    /// Requests in flight, by ticket.
    var requests: [UInt64: ControlRequest] = [:]
    var nextTicket: UInt64 = 1
    var nextDataLoop = 0

    var now: Instant
    var nextTick: Instant
    /// The times of the last maintenance, and of the last one that included the reports.
    private var last = (
        care: Instant(nanoseconds: .min / 2), reports: Instant(nanoseconds: .min / 2)
    )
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
        // Without a majority the log is never applied, and the voters to start need their names.
        for member in instance.storedMembers.suffix(Self.nameLimit / 2) {
            memberNames[member.id] = member.name
        }
        workspace = cluster.tls == nil ? nil : TLSWorkspace()
        datagrams = sockets.datagrams
        listeners = sockets.listeners
        now = node.clock.now
        nextTick = now
        start = StartReport(at: now)
        ownAddress = node.listeners.first { !$0.isUnix }.map {
            OwnAddress(cluster.member.client, $0)
        }
        epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
        guard epoll >= 0 else { throw .system(call: "epoll_create1", code: errno) }
        caller = cluster.caller(epoll, for: .control, workspace)
        for descriptor in [cluster.mailbox.wakeup.descriptor]
            + datagrams.map(\.descriptor) + listeners.map(\.descriptor)
        {
            guard
                kiln_epoll_add(epoll, descriptor, EPOLLIN.rawValue, UInt64(descriptor)) == 0
            else { throw .system(call: "epoll_ctl", code: errno) }
        }
        inheritEvents(cluster.restart.events.withLock { exchange(&$0, with: []) })
        carryOut(effects)
        step(.loading(node.upkeep.loading))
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
        following.stop()
        cluster.hasEnded.store(true, ordering: .releasing)
    }

    private func turn(_ events: UnsafeMutablePointer<epoll_event>) {
        let due = min(nextTick.nanoseconds, last.care.nanoseconds + Self.careNanoseconds.upperBound)
        let left = verbs.isEmpty ? max(0, due - node.clock.now.nanoseconds) : 0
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
        // Tick only after handling the input that arrived while the thread was not running.
        let isCareDue = now.nanoseconds - last.care.nanoseconds >= Self.careNanoseconds.lowerBound
        let isResting = isCareDue && node.isResting
        // At rest the control plane needs only the ticks that it asks for.
        let isTickDue = now >= nextTick || isCareDue && !isResting
        if isTickDue {
            step(.tick)
            endRecall()
        }
        if isCareDue { care(isResting: isResting) }
        // Input moves deadlines both ways, but must not postpone the tick of work in flight.
        let (time, isIdle) = deadline
        nextTick = isTickDue || isIdle ? time : min(nextTick, time)
    }

    /// Watches the event loops and links, and exchanges reports with the rest of the node.
    private func care(isResting: Bool) {
        last.care = now
        watchLoops()
        expireLinks()
        if !isResting || instance.loading == .running { step(.loading(node.upkeep.loading)) }
        if isResting, now.nanoseconds - last.reports.nanoseconds < Self.restNanoseconds {
            return
        }
        last.reports = now
        let upkeep = node.upkeep
        step(.dated(unixMilliseconds: node.clock.wallMicroseconds / 1_000))
        logRepetitions()
        collectRanges()
        let members = instance.topology?.members ?? []
        if let address = ownAddress?.change(cluster.resolver, members: members, at: now) {
            step(.resolved(clientIP: address))
        }
        step(.stored(bytes: upkeep.storedBytes))
        if let flush = upkeep.sweptFlush { step(.flushesSwept(through: flush)) }
        following.tend(self)
        cluster.restart.note(instance.state.addresses, of: instance.id)
        publishMetrics()
        backUpSessions()
        reportStart()
    }

    /// The time of the next tick: soon while anything is in flight, late otherwise.
    private var deadline: (time: Instant, isIdle: Bool) {
        let (next, probe) = Self.deadlines(&instance)
        let isIdle = next > now && !tables.isBusy
        let soonest = now.advanced(by: .nanoseconds(Self.shortestTickNanoseconds))
        let work = isIdle ? next : now.advanced(by: .nanoseconds(Self.tickNanoseconds))
        return (max(soonest, min(work, probe)), isIdle)
    }

    /// Returns the next deadlines of the control plane and of its SWIM instance.
    ///
    /// Reading them through the `instance` property would retain and release each of its fields.
    private static func deadlines(
        _ instance: inout ControlPlaneInstance
    ) -> (next: Instant, probe: Instant) {
        (instance.nextDeadline, instance.swim.nextDeadline)
    }

    private func handle(_ descriptor: Int32, _ events: UInt32) {
        if descriptor == cluster.mailbox.wakeup.descriptor { return readMail() }
        if datagrams.contains(where: { $0.descriptor == descriptor }) {
            return receiveDatagrams(descriptor)
        }
        if listeners.contains(where: { $0.descriptor == descriptor }) { return accept(descriptor) }
        if incoming[descriptor] != nil { return receive(from: descriptor) }
        if let link = outgoing.values.first(where: { $0.descriptor == descriptor }) {
            handle(link, events)
        }
    }

    /// Feeds one input to the control plane and carries out the resulting effects.
    func step(_ input: ControlPlaneInstance.Input) {
        var effects: [ControlPlaneInstance.Effect] = []
        instance.step(input, at: now, effects: &effects)
        carryOut(effects)
    }

    /// The protection of the backed-up keys, which a member's restart in place does not lower.
    var protection: Protection? {
        instance.protection(whileRestarting: cluster.restart.restartingMembers(at: now))
    }

    // MARK: Mail

    private func readMail() {
        for mail in cluster.mailbox.takeAll() {
            switch mail {
            case .persisted: step(.persisted)
            case .diskProbed(let duration): step(.diskProbed(duration))
            case .diskFull:
                node.logger.error(
                    """
                    the disk under --data-dir is full: this node keeps serving but cannot vote; \
                    free some space and restart it
                    """)
                step(.diskFailed)
            case .diskFailed(let error):
                node.logger.critical("\(error)")
                exit(error.exitCode)
            case .loopsAcknowledged: continueInstalling()
            case .copiesRecalled: endRecall()
            case .linkClosed(let id): step(.linkClosed(id))
            case .clientWrote: step(.clientWrote)
            case .guestAwaits(let bound): step(.guestAwaits(bound: bound))
            case .handOff(let report): step(.handOff(report))
            case .backup(let report): step(.backup(report))
            case .itemsRestamped(let epoch): step(.itemsRestamped(epoch: epoch))
            case .request(let request): handleRequest(request)
            case .abandoned(let request): abandon(request)
            case .replicate(let mark, let replicas): submit(.replicate(mark, replicas))
            case .heatCounted(let operations, let arcs):
                step(.heatCounted(operations: operations, arcs: arcs))
            case .decided(let decisions, let owner, let isActedOn):
                for decision in decisions { note(decision, by: owner, isActedOn: isActedOn) }
            case .table: assertionFailure("a member gets its tables from the log")
            case .restart(let input): step(.restart(input))
            case .leave:
                evictItemsToBeDiscarded()
                // A node without peers has no one to notify.
                step(.leave)
            }
        }
    }

    /// Stops answering pings while an event loop hangs, so that peers stop sending requests.
    private func watchLoops() {
        let silence = now.nanoseconds - (node.oldestTurn ?? now).nanoseconds
        let isAlive = silence < LoopUpkeep.hangNanoseconds
        guard isAlive != isServing else { return }
        isServing = isAlive
        step(.serving(isAlive))
    }

    /// Passes the event loops' per-range counts to the control plane.
    private func collectRanges() {
        guard !tables.isBusy, let table = cluster.table.withLock({ $0 })?.gate.table,
            table.placement.hasRanges, let samples = cluster.ranges.take(table)
        else { return }
        step(.rangesCounted(samples, epoch: table.epoch))
    }

    // MARK: Tables

    /// Sends all event loops a routing table and the flushes up to and including its epoch.
    func installOnLoops(_ news: TableUpdate) {
        let former = cluster.table.withLock { $0 }
        let made =
            if let former, former.epoch == news.topology.epoch {
                ClusterTable(former, news.flushes)
            } else {
                ClusterTable(table(of: news.topology), news, bootID: cluster.bootID)
            }
        cluster.table.withLock { $0 = made }
        sendToAllLoops(.install(made))
    }

    private func table(of topology: Topology) -> RoutingTable {
        do throws(PlacementError) {
            let topology = UnsafeSwitches.active.topology(topology)
            return try RoutingTable(topology, for: instance.id)
        } catch {
            // The state machine validated this table, so this is a bug and serving is unsafe.
            node.logger.critical(
                "exiting on an internal error: cannot use table \(topology.epoch): \(error)")
            exit(70)
        }
    }

    /// Advances the table installation once all event loops have acknowledged the last order.
    private func continueInstalling() {
        guard case .telling = tables.state else { return finishInstalling() }
        let hasFlushedCopies = cluster.hasFlushedCopies.exchange(
            false, ordering: .acquiringAndReleasing)
        let prefixes = tables.loopsFollow(of: instance.id, hasFlushedCopies: hasFlushedCopies)
        if !prefixes.isEmpty { node.recallCopies(of: prefixes) }
        endRecall()
    }

    /// Advances the table installation once all copies have been invalidated.
    func endRecall() {
        guard case .recalling = tables.state, node.areCopiesRecalled else { return }
        guard let epoch = tables.copiesHaveEnded() else { return finishInstalling() }
        sendToAllLoops(.adoptEpoch(epoch))
    }

    /// Sends all event loops an order that they must acknowledge.
    private func sendToAllLoops(_ order: LoopOrder) {
        cluster.expectLoops(node.loopCount)
        for loop in 0..<node.loopCount { node.send(order, loop: loop) }
    }

    private func finishInstalling() {
        guard let (installed, next) = tables.shardsFollow() else { return }
        if let next { installOnLoops(next) }
        step(.installed(epoch: installed.topology.epoch, flush: installed.flushes.newest))
    }
}
