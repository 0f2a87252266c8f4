// A simulated cluster under faults, with each node's control and data plane, and with clients.

import ControlPlane
import Placement
import Primitives
import Raft
import SWIM

/// All nodes, their environment, their clients, and the observers that check them.
///
/// The `WholeCluster+X.swift` files implement the shell around the control planes, the event loops,
/// the clients and the faults.
struct WholeCluster {
    /// The tick interval of a process, in nanoseconds of its own clock.
    static let tickInterval: Int64 = 10_000_000
    /// The interval at which a process reports its shards' state to its control plane.
    static let reportInterval: Int64 = 50_000_000
    static let loopsPerNode = 2
    static let shardsPerNode = 2
    /// The mean gap between faults, longer than for Raft alone because an unavailable cluster tests
    /// nothing.
    static let meanGap: ClosedRange<Int64> = 500_000_000...4_000_000_000

    let options: SimulationOptions
    let settings: ControlPlaneInstance.Settings
    let ring: RingSettings
    let keys: [[UInt8]]
    let hashes: [KeyHash]
    /// True if messages of one stream arrive in order.
    let keepsOrder: Bool
    /// True if every control plane message is encoded and decoded in transit.
    let passesWire: Bool
    let segmentLimit: Int
    /// The share of (key, node) pairs that hold a copy, in thousandths.
    let copyPermille: Int

    var world: World<ClusterAction>
    var nodes = ClusterMachines()
    var ledger: PromiseLedger
    var softAnswers = SoftAnswerLedger()
    var witnesses = WitnessLedger()
    var pool: PoolLedger
    /// The expiry times of values that have a TTL.
    var ends: [String: ItemEnd] = [:]
    var clients: [ClusterClient] = []
    var operations = 0
    /// The lock clients, their ticket counter, and the observer's records.
    var lockers: [LockClient] = []
    var lockTickets: UInt64 = 0
    var ledgerOfLocks = LockLedger()
    var fences: FenceLedger
    var isStopped = false
    /// The time until which a command may wait for a returning member's arcs.
    var returnAwaitedUntil: Int64 = 0
    /// True while a drill has paused the clients.
    var areClientsHeld = false
    /// The arrival time of the last stream message for each pair of machines.
    var lastArrivals: [Int64]
    /// Tables by epoch, leaders by term.
    var topologies: [UInt64: Topology] = [:]
    var leaders: [UInt64: NodeID] = [:]
    var steward = ClusterSteward()
    /// The time that each recovery took.
    var rests: [Rest] = []

    /// Separate random streams for faults, disks, clients, process seeds and delays.
    var havoc: SeededGenerator
    var disks: SeededGenerator
    var choices: SeededGenerator
    var seeds: SeededGenerator
    var delays: SeededGenerator
    var locking: SeededGenerator
    /// The random stream for kept items and releases.
    var keeping: SeededGenerator
    /// The random stream for the fast failover.
    var accusing: SeededGenerator
    var restarts: RestartObserver
    var filling: FillHabits

    var plan: FaultPlan
    var founding: FoundingPlan
    var following: FollowPlan
    var backups: BackupPlanning
    /// True once nodes that stop are not started again.
    var isShuttingDown = false
    var troubles: [Trouble?] = []
    /// True while no faults are injected, at the start and the end of a run.
    var isAtPeace = true
    /// The machine that half of the clients go to, in a drill.
    var lure: Int?
    /// The machine whose hand-offs are interrupted, in a drill.
    var drained: Int?
    /// The trap of a drill.
    var trap: LeaseTrap?
    /// The invariants of a drill.
    var vigil: Vigil?
    /// The time until which the simulated operator makes nodes leave.
    var lastLeave: Int64 = 0

