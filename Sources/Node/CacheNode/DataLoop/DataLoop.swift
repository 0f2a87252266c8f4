// One thread's event loop: receive from all ready connections, execute as one batch, send.
//
// The loop uses level-triggered epoll with one `recv` and one `send` per connection and iteration.
// It does not read until EAGAIN, because epoll reports any remaining input in the next iteration.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import HotKeys
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage
internal import NodeMemory

/// An event loop and its state, kept on its thread's stack to avoid exclusivity checks.
///
/// The loop receives and parses commands, and ``router`` executes or forwards them. ``clients``
/// sends the replies, and ``traffic`` communicates with other nodes.
struct DataLoop: ~Copyable {
    /// The maximum number of epoll events handled per iteration.
    static let eventLimit = 128
    /// The number of bytes requested per `recv` call.
    static let receiveBytes = 32 << 10
    /// The maximum size of the shared receive buffer; a node with little memory uses a smaller one.
    private static let largestArenaBytes = 1 << 20
    /// A connection's buffered replies are sent once they exceed this size, even in mid-batch.
    static let deliverBytes = 256 << 10

    /// A stage in the loop's lifecycle.
    private enum Stage {
        case serving
        /// The loop is stopping, but requests may still be in flight.
        case finishing(until: Instant)
        /// Connections close as soon as their clients have read their replies.
        case draining(until: Instant)
    }

    private let anchor = Anchor()

    let shared: NodeShared
    let shards: ShardAccess
    /// This loop's own copies of the pointers used to prefetch from each shard's index.
    let probes: UnsafeMutablePointer<IndexProbe>
    let counters: LoopCounters
    var parser: RequestParser

    /// Executes or forwards commands, and keeps each connection's replies in order.
    var router: ClusterRouter
    let host: LoopHost
    /// The loop's connections and their pending replies.
    var clients: LoopClients
    /// Requests, answers and messages between this loop and other nodes.
    var traffic: PeerTraffic
    var sampling: LoopSampling
    var acceptor: Acceptor
    var restart = LoopRestart()

    /// The size of the receive buffer that all connections share.
    ///
    /// If the buffer fills up, the commands in it are executed early to make room.
    let arenaBytes: Int
    let arena: UnsafeMutableRawPointer
    var arenaUsed = 0
    let windows: UnsafeMutablePointer<InputSlice>
    var windowCount = 0
    var batch = RequestBatch()
    var latencies = TurnLatencies()
    var growth = IndexGrowth()
    var oneHop = OneHopMeter()
    var stalls: StallWatch
    private var pacing = CrowdPacing()
    var ticks = TickSchedule()
    var hasMaintenance = false
    private var stage = Stage.serving
    /// True if the node is configured for a cluster, even if it has not joined yet.
    let isClustered: Bool
    var settings: LoopSettings
    /// True if the node keeps copies in shared memory.
    let sharesMemory: Bool

    var number: Int { clients.number }

    /// The clock reading for the current iteration.
    @inline(__always)
    var now: ClockReading { clients.now }

    /// Creates loop `number` around the epoll instance of ``openEpoll(_:_:)``.
    init(shared: NodeShared, number: Int, epoll: Int32) {
        self.shared = shared
        shards = shared.shards.access
        probes = .allocate(capacity: shards.count)
        probes.initialize(from: shards.probes, count: shards.count)
        counters = shared.counters[number]
        parser = RequestParser(
            limits: ProtocolLimits(valueBytes: shared.configuration.highestItemSizeLimit))
        host = LoopHost(shared, loop: number, parser.forNodes)
        router = ClusterRouter(
            host, id: shared.cluster?.member.id ?? NodeID(0), bootID: shared.cluster?.bootID ?? 0,
            isClustered: shared.cluster != nil, balance: shared.configuration.balance,
            parser: parser.forNodes, snapshots: shared.shards.snapshots)
        router.waitsForCopies = !UnsafeSwitches.active.contains(.answersBeforeRound)
        if let wait = shared.configuration.cluster?.resilience.interruptionWaitMilliseconds {
            router.interruptionWait = .milliseconds(Int64(wait))
        }
        if UnsafeSwitches.active.contains(.forcesFlash) { router.forceFlash() }
        clients = LoopClients(shared, loop: number, epoll: epoll)
        traffic = PeerTraffic(clients, parser.forNodes)
        sampling = LoopSampling(shared, loop: number, at: clients.now.instant)
        acceptor = Acceptor(shared, epoll: epoll)
        stalls = StallWatch(at: clients.now.instant)
        if traffic.countsCommands { router.countCommands() }
        router.sizeReadWindow(memoryBytes: clients.memory.share)
        router.sendLargeReplies { [counters] bytes, client in
            let count = ConnectionPointer(bitPattern: client)?.pointee.sendAtOnce(bytes) ?? 0
            counters.add(.bytesWritten, count)
            return count
        }
        arenaBytes = min(
            Self.largestArenaBytes, max(4 * Self.receiveBytes, clients.memory.share / 16))
        arena = .allocate(byteCount: arenaBytes, alignment: 64)
        clients.memory.bufferBytes = arenaBytes
        windows = .allocate(capacity: Self.eventLimit)
        isClustered = shared.cluster != nil
        sharesMemory = shared.regions != nil
        settings = LoopSettings(shared, &router)
    }

