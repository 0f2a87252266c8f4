import Placement
import Primitives
import Raft
import SWIM
import Testing

@testable import ControlPlane

/// Tests a cluster's table and leases, step by step.
@Suite struct ClusterTests {
    private static let names = ["a", "b", "c"]

    private func formed(_ names: [String] = names) throws -> TestNodes {
        var cluster = try TestNodes.cluster(names)
        cluster.run(milliseconds: 2_000)
        for name in names {
            try #require(cluster.members(name) == names, "\(name): \(cluster[name].events)")
        }
        return cluster
    }

    @Test func aFounderServesAtOnce() throws {
        var cluster = TestNodes()
        try cluster.start("a", .found(RingSettings()))
        cluster.run(milliseconds: 20)
        #expect(cluster.mayServe("a", since: 1))
        #expect(cluster.members("a") == ["a"])
    }

    @Test func newcomersGetARingLeasesAndVotes() throws {
        let cluster = try formed()
        for name in Self.names {
            let node = cluster[name]
            #expect(cluster.mayServe(name, since: node.instance.topology?.epoch ?? .max))
            #expect(node.instance.raft.configuration.voters.count == 3)
            #expect(node.installed == cluster["a"].installed, "equal epochs, equal tables")
        }
    }

    @Test func aNodeWithoutADiskJoinsAndDoesNotVote() throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        try cluster.start("c", .join(["a:21211"]), hasDisk: false)
        cluster.run(milliseconds: 2_000)
        #expect(cluster.members("c") == Self.names)
        let voters = cluster["a"].instance.raft.configuration.voters
        #expect(!voters.contains(Member.id(ofName: "c")))
    }

    @Test func nodesThatExpectEachOtherFoundOneCluster() throws {
        var cluster = TestNodes()
        for name in Self.names {
            let seeds = Self.names.map { SWIMInstance.Address("\($0):21211") }
            try cluster.start(name, .expect(3, seeds, RingSettings()))
            cluster.run(milliseconds: 300)
            #expect(name == "c" || cluster.nodes.values.allSatisfy { $0.installed == nil })
        }
        cluster.run(milliseconds: 4_000)
        let founders = Self.names.filter { name in
            cluster[name].events.contains { if case .founded = $0 { true } else { false } }
        }
        #expect(founders.count == 1)
        for name in Self.names { #expect(cluster.members(name) == Self.names) }
    }

    /// The rule that keeps positions from having two owners.
    @Test func aNewOwnerWaitsUntilTheOldOneHasItsTable() throws {
        var cluster = try formed(["a", "b"])
        cluster.nodes["b"]?.installs = false
        try cluster.start("c", .join(["a:21211"]))
        // b receives the new table, but its loops keep using the previous one.
        cluster.run(milliseconds: 600)
        let epoch = try #require(cluster["c"].instance.topology?.epoch)
        #expect(cluster.members("c") == Self.names)
        #expect(!cluster.mayServe("c", since: epoch), "b may still serve what c owns now")
        #expect(cluster.mayServe("b", since: 1), "under its last lease")
        // b's lease expires because b does not renew it under the newest table; then c serves.
        cluster.run(milliseconds: 1_700)
        #expect(cluster.mayServe("c", since: epoch))
        #expect(!cluster.mayServe("b", since: 1))
    }

    @Test func nobodyServesWithoutAQuorum() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        cluster.isolated = [leader]
        cluster.run(milliseconds: 1_900)
        #expect(!cluster.mayServe(leader, since: 1))
        cluster.run(milliseconds: 2_000)
        let others = Self.names.filter { $0 != leader }
        for name in others {
            #expect(cluster.members(name) == others)
            #expect(cluster.mayServe(name, since: cluster[name].instance.topology?.epoch ?? .max))
        }
        #expect(cluster.members(leader) == Self.names, "it knows nothing of that")
        cluster.isolated = []
        cluster.run(milliseconds: 20_000)
        for name in Self.names { #expect(cluster.members(name) == Self.names) }
    }

    @Test func aDeadMembersArcsGoToOthersAfterItsLease() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        let victim = try #require(Self.names.first { $0 != leader })
        let end = cluster[victim].lease.end
        let epoch = try #require(cluster[leader].instance.topology?.epoch)
        cluster.isolated = [victim]
        cluster.nodes[victim] = nil
        while cluster[leader].instance.topology?.epoch == epoch,
            cluster.now
                < end.advanced(
                    by: .seconds(10))
        {
            cluster.run(milliseconds: 10)
        }
        #expect(cluster.now >= end, "the victim could have served until \(end)")
        #expect(end.advanced(by: .seconds(3)) > cluster.now)
        #expect(!cluster.members(leader).contains(victim))
    }

    @Test func aRestartGetsANewBootIDAndStartsEmpty() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        let victim = try #require(Self.names.first { $0 != leader })
        let before = try #require(cluster[leader].installed)
        try cluster.start(
            victim, .join([SWIMInstance.Address("\(leader):21211")]), bootID: 2)
        cluster.run(milliseconds: 4_000)
        let after = try #require(cluster[leader].installed)
        #expect(after.members.map(\.bootID).sorted() == [1, 1, 2])
        #expect(before.losers(to: after) == [Member.id(ofName: victim)])
        #expect(cluster.mayServe(victim, since: after.epoch))
    }

    @Test func whoLeavesIsGoneFromTableVotersAndMembership() throws {
        var cluster = try formed()
        let leader = try #require(cluster.leader)
        cluster.step(.leave, on: leader)
        cluster.run(milliseconds: 3_000)
        #expect(cluster[leader].hasLeft)
        let others = Self.names.filter { $0 != leader }
        for name in others {
            #expect(cluster.members(name) == others)
            let members = cluster[name].instance.raft.configuration.members
            #expect(!members.contains(Member.id(ofName: leader)))
        }
    }

    /// Its clients' writes would otherwise go to a former owner, and fail.
    @Test(arguments: ["a", "b", "d"])
    func aLeavingNodeGetsTablesUntilItEnds(first: String) throws {
        var cluster = try TestNodes.cluster(["a", "b", "c", "d", "e"])
        cluster.run(milliseconds: 5_000)
        cluster.step(.leave, on: first)
        for _ in 0..<5_000 where cluster[first].instance.swim.myself.status != .left {
            cluster.run(milliseconds: 1)
        }
        cluster.run(milliseconds: 300)
        try #require(cluster.members(first).count == 4)
        cluster.step(.leave, on: "e")
        cluster.run(milliseconds: 600)
        #expect(!cluster[first].hasLeft)
        #expect(cluster.members(first).count == 3)
        cluster.run(milliseconds: 3_000)
        #expect(cluster["c"].instance.raft.configuration.members.count == 3)
    }

    @Test func aFlushIsDoneWhenNobodyServesThePast() throws {
        var cluster = try formed()
        cluster.nodes["c"]?.installs = false
        cluster.step(.request(.flush, ticket: 7), on: "b")
        cluster.run(milliseconds: 500)
        #expect(cluster["b"].answers[7] == nil, "c has not heard of it, and has a lease")
        cluster.run(milliseconds: 2_000)
        guard case .done(let epoch) = cluster["b"].answers[7] else {
            Issue.record("\(String(describing: cluster["b"].answers[7]))")
            return
        }
        #expect(cluster["b"].installed?.epoch == epoch)
        #expect(!cluster.mayServe("c", since: 1))
    }

    /// A client's next write waits for this, and some clients time out after 100 ms.
    @Test(arguments: names)
    func aFlushWaitsForNoHeartbeat(name: String) throws {
        var cluster = try formed()
        cluster.installMilliseconds = 5
        var milliseconds: [Int] = []
        for ticket in 1...20 as ClosedRange<UInt64> {
            cluster.run(milliseconds: 100 + Int(ticket) * 7)
            cluster.step(.request(.flush, ticket: ticket), on: name)
            let start = cluster.now
            let end = start.advanced(by: .seconds(1))
            while cluster[name].answers[ticket] == nil, cluster.now < end {
                cluster.run(milliseconds: 1)
            }
            milliseconds.append(Int(cluster.now.nanoseconds - start.nanoseconds) / 1_000_000)
        }
        let slowest = try #require(milliseconds.max())
        #expect(slowest < 40, "\(milliseconds)")
    }

    @Test func requestsThatCannotBeDoneAreRefused() throws {
        var cluster = try formed()
        cluster.step(.request(.forget(name: "b"), ticket: 1), on: "a")
        cluster.step(.request(.forget(name: "nobody"), ticket: 2), on: "a")
        #expect(cluster["a"].answers[1] == .refused(.memberAlive))
        #expect(cluster["a"].answers[2] == .refused(.noSuchMember))
        var alone = TestNodes()
        try alone.start("x", .join(["nowhere:1"]))
        alone.step(.request(.flush, ticket: 3), on: "x")
        #expect(alone["x"].answers[3] == .refused(.noCluster))
        for ticket in 10..<10 + UInt64(ControlPlaneInstance.Settings().requestLimit) + 5 {
            cluster.drops = { _ in true }
            cluster.step(.request(.flush, ticket: ticket), on: "a")
        }
        #expect(cluster["a"].answers.values.contains(.refused(.busy)))
    }

    /// Decisions that are only in memory would be undone by a restart.
    @Test(arguments: [true, false])
    func aSoleVoterWhoseDiskIsFullServesAndDecidesNothing(hasHeir: Bool) throws {
        var cluster = TestNodes()
        try cluster.start("a", .found(RingSettings()))
        try cluster.start("b", .join([SWIMInstance.Address("a:21211")]), hasDisk: hasHeir)
        cluster.run(milliseconds: 3_000)
        try #require(cluster.mayServe("b", since: 1))
        let epoch = cluster["a"].installed?.epoch
        // The disk has no room for this one.
        cluster.nodes["a"]?.persists = false
        cluster.step(.request(.flush, ticket: 1), on: "a")
        cluster.step(.diskFailed, on: "a")
        let lock = LockRequest(
            name: [1], session: 1, action: .acquire(opaque: [], seconds: 9, waitMilliseconds: 0))
        for (ticket, name) in [(UInt64(2), "a"), (3, "b")] {
            cluster.step(.request(.flush, ticket: ticket), on: name)
            cluster.step(.request(.lock(lock), ticket: ticket + 10), on: name)
        }
        cluster.run(milliseconds: 30_000)
        #expect(cluster["a"].answers[1] == .unknown)
        #expect(cluster["a"].answers[2] == .refused(.busy))
        #expect(cluster["b"].answers[3] == .refused(.busy))
        #expect(cluster["a"].answers[12] == .refused(.busy))
        #expect(cluster["b"].answers[13] == .unknown)
        #expect(cluster["a"].installed?.epoch == epoch && cluster["b"].installed?.epoch == epoch)
        #expect(cluster.mayServe("a", since: 1) && cluster.mayServe("b", since: 1))
        // The node restarts with the disk still full and has the flush after all; the other node
        // keeps serving.
        cluster.writesLater = true
        try cluster.start("a", .join([SWIMInstance.Address("b:21211")]), bootID: 2)
        cluster.step(.diskFailed, on: "a")
        cluster.run(milliseconds: 20_000)
        #expect(cluster["b"].installed?.epoch == cluster["a"].installed?.epoch)
        #expect(cluster.mayServe("b", since: 1))
    }

    /// The full disk may be noticed during the removal of a dead member that later returns.
    @Test func aFullDiskKeepsNobodyWhoIsBackFromServing() throws {
        var cluster = TestNodes()
        try cluster.start("a", .found(RingSettings()))
        try cluster.start("b", .join([SWIMInstance.Address("a:21211")]), hasDisk: false)
        cluster.run(milliseconds: 3_000)
        cluster.nodes["a"]?.persists = false
        cluster.isolated = ["b"]
        while cluster["a"].waitingWrites == 0 { cluster.run(milliseconds: 100) }
        cluster.step(.diskFailed, on: "a")
        cluster.isolated = []
        cluster.run(milliseconds: 20_000)
        #expect(cluster.mayServe("b", since: 1))
    }

    /// A leader with a full disk sends learners only the entries that it counts as written.
    @Test func aSnapshotLeavesLaterEntriesCountedAsWritten() throws {
        var cluster = TestNodes()
        cluster.settings.raft.snapshotThresholdEntries = 4
        cluster.settings.raft.keptEntries = 0
        try cluster.start("a", .found(RingSettings()))
        cluster.run(milliseconds: 1_000)
        cluster.nodes["a"]?.persists = false
        for ticket in UInt64(1)...40 {
            let before = cluster["a"].instance.persistedIndex
            cluster.step(.request(.flush, ticket: ticket), on: "a")
            if ticket % 2 == 0 { cluster.finishOneWrite(on: "a") }
            #expect(cluster["a"].instance.persistedIndex >= before)
        }
        #expect(cluster["a"].instance.raft.firstIndex > 10, "snapshots were taken")
    }

    @Test func aLoneNodeThatBeginsWithAFullDiskServes() throws {
        var cluster = try TestNodes.cluster(["a"])
        cluster.run(milliseconds: 1_000)
        cluster.writesLater = true
        try cluster.start("a", .found(RingSettings()), bootID: 2)
        cluster.step(.diskFailed, on: "a")
        cluster.run(milliseconds: 5_000)
        #expect(cluster.mayServe("a", since: 1))
    }

    /// A node with a full disk loses its vote, but every node keeps serving.
    @Test func aNodeWhoseDiskIsFullGoesOnAsALearner() throws {
        var cluster = try formed(["a", "b", "c", "d"])
        let leader = try #require(cluster.leader)
        let voters = cluster[leader].instance.raft.configuration.voters
        let full = try #require(
            ["a", "b", "c", "d"].first {
                $0 != leader && voters.contains(Member.id(ofName: $0))
            })
        cluster.nodes[full]?.persists = false
        cluster.step(.diskFailed, on: full)
        cluster.run(milliseconds: 5_000)
        let now = cluster[leader].instance.raft.configuration.voters
        #expect(now.count == 3 && !now.contains(Member.id(ofName: full)))
        #expect(cluster.mayServe(full, since: 1))
        cluster.step(.request(.flush, ticket: 1), on: full)
        cluster.run(milliseconds: 1_000)
        guard case .done = cluster[full].answers[1] else {
            Issue.record("\(cluster[full].answers)")
            return
        }
    }
}
