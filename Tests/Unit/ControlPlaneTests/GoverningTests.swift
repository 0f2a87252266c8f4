// A leader keeps managing the cluster despite any one faulty member or its own faulty disk.
import ControlPlane
import Placement
import Primitives
import Raft
import SWIM
import Testing

@Suite struct GoverningTests {
    private static let names = ["a", "b", "c"]

    private func formed(_ names: [String] = names) throws -> TestNodes {
        var cluster = try TestNodes.cluster(names)
        cluster.run(milliseconds: 4_000)
        let leader = try #require(cluster.leader)
        try #require(cluster.members(leader) == names)
        return cluster
    }

    /// Runs for a while and returns true if the given nodes could serve the whole time.
    private func servesThroughout(
        _ cluster: inout TestNodes, _ names: [String], milliseconds: Int
    ) -> Bool {
        for _ in 0..<milliseconds / 50 {
            cluster.run(milliseconds: 50)
            guard names.allSatisfy({ cluster.mayServe($0, since: 1) }) else { return false }
        }
        return true
    }

    @Test("a member that the ring has no room for keeps nobody else out")
    func takesInWhoFits() throws {
        var cluster = TestNodes()
        // Room for two and a half of these.
        let ring = RingSettings(.xxh3, virtualNodes: RingSettings.virtualNodeLimit)
        try cluster.start("a", .found(ring), weight: 100)
        let seeds = [SWIMInstance.Address("a:21211")]
        try cluster.start("b", .join(seeds), weight: 100)
        cluster.run(milliseconds: 2_000)
        try cluster.start("c", .join(seeds), weight: 100)
        cluster.run(milliseconds: 1_000)
        try cluster.start("d", .join(seeds), weight: 1)
        cluster.run(milliseconds: 2_000)
        #expect(cluster.members("a") == ["a", "b", "d"])
        let refusals = cluster["d"].events.count {
            if case .memberRefused(let member) = $0 { member.name == "c" } else { false }
        }
        #expect(refusals <= 3, "it is not asked for again and again")
        cluster.nodes["b"] = nil
        cluster.run(milliseconds: 6_000)
        #expect(cluster.members("a") == ["a", "c", "d"], "there is room now")
    }

