// A model of a cluster under load, for tests of load-based rebalancing.
import Placement
import Primitives
import Testing

@testable import ControlPlane

/// A model of requests, nodes that count them, and a leader that moves arcs, first to balance
/// shares and then to balance load.
struct HeatWorld {
    /// One hand-off that was made.
    struct Move {
        var second: Double
        var arcs: [Arc]
        var from: NodeID
        var to: NodeID
        var reason: HandOffReason

        var share: Double { arcs.reduce(0) { $0 + $1.share } }
    }

    /// Keys of one arc that together receive a share of all operations.
    struct Crowd {
        var positions: [UInt64]
        var share: Double
    }

    /// The operations a second of all nodes together.
    static let operations = 20_000.0

    private(set) var topology: Topology
    /// The topology's routing table, cached because it is slow to build.
    private var table: RoutingTable { didSet { counts = nil } }
    /// Keys that all receive the same load.
    private var others: [UInt64] = []
    var crowds: [Crowd] = [] { didSet { counts = nil } }
    /// For each member, its loaded arcs with their total operations and those of the hottest key.
    private var counts: [[(arc: Int, sum: Double, largest: Double)]]?
    var balancer = LoadBalancer()
    var handOffs = HandOffScheduler()
    var random: SeededGenerator
    /// The time since the even load began.
    private(set) var second = 0.0
    private(set) var moves: [Move] = []
    private var running: (id: UInt64, until: Double)?
    /// The duration of a hand-off.
    var handOffSeconds = 0.5

    private var now: Instant { Instant(nanoseconds: Int64((second + 1) * 1e9)) }

    /// Nodes with these weights that own their parts, and an even load.
    ///
    /// Every node's part is between the bounds, and some are at one of them.
    init(
        weights: [Int] = [1, 1, 1, 1, 1], within bounds: LoadBounds = Rebalancing.goal,
        seed: UInt64
    ) throws {
        random = SeededGenerator(seed: seed)
        topology = try Topology(
            founding: weights.enumerated().map {
                member("heat\(seed)-\($0.offset)", weight: $0.element)
            })
        var plan = try OverridePlan(topology)
        plan.balance(bounds)
        topology = try topology.changing(overrides: plan.overrides)
        table = try RoutingTable(topology, for: NodeID(0))
        for _ in 0..<5_000 { others.append(random.next()) }
    }

    /// Lets keys of one arc be asked for.
    ///
    /// - Parameters:
    ///   - count: The number of keys.
    ///   - share: Their part of all operations.
    ///   - rank: The arc's place among all by size: 0 is the smallest, 1 the largest.
    ///   - owner: The arc's owner; nil for any.
    /// - Returns: The arc's owner.
    @discardableResult
    mutating func crowd(
        _ count: Int, share: Double, rank: Double = 1, owner: Int? = nil
    ) -> Int {
        let arcs = (0..<table.arcCount).filter { owner == nil || table.owner(ofArc: $0) == owner }
            .sorted { table.arc($0).share < table.arc($1).share }
        let arc = arcs[Int(rank * Double(arcs.count - 1))]
        guard case .positions(let before, let last) = table.arc(arc) else { return 0 }
        let positions = (0..<count).map { _ in
            before &+ 1 &+ UInt64.random(in: 0..<(last &- before), using: &random)
        }
        crowds.append(Crowd(positions: positions, share: share))
        return table.owner(ofArc: arc)
    }

    /// The longest arc that a member owns.
    func longestArc(of member: Int) throws -> Arc {
        let arcs = (0..<table.arcCount).filter { table.owner(ofArc: $0) == member }.map(table.arc)
        return try #require(arcs.max { $0.share < $1.share })
    }

    /// The member that owns the least for its weight.
    var poorest: Int? {
        table.shares.indices.min { one, other in
            table.shares[one].share / Double(topology.members[one].weight)
                < table.shares[other].share / Double(topology.members[other].weight)
        }
    }

    /// Returns the busiest node's load per unit of weight, divided by the mean.
    mutating func ratio() -> Double {
        let loads = count().map { $0.reduce(0) { $0 + $1.sum } }
        let weights = topology.members.map { Double($0.weight) }
        let mean = loads.reduce(0, +) / weights.reduce(0, +)
        return zip(loads, weights).map { $0 / ($1 * mean) }.max() ?? 0
    }

    private mutating func count() -> [[(arc: Int, sum: Double, largest: Double)]] {
        if let counts { return counts }
        var arcs = [(sum: Double, largest: Double)](repeating: (0, 0), count: table.arcCount)
        let rest = Crowd(positions: others, share: 1 - crowds.reduce(0) { $0 + $1.share })
        for crowd in crowds + [rest] {
            let rate = crowd.share * Self.operations / Double(crowd.positions.count)
            for position in crowd.positions {
                let arc = Int(table.route(at: position).arc)
                arcs[arc] = (arcs[arc].sum + rate, max(arcs[arc].largest, rate))
            }
        }
        var loads = topology.members.map { _ in [(arc: Int, sum: Double, largest: Double)]() }
        for (arc, load) in arcs.enumerated() where load.sum > 0 {
            loads[table.owner(ofArc: arc)].append((arc, load.sum, load.largest))
        }
        loads = loads.map { list in list.sorted { ($0.sum, $0.arc) > ($1.sum, $1.arc) } }
        counts = loads
        return loads
    }

    /// Has every node report its load, with a few percent of noise.
    private mutating func report() {
        for (index, load) in count().enumerated() {
            var (all, listed) = (0.0, [HeatReport.Arc]())
            for (arc, sum, largest) in load {
                let noise = 0.95 + 0.1 * Double.random(in: 0...1, using: &random)
                all += sum * noise
                guard listed.count < HeatReport.arcLimit else { continue }
                listed.append(
                    HeatReport.Arc(
                        table.arc(arc).mark, operations: UInt64(sum * noise),
                        largestKey: UInt64(largest * noise)))
            }
            balancer.note(
                HeatReport(bootID: 1, operations: UInt64(all), arcs: listed),
                from: topology.members[index].id, at: now)
        }
    }

    /// Returns the leader's next command.
    private mutating func next() -> Command? {
        let rebalancing = handOffs.rebalancing(topology, OperatorOverrides())
        guard rebalancing.isDone else { return rebalancing.next(part: 0.1) { _ in true } }
        return balancer.next(topology, at: now)
    }

    mutating func run(seconds: Int) throws {
        for step in 0..<(seconds * 4) {
            second += 0.25
            if step % 8 == 0 { report() }
            if let (id, until) = running {
                guard second >= until else {
                    #expect(balancer.next(topology, at: now) == nil, "one at a time")
                    continue
                }
                topology = try #require(try topology.switchingHandOff(id))
                topology = try #require(try topology.endingHandOff(id))
                table = try RoutingTable(topology, for: NodeID(0))
                running = nil
            }
            guard let command = next(),
                case .beginHandOff(let arcs, let from, let to, let reason) = command
            else { continue }
            topology = try #require(
                try topology.beginningHandOff(of: arcs, from: from, to: to), "it can begin")
            balancer.note(command, epoch: topology.epoch, at: now)
            running = (topology.epoch, second + handOffSeconds)
            moves.append(Move(second: second, arcs: arcs, from: from, to: to, reason: reason))
        }
    }
}
