// The choice of backup nodes, and what becomes of a lost owner's keys.
import Primitives
import Testing

@testable import Placement

@Suite struct BackupTests {
    private let keys = (0..<2_000).map { "key:\($0)" }

    private func backedUp(_ members: [Member], _ kind: RingSettings.Kind = .xxh3) throws -> Topology
    {
        let plain = try Topology(founding: members, ring: RingSettings(kind))
        let backedUp = try #require(try plain.backingUp(adding: [Array("key:".utf8)], removing: []))
        return try backedUp.reviewingBackups(after: plain)
    }

    @Test func eachOwnerHasABackupNodeInAnotherZoneAndBacksUpOne() throws {
        let owners = members(6, zones: ["a", "b", "c"])
        let topology = try backedUp(owners + [member("idle", weight: 0)])
        let zones = Dictionary(uniqueKeysWithValues: owners.map { ($0.id, $0.zone) })
        #expect(topology.backups.map(\.owner).sorted() == owners.map(\.id).sorted())
        #expect(topology.backups.map(\.node).sorted() == owners.map(\.id).sorted())
        #expect(topology.backups.allSatisfy { zones[$0.owner] != zones[$0.node] })
        #expect(try Topology(protobuf: topology.protobuf) == topology)
    }

    @Test func aLoneOwnerHasNoBackup() throws {
        #expect(try backedUp([member("a"), member("idle", weight: 0)]).backups.isEmpty)
    }

    /// With ketama and unequal weights, the ring itself also moves keys between the survivors.
    @Test(arguments: [RingSettings.Kind.xxh3, .ketama])
    func onlyTheLostOwnersKeysMoveAndAllGoToItsBackupNode(kind: RingSettings.Kind) throws {
        let owners = [member("a", weight: 3), member("b"), member("c", weight: 2), member("d")]
        let whole = try backedUp(owners, kind)
        let heir = try #require(owners.first { $0.id == whole.backup(of: id("a"))?.node })
        let (before, after) = (try whole.table, try whole.losing(id("a")).table)
        let expected = keys.map { before.owner(of: $0) }.map { $0 == "a" ? heir.name : $0 }
        #expect(keys.map { after.owner(of: $0) } == expected)
    }

    @Test func aReplacedBackupNodeLosesItsRoleLikeAnArc() throws {
        let topology = try backedUp(members(["a", "b", "c"]))
        let backup = try #require(topology.backup(of: id("a")))
        let next = try #require(try topology.replacingBackup(backup.id, of: id("a")))
            .reviewingBackups(after: topology)
        #expect(next.backup(of: id("a"))?.node != backup.node)
        #expect(topology.losers(to: next) == [backup.node])
        #expect(try next.replacingBackup(backup.id, of: id("a")) == nil)
    }

    @Test func theListHasAtMostSixteenPrefixes() throws {
        let topology = try backedUp(members(2))
        let more = (1...16).map { Array("p\($0)".utf8) }
        #expect(try topology.backingUp(adding: Array(more.dropLast()), removing: []) != nil)
        #expect(throws: PlacementError.self) { try topology.backingUp(adding: more, removing: []) }
    }
}
