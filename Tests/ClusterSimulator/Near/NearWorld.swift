// Two owners of some keys, a node that holds copies of them, and programs on its machine that read
// the memory it shares, through near.h, and may stand still between any two loads.
//
// Each of the three runs the router that nodes run. The world between them loses, delays and
// reorders what is said.

import Coherence
import Placement
import Primitives
import Routing

/// A change of a key; its number tells its value.
struct NearWrite {
    var number: Int
    var key: Int
}

/// A message over a link between two stations, or the answer to it.
struct NearMessage {
    /// The station that has opened the link, its process, and the one at the far end.
    let asker: Int
    let life: UInt64
    let asked: Int
    let header: PeerFrame
    var payload: [UInt8]

    var body: CoherenceMessage.Body? { try? CoherenceMessage(protobuf: payload).body }
}

/// The world of one episode.
struct NearWorld {
    enum Action {
        /// A message reaches a station, whichever process runs there.
        case question(NearMessage)
        /// Its answer reaches the process that has asked.
        case answer(NearMessage)
        case ownersTurn
        case nodesTurn(life: UInt64)
        case write
        case program(Int)
        case trouble
    }

    static let keyCount = 4
    static let programCount = 3

    let options: SimulationOptions
    var world: World<Action>
    /// The owners' clocks, and that of the near node's machine.
    let clocks: [NodeClock]
    /// Both owners, and the process of the near node.
    var stations: [NearStation] = []
    /// Regions that programs may still read, and that of the present process among them.
    var memory: NearMemory
    var memories: [NearMemory]
    let pool: NearMemory.Pool
    var programs: [NearProgram] = []
    /// Planted bugs do this later.
    var postponed: [() -> Void] = []
    /// The owner of the keys, and its table.
    var owner = 0
    var table: Topology
    /// The table by which the other owner is about to take over, and the items that it gets.
    var nextTable: Topology?
    var items: [String?] = []
    /// Each owner's writes that wait for the end of copies, by ticket.
    var waiting: [[UInt64: NearWrite]] = [[:], [:]]
    /// The number of writes, and of each key the last one that is done.
    var writes = 0
    var done = Array(repeating: 0, count: keyCount)
    /// Until then the node's process stands still, and nothing passes between it and the owners.
    var (pausedUntil, cutUntil): (Int64, Int64) = (0, 0)
    var random: SeededGenerator

    init(_ options: SimulationOptions, episode: Int, in pool: NearMemory.Pool) throws(Finding) {
        table = try Self.placing {
            try Topology(
                founding: NearStation.members(owner: 0), ring: RingSettings(.xxh3, virtualNodes: 2))
        }
        self.options = options
        self.pool = pool
        let seed = options.seed &* 1_000 &+ UInt64(episode)
        random = SeededGenerator(seed: seed, purpose: 40)
        world = World(machines: 3, seed: seed, isTraced: options.isTraced)
        var clocks: [NodeClock] = []
        for _ in 0..<3 { clocks.append(Machine.anyClock(at: 0, &random)) }
        self.clocks = clocks
        let memory = NearMemory(life: 1, in: pool.next(), &random)
        memories = [memory]
        self.memory = memory
        for index in 0...NearStation.near {
            stations.append(NearStation(index, life: 1, at: clocks[index].local(at: 0)))
            try install(table, on: index)
        }
        for number in 0..<Self.programCount {
            let program = NearProgram(memory, cachesTime: options.bug == .nearTimeIsCached)
            program.map(memory)
            programs.append(program)
            world.schedule(.program(number), after: 50_000_000)
        }
        for action in [Action.ownersTurn, .nodesTurn(life: 1), .write] {
            world.schedule(action, after: 1)
        }
        world.schedule(.trouble, after: random.within(400_000_000...1_200_000_000))
    }

    func has(_ bug: PlantedBug) -> Bool { options.bug == bug }

    /// True while the keys are on their way to the other owner.
    var isMoving: Bool { nextTable != nil }

    /// The time on the near node's machine.
    var nodeClock: Instant { clocks[NearStation.near].local(at: world.now) }

    func clock(_ station: Int) -> ClockReading {
        ClockReading(instant: clocks[station].local(at: world.now), unixSeconds: 1_800_000_000)
    }

    static func name(_ key: Int) -> [UInt8] { Array("key-\(key)".utf8) }

