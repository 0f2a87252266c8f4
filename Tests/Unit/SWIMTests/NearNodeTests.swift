import Primitives
import SWIM
import Testing

/// Three regular members next to many near nodes.
@Suite struct NearNodeTests {
    private let near = Array(3..<23)

    private func formed(seed: UInt64) throws -> TestCluster {
        var cluster = try TestCluster(3, seed: seed, near: near.count)
        try #require(cluster.run(atMost: .seconds(40)) { $0.agree } != nil)
        return cluster
    }

    @Test(
        "a member that crashes with all near nodes is declared dead as soon as without them",
        arguments: UInt64(0)..<3, [false, true])
    func crashTogether(seed: UInt64, closesLinks: Bool) throws {
        var cluster = try formed(seed: seed)
        for index in near + [2] {
            cluster.crash(index)
            guard closesLinks else { continue }
            for observer in [0, 1] {
                cluster.input(.linkClosed(TestCluster.id(index)), to: observer)
            }
        }
        // The next probe of the member, its failure, and the shortest suspicion timeout.
        let limit = Duration.milliseconds((closesLinks ? 0 : 1_200) + 300 + 1_000 + 100)
        #expect(cluster.run(atMost: limit) { $0.all([0, 1], hold: [2], for: .dead) } != nil)
        #expect(
            cluster.run(atMost: .seconds(12)) { $0.all([0, 1], hold: near, for: .dead) } != nil)
        #expect(!cluster.nodes[0].events.contains { $0.effect == .removalsFrozen(true) })
    }

    @Test func nearNodesExchangeTheirListsOnlyWithRegularMembers() throws {
        var cluster = try TestCluster(1, seed: 1, near: 6)
        cluster.streams = []
        cluster.run(milliseconds: 31_000)
        let receivers = cluster.streams.filter { $0.from > 0 }.map(\.to)
        #expect(receivers.count >= 6 && receivers.allSatisfy { $0 == TestCluster.address(0) })
    }

    @Test func aSingleRegularMemberDeclaresItsNearNodesDead() throws {
        var cluster = try TestCluster(1, seed: 1, near: 4)
        for index in 1...4 { cluster.crash(index) }
        cluster.run(milliseconds: 6_000)
        #expect(cluster.all([0], hold: [1, 2, 3, 4], for: .dead))
        #expect(cluster.nodes[0].instance.healthMultiplier == 1)
    }

    @Test func nearNodesThatAreCutOffDeclareNoRegularMemberDead() throws {
        var cluster = try TestCluster(3, seed: 1, near: 6)
        let near = Array(3..<9)
        cluster.partition([0, 1, 2], near)
        cluster.run(milliseconds: 12_000)
        #expect(cluster.all([0, 1, 2], hold: near, for: .dead))
        #expect(near.allSatisfy { cluster.nodes[$0].instance.isStranded })
        cluster.cuts = []
        #expect(cluster.run(atMost: .seconds(15)) { $0.agree } != nil)
        #expect(cluster.changes(to: .dead, of: [0, 1, 2], seenBy: [0, 1, 2]).isEmpty)
    }
}