    deinit {
        arena.deallocate()
        windows.deallocate()
        probes.deallocate()
        Glibc.close(clients.epoll)
    }

    /// Creates an epoll instance that watches the loop's mailbox and, for loop 0, the listeners.
    static func openEpoll(_ shared: NodeShared, _ number: Int) throws(NodeError) -> Int32 {
        let epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
        guard epoll >= 0 else { throw .system(call: "epoll_create1", code: errno) }
        let wakeup = shared.inboxes[number].wakeup.descriptor
        guard kiln_epoll_add(epoll, wakeup, EPOLLIN.rawValue, 0) == 0 else {
            throw .system(call: "epoll_ctl", code: errno)
        }
        if number == 0 { try Acceptor.listen(shared, epoll) }
        return epoll
    }

    // MARK: Iterations

    /// Serves until the node stops and all connections are gone.
    mutating func run() {
        withUnsafeTemporaryAllocation(of: epoll_event.self, capacity: Self.eventLimit) { events in
            guard let first = events.baseAddress else { return }
            while !isFinished { turn(first, maySleep: true) }
        }
        guard !restart.hasEnded else { return }
        for connection in clients.all { clients.close(connection, &router) }
        clients.freeClosed()
    }

    /// Runs one iteration, with `events` as space for ``eventLimit`` epoll events.
    ///
    /// Tests call this directly, without sleeping.
    @inline(__always)
    mutating func turn(_ events: UnsafeMutablePointer<epoll_event>, maySleep: Bool) {
        // Let other threads on this CPU, such as a local client, run first, so that this iteration
        // finds more connections ready and forms a larger batch. The call is cheap if no thread is
        // waiting.
        if shared.configuration.threads > 1 || isClustered && router.isHandingOff { sched_yield() }
        let ready =
            if !maySleep || hasPendingWork || pacing.isHolding {
                epoll_wait(clients.epoll, events, Int32(Self.eventLimit), 0)
            } else if ticks.isResting {
                waitAtRest(events)
            } else {
                epoll_wait(clients.epoll, events, Int32(Self.eventLimit), waitMilliseconds)
            }
        let isQuiet = ready <= 0 && clients.yielded.isEmpty
        advanceClock()
        checkForStall(at: now.instant)
        for position in 0..<Int(max(0, ready)) {
            handle(kiln_epoll_data(events + position), kiln_epoll_events(events + position))
        }
        if clients.encryption.workspace != nil { continueDecrypting() }
        // Read the clock after the iteration's last `recv`, so that no request is checked against a
        // time before its arrival.
        advanceClock()
        checkForStall(at: now.instant)
        if router.isActive { traffic.beginTurn(&clients, &router) } else { router.idle(at: now) }
        if clients.hasRunnableStream { clients.runStreams(&router) }
        if !clients.yielded.isEmpty {
            ticks.hasWorked = true
            continueYielded()
        }
        let connections = windowCount
        processWindows()
        if now.instant >= ticks.next || hasMaintenance { tick() }
        if now.instant >= sampling.subWindowEnd || sampling.detector.isFull {
            router.listHotKeys(sampling.endSubWindow(at: now.instant))
        }
        if !clients.closed.isEmpty { clients.freeClosed() }
        if router.isActive { finishRouting(connections, isQuiet: isQuiet) }
        if !clients.tap.isEmpty { clients.publishEvents() }
        if isQuiet { beginDraining() }
        if restart.isActive { restart.endTurn(&clients, &router) }
        growth.endTurn()
        counters.add(.turns, 1)
    }

