// Many near nodes in front of three owners, on a network without faults. All run the production
// router, so the counts of messages and the waits of writes are those of the real protocol.

import Coherence
import Glibc
import Placement
import Primitives
import Routing

/// One workload on a fleet of near nodes.
struct NearFleet {
    /// The choice of keys and machines for writes; reads follow Zipf 0.99.
    enum Writes: String {
        case sameKeys = "the keys that are read"
        case otherKeys = "other keys"
        /// Like `sameKeys`, but 95% of a key's operations come from one machine.
        case sessions = "sessions"
    }

    /// The counts of the second half of a run.
    struct Result {
        var reads = 0, localReads = 0, writes = 0, messages = 0, invalidations = 0
        /// The nanoseconds that each deferred write waited at its owner.
        var waits: [Int64] = []

        var localShare: Double { Double(localReads) / Double(max(1, reads)) }
        var messagesPerOperation: Double { Double(messages) / Double(max(1, reads + writes)) }
    }

    private enum Action {
        case operate, tick
        case frame(NearFrame, from: Int, to: Int, isAnswer: Bool)
    }

    private static let owners = 3
    static let keyCount = 2_000
    /// The operations per second on each machine.
    static let rate: Int64 = 2_000
    /// The one-way delay of a message; one in a hundred finds its receiver busy for `stall`.
    static let (delay, stall): (ClosedRange<Int64>, Int64) = (50_000...250_000, 2_000_000)

    private let writes: Writes
    private let writePermille: Int
    private var stations: [NearStation] = []
    private var world: World<Action>
    private var random: SeededGenerator
    private let keys = (0..<2 * keyCount).map { Array("key-\($0)".utf8) }
    private let reads: [WireCommand]
    /// The cumulative Zipf weights of the keys.
    private var weights: [Double] = []
    /// The value of each key's last executed write.
    private var values: [[UInt8]]
    /// Each owner's deferred writes, by ticket.
    private var deferred: [[UInt64: (text: [UInt8], since: Int64)]]
    /// The arrival time of the last frame between each pair of stations.
    private var arrivals: [Int64]
    private var result = Result()

    /// Runs `operations` on each of `machines` near nodes, and checks every read from a copy.
    static func run(
        machines: Int, operations: Int, _ writes: Writes, permille: Int, seed: UInt64
    ) throws(Finding) -> Result {
        var fleet = try NearFleet(machines: machines, writes, permille: permille, seed: seed)
        let half = Int64(operations) * 1_000_000_000 / rate / 2
        try fleet.run(until: half)
        fleet.result = Result()
        try fleet.run(until: 2 * half)
        return fleet.result
    }

    private init(machines: Int, _ writes: Writes, permille: Int, seed: UInt64) throws(Finding) {
        let count = Self.owners + machines
        (self.writes, writePermille) = (writes, permille)
        world = World(machines: 1, seed: seed, isTraced: false)
        random = SeededGenerator(seed: seed, purpose: 41)
        reads = keys.map { WireCommand(text: Array("get ".utf8) + $0 + [13, 10]) }
        values = Array(repeating: [48], count: keys.count)
        deferred = Array(repeating: [:], count: Self.owners)
        arrivals = Array(repeating: 0, count: count * count)
        for rank in 1...Self.keyCount {
            weights.append((weights.last ?? 0) + pow(Double(rank), -0.99))
        }
        let members = (0..<count).map { NearStation.member($0, isOwner: $0 < Self.owners) }
        for index in 0..<count {
            // Like a guest, a near node links only to the owners, so its table has no other one.
            let known = members.filter {
                index < Self.owners || $0.weight > 0 || $0.id == NearStation.id(index)
            }
            let table = try NearWorld.placing {
                try Topology(founding: known, ring: RingSettings())
            }
            let region =
                index < Self.owners
                ? nil : NearMemory(bootID: 1, in: NearMemory.Pages(isCleared: false), &random)
            let station = NearStation(index, bootID: 1, region: region, at: now.instant)
            try NearWorld.placing { try station.install(table, at: now) }
            stations.append(station)
        }
        for key in keys {
            guard let owner = stations.first(where: { $0.owns(key) }) else { continue }
            _ = owner.execute(Self.set(key, [48]), key: key)
        }
        world.schedule(.tick, after: 1)
        world.schedule(.operate, after: 1_000_000)
    }

