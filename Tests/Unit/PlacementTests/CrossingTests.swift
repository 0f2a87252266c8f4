import Primitives
import Testing

@testable import Placement

/// Following the clients: plans, the two ends of a crossing, and the moves between them.
@Suite struct CrossingTests {
    private static let keys = (0..<600).map { Array("\($0 % 3 == 0 ? "a:" : "b:")\($0)".utf8) }
    private static let functions = [
        "crc32-mod-3", "md5-ring", "xxh64-jump-3", "murmur3-rendezvous,name=x,name=y,name=z",
        "oaat-mod-3,prefix=a:,skip=2",
    ]

    /// Returns homes that give the buckets of each rule to three members in turn.
    private static func homes(
        _ function: PositionFunction, _ names: [String] = ["c", "a", "b"]
    ) throws -> ClientHomes {
        try ClientHomes(function, buckets: function.rules.map { _ in names.map(id) })
    }

    /// Returns a cluster of a, b and c that has lost d, so that its records differ.
    private static func afterFailover() throws -> Topology {
        try Topology(founding: members(["a", "b", "c", "d"])).losing(id("d"))
    }

    private static func planned(_ text: String = "crc32-mod-3") throws -> Topology {
        let function = try PositionFunction(text: text)
        return try #require(try afterFailover().following(function, homes(function)))
    }

    /// Returns a table in which a crossing has begun.
    static func begun(_ text: String = "crc32-mod-3") throws -> Topology {
        let planned = try planned(text)
        return try #require(try Relabelling(planned).beginning(asOf: planned.epoch))
    }

    private func owners(_ topology: Topology) throws -> [NodeID] {
        let table = try RoutingTable(topology, for: id("a"))
        return Self.keys.map {
            topology.members[Int(table.route($0.span.bytes, KeyHash(of: $0.span.bytes)).owner)].id
        }
    }

    private func moves(_ topology: Topology) throws -> [OverridePlan.Move] {
        try OverridePlan(
            following: topology, members: topology.members, trigger: .even, goal: .even
        )
        .moves
    }

