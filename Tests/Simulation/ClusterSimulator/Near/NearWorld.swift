// Simulates two owners, a near node that holds copies of their keys, and local programs that read
// its shared memory through near.h and may pause between any two loads.
//
// All three nodes run the production router, and `RegionMirror` writes the shared memory. The
// network between the nodes loses, delays and reorders messages, as if each had a link of its own.

import Coherence
import DataPlane
import Placement
import Primitives
import Routing

/// A write to a key; its number determines the value, and a deletion has none.
struct NearWrite {
    var number: Int?
    var key: Int

    /// Parses a `set` or a `delete`; returns nil for a read.
    init?(_ text: [UInt8]) {
        let words = text.split { " :;\r\n".utf8.contains($0) }.map {
            String(decoding: $0, as: UTF8.self)
        }
        guard words.count > 1, words[0] != "get", let key = Int(words[1].dropFirst(4)) else {
            return nil
        }
        (self.key, number) = (key, words.count > 6 ? Int(words[6]) : nil)
    }
}

/// A message over a link between two stations, or the answer to it.
struct NearMessage {
    /// The requesting station, its boot ID, and the receiving station.
    let asker: Int
    let bootID: UInt64
    let asked: Int
    var frame: NearFrame
}

/// The world of one episode.
struct NearWorld {
    enum Action {
        /// A request reaches a station's current process.
        case question(NearMessage)
        /// An answer reaches the process that sent the request.
        case answer(NearMessage)
        case ownersTurn
        case nodesTurn(bootID: UInt64)
        case write
        case program(Int)
        case trouble
    }

    static let keyCount = 4
    static let programCount = 4

    let options: SimulationOptions
    var world: World<Action>
    /// The owners' clocks, and that of the near node's machine.
    let clocks: [NodeClock]
    /// Both owners, and the process of the near node.
    var stations: [NearStation] = []
    /// The current process's region, and all regions that programs may still read.
    var memory: NearMemory
    var memories: [NearMemory]
    let pool: NearMemory.Pool
    var programs: [NearProgram] = []
    /// The region updates that a planted bug delays.
    var postponed: [() -> Void] = []
    /// The owner of the keys, and its table.
    var owner = 0
    var table: Topology
    /// The table under which the other owner is about to take over, and the items it receives.
    var nextTable: Topology?
    var items: [String?] = []
    /// Each owner's writes that wait for invalidation, by ticket.
    var waiting: [[UInt64: NearWrite]] = [[:], [:]]
    /// The number of writes that have begun, and the position of each in the order of execution.
    var writes = 0
    var positions: [Int: Int] = [:]
    /// The position of each key's last write, and of the last one after which it was absent.
    var done = Array(repeating: 0, count: keyCount)
    var absent = Array(repeating: 0, count: keyCount)
    /// The number of keys that are announced as hot.
    let hotKeys: Int
    /// The end of the near node's pause, and the end of its partition from the owners.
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
        hotKeys = random.below(Self.keyCount)
        world = World(machines: 3, seed: seed, isTraced: options.isTraced)
        var clocks: [NodeClock] = []
        for _ in 0..<3 { clocks.append(Machine.anyClock(at: 0, &random)) }
        self.clocks = clocks
        let memory = NearMemory(bootID: 1, in: pool.next(), &random)
        memories = [memory]
        self.memory = memory
        for index in 0...NearStation.near {
            let (region, now) = (index == NearStation.near ? memory : nil, clock(index).instant)
            stations.append(NearStation(index, bootID: 1, region: region, at: now))
            // The directory has room for three or four keys, so that their entries collide.
            let bytes = random.chance(permille: 400) ? 96 : 144
            stations[index].shard.shard.rounds = InvalidationRounds(
                near: NearHolders(byteLimit: bytes, secret: random.next()))
            try install(table, on: index)
        }
        for number in 0..<Self.programCount {
            let program = NearProgram(
                memory, cachesTime: options.bug == .nearTimeIsCached, sharesCPU: number == 0)
            program.map(memory)
            programs.append(program)
            world.schedule(.program(number), after: 50_000_000)
        }
        for action in [Action.ownersTurn, .nodesTurn(bootID: 1), .write] {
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

    /// Returns a write's value, which varies in length and identifies the write in every part.
    static func value(_ key: Int, _ number: Int) -> [UInt8] {
        let word = "\(key):\(number);"
        return Array(String(repeating: word, count: 1 + number % 9).utf8)
    }

    /// Runs the simulation until true time `end`.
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
            guard message.bootID == stations[message.asker].bootID,
                message.asker != NearStation.near || !postpone(action)
            else { return }
            try take(answer: message)
        case .ownersTurn: try ownersTurn()
        case .nodesTurn(let bootID):
            guard bootID == memory.bootID, !postpone(action) else { return }
            try nodesTurn()
        case .write:
            try write()
            world.schedule(.write, after: random.within(1_000_000...40_000_000))
        case .program(let number): try programActs(number)
        case .trouble: try makeTrouble()
        }
    }

    /// Reschedules an action if the near node is paused; returns true if so.
    private mutating func postpone(_ action: Action) -> Bool {
        guard pausedUntil > world.now else { return false }
        world.schedule(action, after: pausedUntil - world.now + 1)
        return true
    }

    /// Sends a message, which may be lost or delayed.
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

    /// Kills the near node's process and starts the next one immediately, while programs keep
    /// reading the previous region.
    private mutating func restart() throws(Finding) {
        (pausedUntil, postponed) = (0, [])
        let (former, bootID) = (memory, memory.bootID + 1)
        let pages = has(.nearMemoryIsReused) ? former.pages : pool.next()
        memory = NearMemory(bootID: bootID, in: pages, &random)
        memories = [former, memory]
        stations[NearStation.near] = NearStation(
            NearStation.near, bootID: bootID, region: memory, at: nodeClock)
        try install(table, on: NearStation.near)
        world.schedule(.nodesTurn(bootID: bootID), after: random.within(1...20_000_000))
    }

    // MARK: Programs

    private mutating func programActs(_ number: Int) throws(Finding) {
        let program = programs[number]
        if program.hasEnded {
            try judge(program)
            // Some programs are slow to notice that the node has restarted.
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

    /// Checks that a read returned the last write completed before it began, or a later one.
    private mutating func judge(_ program: NearProgram) throws(Finding) {
        if program.knowsMiss {
            world.coverage.add(.knownMisses)
            guard absent[program.key] < program.floor else { return }
            throw Finding(
                "no program misses a key that was written",
                "key-\(program.key) is absent, write \(program.floor) was done before")
        }
        guard let value = program.value else { return world.coverage.add(.misses) }
        world.coverage.add(.copyReads)
        let text = String(decoding: value, as: UTF8.self)
        let number = text.split(separator: ";").first?.split(separator: ":").last.flatMap {
            Int($0)
        }
        guard let number, value == Self.value(program.key, number) else {
            throw Finding("a read is whole", "key-\(program.key) is \(text)")
        }
        guard let position = positions[number], position >= program.floor else {
            throw Finding(
                "no program reads an old value",
                "key-\(program.key) is of write \(positions[number] ?? 0), write \(program.floor)"
                    + " was done before")
        }
    }
}
