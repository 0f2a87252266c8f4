// Hand-off plans, executed in order: they must terminate, and move only a limited amount.
import Placement
import Primitives
import Raft
import Testing

@testable import ControlPlane

/// A cluster whose hand-offs take no time, and what they have moved.
private struct Mover {
    var topology: Topology
    var operatorOverrides = OperatorOverrides()
    private(set) var moved = 0.0
    private(set) var count = 0
    /// The hand-offs so far: source, target and arcs.
    private(set) var ways: [(from: NodeID, to: NodeID, arcs: [Arc])] = []

    /// The maximum share of the ring that a hand-off moves.
    private static let part = 0.2

    init(_ topology: Topology) { self.topology = topology }

    init(_ count: Int, set: UInt64 = 0) throws {
        let names = (0..<count).map { member("set\(set)-n\($0)") }
        self.init(try Topology(founding: names))
        try settle()
        (moved, self.count, ways) = (0, 0, [])
    }

    /// Makes hand-offs until nothing is left to move; up to `limit`.
    mutating func settle(limit: Int = 1_000) throws {
        for _ in 0..<limit {
            guard
                case .beginHandOff(let arcs, let from, let to, _)? =
                    Rebalancing(topology, operatorOverrides).next(part: Self.part, { _ in true })
            else {
                #expect(Rebalancing(topology, operatorOverrides).isDone)
                return
            }
            let share = arcs.reduce(0) { $0 + $1.share }
            #expect(share <= Self.part + 1e-9 || topology.previousOwners.contains { $0.id == to })
            let begun = try #require(try topology.beginningHandOff(of: arcs, from: from, to: to))
            let switched = try #require(try begun.switchingHandOff(begun.epoch))
            topology = try #require(try switched.endingHandOff(begun.epoch))
            (moved, count) = (moved + share, count + 1)
            ways.append((from, to, arcs))
        }
        Issue.record("\(limit) hand-offs, and still there is something to move")
    }

    /// Changes the membership without moving any arcs.
    mutating func change(_ members: [Member]) throws {
        let plan = try OverridePlan(topology, members: members)
        topology = try topology.changing(members: members, overrides: plan.overrides)
    }

    /// For each member its part of the ring over its fair share.
    func loads() throws -> [String: Double] {
        let table = try RoutingTable(topology, for: NodeID(0))
        let weights = Double(topology.members.reduce(0) { $0 + $1.weight })
        var loads: [String: Double] = [:]
        for (member, share) in zip(topology.members, table.shares) {
            loads[member.name] = share.share * weights / Double(max(member.weight, 1))
        }
        return loads
    }
}

@Suite struct RebalancingTests {
    @Test("a newcomer gets its part, from all, and nobody else anything", arguments: UInt64(0)..<4)
    func joining(seed: UInt64) throws {
        let count = Int(seed % 6) + 2
        var mover = try Mover(count, set: seed)
        let newcomer = member("set\(seed)-new")
        try mover.change(mover.topology.members + [newcomer])
        #expect(!mover.topology.owns(newcomer.id), "it has nothing at first")
        try mover.settle()
        let loads = try mover.loads()
        #expect(loads.values.allSatisfy { $0 <= 1.051 && $0 >= 0.949 }, "\(loads)")
        #expect(mover.ways.allSatisfy { $0.to == newcomer.id })
        let least = 0.95 / Double(count + 1)
        #expect(mover.moved <= least * 1.1, "\(mover.moved) of at least \(least)")
    }

    @Test("a drained member loses everything, and little else moves", arguments: UInt64(0)..<4)
    func draining(seed: UInt64) throws {
        let count = Int(seed % 6) + 3
        var mover = try Mover(count, set: seed)
        let leaver = mover.topology.members[Int(seed) % count]
        let share = try #require(try mover.loads()[leaver.name]) / Double(count)
        mover.operatorOverrides = mover.operatorOverrides.after(
            .drain(.init(leaver.id, bootID: leaver.bootID)))
        try mover.settle()
        #expect(!mover.topology.owns(leaver.id))
        #expect(mover.moved <= share * 1.1, "\(mover.moved) of at least \(share)")
        #expect(mover.ways.allSatisfy { $0.to != leaver.id })
        // Once it has left, there is nothing left to do.
        mover.operatorOverrides = OperatorOverrides()
        try mover.change(mover.topology.members.filter { $0.id != leaver.id })
        #expect(Rebalancing(mover.topology).isDone)
    }