    /// Sends the frames queued for other nodes, or delays them to batch with the next iteration's.
    private mutating func finishRouting(_ connections: Int, isQuiet: Bool) {
        var pacing = pacing
        pacing.endTurn(
            connections: connections, hasFrames: traffic.hasFrames(router),
            mayHold: !isQuiet && !hasPendingWork && !clients.isStopping && !restart.isActive,
            at: now.instant)
        self.pacing = pacing
        traffic.finishTurn(holdsFrames: pacing.isHolding, &clients, &router)
        shared.shards.flash?.startReads()
    }

    /// True if the loop has work to do without a new epoll event.
    var hasPendingWork: Bool {
        if case .finishing = stage { return true }
        return hasMaintenance || clients.hasPendingWork
    }

    /// Milliseconds until the loop's next timer is due.
    private var waitMilliseconds: Int32 {
        var next = sampling.subWindowEnd
        if router.isActive { next = min(next, router.nextDeadline) }
        let longest = restart.isActive ? 1 : TickSchedule.tickMilliseconds
        return Int32(truncatingIfNeeded: now.instant.milliseconds(until: next, longest: longest))
    }

    /// Waits for events while the node rests, and returns their number.
    @inline(never)
    private mutating func waitAtRest(_ events: UnsafeMutablePointer<epoll_event>) -> Int32 {
        var wait = max(0, ticks.restEnd.nanoseconds - now.instant.nanoseconds) / 1_000_000 + 1
        if !router.activeLinks.isEmpty { wait = min(wait, TickSchedule.tickMilliseconds) }
        if router.isActive {
            wait = now.instant.milliseconds(until: router.nextDeadline, longest: wait)
        }
        // The loop is not hung until it has overslept.
        counters.set(
            .lastTurn, to: UInt64(bitPattern: now.instant.nanoseconds + wait * 1_000_000))
        let ready = epoll_wait(clients.epoll, events, Int32(Self.eventLimit), Int32(wait))
        let (watch, time) = (shared.rest.stalls, shared.clock.now)
        stalls.endSleep(watchedBy: watch, at: time)
        counters.set(.lastTurn, to: UInt64(bitPattern: time.nanoseconds))
        return ready
    }

    /// Reads the clock, and the date only every 4 ms, which is the coarse clock's resolution.
    @inline(__always)
    private mutating func advanceClock() {
        let last = now.instant
        clients.now.instant = shared.clock.now
        if now.instant.nanoseconds >> 22 != last.nanoseconds >> 22 {
            clients.now = shared.clock.reading
        }
    }

    /// Refreshes the clock and the serve lease in the middle of an iteration.
    mutating func readClock() {
        clients.now = shared.clock.reading
        router.readLease(at: now)
        checkForStall(at: now.instant)
    }

    /// The lowest epoll data value that identifies a connection.
    ///
    /// Lower values identify the inbox (0), the listeners (from 1) and the links to other nodes.
    private static var firstConnection: UInt64 { firstLink + 2 * UInt64(PeerTraffic.linkLimit) }

    /// The epoll data value of the first link to another node; the links' second ones follow.
    static let firstLink: UInt64 = 2048

    private mutating func handle(_ data: UInt64, _ events: UInt32) {
        if data >= Self.firstConnection {
            guard let connection = ConnectionPointer(bitPattern: UInt(data)) else { return }
            return handle(connection, events)
        }
        if data >= Self.firstLink {
            return traffic.handleLink(Int(data - Self.firstLink), events, &clients, &router)
        }
        guard data != 0 else { return readInbox() }
        checkForStall(at: shared.clock.now)
        ticks.hasWorked = true
        acceptor.accept(Int(data) - 1, for: &clients)
    }

