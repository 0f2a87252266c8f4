// The choice of voters while members die and leave: the remaining ones must be a quorum at every
// step.
import ControlPlane
import Placement
import Primitives
import Raft
import SWIM
import Testing

@Suite struct VoterTests {
    private func formed(_ names: [String]) throws -> TestNodes {
        var cluster = try TestNodes.cluster(names)
        cluster.run(milliseconds: 6_000)
        let leader = try #require(cluster.leader)
        try #require(cluster.members(leader) == names)
        return cluster
    }

    private func voters(_ cluster: TestNodes, _ names: [String]) throws -> [String] {
        let leader = try #require(cluster.leader)
        let voters = cluster[leader].instance.raft.configuration.voters
        return names.filter { voters.contains(Member.id(ofName: $0)) }
    }

    private func kill(_ names: [String], in cluster: inout TestNodes) {
        for name in names { cluster.nodes[name] = nil }
    }

    /// Forms a cluster of three in which one node has been dead for the given time, and `other` is
    /// the live follower.
    private func threeBesideADeath(
        milliseconds: Int
    ) throws -> (cluster: TestNodes, leader: String, other: String) {
        let names = ["a", "b", "c"]
        var cluster = try formed(names)
        let leader = try #require(cluster.leader)
        let others = names.filter { $0 != leader }
        kill([others[0]], in: &cluster)
        cluster.run(milliseconds: milliseconds)
        return (cluster, leader, others[1])
    }

    /// Six members need three voters and seven need five; the demoted voters must be the dead ones.
    @Test func aClusterThatShrinksByDeathsKeepsItsQuorum() throws {
        let names = ["a", "b", "c", "d", "e", "f", "g"]
        let formed = try formed(names)
        let leader = try #require(formed.leader)
        let voters = try voters(formed, names)
        try #require(voters.count == 5)
        let learner = try #require(names.first { !voters.contains($0) })
        let others = voters.filter { $0 != leader }
        for first in others {
            for second in others where first < second {
                var cluster = formed
                kill([learner, first, second], in: &cluster)
                cluster.run(milliseconds: 12_000)
                let left = names.filter { ![learner, first, second].contains($0) }
                let heir = try #require(cluster.leader, "without \(first) and \(second)")
                #expect(cluster.members(heir) == left, "without \(first) and \(second)")
            }
        }
    }

    /// Six members need three voters, even while the seventh stays a learner for its last second.
    @Test func aDepartingLearnerDoesNotRaiseTheNumberOfVoters() throws {
        let names = ["a", "b", "c", "d", "e", "f", "g"]
        var cluster = try formed(names)
        let leader = try #require(cluster.leader)
        let leaver = try #require(try voters(cluster, names).first { $0 != leader })
        cluster.step(.leave, on: leaver)
        var counts: [Int] = []
        for _ in 0..<5_000 {
            let count = cluster[leader].instance.raft.configuration.voters.count
            if count != counts.last { counts.append(count) }
            cluster.run(milliseconds: 1)
        }
        #expect(counts == [5, 4, 3])
    }

    /// One of three nodes is dead, but not yet detected, when another announces that it is leaving.
    @Test(arguments: [10, 100, 400, 800, 1_600])
    func aGoodbyeBesideADeathLeavesAQuorum(milliseconds: Int) throws {
        let (three, leader, other) = try threeBesideADeath(milliseconds: milliseconds)
        var cluster = three
        cluster.step(.leave, on: other)
        cluster.run(milliseconds: 12_000)
        #expect(cluster[other].hasLeft)
        kill([other], in: &cluster)
        cluster.run(milliseconds: 5_000)
        #expect(cluster.leader == leader)
        #expect(cluster.members(leader) == [leader])
        #expect(cluster.mayServe(leader, since: 1))
    }

    /// A voter that missed a heartbeat may be dead: a change that needs its vote would never
    /// commit, and the two remaining nodes would lack a quorum forever.
    @Test(arguments: [110, 160, 220])
    func noVoterIsTakenOutBesideAFreshDeath(milliseconds: Int) throws {
        let (three, leader, other) = try threeBesideADeath(milliseconds: milliseconds)
        var cluster = three
        cluster.step(.diskFailed, on: other)
        cluster.run(milliseconds: 200)
        #expect(cluster[leader].instance.raft.configuration.voters.count == 3)
    }

    /// Keeps a voter that acknowledges entries, whatever its status in the membership.
    ///
    /// A voter that has announced its departure may be gone, so removing the other voter must not
    /// need its acknowledgement.
    @Test func aVoterThatAnswersIsNotTakenForDead() throws {
        let names = ["a", "b", "c", "d", "e"]
        var cluster = try formed(names)
        let leader = try #require(cluster.leader)
        let others = try voters(cluster, names).filter { $0 != leader }
        try #require(others.count == 2)
        let mute = Member.id(ofName: others[0])
        cluster.drops = { message in
            if case .swim = message.body { message.sender == mute } else { false }
        }
        while cluster[leader].instance.swim.member(mute)?.status.isLive == true {
            cluster.run(milliseconds: 1)
        }
        cluster.step(.leave, on: others[1])
        while cluster.members(leader).contains(others[1]) { cluster.run(milliseconds: 1) }
        kill([others[1]], in: &cluster)
        cluster.run(milliseconds: 12_000)
        #expect(cluster.leader != nil)
    }

