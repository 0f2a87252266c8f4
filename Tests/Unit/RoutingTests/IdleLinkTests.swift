import Placement
import Primitives
import Testing

@testable import Routing

/// Links without work are not visited.
@Suite struct IdleLinkTests {
    @Test func aTurnVisitsOnlyTheLinksThatHaveWork() throws {
        let bench = try Bench(members: 20)
        bench.turn()
        #expect(bench.router.activeLinks == [])
        let client = bench.connect()
        bench.forward("get k\r\n", of: client, to: 7)
        bench.turn()
        #expect(bench.router.activeLinks == [bench.link(7)])
        bench.answer(7, try #require(bench.requests(7).first).identifier, "END\r\n")
        bench.sendOutput()
        #expect(bench.router.activeLinks == [])
    }

    @Test func anIdleLinkStillComparesClocks() throws {
        let bench = try Bench()
        bench.turn()
        let wait = bench.waitMilliseconds(longest: 60_000)
        #expect((5_000...5_200).contains(wait))
        bench.pass(milliseconds: 4_900)
        #expect(bench.requests(1) == [])
        bench.pass(milliseconds: wait - 4_900)
        #expect(bench.requests(1).map(\.text) == [""] && bench.requests(2).count == 1)
    }

    @Test func onlyMembersLinkToNearMembers() throws {
        let bench = try Bench(members: 2)
        var near = Bench.member(2)
        (near.weight, near.isNear) = (0, true)
        let all = try bench.table.topology.changing(members: (0...1).map(Bench.member) + [near])
        let guests = try RoutingTable(all, for: NodeID(7))
        #expect(guests.linkedMembers == all.members.map { !$0.isNear })
        try bench.install(all)
        #expect(bench.link(1) >= 0 && bench.link(2) >= 0)
        // An owner that is removed must still invalidate the near member's copies.
        try bench.install(all.changing(members: [Bench.member(1), near]))
        #expect(bench.link(1) >= 0 && bench.link(2) >= 0)
    }
}