    private mutating func handle(_ connection: ConnectionPointer, _ events: UInt32) {
        switch connection.state.action(for: events) {
        case .ignore: break
        case .close: clients.close(connection, &router)
        case .send: clients.resume(connection, &router)
        case .receive: receive(connection)
        case .receiveRest: receiveRest(connection)
        case .receiveInStream: receiveInStream(connection, events)
        case .watchPaused: clients.watchPaused(connection, events, &router)
        }
    }

    // MARK: Housekeeping

    private mutating func tick() {
        let time = now
        let isDue = time.instant >= ticks.next
        if isDue {
            guard
                ticks.isDue(
                    at: time.instant, bytesRead: counters[.bytesRead],
                    isNodeResting: { [shared] in shared.rest.isResting })
            else { return }
            clients.maintainBuffers(&router)
            router.restIfIdle()
            acceptor.resume()
            acceptor.admitAdministrators(for: &clients)
            if number == 0 { acceptor.checkStart(at: time.instant) }
            counters.set(.lastTurn, to: UInt64(bitPattern: time.instant.nanoseconds))
            clients.closeIdle(&router)
            clients.reviewAccounts(&router)
            sampling.tendRegions(router, at: time.instant)
            traffic.sweepCopies(clients, router)
            traffic.tendBackups(clients, &router)
            if !clients.streams.isEmpty { clients.hasRunnableStream = true }
            if number == 0 {
                traffic.flushIfDue(at: time)
                traffic.payOwedFlushes(router)
            }
            traffic.countRanges(router, at: time.instant)
            oneHop.publish(to: counters, shared.cluster?.samples, loop: number, at: time.instant)
            shared.publishSummary(of: number, at: time.instant)
            traffic.reviewHealth(&clients, &router)
            sampling.sampleItems(of: shards, at: time.instant)
            // An append reads its value back even if the router is not active.
            shared.shards.flash?.startReads()
        }
        hasMaintenance = false
        var needsEpoch = false
        shards.forEach(of: number, among: shared.configuration.threads) { shard in
            if shard.needsEpoch { needsEpoch = true }
            if shard.maintain(at: time.instant) { hasMaintenance = true }
            if !shard.watching.isEmpty { clients.tap.takeEvictions(&shard, at: time) }
        }
        if needsEpoch { traffic.askForEpoch(at: time.instant) }
        if isDue { scheduleTick(at: time.instant) }
    }

    /// Tells the node if the loop has had work, and begins or ends the loop's rest with the node's.
    private mutating func scheduleTick(at time: Instant) {
        let hasWork =
            ticks.takeWork(bytesRead: counters[.bytesRead]) || hasMaintenance
            || !clients.streams.isEmpty || clients.isStopping || restart.isActive
        if hasWork { shared.noteWork() }
        if !hasWork && shared.rest.isResting {
            sampling.rest()
            ticks.rest(
                at: time, loops: shared.configuration.threads,
                hasTimeouts: clients.lastReview.hasTimeouts)
        } else {
            if ticks.isResting { sampling.resume(at: time) }
            ticks.stayAwake(at: time)
        }
    }

    // MARK: Stopping

    /// Seconds that clients get to read their last replies.
    static let drainSeconds: Int64 = 5

    /// Stops accepting connections and starts the graceful shutdown.
    mutating func beginStop() {
        if number == 0 { acceptor.stop() }
        clients.isStopping = true
        stage = .finishing(until: now.instant.advanced(by: .seconds(Self.drainSeconds)))
    }

    /// True once a stopping loop has no connections left or has reached its deadline.
    var isFinished: Bool {
        switch stage {
        case .serving: restart.hasEnded
        case .finishing(let end), .draining(let end):
            clients.latest == nil || now.instant >= end
        }
    }

    /// Starts draining once no request is in flight: closes idle connections now and the rest after
    /// their replies are sent.
    private mutating func beginDraining() {
        guard case .finishing(let end) = stage else { return }
        stage = .draining(until: end)
        for connection in clients.all {
            if connection.state.isBatched || connection.state.isBlocked
                || router.hasOutstanding(connection)
            {
                connection.state.beginClosing()
                if let queue = connection.pointee.routed {
                    router.endWait(of: queue, isAtOnce: false)
                }
            } else {
                clients.close(connection, reason: .shutdown, &router)
            }
        }
    }
}
