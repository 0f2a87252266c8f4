// The cost of a plan, in bytes and in time.
import Placement
import Primitives
import Testing

@testable import ControlPlane

@Suite struct RebalancingCostTests {
    /// Returns the holdings of members that each have `bytes` and are to own equal shares.
    private func holdings(
        _ topology: Topology, _ bytes: [UInt64], draining: NodeID? = nil
    ) throws -> [RebalancingCost.Holding] {
        let shares = try RoutingTable(topology, for: NodeID(0)).shares
        let count = Double(topology.members.count - (draining == nil ? 0 : 1))
        return topology.members.indices.map { index in
            let id = topology.members[index].id
            return RebalancingCost.Holding(
                id, share: shares[index].share, fairShare: id == draining ? 0 : 1 / count,
                bytes: bytes[index])
        }
    }

    /// Members that own evenly, and one more that owns nothing.
    private func grown(from count: Int) throws -> Topology {
        var topology = try Topology(founding: (0..<count).map { member("n\($0)") })
        while let transfer = Rebalancing(topology).transfers.first {
            let begun = try #require(
                try topology.beginningHandOff(
                    of: transfer.arcs, from: transfer.from, to: transfer.to))
            let switched = try #require(try begun.switchingHandOff(begun.epoch))
            topology = try #require(try switched.endingHandOff(begun.epoch))
        }
        let members = topology.members + [member("new")]
        let plan = try OverridePlan(topology, members: members)
        return try topology.changing(members: members, overrides: plan.overrides)
    }

    @Test("a newcomer costs its fair share of all bytes", arguments: [2, 3, 7])
    func joining(_ count: Int) throws {
        let topology = try grown(from: count)
        let newcomer = Member.id(ofName: "new")
        let bytes = topology.members.map { $0.id == newcomer ? 0 : UInt64(1 << 30) }
        let plan = Rebalancing(topology)
        let cost = RebalancingCost(plan, try holdings(topology, bytes), HandOffPace())
        #expect(cost.transfers.count == plan.transfers.count && cost.transfers.count >= count)
        #expect(cost.transfers.reduce(0) { $0 + $1.bytes } == cost.total.bytes)
        let fair = Double(count << 30) / Double(count + 1)
        #expect(abs(Double(cost.total.bytes) / fair - 1) < 0.08, "\(cost) of \(fair)")
        #expect(cost.leastBytes <= cost.total.bytes)
        #expect(Double(cost.total.bytes) <= 1.1 * Double(cost.leastBytes), "\(cost)")
        // The new member receives one hand-off at a time.
        let sum = cost.transfers.reduce(0) { $0 + $1.seconds }
        #expect(abs(cost.total.seconds - sum) < 0.001)
    }

    @Test func whoLeavesGivesWhatItHasAndNotWhatOthersHave() throws {
        let topology = try grown(from: 4)
        let leaver = topology.members[1].id
        let bytes = topology.members.map { $0.id == leaver ? UInt64(5 << 20) : 9 << 30 }
        let operatorOverrides = OperatorOverrides().after(
            .drain(.init(leaver, bootID: topology.members[1].bootID)))
        let plan = Rebalancing(topology, operatorOverrides)
        let known = try holdings(topology, bytes, draining: leaver)
        let cost = RebalancingCost(plan, known, HandOffPace())
        var drained: UInt64 = 0
        for (transfer, part) in zip(plan.transfers, cost.transfers) where transfer.isDrain {
            drained += part.bytes
        }
        #expect(drained > 5 << 20 - 16 && drained <= 5 << 20)
    }

    @Test func nothingCostsNothing() throws {
        let topology = try Topology(founding: [member("n0")])
        let cost = RebalancingCost(
            Rebalancing(topology), try holdings(topology, [1 << 30]), HandOffPace())
        #expect(cost.total == .init() && cost.leastBytes == 0 && cost.dip == 0)
        #expect(cost.transfers.isEmpty)
    }

    @Test func timeIsLearntFromWhatHasMoved() {
        var pace = HandOffPace()
        func second(_ number: Int64) -> Instant { Instant(nanoseconds: number * 1_000_000_000) }
        let guess = pace.seconds(moving: 1_000_000_000, share: 0.1)
        #expect(guess > 1 && guess < 60)
        for id in 0..<40 as Range<UInt64> {
            pace.begin(id, bytes: 1e9, at: second(Int64(id) * 100))
            // Every second hand-off is aborted, and so gives no information about durations.
            let isWhole = id % 2 == 0
            pace.change(id, at: second(Int64(id) * 100 + (isWhole ? 18 : 1)))
            pace.end(id, isComplete: isWhole, at: second(Int64(id) * 100 + (isWhole ? 20 : 1)))
        }
        let learnt = pace.seconds(moving: 1_000_000_000, share: 0.1)
        #expect(abs(learnt - 20) < 0.5, "\(learnt)")
        // Moving keys are unserved for two seconds, so at most a tenth of the keys miss then.
        #expect(abs(pace.dip(moving: 0.1) - 0.1) < 0.001 && pace.dip(moving: 0) == 0)
        // Without items, each of the many hand-offs takes as long as its table changes.
        #expect(pace.seconds(moving: 0, share: 1) > 4 * pace.seconds(moving: 0, share: 0.1))
    }

    @Test func membersSayWhatTheyStore() {
        for bytes in [0, 1, 64 << 10, 5 << 30, 1 << 60] {
            let told = RebalancingCost.bytes(ofUnits: RebalancingCost.units(of: bytes))
            #expect(told >= min(UInt64(bytes), 1 << 47) && told < UInt64(bytes) + 1 << 16)
        }
    }
}
