// Load-based rebalancing: it evens out the load, stays within its budget, and then stops.
import Placement
import Primitives
import Testing

@testable import ControlPlane

@Suite struct HeatTests {
    /// A load with many warm keys.
    struct Case: CustomTestStringConvertible, Sendable {
        var testDescription: String
        var weights = [1, 1, 1, 1, 1]
        /// Each crowd's share of all operations, the size rank of its arc, and its owner.
        var crowds: [(share: Double, rank: Double, owner: Int?)]
        var seeds: Range<UInt64> = 0..<4
    }

    static let cases = [
        Case(testDescription: "the largest arc", crowds: [(0.5, 1, nil)]),
        Case(testDescription: "an arc of usual size", crowds: [(0.5, 0.6, nil)]),
        Case(testDescription: "two arcs of a node", crowds: [(0.3, 1, 2), (0.2, 0.9, 2)]),
        Case(testDescription: "two arcs of two nodes", crowds: [(0.3, 1, 0), (0.3, 0.9, 3)]),
        Case(
            testDescription: "many arcs of a node",
            crowds: (0..<8).map { (0.05, 1 - Double($0) / 20, 1) }),
        Case(
            testDescription: "the light one of uneven nodes", weights: [1, 2, 4, 2, 1],
            crowds: [(0.4, 1, 0)]),
        Case(
            testDescription: "the heavy one of uneven nodes", weights: [1, 2, 4, 2, 1],
            crowds: [(0.5, 1, 2)]),
        Case(
            testDescription: "one of thirty nodes", weights: Array(repeating: 1, count: 30),
            crowds: [(0.1, 1, nil)], seeds: 0..<1),
    ]

    @Test("warm keys are spread within a minute, and then stay", arguments: cases)
    func warmArcs(_ load: Case) throws {
        for seed in load.seeds {
            var world = try HeatWorld(weights: load.weights, seed: seed)
            for crowd in load.crowds {
                world.crowd(200, share: crowd.share, rank: crowd.rank, owner: crowd.owner)
            }
            #expect(world.ratio() > 1.7)
            try world.run(seconds: 29)
            #expect(world.moves.isEmpty, "it has to last for half a minute")
            try world.run(seconds: 31)
            #expect(world.ratio() <= 1.25, "seed \(seed), after \(world.moves.count) moves")
            try world.run(seconds: 30)
            let count = world.moves.count
            try world.run(seconds: 300)
            #expect(world.moves.count == count, "seed \(seed): no ping-pong")
            #expect(world.ratio() <= 1.25)
            // Share-based rebalancing does not undo any of these moves.
            #expect(world.moves.allSatisfy { $0.reason != .balance })
            checkCalm(world)
        }
    }

    @Test("one that owns as few keys as may be gets others for its busy ones", arguments: 0..<4)
    func exchange(seed: UInt64) throws {
        var world = try HeatWorld(within: Rebalancing.trigger, seed: seed)
        world.crowd(200, share: 0.5, owner: world.poorest)
        try world.run(seconds: 60)
        #expect(world.ratio() <= 1.25, "seed \(seed), after \(world.moves.count) moves")
        #expect(world.moves.contains { $0.reason == .exchange })
        try world.run(seconds: 300)
        #expect(world.ratio() <= 1.25)
        #expect(world.moves.allSatisfy { $0.reason != .balance })
        checkCalm(world)
    }

    @Test("an even load moves nothing", arguments: [[1, 1, 1, 1, 1], [1, 5, 2]])
    func evenLoad(weights: [Int]) throws {
        var world = try HeatWorld(weights: weights, seed: 9)
        try world.run(seconds: 120)
        #expect(world.moves.isEmpty, "at \(world.ratio())")
    }

    @Test func oneKeyIsNotChasedAround() throws {
        // This load would overload any node, so only copies could help.
        var world = try HeatWorld(seed: 3)
        world.crowd(1, share: 0.6)
        try world.run(seconds: 300)
        let hot = world.crowds[0].positions[0]
        #expect(!world.moves.contains { $0.arcs.contains { $0.contains(.position(hot)) } })
        #expect(world.moves.reduce(0) { $0 + $1.share } < 0.1, "\(world.moves.count) moves")
    }

    @Test func aCrowdThatLeavesInTimeMovesNothing() throws {
        var world = try HeatWorld(seed: 4)
        world.crowd(200, share: 0.5)
        let crowds = world.crowds
        for _ in 0..<6 {
            world.crowds = crowds
            try world.run(seconds: 20)
            world.crowds = []
            try world.run(seconds: 10)
        }
        #expect(world.moves.isEmpty)
    }

