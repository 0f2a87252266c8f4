// Hand-offs in the table: each step, its preconditions, and the effect of other changes.
import Primitives
import Testing

@testable import Placement

@Suite struct HandOffTests {
    static let (a, b, c) = (id("a"), id("b"), id("c"))
    static let arc = Arc.positions(after: 1 << 60, through: 1 << 62)
    /// Its last position, one within, and those around it.
    static let (last, within): (ArcMark, ArcMark) = (.position(1 << 62), .position(1 << 61))
    static let (before, behind): (ArcMark, ArcMark) = (.position(1 << 60), .position(1 << 62 + 1))

    /// Three members; `a` owns everything, as it did alone.
    static func joined() throws -> Topology {
        let alone = try Topology(founding: members(["a"]))
        let list = members(["a", "b", "c"])
        return try alone.changing(
            members: list, overrides: OverridePlan(alone, members: list).overrides)
    }

    static func begun() throws -> Topology {
        try #require(try joined().beginningHandOff(of: [arc], from: a, to: b))
    }

    private func owner(_ mark: ArcMark, _ topology: Topology) throws -> String {
        let layout = topology.layout
        return topology.members[layout.owners[layout.index(covering: mark)]].name
    }

    private func record(_ mark: ArcMark, _ topology: Topology) -> ArcRecord {
        topology.records[topology.records.index(covering: mark)]
    }

    @Test func membersThatJoinGetNothingAtOnce() throws {
        let table = try Self.joined().table
        #expect(areClose(table.shares.map(\.share), [1, 0, 0]))
        #expect(table.topology.records.count == 1, "nothing was lost")
    }

