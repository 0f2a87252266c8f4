// A simulated cluster of Raft servers under fault injection.

import Primitives
import Raft

/// The servers, their world, their clients and the observers that check them.
///
/// The `RaftCluster+X.swift` files implement the shell, the faults, the clients and the operator.
struct RaftCluster {
    /// The interval between a process's ticks, in nanoseconds of its own clock.
    static let tickInterval: Int64 = 10_000_000
    /// The number of machines besides the founders, which start empty and join later.
    static let spareMachines = 2

    let options: SimulationOptions
    let settings: RaftInstance.Settings
    /// Bytes that pad each command and each snapshot, so that logs and chunks have some size.
    let padding: (command: Int, snapshot: Int)
    /// The size in bytes after which the log continues in a new file.
    let segmentLimit: Int
    /// True if every message is encoded and decoded on its way.
    let passesWire: Bool

    var world: World<RaftAction>
    var nodes: [RaftNode] = []
    /// The machine of each identity that still exists.
    var machines: [NodeID: Int] = [:]
    var ledger = RaftLedger()
    var reads = ReadLedger()
    var clients = RaftClients()
    var steward = RaftSteward()

    /// Separate random streams for faults, disks, clients and the servers' seeds.
    var havoc: SeededGenerator
    var disks: SeededGenerator
    var choices: SeededGenerator
    var seeds: SeededGenerator

    var plan: FaultPlan
    var troubles: [Trouble?] = []
    /// True once the second phase, which has no faults, has begun.
    var isAtPeace = false

    init(_ options: SimulationOptions) {
        self.options = options
        var draw = SeededGenerator(seed: options.seed, purpose: 2)
        settings = Self.drawSettings(&draw)
        padding = (draw.below(64), draw.below(2_048))
        passesWire = draw.chance(permille: 250)
        segmentLimit = Int(draw.within(500...8_000))
        havoc = SeededGenerator(seed: options.seed, purpose: 3)
        disks = SeededGenerator(seed: options.seed, purpose: 4)
        choices = SeededGenerator(seed: options.seed, purpose: 5)
        seeds = SeededGenerator(seed: options.seed, purpose: 6)
        let count = options.nodes + Self.spareMachines
        world = World(machines: count, seed: options.seed, isTraced: options.isTraced)
        // Raft servers use streams and numeric addresses, and have no items.
        let exempt: [Disturbance] = [.datagramBlock, .blindness, .restartWithItems]
        let kinds = Disturbance.allCases.filter { !exempt.contains($0) }
        plan = FaultPlan(kinds: kinds, random: SeededGenerator(seed: options.seed, purpose: 7))
        for index in 0..<count {
            let machine = Machine(clock: Machine.anyClock(at: 0, &havoc))
            let id = NodeID(UInt64(index + 1))
            nodes.append(RaftNode(id: id, machine: machine, segmentLimit: segmentLimit))
            machines[id] = index
        }
    }

    /// Returns random per-seed limits, small enough that each is reached within seconds.
    private static func drawSettings(_ draw: inout SeededGenerator) -> RaftInstance.Settings {
        var settings = RaftInstance.Settings()
        settings.snapshotThresholdEntries = Int(draw.within(50...600))
        settings.keptEntries = Int(draw.within(1...100))
        settings.chunkBytes = Int(draw.within(100...1_000))
        settings.appendLimitEntries = Int(draw.within(1...64))
        settings.inFlightLimitMessages = Int(draw.within(1...32))
        settings.promotionLagEntries = Int(draw.within(8...128))
        return settings
    }