    /// Crowds that take turns: at first each moves arcs, then all are spread and nothing moves.
    @Test("crowds that come and go do not move arcs to and fro", arguments: [35, 60, 90, 200])
    func oscillation(seconds: Int) throws {
        var world = try HeatWorld(seed: UInt64(seconds))
        for owner in [0, 0, 3] { world.crowd(200, share: 0.5, rank: 0.9, owner: owner) }
        let crowds = world.crowds
        for turn in 0..<(1_200 / seconds) {
            // The last turn of each round has an even load.
            world.crowds = turn % 4 < 3 ? [crowds[turn % 4]] : []
            try world.run(seconds: seconds)
        }
        checkCalm(world)
        for minute in 0..<20 {
            let range = Double(minute * 60)..<Double(minute * 60 + 60)
            let count = world.moves.count { range.contains($0.second) }
            #expect(count <= 12, "minute \(minute)")
        }
        let late = world.moves.count { $0.second > 900 }
        #expect(late <= 2, "\(late) of \(world.moves.count) moves after a quarter of an hour")
    }

    @Test func aNewLeaderRemembersWhatMoved() throws {
        var world = try HeatWorld(seed: 6)
        world.crowd(200, share: 0.5)
        try world.run(seconds: 60)
        #expect(!world.moves.isEmpty)
        // Now all the load shifts to the nodes that gave the arcs away.
        for move in world.moves {
            for arc in move.arcs {
                #expect(!world.balancer.memory.allows(arc, to: move.from))
                #expect(world.balancer.memory.allows(arc, to: NodeID(77)))
            }
        }
    }

    @Test func whatWasCalledOffHasNotMoved() {
        let (arc, giver, taker) = (Arc.positions(after: 1, through: 9), NodeID(1), NodeID(2))
        let (now, part) = (Instant(nanoseconds: 0), Arc.positions(after: 3, through: 5))
        var memory = RecentMoves()
        for epoch in [UInt64(4), 6, 8] {
            let begun = Command.beginHandOff([arc], from: giver, to: taker, .load(percent: 200))
            memory.note(begun, epoch: epoch, at: now)
            #expect(!memory.allows(part, to: giver))
            #expect(memory.allows(part, to: taker))
            memory.note(.abortHandOff(epoch), epoch: epoch + 1, at: now)
            #expect(memory.allows(part, to: giver))
        }
        memory.note(.beginHandOff([arc], from: giver, to: taker), epoch: 10, at: now)
        #expect(memory.allows(part, to: giver), "the keys' own balance does not count")
    }

    @Test func halfAMinuteWithoutLoadBeginsAnew() throws {
        let world = try HeatWorld(seed: 5)
        var (balancer, begun) = (LoadBalancer(), [Int]())
        let mark = try world.longestArc(of: 1).mark
        for second in 0..<130 {
            let now = Instant(nanoseconds: Int64(second) * 1_000_000_000)
            // Uneven for 25 s, nothing to do for 5 s, uneven for 20 s, silence until 90 s.
            let rate: UInt64 = (25..<30).contains(second) ? 1 : 1_000
            for (index, member) in world.topology.members.enumerated()
            where !(50..<90).contains(second) {
                let arc = HeatReport.Arc(mark, operations: rate * 9, largestKey: 0)
                let report = HeatReport(
                    bootID: 1, operations: index == 1 ? rate * 10 : rate,
                    arcs: index == 1 ? [arc] : [])
                balancer.note(report, from: member.id, at: now)
            }
            if balancer.next(world.topology, at: now) != nil { begun.append(second) }
        }
        #expect(begun.first == 120, "\(begun)")
    }

    @Test func aNodeThatSaysNothingLeavesAllAsItIs() throws {
        let world = try HeatWorld(seed: 5)
        var balancer = LoadBalancer()
        for second in 0..<60 {
            let now = Instant(nanoseconds: Int64(second) * 1_000_000_000)
            for (index, member) in world.topology.members.enumerated().dropFirst() {
                let report = HeatReport(bootID: 1, operations: index == 1 ? 9_000 : 900, arcs: [])
                balancer.note(report, from: member.id, at: now)
            }
            #expect(balancer.next(world.topology, at: now) == nil)
        }
    }

    /// Checks the rules that hold for every load.
    private func checkCalm(_ world: HeatWorld) {
        for (index, move) in world.moves.enumerated() {
            let earlier = world.moves[..<index].filter { $0.second > move.second - 600 }
            for arc in move.arcs {
                let before = earlier.filter { $0.arcs.contains { $0.overlaps(arc) } }
                #expect(before.count < RecentMoves.moveLimit, "it moves seldom")
                #expect(!before.contains { $0.from == move.to }, "it does not come back")
            }
        }
    }
}
