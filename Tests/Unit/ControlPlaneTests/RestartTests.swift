import Placement
import Primitives
import Raft
import SWIM
import Testing

@testable import ControlPlane

/// Restarts in place, with one event loop that ends each stage at once.
@Suite struct RestartTests {
    private static let seeds = Start.join([SWIMInstance.Address("a:21211")])

    private func cluster(_ names: [String], hasDisks: Bool = true) throws -> TestNodes {
        var cluster = TestNodes()
        for name in names {
            let start = name == "a" ? .found(RingSettings()) : Self.seeds
            try cluster.start(name, start, hasDisk: hasDisks)
        }
        cluster.run(milliseconds: 5_000)
        try #require(cluster.members("a") == names)
        return cluster
    }

    /// Runs a node up to the end of its process, and returns its record as the successor reads it.
    private func stop(_ name: String, in cluster: inout TestNodes) throws -> Succession {
        cluster.step(.restart(.prepare), on: name)
        for _ in 0..<2_200 where !cluster[name].restarts.contains(.prepared) {
            cluster.run(milliseconds: 1)
        }
        cluster.step(.restart(.stop), on: name)
        guard case .stopped(let record)? = cluster.nodes.removeValue(forKey: name)?.restarts.last
        else { throw ProtobufError.missingField(field: 1, offset: 0) }
        return try Succession(protobuf: record.protobuf)
    }

    private func succeed(
        _ name: String, _ record: Succession, in cluster: inout TestNodes
    ) throws {
        try cluster.start(
            name, name == "a" ? .found(RingSettings()) : Self.seeds, bootID: 2,
            hasDisk: record.log == nil, cluster: record.identity.cluster, heirOf: 1,
            predecessor: record)
    }

    private func entry(_ name: String, in cluster: TestNodes) -> Member? {
        cluster[name].instance.topology?.members.first { $0.name == name }
    }

    @Test(arguments: [["a"], ["a", "b"], ["a", "b", "c"], ["a", "b", "c", "d"]], [true, false])
    func everyNodeIsSucceededAtOnce(names: [String], hasDisks: Bool) throws {
        var cluster = try cluster(names, hasDisks: hasDisks)
        for name in names {
            let before = try #require(cluster[name].instance.topology)
            let record = try stop(name, in: &cluster)
            cluster.run(milliseconds: 30)
            try succeed(name, record, in: &cluster)
            cluster.run(milliseconds: 50)
            let after = try #require(cluster[name].instance.topology)
            #expect(cluster[name].restarts == [.enter(.arriving), .enter(.serving)], "\(name)")
            #expect(names.allSatisfy { cluster.mayServe($0, since: before.epoch) }, "\(name)")
            #expect(cluster.mayServe(name, since: after.epoch))
            #expect(after.epoch == before.epoch + 1 && after.highestBound == before.highestBound)
            #expect(entry(name, in: cluster)?.restartedInPlace == true)
        }
    }

    @Test func aLeaderHandsLeadershipOverFirst() throws {
        var cluster = try cluster(["a", "b", "c"])
        try #require(cluster.leader == "a")
        let record = try stop("a", in: &cluster)
        #expect(cluster.leader != nil && record.leader == cluster.leader.map(Member.id(ofName:)))
    }

    /// A flush takes up to a lease after an election, and after a member has left.
    @Test(arguments: [("a", nil), ("b", "d")] as [(String, String?)])
    func aNodeIsPreparedOnlyOnceFlushesAreQuick(name: String, leaver: String?) throws {
        var cluster = try cluster(["a", "b", "c", "d"])
        if let leaver {
            cluster.step(.leave, on: leaver)
            for _ in 0..<3_000 where !cluster[leaver].hasLeft { cluster.run(milliseconds: 1) }
            cluster.nodes[leaver] = nil
        }
        cluster.step(.restart(.prepare), on: name)
        for _ in 0..<2_500 where !cluster[name: name, endsWith: .prepared] {
            cluster.run(milliseconds: 1)
        }
        try #require(cluster[name: name, endsWith: .prepared])
        cluster.step(.request(.flushPrefix([1]), ticket: 1), on: name)
        cluster.run(milliseconds: 200)
        guard case .done? = cluster[name].answers[1] else {
            Issue.record("the flush has not completed")
            return
        }
    }

