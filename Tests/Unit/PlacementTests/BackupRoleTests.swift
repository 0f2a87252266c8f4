// The backup nodes of one key while it moves, and while nodes restart and leave.
import Primitives
import Testing

@testable import Placement

/// A cluster in which b backs up a, c backs up b, and so on; the key belongs to a.
@Suite final class BackupRoleTests {
    private var topology: Topology
    private var key: [UInt8] = []

    init() throws {
        topology = try Topology(founding: members(["a", "b", "c", "d"]))
        try protect()
        let table = try topology.table
        let own = (0..<100).map { "key:\($0)" }.first { table.owner(of: $0) == "a" }
        key = Array(try #require(own).utf8)
    }

    private func protect() throws {
        try apply(topology.backingUp(adding: [Array("key:".utf8)], removing: []))
        try apply(topology.assigningBackupRoles(avoiding: []) { _ in 0 })
        try complete()
    }

    private func apply(_ next: Topology?) throws {
        topology = try #require(next).reviewingBackups(after: topology)
        #expect(try Topology(protobuf: topology.protobuf) == topology)
    }

    private func complete() throws {
        for backup in topology.backups {
            if let next = try topology.completingBackup(backup.id, of: backup.owner) {
                try apply(next)
            }
        }
    }

    private func place() throws -> BackupPlace? {
        let key = key
        return try topology.table.backup(of: key.span.bytes, KeyHash(of: key.span.bytes))
    }

    /// Returns the key's owner and its roles.
    private func state() throws -> String {
        let roles = try place()?.roles.map { role in
            "\(topology.members.first { $0.id == role.node }?.name ?? "?") \(role.state)"
        }
        let owner = try topology.table.owner(of: String(decoding: key, as: UTF8.self))
        return ([owner] + (roles ?? [])).joined(separator: ", ")
    }

    private func beginMove(to target: String) throws -> UInt64 {
        let key = key
        let position = KeyHash(of: key.span.bytes).value
        let arc = Arc.positions(after: position - 1, through: position)
        try apply(topology.beginningHandOff(of: [arc], from: id("a"), to: id(target)))
        return topology.epoch
    }

    private func restart(_ name: String, isInPlace: Bool) throws {
        var members = topology.members
        let index = try #require(topology.memberIndex(of: id(name)))
        members[index].heirOf = members[index].bootID
        members[index].bootID += 1
        members[index].restartedInPlace = isInPlace
        try apply(topology.changing(members: members))
    }

    @Test(arguments: [
        ("c", "a, b complete, c filling", "c, b complete, d filling", "c, d complete"),
        ("b", "a, b refreshing", "b, a complete, c filling", "b, c complete"),
        ("d", "a, b complete, d filling", "d, a complete", "d, a complete"),
    ])
    func aMovingKeyAlwaysHasAWholeBackup(target: String, begun: String, ended: String, last: String)
        throws
    {
        let move = try beginMove(to: target)
        #expect(try state() == begun && topology.switchingHandOff(move) == nil)
        #expect(try (place()?.reader != nil) == (target == "b"))
        try complete()
        try apply(topology.switchingHandOff(move))
        #expect(!topology.mayChangeBackupList)
        try apply(topology.endingHandOff(move))
        #expect(try state() == ended)
        try complete()
        #expect(try state() == last)
    }

    @Test func theSourceTakesAKeyBackFromALostTarget() throws {
        let move = try beginMove(to: "b")
        try complete()
        try apply(topology.switchingHandOff(move))
        try apply(topology.losing(id("b")))
        #expect(try state() == "a, c filling")
        let key = key
        let lowest = try topology.table.minVersion(of: key.span.bytes, KeyHash(of: key.span.bytes))
        #expect(lowest.epoch == 1)
    }

    @Test func anotherListCancelsAHandOff() throws {
        _ = try beginMove(to: "c")
        try apply(topology.backingUp(adding: [[1]], removing: []))
        #expect(try topology.handOffs.isEmpty && state() == "a, b filling")
    }

    @Test(arguments: ["a", "b"])
    func onlyACrashMakesTheItemsGoAgain(name: String) throws {
        try restart(name, isInPlace: true)
        #expect(try state() == "a, b complete")
        try restart(name, isInPlace: false)
        #expect(try state() == "a, b doubtful")
    }

    @Test func aLeavingNodeKeepsItsRoleUntilAnotherHasTheItems() throws {
        try apply(topology.assigningBackupRoles(avoiding: [id("b")]) { _ in 0 })
        #expect(try state() == "a, b complete, c filling" && topology.hasBackupsToPassOn(id("b")))
        try complete()
        #expect(try state() == "a, c complete" && !topology.hasBackupsToPassOn(id("b")))
    }

    @Test func backupNodesHaveAnotherAddress() throws {
        var owners = members(6)
        for index in owners.indices { owners[index].peer.host = "host\(index / 2)" }
        topology = try Topology(founding: owners)
        try protect()
        let hosts = Dictionary(uniqueKeysWithValues: owners.map { ($0.id, $0.peer.host) })
        #expect(topology.backups.count { hosts[$0.owner] != hosts[$0.node] } == 6)
    }
}
