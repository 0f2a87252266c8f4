// The number of hand-offs needed until every member has its share.
import Placement
import Primitives
import Testing

@testable import ControlPlane

@Suite struct RebalancingStepsTests {
    /// Lets hand-offs of a part of the ring follow each other until all is as it should be.
    ///
    /// With `afterFailure`, the most urgent one has failed once.
    private func steps(
        _ topology: inout Topology, _ wishes: OperatorOverrides = OperatorOverrides(),
        part: Double, afterFailure: Bool = false
    ) throws -> Int {
        var failed = afterFailure ? Rebalancing(topology, wishes).transfers.first : nil
        func rank(_ source: NodeID, _ target: NodeID) -> Int {
            source == failed?.from && target == failed?.to ? 1 : 0
        }
        for step in 0..<100 {
            guard
                case .beginHandOff(let arcs, let source, let target, _) = Rebalancing(
                    topology, wishes
                )
                .next(part: part, after: rank, { _ in true })
            else { return step }
            if rank(source, target) > 0 { failed = nil }
            topology = try topology.moving(arcs, from: source, to: target)
        }
        return 100
    }

    @Test func aClusterComesToRestSoon() throws {
        var random = SeededGenerator(seed: 1)
        var longest = 0
        for _ in 0..<25 {
            let count = Int.random(in: 3...6, using: &random)
            let ring = RingSettings(
                .xxh3, virtualNodes: Int.random(in: 2...16, using: &random))
            let members = (0..<count).map {
                member("m\($0)", weight: Int.random(in: 1...2, using: &random))
            }
            var topology = try Topology(founding: [members[0]], ring: ring)
            for next in members.dropFirst() {
                // Members keep the arcs that they own, as when a node joins.
                topology = try topology.changing(
                    members: topology.members + [next],
                    overrides: OverridePlan(topology, members: topology.members + [next]).overrides)
                var moving = topology
                longest = max(longest, try steps(&moving, part: 0.05))
            }
        }
        #expect(longest < 40, "\(longest)")
    }

    @Test func aDrainThatHasFailedOnceDoesNotCrawl() throws {
        var random = SeededGenerator(seed: 2)
        var longest = 0
        for _ in 0..<40 {
            let ring = RingSettings(.xxh3, virtualNodes: Int.random(in: 2...16, using: &random))
            let members = (0..<3).map {
                member("m\($0)", weight: Int.random(in: 1...2, using: &random))
            }
            var topology = try Topology(founding: members, ring: ring)
            // Each drain leaves small arcs behind for the next.
            for drained in members + members {
                let wishes = OperatorOverrides().after(.drain(.init(drained.id, bootID: 1)))
                longest = max(longest, try steps(&topology, wishes, part: 0.25, afterFailure: true))
            }
        }
        #expect(longest < 64, "\(longest)")
    }

    @Test func aSliverIsNotHeldUpByAnotherMemberThatKeepsFailing() throws {
        let (large, small, taker) = (member("large"), member("small"), member("taker"))
        var topology = try Topology(founding: [large, small, taker])
        var wishes = OperatorOverrides().after(.drain(.init(small.id, bootID: 1)))
        // All but a thousandth of the ring leaves the one, then the other is drained, too.
        while case let plan = Rebalancing(topology, wishes),
            case let left = plan.transfers.filter(\.isDrain).reduce(0, { $0 + $1.share }),
            left > 0.002,
            case .beginHandOff(let arcs, let source, let target, _) = plan.next(
                part: left - 0.001, { _ in true })
        {
            topology = try topology.moving(arcs, from: source, to: target)
        }
        wishes = wishes.after(.drain(.init(large.id, bootID: 1)))
        let plan = Rebalancing(topology, wishes)
        try #require(plan.transfers.map(\.from) == [large.id, small.id])
        try #require(plan.transfers[1].share < 0.003)
        let next = plan.next(part: 0.25, after: { source, _ in source == large.id ? 1 : 0 }) { _ in
            true
        }
        guard case .beginHandOff(_, let source, _, _) = next else { return #expect(Bool(false)) }
        #expect(source == small.id)
    }
}

extension Topology {
    /// Returns the topology after a whole hand-off.
    fileprivate func moving(_ arcs: [Arc], from source: NodeID, to target: NodeID) throws
        -> Topology
    {
        let begun = try #require(try beginningHandOff(of: arcs, from: source, to: target))
        let switched = try #require(try begun.switchingHandOff(begun.epoch))
        return try #require(try switched.endingHandOff(begun.epoch))
    }
}