    /// Carries out the plan, with one hand-off for each pair of members.
    private func moved(_ topology: Topology) throws -> Topology {
        var (topology, rest) = (topology, try moves(topology))
        while let first = rest.first {
            let arcs = rest.filter { $0.from == first.from && $0.to == first.to }.map(\.arc)
            rest.removeAll { $0.from == first.from && $0.to == first.to }
            topology = try #require(
                try topology.beginningHandOff(of: arcs, from: first.from, to: first.to))
            let number = topology.epoch
            topology = try #require(try topology.switchingHandOff(number)?.endingHandOff(number))
        }
        return topology
    }

    private func crossed(_ begun: Topology) throws -> Topology {
        let gathered = try moved(begun)
        let ended = try #require(try Relabelling(gathered).ending(asOf: gathered.epoch))
        #expect(try owners(ended) == owners(gathered))
        return ended
    }

    @Test(arguments: functions)
    func onlyHandOffsMoveKeysAndTheyEndAtTheirHomes(_ text: String) throws {
        let (planned, begun) = (try Self.planned(text), try Self.begun(text))
        #expect(planned.placement == .xxh3 && begun.placement != .xxh3)
        #expect(try owners(begun) == owners(planned) && planned.losers(to: begun).isEmpty)
        #expect(!planned.previousOwners.isEmpty && begun.previousOwners.isEmpty)
        let ended = try crossed(begun)
        #expect(ended.crossing == nil && ended.function == planned.crossing?.function)
        let homes = Self.keys.map {
            ended.homes.home(
                at: ended.function.position(of: $0.span.bytes, KeyHash(of: $0.span.bytes)))
        }
        #expect(homes.count { $0 != nil } >= 200)
        #expect(try zip(homes, owners(ended)).allSatisfy { $0 == nil || $0 == $1 })
        for table in [planned, begun, ended] {
            #expect(try Topology(protobuf: table.protobuf) == table)
        }
    }

    @Test func aCrossingBackLeavesATableThatOlderReleasesCanRead() throws {
        let planned = try #require(try crossed(Self.begun()).following(.xxh3, .none))
        let ended = try crossed(#require(try Relabelling(planned).beginning(asOf: planned.epoch)))
        #expect(ended.ring == RingSettings() && ended.ring.protobuf.starts(with: [8, 1]))
        #expect(planned.ring.protobuf.starts(with: [8, 4]))
    }

    @Test func mergedRecordsHaveTheHighestVersionAndDoNotLookEmpty() throws {
        let (planned, begun) = (try Self.planned(), try Self.begun())
        let floor = Version(epoch: 2, counter: 0)
        #expect(
            Relabelling(planned).restampings.allSatisfy { $0?.floor == floor && $0?.epoch == 2 })
        #expect(begun.records.allSatisfy { $0.minVersion == floor && $0.epoch == 3 })
        #expect(try Relabelling(planned.flushed()).restampings.allSatisfy { $0 == nil })
    }

    @Test func bothEndsWaitForRenewalsAndHandOffs() throws {
        let (planned, begun) = (try Self.planned(), try Self.begun())
        #expect(try Relabelling(planned).beginning(asOf: 1) == nil)
        #expect(try Relabelling(planned).ending(asOf: planned.epoch) == nil)
        #expect(try Relabelling(begun).beginning(asOf: begun.epoch) == nil)
        #expect(
            try Relabelling(begun).ending(asOf: begun.epoch) == nil, "columns have three owners")
        let gathered = try moved(begun)
        #expect(try Relabelling(gathered).ending(asOf: begun.epoch) == nil)
        let busy = try #require(
            try gathered.beginningHandOff(
                of: gathered.homeArcs(of: id("a")), from: id("a"), to: id("b")))
        #expect(try Relabelling(busy).ending(asOf: busy.epoch) == nil)
    }

    @Test func aPlanCanChangeUntilTheCrossingBegins() throws {
        let other = try PositionFunction(text: "oaat-mod-3")
        #expect(try Self.planned().following(other, .none)?.crossing?.function == other)
        #expect(try Self.planned().following(.xxh3, .none)?.ring == RingSettings())
        #expect(try Self.begun().following(other, .none) == nil)
    }

    @Test func newHomesNeedNoCrossing() throws {
        let ended = try crossed(Self.begun())
        #expect(try ended.following(ended.function, ended.homes) == nil)
        let homes = try Self.homes(ended.function, ["a", "c", "b"])
        let next = try #require(try ended.following(ended.function, homes))
        #expect(next.crossing == nil && next.placement == ended.placement)
        #expect(try Set(moves(next).flatMap { [$0.from, $0.to] }) == [id("a"), id("c")])
    }

    @Test func theColumnOfALostMemberGoesToOneOtherAndIsSpreadAfterwards() throws {
        let lost = try Self.begun().losing(id("c"))
        #expect(lost.homeArcs(of: id("c")).count == 3)
        let spread = try moved(crossed(lost))
        #expect(try RoutingTable(spread, for: id("a")).shares.allSatisfy { $0.share < 0.52 })
    }

    @Test func aMemberThatNoClientListsOwnsNothing() throws {
        let ended = try crossed(Self.begun())
        let grown = try moved(ended.changing(members: ended.members + [member("e")]))
        #expect(!grown.owns(id("e")))
    }

    @Test func marksOfDifferentPlacementsAreNotCompared() throws {
        let (planned, begun) = (try Self.planned(), try Self.begun())
        let idle = try planned.changing(members: planned.members + [member("e", weight: 0)])
        let next = try #require(try Relabelling(idle).beginning(asOf: idle.epoch))
        #expect(!idle.keepsAll(of: id("e"), in: next))
        let (low, high) = (Arc.positions(after: 1, through: 2), Arc.positions(after: 5, through: 6))
        #expect(!ArcSet([low], on: planned.placement).overlaps(ArcSet([high], on: .xxh3)))
        #expect(ArcSet([low], on: begun.placement).overlaps(ArcSet([high], on: .xxh3)))
    }

    @Test func followedArcsGetNoReplicas() throws {
        let begun = try Self.begun()
        #expect(try begun.replicating(begun.layout.marks[0], on: [id("a"), id("b")]) == nil)
    }

    @Test func onlyHashedRingsOfLimitedSizeFollow() throws {
        let function = try PositionFunction(text: "crc32-mod-3")
        let ketama = try Topology(founding: members(2), ring: RingSettings(.ketama))
        #expect(try ketama.following(function, .none) == nil && ketama.followMode == .off)
        let many = try Topology(founding: members(65), ring: RingSettings(virtualNodes: 1))
        #expect(throws: PlacementError.tooManyServers(count: 65, limit: 64)) {
            try many.following(function, .none)
        }
        let heavy = try Topology(founding: members(["a", "b", "c"], weight: 70))
        #expect(throws: PlacementError.tooManyOverrides(count: 33_601, limit: 32_768)) {
            try heavy.following(function, .none)
        }
    }

    @Test func gridsThatAreIncompleteOrTooLargeAreRefused() throws {
        func lanes(_ ends: [UInt64]) -> Lanes? {
            Lanes(ends.map { Lanes.Stretch(last: $0, lane: Lanes.Lane(member: NodeID($0))) })
        }
        #expect(lanes([]) == nil && lanes([5]) == nil && lanes([5, 5, .max]) == nil)
        let wide = try #require(lanes(Array(0..<181) + [.max]))
        #expect(CrossingGrid(rows: wide, columns: wide) == nil)
    }
}
