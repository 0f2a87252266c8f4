// The times at which the leader postpones balancing.
import ControlPlane
import Placement
import Primitives
import SWIM
import Testing

@Suite struct BalancingPaceTests {
    /// `a` has founded a cluster, and the other nodes have just started.
    private func starting(_ others: [String]) throws -> TestNodes {
        var cluster = TestNodes()
        cluster.settings.movesItems = true
        try cluster.start("a", .found(RingSettings()))
        for name in others { try cluster.start(name, .join(["a:21211"])) }
        return cluster
    }

    private func handOffs(_ cluster: TestNodes) -> [HandOff] {
        cluster["a"].instance.topology?.handOffs ?? []
    }

    private func runUntilHandOff(_ cluster: inout TestNodes) throws {
        while handOffs(cluster).isEmpty {
            cluster.run(milliseconds: 1)
            try #require(cluster.now < Instant(nanoseconds: 10_000_000_000))
        }
    }

    @Test func nodesThatStartTogetherAllJoinBeforeArcsMove() throws {
        var cluster = try starting(["b", "c", "d", "e", "f"])
        try runUntilHandOff(&cluster)
        #expect(cluster.members("a") == ["a", "b", "c", "d", "e", "f"])
    }

    @Test func aNodeThatCannotJoinDelaysBalancingOnlyBriefly() throws {
        var cluster = try starting(["b", "c"])
        cluster.drops = { message in
            guard case .raft = message.body else { return false }
            return message.receiver == Member.id(ofName: "c")
        }
        try runUntilHandOff(&cluster)
        #expect(cluster.members("a") == ["a", "b"])
        #expect(cluster.now < Instant(nanoseconds: 4_000_000_000))
    }

    @Test func noHandOffBeginsWhileAMemberIsBehindWithItsTables() throws {
        var cluster = try starting(["b", "c", "d"])
        try runUntilHandOff(&cluster)
        let first = try #require(handOffs(cluster).first)
        let others = ["b", "c", "d"]
        let target = try #require(others.first { Member.id(ofName: $0) == first.target })
        let slow = try #require(others.first { $0 != target })
        cluster.nodes[slow]?.installs = false
        cluster.step(.handOff(HandOffReport(id: first.id, news: .caughtUp)), on: "a")
        cluster.run(milliseconds: 1_000)
        cluster.step(.handOff(HandOffReport(id: first.id, news: .delivered)), on: target)
        cluster.run(milliseconds: 500)
        #expect(handOffs(cluster).isEmpty)

        cluster.nodes[slow]?.installs = true
        let epoch = try #require(cluster[slow].waitingTopology).epoch
        cluster.step(.installed(epoch: epoch, flush: 0), on: slow)
        cluster.run(milliseconds: 300)
        #expect(handOffs(cluster).count == 1)
        #expect(cluster.members("a").contains(slow))
    }
}
