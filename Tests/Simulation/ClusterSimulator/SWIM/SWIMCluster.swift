// A simulated cluster of SWIM members under fault injection.

import Primitives
import SWIM

/// The members, their world and the state needed to check them after every event.
struct SWIMCluster {
    /// The interval between a process's ticks, in nanoseconds of its own clock.
    static let tickInterval: Int64 = 10_000_000
    /// The faults used here; disk faults do not affect membership.
    static let disturbances: [Disturbance] = [
        .datagramBlock, .blindness, .partition, .oneWayPartition, .isolation, .partialPartition,
        .clog, .loss, .duplication,
        .reordering, .kill, .pause, .drift, .clockLeap,
    ]

    /// The counters that drills check, since their last reset.
    struct Tally {
        var suspicions = 0
        /// The number of times each machine was declared dead.
        var deaths: [Int]
        /// The incarnations declared dead, counted once however many members agree.
        private var deadClaims: Set<DeadClaim> = []

        private struct DeadClaim: Hashable {
            var machine: Int
            var incarnation: UInt64
        }

        init(count: Int) {
            deaths = Array(repeating: 0, count: count)
        }

        mutating func noteDeath(_ machine: Int, in incarnation: UInt64) {
            deaths[machine] += 1
            deadClaims.insert(DeadClaim(machine: machine, incarnation: incarnation))
        }

        /// Returns the number of distinct death declarations about the first `count` machines.
        func falseVerdicts(amongFirst count: Int) -> Int {
            deadClaims.count { $0.machine < count }
        }
    }

    let options: SimulationOptions
    let settings = SWIMInstance.Settings()
    /// True if members are notified of closed links.
    var tellsLinks: Bool
    var passesWire: Bool
    /// The zone of all members, which is long in some runs so that datagrams fill up.
    var zone: String
    /// True if the bytes of messages are counted, and their number.
    var countsBytes = false
    var bytesSent: UInt64 = 0

    var world: World<SWIMAction>
    var nodes: [SWIMNode] = []
    /// The address of each machine.
    private var addresses: [SWIMInstance.Address] = []
    var tally: Tally
    var havoc: SeededGenerator
    var seeds: SeededGenerator
    var plan: FaultPlan
    var troubles: [NetworkTrouble?] = []
    var isAtPeace = true
    /// The member that cannot resolve names in a drill; only it may suspect others.
    var blindMember: Int?

    init(_ options: SimulationOptions) {
        self.options = options
        var draw = SeededGenerator(seed: options.seed, purpose: 12)
        tellsLinks = draw.chance(permille: 500)
        passesWire = draw.chance(permille: 250)
        zone = String(repeating: "z", count: draw.below(700))
        havoc = SeededGenerator(seed: options.seed, purpose: 13)
        seeds = SeededGenerator(seed: options.seed, purpose: 16)
        world = World(machines: options.nodes, seed: options.seed, isTraced: options.isTraced)
        plan = FaultPlan(
            kinds: Self.disturbances, random: SeededGenerator(seed: options.seed, purpose: 17))
        tally = Tally(count: options.nodes)
        for index in 0..<options.nodes {
            let machine = Machine(clock: Machine.anyClock(at: 0, &havoc))
            addresses.append(SWIMInstance.Address("machine-\(index):21211"))
            nodes.append(
                SWIMNode(id: NodeID(UInt64(index + 1)), machine: machine, count: options.nodes))
        }
    }

    /// Returns true if `bug` is planted.
    func has(_ bug: PlantedBug) -> Bool { options.bug == bug }

    func machine(of id: NodeID) -> Int { Int(id.value) - 1 }

    func machine(at address: SWIMInstance.Address) -> Int {
        let digits = address.text.utf8.dropFirst(8).prefix { $0 != UInt8(ascii: ":") }
        return digits.reduce(0) { $0 * 10 + Int($1) - 48 }
    }

