import Placement
import Primitives
import SWIM
import Testing

@testable import ControlPlane

/// The leader's part in following the clients, also next to older releases.
@Suite struct FollowingTests {
    private let seeds = [SWIMInstance.Address("a:21211")]
    private let function: PositionFunction
    private let homes: ClientHomes
    private var cluster = TestNodes()

    init() throws {
        function = try PositionFunction(text: "crc32-mod-2")
        homes = try ClientHomes(function, buckets: [["b", "a"].map(Member.id(ofName:))])
        cluster.settings.movesItems = true
    }

    private var table: Topology? { cluster["a"].instance.topology }

    private mutating func found(_ mode: FollowMode?) throws {
        try cluster.start("a", .found(RingSettings(virtualNodes: 4, followMode: mode)))
        run(500)
    }

    /// Runs the cluster, with hand-offs that are complete at once.
    private mutating func run(_ milliseconds: Int) {
        for _ in 0..<milliseconds / 50 {
            cluster.run(milliseconds: 50)
            for handOff in table?.handOffs ?? [] {
                let report = HandOffReport(
                    id: handOff.id, news: handOff.phase == .copying ? .caughtUp : .delivered)
                for name in cluster.nodes.keys where Member.id(ofName: name) == handOff.owner {
                    cluster.step(.handOff(report), on: name)
                }
            }
        }
    }

    private mutating func ask(_ request: Request) -> Answer? {
        let ticket = UInt64(cluster["a"].answers.count + 1)
        cluster.step(.request(request, ticket: ticket), on: "a")
        run(100)
        return cluster["a"].answers[ticket]
    }

    @Test mutating func oneRequestLeadsThroughACrossingAndOffLeadsBack() throws {
        try found(.on)
        try cluster.start("b", .join(seeds))
        run(5_000)
        _ = ask(.follow(function, homes))
        run(3_000)
        #expect(table?.crossing == nil && table?.function == function && table?.homes == homes)
        _ = ask(.followMode(.off))
        run(3_000)
        #expect(table?.placement.followsClients == false)
    }

    @Test mutating func aCrossingWaitsForARenewalUnderTheLatestRecords() throws {
        try found(.on)
        try cluster.start("b", .join(seeds))
        run(5_000)
        cluster.nodes["b"] = nil
        run(7_000)
        _ = ask(.follow(function, homes))
        run(30_000)
        let renewal = try #require(table.flatMap { Relabelling($0).restampings[0] })
        cluster.step(.itemsRestamped(epoch: renewal.epoch - 1), on: "a")
        run(1_000)
        #expect(table?.crossing?.hasBegun == false)
        cluster.step(.itemsRestamped(epoch: renewal.epoch), on: "a")
        run(1_000)
        #expect(table?.crossing == nil && table?.function == function)
    }

    @Test mutating func anUpgradedClusterOnlyObserves() throws {
        try found(nil)
        #expect(table?.followMode == .observe)
        #expect(ask(.follow(function, homes)) == .refused(.notFollowing))
        #expect(Command.followMode(.on).protobuf.starts(with: Command.newEpoch.protobuf))
        #expect(ask(.followMode(.on)) == .done(epoch: 2))
        #expect(ask(.follow(function, homes)) == .done(epoch: 3))
    }
}