    /// Writes the founders' initial state to their disks and starts the simulation.
    mutating func found() throws(Finding) {
        let founders = nodes[..<options.nodes].map(\.id)
        let state = RaftInstance.PersistedState.founding(
            voters: founders, data: Registers(foundedAt: 1).encoded(padding: padding.snapshot))
        ledger.founded(Registers(foundedAt: 1))
        steward.wantedVoters = founders.count
        steward.committedVoters = founders
        for index in nodes.indices {
            let persistence = RaftInstance.Persistence(
                hardState: state.hardState, snapshot: state.snapshot)
            if index < options.nodes {
                let write = write(persistence, on: index)
                nodes[index].machine.disk.sync(through: write)
                noteDurable(persistence, on: index)
            }
            try startProcess(on: index)
        }
        for client in 0..<RaftClients.count { world.schedule(.client(client), after: 1_000_000) }
        world.schedule(.operate, after: RaftSteward.interval)
        if options.seconds > 0 { scheduleDisturbance() }
    }

    /// Runs the simulation until true time `end`.
    mutating func run(until end: Int64) throws(Finding) {
        while world.now < end, let action = world.next() {
            world.digest.mix(action.summary)
            try take(action)
        }
    }

    /// Returns true if `bug` is planted.
    func has(_ bug: PlantedBug) -> Bool { options.bug == bug }

    private mutating func take(_ action: RaftAction) throws(Finding) {
        switch action {
        case .tick(let index, let bootID): try tick(index, bootID, action)
        case .arrive(let packet): try arrive(packet, action)
        case .synced(let index, let bootID, let write): try synced(index, bootID, write, action)
        case .disturb(let kind, let lasting): try disturb(kind, lasting: lasting)
        case .relieve(let number): relieve(number)
        case .start(let index): try start(index)
        case .client(let client): try clientActs(client)
        case .giveUp(let client, let ticket): giveUp(client, ticket)
        case .operate: try operate()
        }
    }

    private mutating func tick(_ index: Int, _ bootID: UInt64, _ action: RaftAction) throws(Finding)
    {
        guard nodes[index].machine.bootID == bootID, !postpone(action, for: index) else { return }
        try step(.tick, on: index)
        guard nodes[index].machine.bootID == bootID else { return }
        world.schedule(
            action, after: nodes[index].machine.clock.trueDuration(ofLocal: Self.tickInterval))
    }

    private mutating func arrive(_ packet: RaftPacket, _ action: RaftAction) throws(Finding) {
        guard let index = machines[packet.receiver], nodes[index].instance != nil else {
            return world.coverage.add(.packetsTooLate)
        }
        guard !postpone(action, for: index) else { return }
        world.note("\(packet.receiver) <- \(packet.sender) \(packet.message)")
        try step(.received(packet.message, from: packet.sender), on: index)
    }

    private mutating func synced(
        _ index: Int, _ bootID: UInt64, _ write: Int, _ action: RaftAction
    ) throws(Finding) {
        guard nodes[index].machine.bootID == bootID, !postpone(action, for: index) else { return }
        guard !nodes[index].machine.failsNextSync else {
            world.coverage.add(.syncErrors)
            world.note("\(nodes[index].id) sync fails")
            return stop(index, losingPower: true, forHowLong: havoc.within(0...2_000_000_000))
        }
        world.coverage.add(.syncs)
        if !has(.syncForgotten) { nodes[index].machine.disk.sync(through: write) }
        if let persistence = nodes[index].syncing { noteDurable(persistence, on: index) }
        nodes[index].syncing = nil
        try drain(index)
    }

    /// Reschedules an event if its process is paused; returns true if so.
    private mutating func postpone(_ action: RaftAction, for index: Int) -> Bool {
        let until = nodes[index].machine.pausedUntil
        guard until > world.now else { return false }
        world.schedule(action, after: until - world.now)
        return true
    }

    /// The machine that leads in the highest term, if any.
    var leader: Int? {
        var best: Int?
        for index in nodes.indices where nodes[index].leads {
            guard let other = best else {
                best = index
                continue
            }
            let term = nodes[index].instance?.term ?? 0
            if term > nodes[other].instance?.term ?? 0 { best = index }
        }
        return best
    }
}