    init(_ options: SimulationOptions) {
        self.options = options
        var draw = SeededGenerator(seed: options.seed, purpose: 22)
        var settings = Self.drawSettings(&draw)
        var moving = SeededGenerator(seed: options.seed, purpose: 30)
        settings.movesItems = moving.chance(permille: 850) || options.followedKind != nil
        settings.returnMilliseconds = Int(moving.within(0...4_000))
        var machines = SeededGenerator(seed: options.seed, purpose: 63)
        settings.stop.keepsVote = machines.chance(permille: options.hasBackups ? 600 : 250)
        if settings.stop.keepsVote { settings.stop.lingerMilliseconds = 1_000 }
        accusing = SeededGenerator(seed: options.seed, purpose: 80)
        settings.failover.pauseForCluster = .seconds(2)
        settings.failover.pauseForMember = .seconds(3)
        self.settings = settings
        founding = FoundingPlan(options)
        let count = Int(draw.within(4...16))
        keys = (0..<count).map { Array("key-\($0)".utf8) }
        hashes = keys.map { KeyHash(of: $0.span.bytes) }
        var ring = Self.drawRing(&draw, keys: count)
        ring.failsOverFast = options.failsOverFast
        following = FollowPlan(options)
        following.prepare(&ring, movesItems: settings.movesItems)
        pool = PoolLedger(options, keys: count)
        ring.afterOutage = pool.drawSetting()
        backups = BackupPlanning(options)
        if backups.isUsed, backups.random.chance(permille: 500) {
            ring.backups = BackupList([backups.drawPrefix()])
        }
        self.ring = ring
        keepsOrder = draw.chance(permille: 500)
        passesWire = draw.chance(permille: 250)
        segmentLimit = Int(draw.within(500...8_000))
        copyPermille = draw.chance(permille: 150) ? 0 : Int(draw.within(200...1_000))
        havoc = SeededGenerator(seed: options.seed, purpose: 23)
        disks = SeededGenerator(seed: options.seed, purpose: 24)
        choices = SeededGenerator(seed: options.seed, purpose: 25)
        seeds = SeededGenerator(seed: options.seed, purpose: 26)
        delays = SeededGenerator(seed: options.seed, purpose: 28)
        locking = SeededGenerator(seed: options.seed, purpose: 29)
        keeping = SeededGenerator(seed: options.seed, purpose: 50)
        restarts = RestartObserver(seed: options.seed)
        filling = FillHabits(seed: options.seed)
        ledger = PromiseLedger(keys: count)
        fences = FenceLedger(keys: count)
        lastArrivals = Array(repeating: 0, count: options.nodes * options.nodes)
        world = World(machines: options.machines, seed: options.seed, isTraced: options.isTraced)
        plan = FaultPlan(
            kinds: Self.disturbances, random: SeededGenerator(seed: options.seed, purpose: 27),
            meanGap: Self.meanGap)
        for index in 0..<options.nodes {
            let machine = Machine(clock: Machine.anyClock(at: 0, &havoc))
            let isFirst = index == 0
            let node = ClusterNode(
                index: index, machine: machine,
                hasDisk: isFirst || !draw.chance(permille: 200) || settings.stop.keepsVote,
                weight: isFirst || !founding.ownsNothing(index) && !draw.chance(permille: 70)
                    ? Int(draw.within(1...2)) : 0,
                zone: draw.chance(permille: 500) ? "" : "z\(draw.below(3))",
                segmentLimit: segmentLimit)
            node.machine.isUp = false
            nodes.append(node)
        }
        assignFounders()
        assignItemFiles()
        assignReleases()
        addGuests()
        var waits = SeededGenerator(seed: options.seed, purpose: 62)
        for node in nodes.withGuests {
            let choices: [Int64] = node.guest == nil ? [400, 400, 900, 3_500] : [400, 900, 3_500]
            node.interruptionWait = .milliseconds(waits.pick(choices) ?? 400)
        }
    }

    /// Draws small limits and short timeouts, so that a short run reaches all of them.
    private static func drawSettings(
        _ draw: inout SeededGenerator
    ) -> ControlPlaneInstance.Settings {
        var settings = ControlPlaneInstance.Settings()
        settings.swim.freezeSeconds = 5
        settings.swim.joinLimitMilliseconds = 2_000
        settings.swim.pushPullSeconds = Int(draw.within(3...30))
        settings.comebackMilliseconds = 1_000
        settings.comebackLimitMilliseconds = 2_000
        settings.handOffPauseLimitMilliseconds = 4_000
        settings.voterReplacementMilliseconds = Int(draw.within(2_000...5_000))
        settings.flushMemoryMilliseconds = 1_000
        // Long enough for a node that is killed during the founding to return before its end.
        settings.foundingMilliseconds = 20_000
        settings.raft.snapshotThresholdEntries = Int(draw.within(10...200))
        settings.raft.keptEntries = Int(draw.within(1...50))
        settings.raft.chunkBytes = Int(draw.within(200...4_000))
        settings.raft.appendLimitEntries = Int(draw.within(1...64))
        settings.raft.inFlightLimitMessages = Int(draw.within(1...32))
        return settings
    }

    private static func drawRing(_ draw: inout SeededGenerator, keys: Int) -> RingSettings {
        let points = Int(draw.within(2...16))
        switch draw.below(10) {
        case 0: return RingSettings(.ketama, virtualNodes: points)
        case 1:
            let splits = (1..<keys).filter { _ in draw.chance(permille: 400) }
                .map { Array("key-\($0)".utf8) }
            return RingSettings(
                .range, virtualNodes: points,
                splits: splits.sorted { $0.lexicographicallyPrecedes($1) })
        default: return RingSettings(.xxh3, virtualNodes: points)
        }
    }

    /// Starts all nodes one after another; they found the cluster as ``founding`` says.
    mutating func found() throws(Finding) {
        for index in nodes.indices {
            let usual = index == 0 ? 0 : havoc.within(0...1_500_000_000)
            let wait = founding.isLate(index) ? 3_000_000_000 : usual
            world.schedule(.start(machine: index), after: wait)
        }
        startClients()
        startLockClients()
        world.schedule(.operate, after: ClusterSteward.interval)
    }

    /// Advances simulated time to `end`.
    mutating func run(until end: Int64) throws(Finding) {
        while world.now < end, let action = world.next() {
            world.digest.mix(action.summary)
            try take(action)
        }
    }

