import Placement
import Primitives
import Raft
import SWIM
import Testing

@testable import ControlPlane

/// A voter that finds its disk empty does not know what it has promised.
@Suite struct EmptiedDiskTests {
    private static let names = ["a", "b", "c"]

    /// Counts the Raft messages that a node sends.
    private final class Words {
        var count = 0
    }

    private func formed() throws -> TestNodes {
        var cluster = try TestNodes.cluster(Self.names)
        cluster.run(milliseconds: 2_000)
        try #require(cluster["a"].instance.raft.configuration.voters.count == 3)
        return cluster
    }

    /// Restarts a follower with an empty disk, and keeps the leader's messages from it.
    private func emptied(_ words: Words) throws -> (cluster: TestNodes, victim: String) {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        let victim = try #require(Self.names.first { $0 != leader })
        let id = Member.id(ofName: victim)
        cluster.drops = { message in
            if case .raft = message.body, message.sender == id { words.count += 1 }
            if case .leaseResponse(let response) = message.body { return response.bootID > 1 }
            return false
        }
        cluster.empty(victim)
        try cluster.start(victim, .join([SWIMInstance.Address("\(leader):21211")]), bootID: 2)
        cluster.run(milliseconds: 2_000)
        return (cluster, victim)
    }

    @Test func itSaysNothingUntilItIsToldThatItHasNoVote() throws {
        let words = Words()
        var (cluster, victim) = try emptied(words)
        #expect(words.count == 0)
        let leader = try #require(cluster.leader)
        let id = Member.id(ofName: victim)
        let voters = cluster[leader].instance.raft.configuration.voters
        #expect(!voters.contains(id), "it asked not to be counted on")
        cluster.drops = { _ in false }
        cluster.run(milliseconds: 4_000)
        for name in Self.names {
            #expect(cluster[name].instance.raft.configuration.voters.contains(id))
            #expect(cluster.members(name) == Self.names)
        }
        let epoch = cluster[victim].instance.topology?.epoch ?? .max
        #expect(cluster.mayServe(victim, since: epoch))
    }