    /// Starts a process; it joins through all others.
    mutating func startProcess(on index: Int) throws(Finding) {
        let now = nodes[index].machine.clock.local(at: world.now)
        // Sometimes the stored incarnation is lost and must be relearned from gossip.
        let incarnation = havoc.chance(permille: 300) ? 1 : nodes[index].stored + 1
        do throws(SWIMError) {
            nodes[index].instance = try SWIMInstance(
                id: nodes[index].id, bootID: nodes[index].machine.bootID, incarnation: incarnation,
                metadata: SWIMInstance.Metadata(
                    name: "machine-\(index)", peer: addresses[index], zone: zone),
                settings: settings, cluster: 7, seed: seeds.next(), at: now)
        } catch {
            throw Finding("a member starts", "\(nodes[index].id): \(error)")
        }
        nodes[index].highestClaim = max(nodes[index].highestClaim, incarnation)
        world.coverage.add(.joins)
        world.schedule(
            .tick(machine: index, bootID: nodes[index].machine.bootID),
            after: havoc.within(0...Self.tickInterval))
        try step(.join(addresses), on: index)
    }

    /// Runs the simulation until true time `end`.
    mutating func run(until end: Int64) throws(Finding) {
        while world.now < end, let action = world.next() {
            world.digest.mix(action.summary)
            try take(action)
        }
    }

    /// Runs the simulation for `milliseconds` of true time.
    mutating func run(milliseconds: Int64) throws(Finding) {
        try run(until: world.now + milliseconds * 1_000_000)
    }

    private mutating func take(_ action: SWIMAction) throws(Finding) {
        switch action {
        case .tick(let index, let bootID):
            guard nodes[index].machine.bootID == bootID, nodes[index].machine.isUp else { return }
            // A paused process reads the messages that arrived before it handles its tick.
            let until = nodes[index].machine.pausedUntil
            guard until <= world.now else {
                return world.schedule(action, after: until - world.now + 1)
            }
            try step(.tick, on: index)
            let pause = nodes[index].machine.clock.trueDuration(ofLocal: Self.tickInterval)
            world.schedule(action, after: pause)
        case .arrive(let packet):
            guard nodes[packet.receiver].instance != nil else {
                return world.coverage.add(.packetsTooLate)
            }
            let until = nodes[packet.receiver].machine.pausedUntil
            guard until <= world.now else {
                return world.schedule(action, after: until - world.now)
            }
            // The source address is numeric, so answering needs no name resolution.
            let source = SWIMInstance.Address("numbers-\(packet.sender):21211")
            try step(.received(packet.message, from: source), on: packet.receiver)
        case .linkClosed(let index, let bootID, let member):
            guard nodes[index].machine.bootID == bootID,
                nodes[index].machine.pausedUntil <= world.now
            else { return }
            try step(.linkClosed(member), on: index)
        case .disturb(let kind, let lasting): try disturb(kind, lasting: lasting)
        case .relieve(let number): relieve(number)
        case .start(let index): try start(index)
        }
    }

    /// Gives a member an input, then checks and carries out its effects.
    mutating func step(_ input: SWIMInstance.Input, on index: Int) throws(Finding) {
        guard nodes[index].instance != nil else { return }
        let now = nodes[index].machine.clock.local(at: world.now)
        var effects: [SWIMInstance.Effect] = []
        nodes[index].instance?.step(input, at: now, effects: &effects)
        for effect in effects { try carryOut(effect, on: index) }
    }

    private mutating func carryOut(
        _ effect: SWIMInstance.Effect, on index: Int
    ) throws(Finding) {
        switch effect {
        case .send(let message, let address):
            try send(message, from: index, to: address, isDatagram: true)
        case .sendStream(let message, let address):
            try send(message, from: index, to: address, isDatagram: false)
        case .datagramsBlocked(let member, let isBlocked):
            if isBlocked { world.coverage.add(.datagramsFoundBlocked) }
            world.note("\(nodes[index].id) finds datagrams to \(member.id) blocked: \(isBlocked)")
        case .deaf(let isDeaf):
            if isDeaf { world.coverage.add(.deafMembers) }
            world.note("\(nodes[index].id) hears nobody: \(isDeaf)")
        case .memberChanged(let member): try changed(member, seenBy: index)
        case .memberForgotten(let id):
            nodes[index].beliefs[machine(of: id)] = nil
        case .incarnationRaised(let incarnation):
            world.coverage.add(.refutations)
            nodes[index].stored = max(nodes[index].stored, incarnation)
            nodes[index].highestClaim = max(nodes[index].highestClaim, incarnation)
            world.note("\(nodes[index].id) rises to incarnation \(incarnation)")
        case .removalsFrozen: break
        case .nameTaken:
            throw Finding("a restart keeps its name", "\(nodes[index].id) was told to go")
        case .leaveFinished:
            world.coverage.add(.leaves)
            stop(index, forHowLong: havoc.within(0...3_000_000_000))
        }
    }
}
