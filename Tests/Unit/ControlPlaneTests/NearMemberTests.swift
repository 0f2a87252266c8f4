// The leader's rules for owners do not apply to near nodes, and near nodes do not delay them.
import ControlPlane
import Placement
import Primitives
import Raft
import SWIM
import Testing

@Suite struct NearMemberTests {
    private let seed = Start.join([SWIMInstance.Address("a:21211")])

    private func formed(_ owners: [String], near: Int) throws -> (TestNodes, near: [String]) {
        var cluster = try TestNodes.cluster(owners)
        cluster.run(milliseconds: 2_000)
        let names = (0..<near).map { "web\($0)" }
        for name in names { try cluster.start(name, seed, weight: 0, hasDisk: false, isNear: true) }
        cluster.run(milliseconds: 3_000)
        try #require(cluster.leader == "a" && cluster.members("a").count == owners.count + near)
        return (cluster, names)
    }

    @Test func anOwnerIsRemovedAsSoonAsItsLeaseEnds() throws {
        var (cluster, near) = try formed(["a", "b", "z"], near: 12)
        for name in near + ["z"] {
            cluster.nodes[name] = nil
            for node in ["a", "b"] { cluster.step(.linkClosed(Member.id(ofName: name)), on: node) }
        }
        cluster.run(milliseconds: 2_000)
        #expect(!cluster.members("a").contains("z"))
        cluster.run(milliseconds: 6_000)
        #expect(cluster.members("a") == ["a", "b"])
        #expect(cluster["a"].instance.raft.configuration.learners.isEmpty)
        #expect(!cluster["b"].events.contains(.leaseHeld(false)))
    }

    @Test func moreMembersThanTheRequestLimitKeepTheirLeases() throws {
        var cluster = TestNodes()
        cluster.settings.requestLimit = 2
        try cluster.start("a", .found(RingSettings()))
        for name in ["b", "c"] { try cluster.start(name, seed) }
        let near = (0..<12).map { "web\($0)" }
        for name in near { try cluster.start(name, seed, weight: 0, hasDisk: false, isNear: true) }
        cluster.run(milliseconds: 5_000)
        // Lease requests that wait for a heartbeat do not count against administrators.
        for ticket in UInt64(1)...8 {
            cluster.step(.request(.flush, ticket: ticket), on: "a")
            cluster.run(milliseconds: 550)
            let epoch = try #require(cluster["a"].instance.topology?.epoch)
            #expect(cluster["a"].answers[ticket] == .done(epoch: epoch))
        }
        cluster.run(milliseconds: 3_000)
        for name in near + ["a", "b", "c"] {
            #expect(cluster.now < cluster[name].lease.end, "\(name)")
            #expect(!cluster[name].events.contains(.leaseHeld(false)), "\(name)")
        }
    }

    @Test func aCrowdOfNearNodesLetsSlowOwnersKeepTheirLeases() throws {
        var (cluster, _) = try formed(["a", "b"], near: 0)
        cluster.installMilliseconds = 200
        for number in 0..<16 {
            try cluster.start("web\(number)", seed, weight: 0, hasDisk: false, isNear: true)
            cluster.run(milliseconds: 150)
        }
        cluster.run(milliseconds: 1_000)
        #expect(cluster.members("a").count == 18)
        #expect(["a", "b"].allSatisfy { !cluster[$0].events.contains(.leaseHeld(false)) })
    }

    @Test func nearNodesDoNotRaiseTheNumberOfVoters() throws {
        let (cluster, _) = try formed(["a", "b", "c", "d", "e"], near: 2)
        #expect(cluster["a"].instance.raft.configuration.voters.count == 3)
    }

    @Test func aNearNodeWithADiskCanBeTheThirdVoter() throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        try cluster.start("web", seed, weight: 0, isNear: true)
        cluster.run(milliseconds: 4_000)
        #expect(cluster["a"].instance.raft.configuration.voters.count == 3)
    }

    @Test func onlyOwnersStartAndEndTheWaitForALostMember() throws {
        var (cluster, near) = try formed(["a", "b", "c"], near: 1)
        func isWaiting() -> Bool {
            cluster["a"].instance.remainingReturnWait(at: cluster.now) > .zero
        }
        cluster.nodes[near[0]] = nil
        cluster.run(milliseconds: 6_000)
        #expect(cluster.members("a") == ["a", "b", "c"] && !isWaiting())
        cluster.nodes["c"] = nil
        cluster.run(milliseconds: 5_000)
        try cluster.start(near[0], seed, weight: 0, bootID: 2, hasDisk: false, isNear: true)
        cluster.run(milliseconds: 2_000)
        #expect(cluster.members("a") == ["a", "b", near[0]] && isWaiting())
    }

    @Test func aNearNodeThatHadNoLeaseReturnsAtOnce() throws {
        var (cluster, near) = try formed(["a"], near: 1)
        cluster.drops = { message in
            if case .leaseRequest = message.body { true } else { false }
        }
        cluster.run(milliseconds: 7_000)
        let id = Member.id(ofName: near[0])
        try #require(
            cluster["a"].events.contains {
                if case .tableChanged(_, .remove(id, _, .leaseless)) = $0 { true } else { false }
            })
        #expect(!cluster[near[0]].instance.hasLostCluster(at: cluster.now), "its owner answers")
        cluster.drops = { _ in false }
        cluster.run(milliseconds: 1_000)
        #expect(cluster.mayServe(near[0], since: 1))
    }

    @Test func onlyANearNodeWithoutADiskGivesUpItsCluster() throws {
        var (cluster, near) = try formed(["a"], near: 2)
        try cluster.start("disk", seed, weight: 0, isNear: true)
        try cluster.start("router", seed, weight: 0, hasDisk: false)
        cluster.run(milliseconds: 2_000)
        cluster.nodes["a"] = nil
        cluster.run(milliseconds: 4_000)
        #expect(!cluster[near[0]].instance.hasLostCluster(at: cluster.now))
        cluster.nodes["router"] = nil
        cluster.run(milliseconds: 6_000)
        let lost = cluster.nodes.filter { $1.instance.hasLostCluster(at: cluster.now) }
        #expect(lost.keys.sorted() == near)
    }
}