    /// Other nodes rely on a vote as soon as they receive it, so it must survive a restart.
    @Test func itsVoteCountsOnceTheDiskKnowsThat() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        let victim = try #require(Self.names.first { $0 != leader })
        let id = Member.id(ofName: victim)
        cluster.empty(victim)
        try cluster.start(victim, .join([SWIMInstance.Address("\(leader):21211")]), bootID: 2)
        cluster.nodes[victim]?.persists = false
        for _ in 0..<4_000 where cluster[victim].instance.trust.writesUntilTrust == nil {
            cluster.finishOneWrite(on: victim)
            if cluster[victim].instance.trust.writesUntilTrust == nil {
                cluster.run(milliseconds: 1)
            }
        }
        cluster.run(milliseconds: 1_000)
        #expect(cluster[victim].instance.trust.writesUntilTrust != nil, "it has the log")
        #expect(cluster[victim].instance.identity.isVoteVoid)
        #expect(!cluster[leader].instance.raft.configuration.voters.contains(id))
        cluster.finishWrites(on: victim)
        cluster.run(milliseconds: 4_000)
        #expect(cluster[leader].instance.raft.configuration.voters.contains(id))
    }

    /// Later writes, at least of a term, do not restore the lost state.
    @Test func anotherStartDoesNotGiveItItsVoteBack() throws {
        let words = Words()
        var (cluster, victim) = try emptied(words)
        let leader = try #require(cluster.leader)
        try cluster.start(victim, .join([SWIMInstance.Address("\(leader):21211")]), bootID: 3)
        #expect(cluster[victim].instance.raft.term > 0, "the disk is not empty any more")
        cluster.run(milliseconds: 1_000)
        #expect(words.count == 0)
    }

    /// Its vote could elect a second leader of a term, or one that lacks what is committed.
    @Test func withItsVoteAloneNobodyIsElected() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        let others = Self.names.filter { $0 != leader }
        cluster.isolated = [leader]
        cluster.empty(others[0])
        try cluster.start(others[0], .join([SWIMInstance.Address("\(others[1]):21211")]), bootID: 2)
        cluster.run(milliseconds: 5_000)
        #expect(cluster.leader == nil)
        // The node that kept its disk restores the quorum.
        cluster.isolated = []
        cluster.run(milliseconds: 20_000)
        for name in Self.names { #expect(cluster.members(name) == Self.names) }
    }

    /// The log that the founder receives again starts with the founder as the only voter.
    @Test func aLogOfTheTimeWhenItVotedAloneMakesItNoLeader() throws {
        var cluster = try formed()
        let id = Member.id(ofName: "a")
        if cluster.leader == "a" {
            cluster.isolated = ["a"]
            cluster.run(milliseconds: 2_000)
            cluster.isolated = []
        }
        cluster.drops = { message in
            guard case .raft(let inner) = message.body, case .append(let append) = inner.body
            else { return false }
            return append.previousIndex == 1
        }
        cluster.empty("a")
        try cluster.start("a", .join([SWIMInstance.Address("b:21211")]), bootID: 2)
        cluster.run(milliseconds: 3_000)
        try #require(cluster["a"].instance.raft.configuration.voters == [id])
        cluster.isolated = ["a"]
        cluster.run(milliseconds: 2_000)
        #expect(!cluster["a"].instance.isLeader)
        cluster.isolated = []
        cluster.drops = { _ in false }
        cluster.run(milliseconds: 60_000)
        for name in Self.names {
            #expect(cluster.members(name) == Self.names)
            #expect(cluster[name].instance.raft.configuration.voters.contains(id))
        }
    }

    /// Starts the founder with an empty disk, whose writes the test completes one by one.
    ///
    /// It has flushed three times while it voted alone, and gets the log entry by entry.
    private func founderOnASlowDisk(inFlight: Int) throws -> TestNodes {
        var cluster = TestNodes()
        cluster.settings.raft.appendLimitEntries = 1
        cluster.settings.raft.inFlightLimitMessages = inFlight
        try cluster.start("a", .found(RingSettings()))
        try cluster.start("b", Self.join("a"))
        for ticket in UInt64(1)...3 {
            cluster.run(milliseconds: 500)
            cluster.step(.request(.flush, ticket: ticket), on: "a")
        }
        try cluster.start("c", Self.join("a"))
        cluster.run(milliseconds: 2_000)
        cluster.isolated = ["a"]
        cluster.run(milliseconds: 1_000)
        cluster.isolated = []
        cluster.empty("a")
        try cluster.start("a", Self.join("b"), bootID: 2)
        cluster.nodes["a"]?.persists = false
        return cluster
    }

    private static func join(_ name: String) -> Start {
        .join([SWIMInstance.Address("\(name):21211")])
    }

    /// Memory is ahead of a slow disk, whose log may still name the founder as the only voter.
    @Test func aStartBetweenAnyTwoWritesMakesItNoLeader() throws {
        var cluster = try founderOnASlowDisk(inFlight: 32)
        let number = cluster["b"].instance.identity.cluster
        var startsAsOnlyVoter = 0
        for _ in 0..<200 where cluster["a"].instance.identity.isVoteVoid {
            cluster.run(milliseconds: 40)
            var ended = cluster
            ended.isolated = ["a"]
            try ended.start("a", Self.join("b"), bootID: 3, cluster: number)
            ended.run(milliseconds: 20)
            let raft = ended["a"].instance.raft
            if raft.configuration.voters == [raft.id] { startsAsOnlyVoter += 1 }
            let leads = raft.role == .leader
            try #require(!leads)
            cluster.finishOneWrite(on: "a")
        }
        #expect(startsAsOnlyVoter > 0)
        #expect(!cluster["a"].instance.identity.isVoteVoid)
    }

    /// A sole voter drops entries that its full disk rejected, but other nodes committed these.
    @Test func aDiskThatFillsWhileItCatchesUpLosesNoEntry() throws {
        var cluster = try founderOnASlowDisk(inFlight: 1)
        var failuresAsOnlyVoter = 0
        for _ in 0..<200 where cluster["a"].instance.identity.isVoteVoid {
            cluster.run(milliseconds: 40)
            if cluster["a"].instance.raft.configuration.voters == [Member.id(ofName: "a")] {
                failuresAsOnlyVoter += 1
                var full = cluster
                full.step(.diskFailed, on: "a")
                full.run(milliseconds: 3_000)
                let agrees = full["a"].instance.state == full["b"].instance.state
                try #require(agrees)
            }
            cluster.finishOneWrite(on: "a")
        }
        #expect(failuresAsOnlyVoter > 3)
    }

    /// Otherwise the founder's data directory would be unusable forever.
    @Test func aFounderThatEndedWhileItFoundedGoesOn() throws {
        var cluster = try TestNodes.cluster(["a"])
        cluster.run(milliseconds: 1_000)
        let number = cluster["a"].instance.identity.cluster
        cluster.forgetFounding("a")
        try cluster.start("a", .found(RingSettings()), bootID: 2)
        cluster.run(milliseconds: 2_000)
        #expect(cluster.leader == "a")
        #expect(cluster["a"].instance.identity.cluster == number)
        #expect(cluster["a"].lease.end > cluster.now)
    }

    /// A node that joined a cluster stored on no disk could wait for its leader forever.
    @Test func nobodyHearsOfAClusterBeforeItIsOnDisk() throws {
        var cluster = TestNodes()
        cluster.writesLater = true
        try cluster.start("a", .found(RingSettings()))
        cluster.writesLater = false
        try cluster.start("b", .join([SWIMInstance.Address("a:21211")]))
        cluster.run(milliseconds: 1_000)
        #expect(cluster["b"].instance.identity.cluster == 0)
        cluster.finishWrites(on: "a")
        cluster.run(milliseconds: 3_000)
        #expect(cluster["b"].instance.identity.cluster == cluster["a"].instance.identity.cluster)
        #expect(cluster["b"].installed?.members.count == 2)
    }
}