    /// The first three members vote, wherever they are; others come from zones without a voter.
    @Test func votersAreSpreadOverZones() throws {
        let names = ["a1", "a2", "b1", "b2", "c1", "c2"]
        var cluster = TestNodes()
        cluster.zone = { String($0.prefix(1)) }
        try cluster.start(names[0], .found(RingSettings()))
        for name in names.dropFirst() {
            try cluster.start(name, .join([SWIMInstance.Address("a1:21211")]))
            cluster.run(milliseconds: 1_500)
        }
        cluster.run(milliseconds: 3_000)
        let spread = try voters(cluster, names)
        #expect(spread.count == 3 && Set(spread.map { $0.first }).count == 3, "\(spread)")
        cluster.run(milliseconds: 5_000)
        #expect(try voters(cluster, names) == spread, "they do not change for nothing")
        kill(names.filter { $0.hasPrefix("a") }, in: &cluster)
        cluster.run(milliseconds: 10_000)
        #expect(cluster.members(try #require(cluster.leader)) == ["b1", "b2", "c1", "c2"])
    }

    /// With two voters, losing either stops the cluster; with one voter, only losing that node
    /// does.
    @Test func twoOfThreeAreNotLeftToVote() throws {
        var cluster = try formed(["a", "b", "c"])
        try cluster.start("d", .join([SWIMInstance.Address("a:21211")]), hasDisk: false)
        cluster.run(milliseconds: 3_000)
        let leader = try #require(cluster.leader)
        let leaver = try #require(["a", "b", "c"].first { $0 != leader })
        cluster.step(.leave, on: leaver)
        cluster.run(milliseconds: 5_000)
        kill([leaver], in: &cluster)
        cluster.run(milliseconds: 5_000)
        #expect(try voters(cluster, ["a", "b", "c", "d"]) == [leader])
    }

    /// If the only voter had no disk, its restart would destroy the cluster.
    @Test func ofTwoTheOneWithADiskVotes() throws {
        var cluster = TestNodes()
        try cluster.start("a", .found(RingSettings()), hasDisk: false)
        try cluster.start("b", .join([SWIMInstance.Address("a:21211")]))
        try cluster.start("c", .join([SWIMInstance.Address("a:21211")]), hasDisk: false)
        cluster.run(milliseconds: 10_000)
        #expect(try voters(cluster, ["a", "b", "c"]) == ["b"])
        kill(["a"], in: &cluster)
        cluster.run(milliseconds: 10_000)
        #expect(cluster.leader == "b")
        #expect(cluster.members("b") == ["b", "c"])
    }

    /// A proxy may route a connection to a different node than the intended one.
    @Test func whatIsMeantForAnotherNodeIsNotHeard() throws {
        let names = ["a", "b", "c"]
        var cluster = try formed(names)
        let leader = try #require(cluster.leader)
        let others = names.filter { $0 != leader }
        let raft = cluster[leader].instance.raft
        let request = RaftInstance.VoteRequest(
            lastIndex: raft.commitIndex + 100, lastTerm: raft.term, isTransfer: true)
        for (receiver, gain) in [(leader, UInt64(0)), (others[0], 3)] {
            let message = Message(
                sender: Member.id(ofName: others[1]), bootID: 1,
                cluster: cluster[leader].instance.identity.cluster,
                receiver: Member.id(ofName: receiver),
                body: .raft(
                    RaftInstance.Message(term: raft.term + 3, body: .voteRequest(request))))
            cluster.step(
                .received(message, from: SWIMInstance.Address("\(others[1]):21211")), on: others[0])
            #expect(cluster[others[0]].instance.raft.term == raft.term + gain)
        }
    }

    /// A voter whose disk fails while it votes in a newer term can no longer vote, but it must
    /// still report that term, or the leader could never reach it again.
    @Test func aVoterThatLosesItsDiskInANewerTermIsReachedAgain() throws {
        let names = ["a", "b", "c", "d"]
        var cluster = try formed(names)
        let leader = try #require(cluster.leader)
        let voters = try voters(cluster, names).filter { $0 != leader }
        let victim = try #require(voters.first)
        let candidate = try #require(voters.last { $0 != victim })
        let raft = cluster[leader].instance.raft
        cluster.nodes[victim]?.persists = false
        // The voter grants this request in memory, but cannot persist the vote.
        let request = RaftInstance.VoteRequest(
            lastIndex: raft.commitIndex + 100, lastTerm: raft.term, isTransfer: true)
        let message = Message(
            sender: Member.id(ofName: candidate), bootID: 1,
            cluster: cluster[leader].instance.identity.cluster,
            body: .raft(RaftInstance.Message(term: raft.term + 3, body: .voteRequest(request))))
        let address = SWIMInstance.Address("\(candidate):21211")
        cluster.step(.received(message, from: address), on: victim)
        try #require(cluster[victim].instance.raft.term == raft.term + 3)
        cluster.step(.diskFailed, on: victim)
        cluster.run(milliseconds: 10_000)
        let next = try #require(cluster.leader)
        cluster.step(.request(.flush, ticket: 1), on: next)
        cluster.run(milliseconds: 1_000)
        #expect(cluster[victim].installed?.epoch == cluster[next].installed?.epoch)
        #expect(cluster.members(next) == names)
    }
}
