// Members that are removed while they may still be running, and the nodes that track changes for
// them.
import Primitives
import Testing

@testable import Placement

@Suite struct FormerOwnerTests {
    private static let (a, b, c) = (id("a"), id("b"), id("c"))

    private static func whole() throws -> Topology {
        try Topology(founding: members(["a", "b", "c"]))
    }

    /// Returns the topology in which a member has rejoined with some boot ID and owns nothing.
    private static func back(
        _ name: String, bootID: UInt64 = 1, in topology: Topology
    ) throws -> Topology {
        let list = topology.members + [member(name, bootID: bootID)]
        return try topology.changing(
            members: list, overrides: OverridePlan(topology, members: list).overrides)
    }

    /// Returns the arcs that return to `b` if `a` hands off all of its own.
    private func returning(_ topology: Topology) throws -> [ReturningArcs] {
        let layout = topology.layout
        let own = topology.memberIndex(of: Self.a)
        let arcs = layout.marks.indices.filter { layout.owners[$0] == own }.map { layout.arc($0) }
        let begun = try #require(
            try topology.beginningHandOff(of: arcs, from: Self.a, to: Self.b))
        return begun.returningArcs(of: begun.handOffs[0])
    }

    private func share(_ returning: [ReturningArcs]) -> Double {
        returning.flatMap(\.arcs).reduce(0) { $0 + $1.share }
    }

    @Test func whoComesBackIsToldWhatWasItsOwn() throws {
        let whole = try Self.whole()
        let lost = try whole.losing(Self.b)
        #expect(lost.previousOwners.map(\.epoch) == [2] && lost.previousOwners[0].id == Self.b)
        // Other members now own its arcs and record the changes.
        #expect(lost.inheritance(of: Self.a) == 2 && lost.inheritance(of: Self.c) == 2)
        #expect(lost.inheritance(of: Self.b) == nil && whole.inheritance(of: Self.a) == nil)
        let before = try whole.table
        let returned = try returning(Self.back("b", in: lost))
        #expect(returned.map(\.epoch) == [2])
        #expect(returned[0].minVersion == Version(epoch: 1, counter: 0))
        #expect(returned[0].bound == Version(epoch: 2, counter: 0))
        #expect(share(returned) > 0.1)
        for arc in returned[0].arcs {
            guard case .positions(_, let last) = arc else { continue }
            #expect(before.topology.members[Int(before.route(at: last).owner)].name == "b")
        }
    }

    @Test func nothingReturnsToAnotherProcessOrAfterAFlush() throws {
        let lost = try Self.whole().losing(Self.b)
        let restarted = try Self.back("b", bootID: 2, in: lost)
        #expect(restarted.previousOwners.isEmpty)
        #expect(try returning(restarted).isEmpty)
        let flushed = try lost.flushed()
        #expect(flushed.previousOwners.isEmpty && flushed.inheritance(of: Self.a) == nil)
        // A member that has left in good order has no items either.
        let left = try Self.whole().changing(members: members(["a", "c"]))
        #expect(left.previousOwners.isEmpty)
    }

    @Test func whatFormerReleasesDoNotKnowMakesNoOtherMember() {
        let known = member("b", bootID: 2)
        var told = known
        (told.heirOf, told.protocolVersion, told.isNear) = (1, 10, true)
        #expect(known.isSame(as: told) && told.isSame(as: known))
        told.bootID = 3
        #expect(!known.isSame(as: told))
    }

    @Test func aProcessInheritsTheItemsOfTheOneBefore() throws {
        func heir(_ bootID: UInt64) -> Member {
            var heir = member("b", bootID: 2)
            heir.heirOf = bootID
            return heir
        }
        let whole = try Self.whole()
        let others = whole.members.filter { $0.id != Self.b }
        // The member is back before its failure is detected, so all stored items stay valid.
        let inherited = try whole.changing(members: others + [heir(1)])
        #expect(inherited.records.allSatisfy { $0.minVersion == Version(epoch: 1, counter: 0) })
        #expect(inherited.records.contains { $0.epoch == 2 })
        let cold = try whole.changing(members: others + [heir(7)])
        #expect(cold.records.contains { $0.minVersion == Version(epoch: 2, counter: 0) })
        // The member is back after others took over, so only unchanged items return.
        let lost = try whole.losing(Self.b)
        let list = lost.members + [heir(1)]
        let back = try lost.changing(
            members: list, overrides: OverridePlan(lost, members: list).overrides)
        #expect(try share(returning(back)) > 0.1)
        // It had been given arcs, and lacked the last changes.
        let layout = whole.layout
        let own = whole.memberIndex(of: Self.a)
        let arcs = layout.marks.indices.filter { layout.owners[$0] == own }.map { layout.arc($0) }
        let begun = try #require(
            try whole.beginningHandOff(of: arcs, from: Self.a, to: Self.b))
        let switched = try #require(try begun.switchingHandOff(begun.epoch))
        let late = try switched.changing(members: others + [heir(1)])
        let bounds = Set(late.records.map(\.minVersion.value))
        #expect(bounds.count == 2, "\(bounds)")
    }

    @Test func arcsThatHaveChangedHandsSinceDoNotReturn() throws {
        let lost = try Self.whole().losing(Self.b)
        let layout = lost.layout
        let heir = lost.memberIndex(of: Self.c)
        let arcs = layout.marks.indices.filter { layout.owners[$0] == heir }.map { layout.arc($0) }
        // c gives all it has to a, b's arcs among them: a does not know what c has changed.
        let begun = try #require(try lost.beginningHandOff(of: arcs, from: Self.c, to: Self.a))
        let switched = try #require(try begun.switchingHandOff(begun.epoch))
        let moved = try #require(try switched.endingHandOff(begun.epoch))
        #expect(moved.inheritance(of: Self.c) == nil && moved.inheritance(of: Self.a) == 2)
        let all = try share(returning(Self.back("b", in: lost)))
        #expect(try share(returning(Self.back("b", in: moved))) == all)
    }

    @Test func whatWasStillOnItsWayIsNotRemembered() throws {
        let begun = try HandOffTests.begun()
        let switched = try #require(try begun.switchingHandOff(begun.epoch))
        // b owns one arc, and may lack its last changes.
        #expect(try switched.losing(Self.b).previousOwners.isEmpty)
        let ended = try #require(try switched.endingHandOff(begun.epoch))
        #expect(try ended.losing(Self.b).previousOwners.map(\.holdings.count) == [1])
    }

    @Test func onlyTheLastOnesAreRemembered() throws {
        var topology = try Topology(founding: members(9))
        for number in 0..<8 { topology = try topology.losing(id("node-\(number)")) }
        #expect(topology.previousOwners.count <= PreviousOwner.limit)
        #expect(topology.previousOwners.last?.id == id("node-7"))
    }
}