    /// Stored logs have tables without backup roles, in which a moving arc has no backup.
    @Test func withoutRolesACancelledHandOffGivesItsArcsANewEpoch() throws {
        let backedUp = try #require(try Self.joined().backingUp(adding: [[1]], removing: []))
        let begun = try #require(
            try backedUp.beginningHandOff(of: [Self.arc], from: Self.a, to: Self.b))
        let cancelled = try #require(try begun.abortingHandOff(begun.epoch))
            .reviewingBackups(after: begun)
        #expect(record(Self.within, cancelled).epoch == cancelled.epoch)
        #expect(record(Self.behind, cancelled).epoch == 1)
    }

    @Test func aHandOffMovesItsArcsAndWhatIsInThem() throws {
        let begun = try Self.begun()
        #expect(begun.epoch == 3 && begun.handOffs.map(\.id) == [3])
        #expect(try owner(Self.within, begun) == "a")
        let switched = try #require(try begun.switchingHandOff(3))
        #expect(switched.handOffs.map(\.phase) == [.switched])
        for (mark, name) in [(Self.last, "b"), (Self.within, "b"), (Self.before, "a")] {
            #expect(try owner(mark, switched) == name)
        }
        #expect(try owner(Self.behind, switched) == "a")
        #expect(record(Self.within, switched).epoch == 4)
        #expect(record(Self.within, switched).minVersion == Version(epoch: 1, counter: 0))
        #expect(record(Self.behind, switched).epoch == 1)
        #expect(switched.ownershipEpoch(of: switched.handOffs[0]) == 4)
        #expect(switched.losers(to: switched) == [] && begun.losers(to: switched) == [Self.a])
        let ended = try #require(try switched.endingHandOff(3))
        #expect(ended.handOffs.isEmpty && ended.records == switched.records)
        #expect(try owner(Self.within, ended) == "b")
    }

    @Test func eachStepIsMadeOnce() throws {
        let begun = try Self.begun()
        #expect(try begun.endingHandOff(3) == nil, "the source still owns the arcs")
        #expect(try begun.startingEmpty(3) == nil)
        #expect(try begun.switchingHandOff(2) == nil)
        let switched = try #require(try begun.switchingHandOff(3))
        #expect(try switched.switchingHandOff(3) == nil)
        #expect(try switched.abortingHandOff(3) == nil, "it has been given away")
        let ended = try #require(try switched.endingHandOff(3))
        #expect(try ended.endingHandOff(3) == nil)
        let aborted = try #require(try begun.abortingHandOff(3))
        #expect(aborted.handOffs.isEmpty && aborted.records == begun.records)
        #expect(try aborted.switchingHandOff(3) == nil)
    }

    @Test func aTargetWithoutTheLastChangesBeginsWithNothing() throws {
        let switched = try #require(try Self.begun().switchingHandOff(3))
        let cold = try #require(try switched.startingEmpty(3))
        #expect(cold.handOffs.isEmpty)
        #expect(record(Self.within, cold).minVersion == Version(epoch: 5, counter: 0))
        #expect(record(Self.last, cold).epoch == 5 && record(Self.behind, cold).epoch == 1)
        #expect(record(Self.before, cold).minVersion == Version(epoch: 1, counter: 0))
        #expect(switched.losers(to: cold) == [])
    }

    @Test func whatCannotBeHandedOverIsRefused() throws {
        let begun = try Self.begun()
        let free = Arc.positions(after: 1 << 62, through: 1 << 63)
        let inside = Arc.positions(after: 1 << 61, through: 1 << 61 + 5)
        let around = Arc.positions(after: 1 << 59, through: 1 << 63)
        let refused: [([Arc], NodeID, NodeID)] = [
            ([free], Self.a, Self.b), ([inside], Self.a, Self.c), ([around], Self.a, Self.c),
            ([free], Self.b, Self.c), ([free], Self.a, Self.a), ([free], Self.a, id("d")),
            ([free], id("d"), Self.c), ([], Self.a, Self.c),
        ]
        for (arcs, source, target) in refused {
            #expect(try begun.beginningHandOff(of: arcs, from: source, to: target) == nil)
        }
        let second = try #require(
            try begun.beginningHandOff(of: [free], from: Self.a, to: Self.c))
        #expect(second.handOffs.map(\.id) == [3, 4])
        // An owner can't hand off arcs that it has not received yet.
        let switched = try #require(try begun.switchingHandOff(3))
        #expect(try switched.beginningHandOff(of: [inside], from: Self.b, to: Self.c) == nil)
        #expect(throws: PlacementError.self) {
            try begun.beginningHandOff(of: [.keys(from: [], to: nil)], from: Self.a, to: Self.c)
        }
    }

    /// In each phase, a hand-off ends if certain members end or restart.
    @Test func otherChangesEndWhatTheyMakeImpossible() throws {
        let begun = try Self.begun()
        let switched = try #require(try begun.switchingHandOff(3))
        func left(_ topology: Topology, _ list: [Member]) throws -> Int {
            try topology.changing(members: list).handOffs.count
        }
        let list = members(["a", "b", "c"])
        for name in ["a", "b", "c"] {
            let rest = list.filter { $0.name != name }
            let reborn = rest + [member(name, bootID: 2)]
            let isNeeded = name != "c"
            #expect(try left(begun, rest) == (isNeeded ? 0 : 1))
            #expect(try left(begun, reborn) == (isNeeded ? 0 : 1))
            #expect(try left(switched, rest) == (name == "b" ? 0 : 1))
            #expect(try left(switched, reborn) == (name == "b" ? 0 : 1))
        }
        let more = list + members(["d"])
        let kept = try begun.changing(
            members: more, overrides: OverridePlan(begun, members: more).overrides)
        #expect(kept.handOffs == begun.handOffs)
        #expect(try begun.flushed().handOffs == begun.handOffs)
        #expect(try begun.inNextEpoch().handOffs == begun.handOffs)
        #expect(try begun.changing(overrides: []).handOffs.isEmpty, "a does not own all of it")
        // The arcs of a target that is gone are lost, as after any death.
        let lost = try switched.changing(members: members(["a", "c"]))
        #expect(record(Self.within, lost).minVersion == Version(epoch: 5, counter: 0))
    }

    @Test func aTargetBeginsColdWhenAChangeTakesPartOfItsArcs() throws {
        let switched = try #require(try Self.begun().switchingHandOff(3))
        let part = Arc.positions(after: 1 << 61, through: 1 << 62)
        var plan = try OverridePlan(switched, cuts: part.marks)
        plan.give([part], to: Self.c)
        let next = try switched.changing(overrides: plan.overrides)
        #expect(next.handOffs.isEmpty)
        #expect(try owner(Self.within, next) == "b" && owner(Self.last, next) == "c")
        #expect(record(Self.within, next).minVersion == Version(epoch: 5, counter: 0))
        for mark in [Self.before, Self.behind] {
            #expect(record(mark, next).minVersion == record(mark, switched).minVersion)
        }
    }

    @Test func tablesTellOfHandOffsAndRefuseNonsense() throws {
        let begun = try Self.begun()
        let switched = try #require(try begun.switchingHandOff(3))
        for topology in [begun, switched] {
            #expect(try Topology(protobuf: topology.protobuf) == topology)
        }
        let good = begun.handOffs[0]
        func error(_ change: (inout HandOff) -> Void) -> PlacementError? {
            var bad = good
            change(&bad)
            do throws(PlacementError) {
                _ = try begun.inNextEpoch(handOffs: [bad])
                return nil
            } catch { return error }
        }
        #expect(error { _ in } == nil)
        #expect(
            error {
                $0.phase = .switched; $0.sourceBootID = 9
            } == nil, "it may be gone")
        let wrong: [(inout HandOff) -> Void] = [
            { $0.id = 5 }, { $0.id = 0 }, { $0.arcs = [] }, { $0.target = $0.source },
            { $0.arcs = [.keys(from: [], to: nil)] }, { $0.sourceBootID = 9 },
            { $0.targetBootID = 9 },
            { $0.arcs = Array(repeating: Self.arc, count: HandOff.arcLimit + 1) },
        ]
        for change in wrong { #expect(error(change) != nil) }
        #expect(throws: PlacementError.invalidHandOff(id: 3)) {
            try begun.inNextEpoch(handOffs: [good, good])
        }
    }

    @Test func arcsOverlapWhereTheyShareAPosition() {
        func arc(_ before: UInt64, _ last: UInt64) -> Arc {
            .positions(after: before, through: last)
        }
        func keys(_ first: UInt8, _ end: UInt8?) -> Arc {
            .keys(from: [first], to: end.map { [$0] })
        }
        let cases: [(Arc, Arc, Bool)] = [
            (arc(10, 20), arc(20, 30), false), (arc(10, 20), arc(19, 30), true),
            (arc(10, 20), arc(12, 14), true), (arc(.max - 5, 5), arc(4, 9), true),
            (arc(.max - 5, 5), arc(5, .max - 5), false), (arc(7, 7), arc(100, 101), true),
            (keys(1, 3), keys(3, nil), false), (keys(1, 3), keys(2, nil), true),
            (keys(1, nil), keys(200, 201), true),
        ]
        for (one, other, isShared) in cases {
            #expect(one.overlaps(other) == isShared && other.overlaps(one) == isShared)
        }
    }
}