    private var now: ClockReading {
        ClockReading(
            instant: Instant(nanoseconds: 10_000_000_000 + world.now), unixSeconds: 1_800_000_000)
    }

    private static func set(_ key: [UInt8], _ value: [UInt8]) -> [UInt8] {
        Array("set ".utf8) + key + Array(" 0 0 \(value.count)\r\n".utf8) + value + [13, 10]
    }

    private mutating func run(until end: Int64) throws(Finding) {
        while world.now < end, let action = world.next() {
            switch action {
            case .operate:
                try operate()
                let machines = Int64(stations.count - Self.owners)
                world.schedule(.operate, after: 1_000_000_000 / Self.rate / machines)
            case .tick:
                for index in stations.indices {
                    stations[index].beginTurn(at: now)
                    finishTurn(of: index)
                }
                world.schedule(.tick, after: 10_000_000)
            case .frame(let frame, let sender, let receiver, isAnswer: true):
                try stations[receiver].receive(frame, from: sender, at: now)
                finishTurn(of: receiver)
            case .frame(let frame, let sender, let receiver, isAnswer: false):
                try serve(frame, from: sender, at: receiver)
            }
        }
    }

    // MARK: Operations

    private mutating func drawKey() -> Int {
        let point = Double(random.next() >> 11) * 0x1p-53 * (weights.last ?? 0)
        var (low, high) = (0, weights.count - 1)
        while low < high {
            let middle = (low + high) / 2
            if weights[middle] < point { low = middle + 1 } else { high = middle }
        }
        return low
    }

    private mutating func operate() throws(Finding) {
        let (key, machines) = (drawKey(), stations.count - Self.owners)
        let isAtHome = writes == .sessions && random.chance(permille: 950)
        let index = Self.owners + (isAtHome ? key % machines : random.below(machines))
        stations[index].beginTurn(at: now)
        if random.chance(permille: writePermille) {
            result.writes += 1
            let name = keys[writes == .otherKeys ? Self.keyCount + key : key]
            let text = Self.set(name, Array("\(world.now)".utf8))
            _ = stations[index].submit(WireCommand(text: text), key: name)
        } else if let reply = stations[index].submit(reads[key], key: keys[key]) {
            (result.reads, result.localReads) = (result.reads + 1, result.localReads + 1)
            guard reply.split(separator: 10).last?.dropLast() == values[key][...] else {
                throw Finding(
                    "no program reads an old value", String(decoding: reply, as: UTF8.self))
            }
            return
        } else {
            result.reads += 1
        }
        finishTurn(of: index)
    }

    private mutating func serve(_ frame: NearFrame, from sender: Int, at index: Int) throws(Finding)
    {
        stations[index].beginTurn(at: now)
        let (answers, execution) = try stations[index].serve(frame, of: sender)
        if index >= Self.owners, case .invalidation? = frame.body { result.invalidations += 1 }
        if case .deferred(let ticket)? = execution {
            deferred[index][ticket] = (frame.text, world.now)
        } else if execution?.hasRun == true, frame.header.kind == .request {
            noteWrite(frame.text)
        }
        for answer in answers { send(answer, from: index, to: sender, isAnswer: true) }
        finishTurn(of: index)
    }

    private mutating func noteWrite(_ text: [UInt8]) {
        let words = text.split { $0 <= 32 }
        guard words.count == 6,
            let key = Int(String(decoding: words[1].dropFirst(4), as: UTF8.self))
        else { return }
        values[key] = Array(words[5])
    }

    // MARK: Frames

    private mutating func finishTurn(of index: Int) {
        for (receiver, isAnswer, frame) in stations[index].finishTurn() {
            send(frame, from: index, to: receiver, isAnswer: isAnswer)
        }
        for execution in exchange(&stations[index].host.executions, with: []) {
            guard let write = deferred[index].removeValue(forKey: execution.ticket) else {
                continue
            }
            result.waits.append(world.now - write.since)
            noteWrite(write.text)
        }
    }

    private mutating func send(
        _ frame: NearFrame, from sender: Int, to receiver: Int, isAnswer: Bool
    ) {
        result.messages += 1
        let delay = random.within(Self.delay) + (random.chance(permille: 10) ? Self.stall : 0)
        let pair = sender * stations.count + receiver
        arrivals[pair] = max(arrivals[pair] + 1, world.now + delay)
        world.schedule(
            .frame(frame, from: sender, to: receiver, isAnswer: isAnswer),
            after: arrivals[pair] - world.now)
    }
}