    /// The value that a write stores: as long as its number says, and all of it tells whose it is.
    static func value(_ key: Int, _ number: Int) -> [UInt8] {
        let word = "\(key):\(number);"
        return Array(String(repeating: word, count: 1 + number % 9).utf8)
    }

    /// Lets true time pass up to `end`.
    mutating func run(until end: Int64) throws(Finding) {
        while world.now < end, let action = world.next() { try take(action) }
    }

    private mutating func take(_ action: Action) throws(Finding) {
        for memory in memories { memory.now = nodeClock }
        switch action {
        case .question(let message):
            guard message.asked != NearStation.near || !postpone(action) else { return }
            try take(question: message)
        case .answer(let message):
            guard message.life == stations[message.asker].life,
                message.asker != NearStation.near || !postpone(action)
            else { return }
            try take(answer: message)
        case .ownersTurn: try ownersTurn()
        case .nodesTurn(let life):
            guard life == memory.life, !postpone(action) else { return }
            try nodesTurn()
        case .write:
            try write()
            world.schedule(.write, after: random.within(1_000_000...40_000_000))
        case .program(let number): try programActs(number)
        case .trouble: try makeTrouble()
        }
    }

    /// Puts what a process is to do off until it goes on.
    private mutating func postpone(_ action: Action) -> Bool {
        guard pausedUntil > world.now else { return false }
        world.schedule(action, after: pausedUntil - world.now + 1)
        return true
    }

    /// Says something, which may be lost or take long.
    mutating func say(_ action: Action) {
        world.coverage.add(.copyMessages)
        guard world.now >= cutUntil, !random.chance(permille: 5) else {
            return world.coverage.add(.packetsLost)
        }
        let isSlow = random.chance(permille: 20)
        world.schedule(
            action, after: random.within(isSlow ? 1_000_000...300_000_000 : 50_000...2_000_000))
    }

    private mutating func makeTrouble() throws(Finding) {
        switch random.below(4) {
        case 0:
            world.coverage.add(.pauses)
            pausedUntil = world.now + random.within(20_000_000...900_000_000)
        case 1:
            cutUntil = world.now + random.within(20_000_000...900_000_000)
        default:
            world.coverage.add(.kills)
            try restart()
        }
        world.schedule(.trouble, after: random.within(300_000_000...1_500_000_000))
    }

    /// The node's process ends wherever it is, and the next one begins at once; programs go on
    /// reading what the former has left.
    private mutating func restart() throws(Finding) {
        (pausedUntil, postponed) = (0, [])
        let (former, life) = (memory, memory.life + 1)
        let pages = has(.nearMemoryIsReused) ? former.pages : pool.next()
        memory = NearMemory(life: life, in: pages, &random)
        memories = [former, memory]
        stations[NearStation.near] = NearStation(NearStation.near, life: life, at: nodeClock)
        try install(table, on: NearStation.near)
        world.schedule(.nodesTurn(life: life), after: random.within(1...20_000_000))
    }

    // MARK: Programs

    private mutating func programActs(_ number: Int) throws(Finding) {
        let program = programs[number]
        if program.hasEnded {
            try judge(program)
            // Some are late to notice that their node is another one.
            let isGone = !memories.contains { $0 === program.memory }
            if isGone || program.memory !== memory && random.chance(permille: 20) {
                program.map(memory)
            }
            let key = random.below(Self.keyCount)
            try program.begin(key, Self.name(key), floor: done[key])
            return world.schedule(.program(number), after: random.within(1_000...4_000_000))
        }
        let loads = random.chance(permille: 600) ? 1_000 : Int32(random.within(1...40))
        program.goOn(loads, at: nodeClock)
        let standsStill = !program.hasEnded && random.chance(permille: 100)
        world.schedule(
            .program(number),
            after: random.within(standsStill ? 1_000_000...600_000_000 : 1...50_000))
    }

    /// A read returns the last write that was done when it began, or a later one.
    private mutating func judge(_ program: NearProgram) throws(Finding) {
        guard let value = program.value else { return world.coverage.add(.misses) }
        world.coverage.add(.copyReads)
        let text = String(decoding: value, as: UTF8.self)
        let number = text.split(separator: ";").first?.split(separator: ":").last.flatMap {
            Int($0)
        }
        guard let number, value == Self.value(program.key, number) else {
            throw Finding("a read is whole", "key-\(program.key) is \(text)")
        }
        guard number >= program.floor else {
            throw Finding(
                "no program reads an old value",
                "key-\(program.key) is \(number), write \(program.floor) was done before")
        }
    }
}
