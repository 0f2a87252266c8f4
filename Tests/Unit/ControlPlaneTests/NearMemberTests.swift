// The near members of 0.5.0 do not disturb the cache nodes during an upgrade.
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

    @Test(arguments: [false, true])
    func aFleetThatVanishesIsForgotten(closesLinks: Bool) throws {
        let owners = ["a", "b", "c", "z"]
        var (cluster, near) = try formed(owners, near: 12)
        for name in near {
            cluster.nodes[name] = nil
            guard closesLinks else { continue }
            for node in owners { cluster.step(.linkClosed(Member.id(ofName: name)), on: node) }
        }
        cluster.run(milliseconds: 7_000)
        #expect(cluster["a"].instance.raft.configuration.members.count == owners.count)
        for name in owners {
            let swim = cluster[name].instance.swim
            #expect(cluster.members(name) == owners && swim.members.count == owners.count - 1)
            #expect(!swim.isFrozen && !cluster[name].events.contains(.leaseHeld(false)))
        }
    }

    @Test func anOwnerThatVanishesWithTheFleetIsRemovedFirst() throws {
        var (cluster, near) = try formed(["a", "b", "z"], near: 12)
        cluster.installMilliseconds = 200
        for name in near + ["z"] { cluster.nodes[name] = nil }
        cluster.run(milliseconds: cluster.settings.leaselessMilliseconds + 500)
        #expect(!cluster.members("a").contains("z") && cluster.members("a").count > 2)
        cluster.run(milliseconds: 6_000)
        #expect(cluster.members("a") == ["a", "b"])
        #expect(["a", "b"].allSatisfy { !cluster[$0].events.contains(.leaseHeld(false)) })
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

    @Test func aCrowdOfNearMembersLetsSlowOwnersKeepTheirLeases() throws {
        var (cluster, _) = try formed(["a", "b"], near: 0)
        cluster.installMilliseconds = 200
        for number in 0..<16 {
            try cluster.start("web\(number)", seed, weight: 0, hasDisk: false, isNear: true)
            cluster.run(milliseconds: 150)
        }
        cluster.run(milliseconds: 2_500)
        #expect(cluster.members("a").count == 18)
        #expect(["a", "b"].allSatisfy { !cluster[$0].events.contains(.leaseHeld(false)) })
    }

    @Test func aForgottenNearMemberThatStillRunsJoinsAgain() throws {
        var (cluster, near) = try formed(["a"], near: 1)
        let id = Member.id(ofName: near[0])
        cluster.drops = { $0.sender == id }
        cluster.run(milliseconds: 7_000)
        try #require(cluster.members("a") == ["a"] && cluster["a"].instance.swim.member(id) == nil)
        cluster.drops = { _ in false }
        cluster.run(milliseconds: 5_000)
        #expect(cluster.mayServe(near[0], since: 1))
    }

    @Test func aLostNearVoterStaysKnown() throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        try cluster.start("web", seed, weight: 0, isNear: true)
        cluster.run(milliseconds: 4_000)
        try #require(cluster["a"].instance.raft.configuration.voters.count == 3)
        cluster.nodes["web"] = nil
        cluster.run(milliseconds: 6_000)
        #expect(cluster.members("a") == ["a", "b"])
        #expect(cluster["a"].instance.swim.member(Member.id(ofName: "web"))?.status == .dead)
    }
}
