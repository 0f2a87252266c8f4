// The tables for a backup node that has stalled, and returns.
import Primitives
import Testing

@testable import Placement

@Suite final class ResumingTests {
    private var topology: Topology
    private var all = members(["a", "b", "c"])
    private var key: [UInt8] = []
    private var owner = NodeID(0)

    /// Finds a key whose backup node is a, and removes a.
    init() throws {
        for index in all.indices { all[index].protocolVersion = 25 }
        topology = try Topology(founding: all)
        try apply(topology.backingUp(adding: [Array("session:".utf8)], removing: []))
        try apply(topology.assigningBackupRoles(avoiding: []) { _ in 0 })
        for backup in topology.backups {
            try apply(topology.completingBackup(backup.id, of: backup.owner))
        }
        try apply(topology.listing(witnesses: all.map(\.id)))
        owner = try #require(topology.backups.first { $0.node == id("a") }).owner
        let table = try topology.table
        let name = (0..<100).map { "session:\($0)" }.first { id(table.owner(of: $0)) == owner }
        key = Array(try #require(name).utf8)
    }

    private func apply(_ next: Topology?) throws {
        topology = try #require(next).reviewingBackups(after: topology).reviewingWitnesses()
        #expect(try Topology(protobuf: topology.protobuf) == topology)
    }

    private func place() throws -> BackupPlace {
        let (table, key) = (try topology.table, key)
        let place = table.backup(of: key.span.bytes, KeyHash(of: key.span.bytes))
        return try #require(place)
    }

    private func stallAndReturn(bootID: UInt64? = nil) throws {
        try apply(topology.losingEarly(all[0]))
        try apply(topology.resumingBackups(on: id("a")))
        all[0].bootID = bootID ?? all[0].bootID
        try apply(topology.changing(members: all, overrides: topology.keepingOwners(all)))
    }

    @Test func theOldItemsCountOnceTheOwnerHasReportedItsList() throws {
        let bound = try #require(try place().role(of: id("a"))).bound
        try stallAndReturn()
        let backup = try #require(topology.backup(of: owner))
        let waiting = try #require(try place().role(of: id("a")))
        #expect(backup.node == id("a") && !waiting.isWhole && waiting.bound > bound)
        #expect(try topology.restoringRoles(backup.id - 1, of: owner) == nil)
        try apply(topology.restoringRoles(backup.id, of: owner))
        let resumed = try #require(try place().role(of: id("a")))
        #expect(resumed.isWhole && resumed.bound == bound)
    }

    @Test func aNewProcessResumesNothing() throws {
        try stallAndReturn(bootID: all[0].bootID + 1)
        #expect(try place().suspended == nil)
    }

    @Test func aNewPrefixEndsTheSuspension() throws {
        try apply(topology.losingEarly(all[0]))
        #expect(try place().suspended?.node == id("a"))
        try apply(topology.backingUp(adding: [Array("rate:".utf8)], removing: []))
        #expect(try place().suspended == nil)
    }
}
