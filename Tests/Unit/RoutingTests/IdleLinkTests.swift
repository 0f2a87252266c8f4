import Coherence
import Placement
import Primitives
import Testing

@testable import Routing

/// Links without work are not visited, and near nodes need none between them.
@Suite struct IdleLinkTests {
    /// Returns a bench in which only `m1` owns keys, and the other members are near nodes.
    private func nearBench(members: Int) throws -> Bench {
        let bench = try Bench(members: 2)
        let members = (0..<members).map { number in
            var member = Bench.member(number)
            (member.weight, member.isNear) = number == 1 ? (1, false) : (0, true)
            return member
        }
        try bench.install(bench.table.topology.changing(members: members))
        bench.turn()
        return bench
    }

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

    @Test func aNearNodeLinksOnlyToOwners() throws {
        let bench = try nearBench(members: 5)
        #expect((0..<5).filter { bench.link($0) >= 0 } == [1])
        let owners = try RoutingTable(bench.table.topology, for: Bench.member(1).id)
        #expect(owners.linkedMembers.count { $0 } == 4)
    }

    @Test func aRemovedNodeKeepsItsLinksAndOpensNoneToNearNodes() throws {
        let bench = try nearBench(members: 5)
        let topology = bench.table.topology
        try bench.install(topology.changing(members: Array(topology.members.dropFirst())))
        #expect((1..<5).filter { bench.link($0) >= 0 } == [1])

        let owner = try Bench(members: 2)
        var near = Bench.member(2)
        (near.weight, near.isNear) = (0, true)
        try owner.install(
            owner.table.topology.changing(members: (0...1).map(Bench.member) + [near]))
        try owner.install(owner.table.topology.changing(members: [Bench.member(1), near]))
        #expect(owner.link(1) >= 0 && owner.link(2) >= 0)
    }

    @Test func aMessageToAnotherNearNodeOpensALinkForAMoment() throws {
        let bench = try nearBench(members: 3)
        let other = Bench.member(2).id
        bench.router.broadcast([1])
        let before = bench.router.link(to: other)
        #expect(before == nil)
        bench.router.sendMessage([2], to: other)
        bench.router.sendMessage([3], to: other)
        bench.turn()
        let found = bench.router.link(to: other)
        let link = try #require(found)
        bench.open(link: link)
        let sent = Bench.frames(in: Array(bench.outputs[link].buffer.bytes.unsafeBytes))
        #expect(sent.map(\.payload) == [[2], [3]])
        bench.pass(milliseconds: 4_900)
        #expect(bench.gone == [])
        bench.pass(milliseconds: 200)
        #expect(bench.gone == [link])
    }

    @Test func theMessagesThatWaitForALinkAreLimited() throws {
        let bench = try nearBench(members: 3)
        let other = Bench.member(2).id
        for _ in 0...Forwarder.waitingMessageLimit { bench.router.sendMessage([1], to: other) }
        bench.turn()
        let found = bench.router.link(to: other)
        let link = try #require(found)
        bench.open(link: link)
        let sent = Bench.frames(in: Array(bench.outputs[link].buffer.bytes.unsafeBytes))
        #expect(sent.count == Forwarder.waitingMessageLimit)
    }
}