    @Test func theLeaseIsGivenBackOnlyAfterTheLoopsHaveStopped() throws {
        var cluster = try cluster(["a", "b", "c"])
        cluster.nodes["b"]?.hangsIn = .stopped
        cluster.step(.restart(.prepare), on: "b")
        // The leader's answer comes after its next round of heartbeats.
        cluster.run(milliseconds: 200)
        #expect(cluster[name: "b", endsWith: .prepared] && cluster.mayServe("b", since: 0))
        cluster.step(.restart(.stop), on: "b")
        cluster.run(milliseconds: 1_000)
        #expect(cluster[name: "b", endsWith: .enter(.stopped)] && !cluster.mayServe("b", since: 0))
        cluster.step(.restart(.loopEnded(.stopped, loops: 1)), on: "b")
        #expect(!cluster[name: "b", endsWith: .enter(.stopped)])
    }

    @Test(arguments: [(2_000, false), (30, true)])
    func aLateSuccessorOrOneThatClosedWritersIsACrash(pause: Int, hasClosedWriters: Bool) throws {
        var cluster = try cluster(["a", "b", "c"])
        var record = try stop("b", in: &cluster)
        (record.pause, record.hasClosedWriters) = (.milliseconds(pause), hasClosedWriters)
        cluster.run(milliseconds: pause)
        try succeed("b", record, in: &cluster)
        cluster.run(milliseconds: hasClosedWriters ? 50 : 3_000)
        #expect(entry("b", in: cluster)?.bootID == 2)
        #expect(entry("b", in: cluster)?.restartedInPlace == false)
    }

    @Test func theLeaderWaitsTwoSecondsForASuccessor() throws {
        var cluster = try cluster(["a", "b", "c"])
        _ = try stop("b", in: &cluster)
        cluster.run(milliseconds: 1_990)
        #expect(cluster.members("a") == ["a", "b", "c"])
        cluster.run(milliseconds: 2_000)
        #expect(cluster.members("a") == ["a", "c"])
    }

    @Test func aSuccessorWithoutALeaderReadsItsClientsAfterTwoSeconds() throws {
        var cluster = try cluster(["a", "b", "c"])
        var record = try stop("b", in: &cluster)
        record.pause = .milliseconds(500)
        cluster.isolated = ["b"]
        try succeed("b", record, in: &cluster)
        cluster.run(milliseconds: 1_480)
        #expect(cluster[name: "b", endsWith: .enter(.arriving)])
        cluster.run(milliseconds: 40)
        #expect(cluster[name: "b", endsWith: .enter(.serving)])
    }

    @Test func aRecordIsOnlyForTheSameNodeAndDataDirectory() {
        let record = Succession(
            identity: Identity(name: "a", cluster: 4, bootID: 9, incarnation: 5))
        for (name, cluster, hasDisk) in [("b", 4, true), ("a", 0, true), ("a", 0, false)] {
            var next = Identity(name: name, cluster: UInt64(cluster), bootID: 3)
            #expect(!record.resume(&next, hasDisk: hasDisk) && next.bootID == 3)
        }
        var next = Identity(name: "a", cluster: 4, bootID: 3)
        #expect(record.resume(&next, hasDisk: true))
        #expect(next == Identity(name: "a", cluster: 4, bootID: 10, incarnation: 6))
    }
}

extension TestNodes {
    fileprivate subscript(name name: String, endsWith effect: OwnRestart.Effect) -> Bool {
        self[name].restarts.last == effect
    }
}

extension Topology {
    /// The highest minimum version of any arc, which rises if items are lost.
    fileprivate var highestBound: Version? { records.map(\.minVersion).max() }
}