    @Test(
        "a node is back as soon where the date was wrong in its previous process",
        arguments: [1_001, 5] as [UInt64], [0, 4_000])
    func comesBackWhateverTheDateWas(bootID: UInt64, absentMilliseconds: Int) throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        let seeds = [SWIMInstance.Address("a:21211")]
        try cluster.start("c", .join(seeds), bootID: 1_000, hasDisk: false)
        cluster.run(milliseconds: 4_000)
        try #require(cluster.members("a") == Self.names)
        cluster.nodes["c"] = nil
        cluster.run(milliseconds: absentMilliseconds)
        try cluster.start("c", .join(seeds), bootID: bootID, hasDisk: false)
        var milliseconds = 0
        func isBack() -> Bool {
            let topology = cluster["c"].installed
            let epoch = topology?.epoch ?? .max
            return topology?.members.last?.bootID == bootID
                && cluster.mayServe("c", since: epoch)
        }
        while !isBack(), milliseconds < 20_000 {
            cluster.run(milliseconds: 10)
            milliseconds += 10
        }
        #expect(milliseconds < 3_500)
    }

    @Test("a leader's disk that stands still costs nobody a lease; soon another server leads")
    func outlivesASlowDisk() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        let others = Self.names.filter { $0 != leader }
        cluster.nodes[leader]?.persists = false
        cluster.step(.request(.newEpoch, ticket: 7), on: leader)
        #expect(servesThroughout(&cluster, others, milliseconds: 6_000))
        let heir = try #require(others.first { cluster[$0].instance.isLeader })
        cluster.step(.request(.newEpoch, ticket: 8), on: heir)
        cluster.run(milliseconds: 1_000)
        let answer = try #require(cluster[heir].answers[8])
        guard case .done = answer else {
            Issue.record("nothing can be decided: \(answer)")
            return
        }
        cluster.finishWrites(on: leader)
        cluster.run(milliseconds: 4_000)
        #expect(cluster.mayServe(leader, since: 1))
    }

    @Test("a leader stays one while all disks are slow, because an election needs disks too")
    func staysWhileAllDisksAreSlow() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        for name in Self.names { cluster.nodes[name]?.persists = false }
        cluster.step(.request(.newEpoch, ticket: 7), on: leader)
        #expect(servesThroughout(&cluster, Self.names, milliseconds: 20_000))
        #expect(cluster.leader == leader)
    }

    @Test("a committed change does not wait for the write of a later one")
    func appliesAheadOfASlowWrite() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        for name in Self.names { cluster.nodes[name]?.persists = false }
        cluster.step(.request(.flush, ticket: 7), on: leader)
        cluster.run(milliseconds: 50)
        cluster.finishOneWrite(on: leader)
        cluster.step(.request(.flush, ticket: 8), on: leader)
        cluster.run(milliseconds: 50)
        let applied = cluster[leader].instance.appliedIndex
        for name in Self.names where name != leader { cluster.finishOneWrite(on: name) }
        cluster.run(milliseconds: 50)
        #expect(cluster[leader].waitingWrites == 1)
        #expect(cluster[leader].instance.appliedIndex == applied + 1)
    }

    @Test("where nobody could take over, leases go on while the disk stands still")
    func leasesNeedNoDisk() throws {
        var cluster = try formed(["a", "b"])
        cluster.nodes["a"]?.persists = false
        cluster.step(.request(.newEpoch, ticket: 7), on: "a")
        #expect(servesThroughout(&cluster, ["a", "b"], milliseconds: 6_000))
        #expect(cluster.leader == "a")
    }

    @Test("a node that is back before its death has been settled serves at once")
    func doesNotWaitForATrial() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        let victim = try #require(Self.names.first { $0 != leader })
        cluster.nodes[victim] = nil
        func isDead() -> Bool {
            cluster[leader].events.contains(.memberChanged(name: victim, .dead))
        }
        while !isDead(), cluster.members(leader) == Self.names { cluster.run(milliseconds: 10) }
        try #require(isDead() && cluster.members(leader) == Self.names)
        try cluster.start(victim, .join([SWIMInstance.Address("\(leader):21211")]), bootID: 2)
        cluster.run(milliseconds: 4_000)
        #expect(cluster.members(leader) == Self.names)
        let epoch = try #require(cluster[leader].instance.topology?.epoch)
        #expect(cluster.mayServe(victim, since: epoch))
    }

    @Test("the table says once for each boot ID whose items a node has, whoever comes and goes")
    func settlesHeritageOnce() throws {
        var cluster = try formed()
        let seeds = [SWIMInstance.Address("a:21211")]
        func heritage() -> UInt64? {
            cluster["a"].instance.topology?.members.first { $0.name == "c" }?.heirOf
        }
        cluster.nodes["c"] = nil
        try cluster.start("c", .join(seeds), bootID: 2, heirOf: 1)
        cluster.run(milliseconds: 4_000)
        #expect(cluster.members("a") == Self.names && heritage() == 1)
        try cluster.start("d", .join(seeds), hasDisk: false)
        cluster.run(milliseconds: 6_000)
        #expect(cluster.members("a") == Self.names + ["d"] && heritage() == 1)
        cluster.nodes["d"] = nil
        cluster.run(milliseconds: 8_000)
        #expect(cluster.members("a") == Self.names && heritage() == 1)
    }

    @Test("where all were away, who is back has its items although others are still missing")
    func remembersWhoUnderstandsHeritage() throws {
        var cluster = try formed()
        let number = cluster["a"].instance.identity.cluster
        for name in Self.names { cluster.nodes[name] = nil }
        let seeds = ["a", "b"].map { SWIMInstance.Address("\($0):21211") }
        for name in ["a", "b"] {
            try cluster.start(name, .join(seeds), bootID: 2, cluster: number, heirOf: 1)
        }
        var heirs: Set<String> = []
        for _ in 0..<60 where heirs.count < 2 {
            cluster.run(milliseconds: 100)
            heirs = Set(
                cluster["a"].instance.topology?.members.filter { $0.heirOf == 1 }.map(\.name) ?? [])
        }
        #expect(heirs == ["a", "b"])
        #expect(cluster.members("a") == Self.names)
    }

    @Test func aNodeBeforeThePreviousReleaseIsNotAdmitted() throws {
        var cluster = try formed()
        cluster.settings.protocolVersion = 0
        try cluster.start("old", .join(["a:21211"]), hasDisk: false)
        cluster.run(milliseconds: 4_000)
        #expect(cluster.members("a") == Self.names)
        #expect(cluster["a"].events.contains(.releaseRefused(name: "old")))
    }

    @Test("one node with a disk goes on alone as a voter: a second one would be one more to lose")
    func doesNotVoteInPairs() throws {
        var cluster = try formed(["a", "b"])
        try cluster.start("c", .join(["a:21211"]), hasDisk: false)
        cluster.run(milliseconds: 4_000)
        #expect(cluster.members("a") == Self.names)
        #expect(cluster["a"].instance.raft.configuration.voters == [Member.id(ofName: "a")])
        try cluster.start("d", .join(["a:21211"]))
        cluster.run(milliseconds: 4_000)
        #expect(cluster["a"].instance.raft.configuration.voters.count == 3)
    }

    @Test("where more nodes are started than are expected, they found one cluster all the same")
    func foundsOneCluster() throws {
        let names = ["a", "b", "c", "d"].sorted { Member.id(ofName: $0) < Member.id(ofName: $1) }
        let seeds = names.dropFirst().map { SWIMInstance.Address("\($0):21211") }
        for delay in stride(from: 0, through: 2_000, by: 100) {
            var cluster = TestNodes()
            for name in names.dropFirst() {
                try cluster.start(name, .expect(3, seeds, RingSettings()))
            }
            cluster.run(milliseconds: delay)
            // This node would found the cluster, but it is not among the other nodes' seeds.
            try cluster.start(names[0], .expect(3, seeds, RingSettings()))
            cluster.run(milliseconds: 6_000)
            let clusters = Set(names.map { cluster[$0].instance.identity.cluster })
            #expect(clusters.count == 1 && !clusters.contains(0), "\(delay) ms later")
        }
    }
}