    @Test("a change of weight moves the difference", arguments: [1, 3, 5])
    func weighing(_ weight: Int) throws {
        var mover = try Mover(4, set: 3)
        var members = mover.topology.members
        for index in members.indices { members[index].weight = 2 }
        try mover.change(members)
        #expect(Rebalancing(mover.topology).isDone)
        members[1].weight = weight
        try mover.change(members)
        try mover.settle()
        let loads = try mover.loads()
        #expect(loads.values.allSatisfy { $0 <= 1.051 && $0 >= 0.949 }, "\(loads)")
        let least = abs(Double(weight) / Double(weight + 6) - 0.25)
        #expect(mover.moved <= least * 1.1 + 0.04, "\(mover.moved) of about \(least)")
    }

    @Test func anotherZoneMovesNothing() throws {
        var mover = try Mover(4)
        var members = mover.topology.members
        members[1].zone = "elsewhere"
        try mover.change(members)
        #expect(Rebalancing(mover.topology).isDone)
    }

    @Test func underKetamaEverythingGoesWhereClientsLook() throws {
        let first = (0..<3).map { member("n\($0)") }
        var mover = Mover(try Topology(founding: first, ring: RingSettings(.ketama)))
        #expect(Rebalancing(mover.topology).isDone)
        try mover.change(first + [member("n3")])
        try mover.settle()
        let bare = try Topology(founding: first + [member("n3")], ring: RingSettings(.ketama))
        let (table, other) = (
            try RoutingTable(mover.topology, for: NodeID(0)), try RoutingTable(bare, for: NodeID(0))
        )
        for number in 0..<500 {
            let key = Array("\(number)".utf8)
            let hash = KeyHash(of: key.span.bytes)
            #expect(
                table.route(key.span.bytes, hash).owner == other.route(key.span.bytes, hash).owner)
        }
    }

    @Test func eachMemberGivesOnceAndTakesOnce() throws {
        var mover = try Mover(4)
        try mover.change(mover.topology.members + [member("n8"), member("n9")])
        var busy: [NodeID] = []
        while case .beginHandOff(let arcs, let from, let to, _)? =
            Rebalancing(mover.topology).next(part: 0.05, { _ in true })
        {
            #expect(!busy.contains(from) && !busy.contains(to))
            busy += [from, to]
            mover.topology = try #require(
                try mover.topology.beginningHandOff(of: arcs, from: from, to: to))
        }
        #expect(busy.count == 4)
        #expect(Rebalancing(mover.topology).next(part: 1) { _ in false } == nil)
    }

    @Test("who can't reach a newcomer does not keep the others from giving it their part")
    func aFailureIsFollowedByAnother() throws {
        var mover = try Mover(4)
        try mover.change(mover.topology.members + [member("late")])
        var scheduler = HandOffScheduler()
        var now = Instant(nanoseconds: 0)
        var failed: [HandOff] = []
        for attempt in 1...8 {
            let next = Rebalancing(mover.topology)
                .next(part: 0.1, after: scheduler.lastFailure) { !scheduler.isPaused($0, at: now) }
            guard case .beginHandOff(let arcs, let from, let to, _)? = next else {
                return #expect(Bool(false))
            }
            let begun = try #require(
                try mover.topology.beginningHandOff(of: arcs, from: from, to: to))
            failed.append(try #require(begun.handOffs.first))
            scheduler.noteFailure(of: failed[attempt - 1], at: now, limit: 2_000)
            #expect(scheduler.isPaused(to, at: now) && !scheduler.isPaused(from, at: now))
            now = now.advanced(by: .seconds(2))
            #expect(scheduler.lastFailure(from: from, to: to) == min(attempt, 4))
        }
        let sources = failed.map(\.source)
        #expect(Set(sources.prefix(4)).count == 4 && sources.prefix(4) == sources.suffix(4))
        scheduler.noteSuccess(of: failed[2])
        #expect(scheduler.lastFailure(from: sources[2], to: failed[2].target) == 0)
        #expect(scheduler.lastFailure(from: sources[3], to: failed[3].target) == 3)
    }

    @Test func whileALostMemberIsWaitedForOnlyDrainsGoOn() throws {
        var mover = try Mover(3)
        try mover.change(mover.topology.members + [member("late")])
        #expect(Rebalancing(mover.topology).next(part: 1) { _ in true } != nil)
        #expect(Rebalancing(mover.topology).next(part: 1, drainsOnly: true) { _ in true } == nil)
        let first = try #require(mover.topology.members.last)
        let operatorOverrides = mover.operatorOverrides.after(
            .drain(.init(first.id, bootID: first.bootID)))
        let drained = Rebalancing(mover.topology, operatorOverrides)
        #expect(drained.next(part: 1, drainsOnly: true) { _ in true } != nil)

        var scheduler = HandOffScheduler()
        let now = Instant(nanoseconds: 5)
        func waits(after command: Command) -> Bool {
            scheduler.note(command, patience: .seconds(30), at: now)
            return scheduler.returnEnd == now.advanced(by: .seconds(30))
        }
        #expect(waits(after: .remove(first.id, bootID: 1, .died)))
        #expect(waits(after: .newEpoch), "nothing has come of it yet")
        #expect(!waits(after: .admit(first)))
        #expect(waits(after: .remove(first.id, bootID: 1, .leaseless)))
        #expect(!waits(after: .remove(first.id, bootID: 1, .forgotten)))
        #expect(!waits(after: .remove(first.id, bootID: 1, .left)))
    }

    @Test func handOffsGrowUntilOneFails() throws {
        var mover = try Mover(3)
        let plan = Rebalancing(
            mover.topology,
            mover.operatorOverrides.after(.drain(.init(mover.topology.members[0].id, bootID: 1))))
        guard
            case .beginHandOff(let arcs, let from, let to, _)? =
                plan.next(part: 0.01, { _ in true })
        else { return #expect(Bool(false)) }
        mover.topology = try #require(
            try mover.topology.beginningHandOff(of: arcs, from: from, to: to))
        var scheduler = HandOffScheduler()
        let handOff = try #require(mover.topology.handOffs.first)
        for (fails, part) in [
            (false, 0.2), (false, 0.25), (false, 0.25), (true, 0.125), (true, 0.0625), (true, 0.05),
            (false, 0.1),
        ] {
            if fails {
                scheduler.noteFailure(of: handOff, at: Instant(nanoseconds: 0), limit: 2_000)
            } else {
                scheduler.noteSuccess(of: handOff)
            }
            #expect(scheduler.part == part)
        }
    }

    @Test func aHandOffOfLongKeysFitsIntoAnEntry() throws {
        let splits = (0..<5_000).map { number in
            Array(String(10_000 + number).utf8) + [UInt8](repeating: 0x78, count: 245)
        }
        let founders = (0..<2).map { member("n\($0)") }
        let topology = try Topology(founding: founders, ring: RingSettings(.range, splits: splits))
        let operatorOverrides = OperatorOverrides().after(
            .drain(.init(topology.members[0].id, bootID: 1)))
        let next = Rebalancing(topology, operatorOverrides).next(part: 1, { _ in true })
        let command = try #require(next)
        guard case .beginHandOff(let arcs, _, _, _) = command else { return #expect(Bool(false)) }
        #expect(arcs.count > 500)
        #expect(command.protobuf.count < RaftInstance.Settings().payloadLimitBytes)
    }

    @Test(
        "a member that was lost gets its own arcs back, with one hand-off from each source",
        arguments: [3, 5])
    func returnsOwnArcs(count: Int) throws {
        var mover = try Mover(count)
        let (before, lost) = (
            try RoutingTable(mover.topology, for: NodeID(0)), mover.topology.members[1]
        )
        mover.topology = try mover.topology.losing(lost.id)
        try mover.change(mover.topology.members + [lost])
        try mover.settle()
        let after = try RoutingTable(mover.topology, for: NodeID(0))
        let moved = (0..<5_000).map { Array("key-\($0)".utf8) }.count { key in
            let hash = KeyHash(of: key.span.bytes)
            return before.route(key.span.bytes, hash).owner
                != after.route(key.span.bytes, hash).owner
        }
        #expect(moved == 0 && mover.count == count - 1 && mover.topology.previousOwners.isEmpty)
    }

    @Test func nobodyIsLeftToOwnAnything() throws {
        let mover = try Mover(2)
        var operatorOverrides = OperatorOverrides()
        for member in mover.topology.members {
            operatorOverrides = operatorOverrides.after(
                .drain(.init(member.id, bootID: member.bootID)))
        }
        #expect(Rebalancing(mover.topology, operatorOverrides).isDone)
    }

    @Test("members come and go for long: it always ends, and the table stays small")
    func comingAndGoing() throws {
        var random = SeededGenerator(seed: 7)
        var mover = try Mover(4)
        for round in 0..<6 {
            let members = mover.topology.members
            if members.count < 3 || (members.count < 8 && Bool.random(using: &random)) {
                try mover.change(members + [member("late\(round)")])
            } else {
                let gone = Int.random(in: members.indices, using: &random)
                try mover.change(members.filter { $0.id != members[gone].id })
            }
            try mover.settle()
            let loads = try mover.loads()
            #expect(loads.values.allSatisfy { $0 <= 1.051 && $0 >= 0.949 }, "\(loads)")
        }
        #expect(mover.topology.overrides.count < 2_000, "\(mover.topology.overrides.count)")
    }
}

