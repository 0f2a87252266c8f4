// Operators' actions: all nodes are stopped at once, the wrong ones are emptied, machines are
// paused.
import ControlPlane
import Placement
import Primitives
import Raft
import SWIM
import Testing

@Suite struct OperatorTests {
    private static let names = ["a", "b", "c"]

    /// Three nodes that own a third of the keys each.
    private func formed() throws -> TestNodes {
        var cluster = TestNodes()
        cluster.settings.movesItems = true
        let seeds = Self.names.map { SWIMInstance.Address("\($0):21211") }
        for name in Self.names { try cluster.start(name, .expect(3, seeds, RingSettings())) }
        cluster.run(milliseconds: 6_000)
        try #require(cluster.members(try #require(cluster.leader)) == Self.names)
        return cluster
    }

    @Test("nodes that are all stopped at once leave the table and the voters as they were")
    func stopsAllAtOnce() throws {
        var cluster = try formed()
        for name in Self.names { cluster.step(.leave, on: name) }
        cluster.run(milliseconds: 3_000)
        for name in Self.names {
            #expect(cluster[name].hasLeft)
            #expect(cluster.members(name) == Self.names)
            #expect(cluster[name].instance.raft.configuration.voters.count == 3)
        }
    }

    @Test("nodes that were emptied own the keys again when the last owner dies")
    func ownsAgain() throws {
        var cluster = try TestNodes.cluster(Self.names)
        cluster.run(milliseconds: 6_000)
        for (ticket, name) in ["b", "c"].enumerated() {
            let drain = OperatorOverrides.Drain(Member.id(ofName: name), bootID: 1)
            cluster.step(.request(.steer(.drain(drain)), ticket: UInt64(ticket)), on: "a")
            cluster.run(milliseconds: 1_000)
        }
        try #require(cluster["a"].instance.topology?.members.map(\.weight) == [1, 0, 0])
        cluster.nodes["a"] = nil
        cluster.run(milliseconds: 15_000)
        let leader = try #require(cluster.leader)
        #expect(cluster.members(leader) == ["b", "c"])
        let weights = try #require(cluster[leader].instance.topology?.members.map(\.weight))
        #expect(weights.reduce(0, +) > 0)
    }

    @Test(
        "a drained node takes the keys and the vote when the last owner stops",
        arguments: [false, true])
    func succeedsTheLastOwner(isPaused: Bool) throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        cluster.run(milliseconds: 6_000)
        let drain = OperatorOverrides.Drain(Member.id(ofName: "b"), bootID: 1)
        cluster.step(.request(.steer(.drain(drain)), ticket: 1), on: "a")
        cluster.run(milliseconds: 1_000)
        if isPaused { cluster.step(.request(.steer(.pause), ticket: 2), on: "a") }
        try #require(cluster["a"].instance.topology?.members.map(\.weight) == [1, 0])
        cluster.step(.leave, on: "a")
        for _ in 0..<300 where !cluster["a"].hasLeft { cluster.run(milliseconds: 10) }
        try #require(cluster["a"].hasLeft)
        cluster.nodes["a"] = nil
        cluster.run(milliseconds: 3_000)
        let topology = try #require(cluster["b"].instance.topology)
        #expect(topology.members.map(\.weight) == [1] && cluster.leader == "b")
        #expect(cluster.mayServe("b", since: topology.epoch))
    }

    @Test("the last owner keeps its keys if files keep its items and rebalancing is paused")
    func keepsWhatCannotMove() throws {
        var cluster = TestNodes()
        cluster.settings.movesItems = true
        cluster.settings.stop.lingerMilliseconds = 1_000
        try cluster.start("a", .found(RingSettings()))
        try cluster.start("b", .join([SWIMInstance.Address("a:21211")]))
        cluster.run(milliseconds: 3_000)
        let drain = OperatorOverrides.Drain(Member.id(ofName: "b"), bootID: 1)
        cluster.step(.request(.steer(.pause), ticket: 1), on: "a")
        cluster.step(.request(.steer(.drain(drain)), ticket: 2), on: "a")
        cluster.run(milliseconds: 10_000)
        try #require(cluster["a"].instance.topology?.members.map(\.weight) == [1, 0])
        cluster.step(.leave, on: "a")
        for _ in 0..<300 where !cluster["a"].hasLeft { cluster.run(milliseconds: 10) }
        #expect(cluster["a"].hasLeft)
        #expect(cluster["b"].instance.topology?.members.map(\.weight) == [1, 0])
    }

    @Test("a leader that is stopped just after the cluster's restart still admits its members")
    func admitsWhileLeaving() throws {
        var cluster = try formed()
        let identifier = cluster["a"].instance.identity.cluster
        let seeds = Self.names.map { SWIMInstance.Address("\($0):21211") }
        for name in Self.names {
            try cluster.start(name, .join(seeds), bootID: 2, cluster: identifier)
        }
        for _ in 0..<5_000 where cluster.leader == nil { cluster.run(milliseconds: 1) }
        let leader = try #require(cluster.leader)
        cluster.step(.leave, on: leader)
        cluster.run(milliseconds: 3_000)
        for name in Self.names where name != leader {
            #expect(cluster[name].instance.topology?.members.allSatisfy { $0.bootID == 2 } == true)
            #expect(cluster.mayServe(name, since: 0))
        }
    }

    @Test("a node that hears of its own death serves nothing before it has a new lease")
    func heedsItsObituary() throws {
        var cluster = try formed()
        let instance = cluster["b"].instance
        try #require(cluster.mayServe("b", since: 1))
        let news = SWIMInstance.Update(
            id: instance.id, incarnation: instance.swim.myself.incarnation, bootID: 1, status: .dead
        )
        func message(ofCluster number: UInt64) -> Message {
            let gossip = SWIMInstance.Message(
                sender: Member.id(ofName: "a"), bootID: 1, cluster: number, body: .gossip,
                updates: [news])
            return Message(sender: gossip.sender, bootID: 1, cluster: number, body: .swim(gossip))
        }
        let own = instance.identity.cluster
        cluster.step(.received(message(ofCluster: own ^ 1), from: "a:21211"), on: "b")
        #expect(cluster.mayServe("b", since: 1), "another cluster knows nothing of this one")
        cluster.step(.received(message(ofCluster: own), from: "a:21211"), on: "b")
        #expect(!cluster.mayServe("b", since: 1))
        cluster.run(milliseconds: 500)
        #expect(cluster.mayServe("b", since: 1))
    }
}
