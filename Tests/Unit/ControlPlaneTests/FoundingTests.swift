// Nodes that found a cluster together, and the first and last voters of a cluster.
import ControlPlane
import Placement
import Primitives
import Raft
import SWIM
import Testing

@Suite struct FoundingTests {
    /// Four names in ascending order of their IDs.
    private let names = ["a", "b", "c", "d"].sorted {
        Member.id(ofName: $0) < Member.id(ofName: $1)
    }
    private var seeds: [SWIMInstance.Address] { names.map { SWIMInstance.Address("\($0):21211") } }
    private var expectThree: Start { .expect(3, seeds, RingSettings()) }

    @Test(arguments: ["joins", "joins without weight", "expects without weight"])
    func aNodeThatCannotFoundBlocksNoFounding(lowest: String) throws {
        var cluster = TestNodes()
        try cluster.start(
            names[0], lowest == "expects without weight" ? expectThree : .join(seeds),
            weight: lowest == "joins" ? 1 : 0)
        for name in names.dropFirst() { try cluster.start(name, expectThree) }
        cluster.run(milliseconds: 4_000)
        for name in names { #expect(cluster.members(name) == names.sorted()) }
    }

    @Test func nearMembersAreNotAmongTheExpected() throws {
        var cluster = TestNodes()
        for name in names.prefix(2) { try cluster.start(name, expectThree) }
        try cluster.start(names[3], .join(seeds), weight: 0, hasDisk: false, isNear: true)
        cluster.run(milliseconds: 4_000)
        #expect(cluster.leader == nil)
        try cluster.start(names[2], expectThree)
        cluster.run(milliseconds: 4_000)
        #expect(cluster.members(names[0]) == names.sorted())
    }

    /// Returns, for each time that a node has entered the table, whether it got its share at once.
    private func gotShareAtOnce(_ name: String, in cluster: TestNodes) -> [Bool] {
        cluster[names[0]].events.compactMap { event in
            switch event {
            case .tableChanged(_, .join(let member)) where member.name == name: true
            case .tableChanged(_, .admit(let member)) where member.name == name: false
            default: nil
            }
        }
    }

    @Test func theFoundingEndsOnceAllExpectedNodesWereIn() throws {
        var cluster = TestNodes()
        cluster.settings.movesItems = true
        cluster.settings.stop.drainMilliseconds = 0...0
        for name in names.prefix(3) { try cluster.start(name, expectThree) }
        cluster.run(milliseconds: 3_000)
        cluster.step(.leave, on: names[1])
        cluster.run(milliseconds: 1_500)
        try #require(cluster[names[1]].hasLeft)
        cluster.nodes[names[1]] = nil
        try cluster.start(names[3], expectThree)
        cluster.run(milliseconds: 1_000)
        let number = cluster[names[0]].instance.identity.cluster
        try cluster.start(names[1], expectThree, bootID: 2, cluster: number)
        cluster.run(milliseconds: 3_000)
        #expect(gotShareAtOnce(names[2], in: cluster) == [true])
        #expect(gotShareAtOnce(names[3], in: cluster) == [false])
        #expect(gotShareAtOnce(names[1], in: cluster) == [true, false])
    }

    /// Returns a forming cluster as it is after each entry of its first node's log, and after each
    /// commit.
    private func stagesOfForming() throws -> [TestNodes] {
        var cluster = try TestNodes.cluster(["a", "b", "c"])
        var stages: [TestNodes] = []
        var progress: UInt64 = 0
        for _ in 0..<1_500 {
            cluster.run(milliseconds: 1)
            let raft = cluster["a"].instance.raft
            #expect(raft.configuration.voters.count != 2)
            if raft.lastIndex + raft.commitIndex != progress { stages.append(cluster) }
            progress = raft.lastIndex + raft.commitIndex
        }
        try #require(cluster.members("a") == ["a", "b", "c"])
        return stages
    }

    private func expectService(_ stage: TestNodes, without victim: String) {
        var cluster = stage
        cluster.nodes[victim] = nil
        cluster.run(milliseconds: 5_000)
        for name in cluster.nodes.keys.sorted() {
            #expect(cluster.mayServe(name, since: 1), "\(name) after \(stage.testDescription)")
        }
    }

    @Test(arguments: ["b", "c"])
    func aJoiningNodeMayBeKilledAtAnyMoment(victim: String) throws {
        for stage in try stagesOfForming() { expectService(stage, without: victim) }
    }

    @Test func theFirstNodeMayBeKilledOnceTheTableListsThree() throws {
        let first = try stagesOfForming().first { $0.members("a").count == 3 }
        expectService(try #require(first), without: "a")
    }

    @Test func aThirdNodeWithoutADiskDoesNotWaitForAVote() throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        cluster.run(milliseconds: 1_000)
        try cluster.start("c", .join(["a:21211"]), hasDisk: false)
        cluster.run(milliseconds: 600)
        #expect(cluster.members("a") == ["a", "b", "c"])
    }

    @Test func aThirdNodeWaitsForItsVoteForALimitedTime() throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        cluster.run(milliseconds: 1_000)
        // The second node answers membership only, so it cannot be promoted.
        let second = Member.id(ofName: "b")
        cluster.drops = { message in
            if case .raft = message.body { message.sender == second } else { false }
        }
        cluster.run(milliseconds: 400)
        try cluster.start("c", .join(["a:21211"]))
        cluster.run(milliseconds: cluster.settings.thirdVoterMilliseconds - 100)
        #expect(cluster.members("a") == ["a", "b"])
        cluster.run(milliseconds: 700)
        #expect(cluster.members("a") == ["a", "b", "c"])
        #expect(cluster["a"].instance.raft.configuration.voters.count == 1)
    }