    /// Returns true if `bug` is planted.
    func has(_ bug: PlantedBug) -> Bool { options.bug == bug }

    private mutating func take(_ action: ClusterAction) throws(Finding) {
        switch action {
        case .tick(let index, let bootID): try tick(index, bootID, action)
        case .control(let packet): try arrive(packet, action)
        case .synced(let index, let bootID, let write): try synced(index, bootID, write, action)
        case .table(let loop): hand(loop, action)
        case .turn(let loop): try turn(loop, action)
        case .resume(let loop): try resume(loop, action)
        case .adopt(let index, let bootID): try adopt(index, bootID, action)
        case .requests(let batch): receive(batch)
        case .frame(let frame): receive(frame)
        case .answer(let answer): receive(answer)
        case .handOff(let index, let bootID, let report):
            guard nodes[index].process?.bootID == bootID, !postponeControl(action, for: index)
            else {
                return
            }
            try step(.handOff(report), on: index)
        case .backup(let loop, let report):
            guard process(loop) != nil, !postponeControl(action, for: loop.machine) else { return }
            try step(.backup(report), on: loop.machine)
        case .itemsRestamped(let loop, let epoch):
            guard process(loop) != nil, !postponeControl(action, for: loop.machine) else { return }
            try step(.itemsRestamped(epoch: epoch), on: loop.machine)
        case .flashRead(let loop, let read): try finish(read, at: loop)
        case .flashCopy(let loop, let batch): try copy(batch, at: loop)
        case .flashMoves(let loop, let moves): deliver(moves, to: loop)
        case .link(let event): try handle(event, action)
        case .replies(let replies): try deliver(replies)
        case .clientFlush(let flush): try ask(flush, action)
        case .client(let client, let sequence): try clientActs(client, sequence)
        case .lockClient(let client, let sequence): lockClientActs(client, sequence)
        case .lockOrder(let order): try receive(order, action)
        case .lockAnswer(let ticket, let answer): try deliver(answer, ticket)
        case .linkClosed(let index, let bootID, let member):
            guard nodes[index].process?.bootID == bootID, !postponeControl(action, for: index)
            else {
                return
            }
            try step(.linkClosed(member), on: index)
        case .disturb(let kind, let lasting): try disturb(kind, lasting: lasting)
        case .relieve(let number): relieve(number)
        case .interrupt(let index, let bootID, let moment): try interrupt(index, bootID, at: moment)
        case .restart(let event): try handle(event, action)
        case .start(let index): try start(index)
        case .operate: try operate()
        }
    }

    private mutating func tick(
        _ index: Int, _ bootID: UInt64, _ action: ClusterAction
    ) throws(Finding) {
        guard nodes[index].process?.bootID == bootID else { return }
        // After a pause, a process handles its queued input before it ticks.
        let until = controlRestsUntil(on: index)
        guard until <= world.now else {
            return world.schedule(action, after: until - world.now + 1)
        }
        try payOwedFlushes(on: index)
        if nodes[index].guest != nil { return try tickGuest(nodes[index], action) }
        try tellLoading(on: index)
        try step(.tick, on: index)
        try continueStop(of: index)
        if let process = nodes[index].process, process.bootID == bootID,
            clock(of: index) >= process.nextReport
        {
            process.nextReport = clock(of: index).advanced(
                by: .nanoseconds(Self.reportInterval))
            try countRanges(on: index)
            try tellSwept(on: index)
        }
        world.schedule(
            action, after: nodes[index].machine.clock.trueDuration(ofLocal: Self.tickInterval))
    }

    /// Postpones an action until a paused process resumes; true if it was postponed.
    mutating func postpone(_ action: ClusterAction, for index: Int) -> Bool {
        postpone(action, until: nodes[index].machine.pausedUntil)
    }

    /// Postpones an action until the control thread runs again; true if it was postponed.
    mutating func postponeControl(_ action: ClusterAction, for index: Int) -> Bool {
        postpone(action, until: controlRestsUntil(on: index))
    }

    private mutating func postpone(_ action: ClusterAction, until: Int64) -> Bool {
        guard until > world.now else { return false }
        world.schedule(action, after: until - world.now)
        return true
    }

    func controlRestsUntil(on index: Int) -> Int64 {
        max(nodes[index].machine.pausedUntil, nodes[index].process?.controlRestsUntil ?? 0)
    }

    /// Returns the time on the clock of a machine.
    func clock(of index: Int) -> Instant { nodes[index].machine.clock.local(at: world.now) }

    /// Returns an event loop's process, unless the machine has restarted since.
    func process(_ loop: LoopAddress) -> ClusterProcess? {
        guard let process = nodes[loop.machine].process, process.bootID == loop.bootID else {
            return nil
        }
        return process
    }

    /// The machine that leads in the highest term, if any.
    var leader: Int? {
        var best: (index: Int, term: UInt64)?
        for node in nodes {
            guard let process = node.process, process.isLeader else { continue }
            let term = process.control.raft.term
            if term > best?.term ?? 0 { best = (node.index, term) }
        }
        return best?.index
    }
}
