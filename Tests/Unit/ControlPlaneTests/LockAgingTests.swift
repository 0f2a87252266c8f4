import Primitives
import Raft
import Testing

@testable import ControlPlane

/// Tests abandoned locks and a renewed lock across leader changes.
@Suite struct LockAgingTests {
    private static let names = ["a", "b", "c"]
    private static let name: [UInt8] = Array("jobs".utf8)

    private func acquire(_ seconds: Int, _ cluster: inout TestNodes, at node: String) {
        let action = LockRequest.Action.acquire(opaque: [], seconds: seconds, waitMilliseconds: 0)
        cluster.step(
            .request(.lock(LockRequest(name: Self.name, session: 1, action: action)), ticket: 1),
            on: node)
    }

    /// Cuts the leader off until another node leads, and lets that one lead for a while.
    private func changeLeader(_ cluster: inout TestNodes, for milliseconds: Int) throws {
        let former = try #require(cluster.leader)
        cluster.isolated = [former]
        for _ in 0..<500 where cluster.leader == nil { cluster.run(milliseconds: 10) }
        cluster.run(milliseconds: milliseconds)
        cluster.isolated = []
        _ = try #require(cluster.leader)
    }

    private func lock(_ cluster: TestNodes) throws -> Lock? {
        let leader = try #require(cluster.leader)
        return cluster[leader].instance.state.locks.lock(Self.name)
    }

    @Test func aForsakenLockEndsThoughLeadersChangeWithinItsTime() throws {
        var cluster = try TestNodes.cluster(Self.names)
        cluster.run(milliseconds: 3_000)
        acquire(5, &cluster, at: "b")
        cluster.run(milliseconds: 100)
        try #require(try lock(cluster) != nil)
        let began = cluster.now
        while try lock(cluster) != nil, began.duration(to: cluster.now) < .seconds(60) {
            try changeLeader(&cluster, for: 2_500)
        }
        let lifetime = began.duration(to: cluster.now)
        #expect(lifetime > .seconds(5) && lifetime < .seconds(25), "it took \(lifetime)")
    }

    @Test func aHolderThatRenewsKeepsItsLockWhoeverLeads() throws {
        var cluster = try TestNodes.cluster(Self.names)
        cluster.run(milliseconds: 3_000)
        acquire(6, &cluster, at: "b")
        cluster.run(milliseconds: 100)
        let token = try #require(try lock(cluster)?.token)
        for round in 2..<14 as Range<UInt64> {
            // Sometimes the next leader knows only the time that remained before the renewal.
            try changeLeader(&cluster, for: round % 2 == 0 ? 1_200 : 2_200)
            let node = try #require(cluster.leader)
            let action = LockRequest.Action.renew(token: token, seconds: 6)
            let request = LockRequest(name: Self.name, session: 1, action: action)
            cluster.step(.request(.lock(request), ticket: round), on: node)
            cluster.run(milliseconds: 500)
            #expect(cluster[node].answers[round] == .lock(.held(token: token)), "round \(round)")
        }
    }

    @Test func whatIsLeftIsSaidSeldom() throws {
        var cluster = try TestNodes.cluster(Self.names)
        cluster.run(milliseconds: 3_000)
        acquire(600, &cluster, at: "b")
        cluster.run(milliseconds: 100)
        try changeLeader(&cluster, for: 3_000)
        let leader = try #require(cluster.leader)
        let before = cluster[leader].instance.raft.lastIndex
        cluster.run(milliseconds: 120_000)
        let entries = cluster[leader].instance.raft.lastIndex - before
        #expect((2...5).contains(entries), "\(entries) entries in two minutes")
    }
}