    @Test(arguments: [true, false])
    func aVoterThatLeavesIsReplacedFirst(isLeader: Bool) throws {
        var cluster = try TestNodes.cluster(["a", "b", "c", "d"])
        cluster.run(milliseconds: 3_000)
        let voters = cluster["a"].instance.raft.configuration.voters
        let follower = try #require(["b", "c"].first { voters.contains(Member.id(ofName: $0)) })
        let leaver = isLeader ? "a" : follower
        cluster.step(.leave, on: leaver)
        cluster.run(milliseconds: 3_000)
        #expect(cluster[leaver].hasLeft)
        let counts = cluster[try #require(cluster.leader)].events.compactMap { event in
            if case .votersChanged(let voters) = event { voters.count } else { nil }
        }
        #expect(counts == [3, 4, 3])
    }

    @Test func aLeaderStepsAwayFromTwoVotersBeforeItChangesTheTable() throws {
        var cluster = try TestNodes.cluster(["a", "b", "c"])
        cluster.run(milliseconds: 3_000)
        cluster.step(.leave, on: "c")
        let two = Event.votersChanged(["a", "b"].map { Member.id(ofName: $0) }.sorted())
        for _ in 0..<1_000 where !cluster["a"].events.contains(two) { cluster.run(milliseconds: 1) }
        try #require(cluster["a"].events.contains(two))
        // A new client address is a change of the table that the leader would propose.
        cluster.step(.resolved(clientIP: "192.0.2.1"), on: "a")
        cluster.nodes["c"] = nil
        expectService(cluster, without: "b")
    }

    @Test func theLastOwnerAndThenAMemberWithoutKeysLeaveAtOnce() throws {
        var cluster = try TestNodes.cluster(["a"])
        try cluster.start("router", .join(["a:21211"]), weight: 0, hasDisk: false)
        cluster.run(milliseconds: 1_000)
        try #require(cluster.members("a") == ["a", "router"])
        for name in ["a", "router"] {
            cluster.step(.leave, on: name)
            cluster.run(milliseconds: cluster.settings.swim.leaveMilliseconds + 20)
            #expect(cluster[name].hasLeft, "\(name)")
            cluster.nodes[name] = nil
        }
    }
}
