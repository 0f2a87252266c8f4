import Placement
import Primitives
import Raft
import SWIM
import Testing

@testable import ControlPlane

/// The fast failover in a cluster of three.
@Suite struct FailoverTests {
    private var cluster = TestNodes()

    init() throws {
        cluster.settings.protocolVersion = Witnesses.protocolVersion
        var ring = RingSettings()
        ring.failsOverFast = true
        try cluster.start("a", .found(ring))
        for name in ["b", "c"] { try cluster.start(name, .join(["a:21211"])) }
        cluster.run(milliseconds: 3_000)
        try #require(witnesses(at: "a").nodes.count == 3 && cluster.leader == "a")
    }

    private func witnesses(at name: String) -> Witnesses {
        cluster[name].instance.topology?.witnesses ?? Witnesses()
    }

    private func obstacle(at name: String) -> FailoverObstacle? {
        cluster[name].instance.failoverObstacle(at: cluster.now)
    }

    /// Returns the milliseconds until `other` serves the keys of `lost`, which has stopped by then.
    private mutating func failOver(from lost: String, to other: String) -> Int {
        for milliseconds in 1...4_000 {
            cluster.run(milliseconds: 1)
            guard let table = cluster[other].installed, table.members.count == 2,
                cluster.mayServe(other, since: table.epoch)
            else { continue }
            #expect(!cluster.mayServe(lost, since: 1))
            return milliseconds
        }
        return .max
    }

    @Test(arguments: ["a", "b"], [0, 30, 60, 90])
    mutating func aLostMemberIsReplacedSoon(lost: String, after delay: Int) {
        cluster.run(milliseconds: delay)
        cluster.isolated = [lost]
        #expect((490...700).contains(failOver(from: lost, to: "c")))
        #expect(witnesses(at: "c").nodes.isEmpty && obstacle(at: "c") == .tooFewVoters)
    }

    @Test(arguments: ["a", "b"])
    mutating func aShortSilenceChangesNoTable(of name: String) {
        let epoch = cluster["c"].installed?.epoch
        cluster.isolated = [name]
        cluster.run(milliseconds: 400)
        cluster.isolated = []
        cluster.run(milliseconds: 2_000)
        #expect(cluster["c"].installed?.epoch == epoch && cluster.mayServe(name, since: 1))
    }

    @Test mutating func aProcessIsRemovedEarlyOnceInTenMinutes() {
        cluster.isolated = ["b"]
        #expect(failOver(from: "b", to: "c") < 700)
        cluster.isolated = []
        cluster.run(milliseconds: 3_000)
        #expect(obstacle(at: "c") == .rationed(["a", "b", "c"]))
        cluster.run(milliseconds: 8_000)
        #expect(obstacle(at: "c") == .rationed(["b"]))
        cluster.isolated = ["b"]
        #expect((1_300...4_000).contains(failOver(from: "b", to: "c")))
    }

    @Test mutating func aRemovedProcessReturnsOnceItHasInstalledItsRemoval() throws {
        cluster.drops = {
            guard case .witnessRequest = $0.body else { return false }
            return $0.sender == Member.id(ofName: "b")
        }
        cluster.nodes["b"]?.installs = false
        #expect(failOver(from: "b", to: "c") < 700)
        cluster.drops = { _ in false }
        cluster.run(milliseconds: 3_000)
        #expect(cluster.members("a") == ["a", "c"] && !cluster.mayServe("b", since: 1))
        let epoch = try #require(cluster["b"].waitingTopology?.epoch)
        cluster.nodes["b"]?.installs = true
        cluster.step(.installed(epoch: epoch), on: "b")
        cluster.run(milliseconds: 1_000)
        #expect(cluster.members("a") == ["a", "b", "c"] && witnesses(at: "a").nodes.count == 3)
    }

    @Test mutating func theShortLeaseNeedsNoDatagrams() {
        cluster.drops = {
            if case .witnessRequest(let request) = $0.body { !request.isOverStream } else { false }
        }
        for _ in 0..<300 {
            cluster.run(milliseconds: 10)
            #expect(["a", "b", "c"].allSatisfy { cluster.mayServe($0, since: 1) })
        }
    }

    @Test mutating func aPatientClusterWaitsForTheServeLease() {
        cluster.step(.request(.failOver(fast: false), ticket: 1), on: "b")
        cluster.run(milliseconds: 100)
        #expect(obstacle(at: "c") == .setting)
        cluster.isolated = ["b"]
        #expect((1_300...4_000).contains(failOver(from: "b", to: "c")))
    }

    @Test mutating func anOldRemovalIsNoObstacleForANewNode() throws {
        cluster.isolated = ["b"]
        #expect(failOver(from: "b", to: "c") < 700)
        cluster.isolated = []
        cluster.run(milliseconds: 11_000)
        try cluster.start("d", .join(["a:21211"]))
        cluster.run(milliseconds: 3_000)
        #expect(witnesses(at: "d").earlyRemoval != nil && obstacle(at: "d") == nil)
    }

    @Test mutating func aNodeWithoutALeaderSaysSo() {
        cluster.isolated = ["a", "b"]
        cluster.run(milliseconds: 3_000)
        #expect(obstacle(at: "c") == .noLeader)
    }

    @Test func aWitnessDoesNotCountItsOwnStall() throws {
        let table = try #require(cluster["a"].installed)
        let (owner, start) = (table.members[1], Instant(nanoseconds: 0))
        var witness = FastFailover()
        let request = WitnessRequest(
            clock: 0, installedEpoch: table.epoch, listEpoch: table.witnesses.since)
        _ = witness.answer(
            request, from: owner.id, bootID: owner.bootID, table, hasServeLease: true, at: start)
        let accusations = stride(from: 1_000, through: 1_600, by: 100).map { milliseconds in
            witness.review(
                table, of: table.members[0].id, at: start.advanced(by: .milliseconds(milliseconds)))
            return witness.testimony?.accused == [owner.id]
        }
        #expect(accusations == [false, false, false, false, false, false, true])
    }
}