@Suite struct OperatorOverridesTests {
    private let a = Member.id(ofName: "a")

    @Test func wishesAreKeptAndTakenBack() {
        var operatorOverrides = OperatorOverrides()
        #expect(operatorOverrides.apply(.pause) == nil && operatorOverrides.isPaused)
        #expect(operatorOverrides.apply(.pause) == .outdated)
        #expect(operatorOverrides.apply(.resume) == nil && !operatorOverrides.isPaused)
        #expect(operatorOverrides.apply(.drain(.init(a, bootID: 2))) == nil)
        #expect(
            operatorOverrides.isDraining(a, bootID: 2)
                && !operatorOverrides.isDraining(a, bootID: 3))
        #expect(
            operatorOverrides.apply(.keep(a)) == nil && !operatorOverrides.isDraining(a, bootID: 2))
        #expect(operatorOverrides.apply(.keep(a)) == .outdated)
        #expect(operatorOverrides.apply(.weigh(.init(a, 101))) == .impossible)
        #expect(
            operatorOverrides.apply(.weigh(.init(a, 7))) == nil
                && operatorOverrides.weight(of: a) == 7)
        #expect(
            operatorOverrides.apply(.unweigh(a)) == nil && operatorOverrides.weight(of: a) == nil)
    }

    @Test func thereIsALimit() {
        var operatorOverrides = OperatorOverrides()
        for number in 0..<UInt64(OperatorOverrides.limit) {
            #expect(operatorOverrides.apply(.weigh(.init(NodeID(number), 1))) == nil)
        }
        #expect(operatorOverrides.apply(.weigh(.init(NodeID(.max), 1))) == .impossible)
        #expect(operatorOverrides.apply(.weigh(.init(NodeID(1), 2))) == nil)
    }

    @Test func theStateKeepsThemAcrossSnapshots() throws {
        var state = try CoordinatorState(founding: 5, member("a"), RingSettings())
        let epoch = try #require(state.topology?.epoch)
        for change: OperatorOverrides.Change in [
            .pause, .drain(.init(a, bootID: 1)), .weigh(.init(a, 3)),
        ] {
            #expect(state.apply(.steer(change)) == .changed(epoch: epoch), "it makes no table")
        }
        #expect(try CoordinatorState(snapshot: state.protobuf) == state)
        // A later process of that name is not drained.
        #expect(state.apply(.join(member("a", bootID: 2))) != .unchanged(.outdated))
        #expect(
            state.operatorOverrides.drains.isEmpty && state.operatorOverrides.weight(of: a) == 3)
    }
}
