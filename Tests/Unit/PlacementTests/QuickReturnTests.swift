// The tables of a quick return, for one backed-up key and one other key of the member that is lost.
import Primitives
import Testing

@testable import Placement

@Suite final class QuickReturnTests {
    private var topology: Topology
    private let first = Version(epoch: 1, counter: 0)
    private var keys: [String] = []
    private var handOff: UInt64 = 0

    /// Removes a, admits it again, and begins to hand it its arcs.
    init() throws {
        let all = members(["a", "b", "c"]).map { member in
            var member = member
            member.protocolVersion = Witnesses.protocolVersion
            return member
        }
        topology = try Topology(founding: all)
        try apply(topology.backingUp(adding: [Array("session:".utf8)], removing: []))
        try apply(topology.assigningBackupRoles(avoiding: []) { _ in 0 })
        for backup in topology.backups {
            try apply(topology.completingBackup(backup.id, of: backup.owner))
        }
        try apply(topology.listing(witnesses: all.map(\.id)))
        let table = try topology.table
        keys = try ["session:", "page:"].map { prefix in
            try #require((0..<100).map { "\(prefix)\($0)" }.first { table.owner(of: $0) == "a" })
        }
        try apply(topology.losingEarly(all[0]))
        try apply(topology.changing(members: all, overrides: topology.keepingOwners(all)))
        let arcs = topology.previousOwners[0].holdings.map(\.arc)
        try apply(topology.beginningHandOff(of: arcs, from: id("b"), to: id("a")))
        handOff = topology.epoch
    }

    private func apply(_ next: Topology?) throws {
        topology = try #require(next).reviewingBackups(after: topology).reviewingWitnesses()
        #expect(try Topology(protobuf: topology.protobuf) == topology)
    }

    /// Returns whether the first items of the session and of the page count at their owner.
    private func areValid() throws -> [Bool] {
        let table = try topology.table
        return keys.map { key in
            let bytes = Array(key.utf8)
            return table.minVersion(of: bytes.span.bytes, KeyHash(of: bytes.span.bytes)) <= first
        }
    }

    @Test func theOldItemsCountFromTheEndOn() throws {
        #expect(try topology.switchingHandOff(handOff) == nil)
        try apply(topology.switchingQuickly(handOff))
        #expect(try areValid() == [false, false] && topology.table.lowestVersion == first)
        try apply(topology.endingHandOff(handOff))
        #expect(try areValid() == [true, true] && topology.table.owner(of: keys[0]) == "a")
        let bytes = Array(keys[0].utf8)
        let place = try topology.table.backup(of: bytes.span.bytes, KeyHash(of: bytes.span.bytes))
        let role = try #require(place?.role(of: id("b")))
        #expect(role.state == .doubtful && role.bound > first)
    }

    @Test func aFlushAfterTheSwitchStaysInForce() throws {
        try apply(topology.switchingQuickly(handOff))
        try apply(topology.flushed())
        try apply(topology.endingHandOff(handOff))
        #expect(try areValid() == [false, false])
    }

    @Test func theSessionsOutlastALostSource() throws {
        try apply(topology.switchingQuickly(handOff))
        try apply(topology.losing(id("b")))
        try apply(topology.startingEmpty(handOff))
        #expect(try areValid() == [true, false])
    }

    @Test func aTargetThatIsLostAgainLowersNothing() throws {
        try apply(topology.switchingQuickly(handOff))
        try apply(topology.losing(id("a")))
        #expect(try areValid() == [false, false] && topology.table.owner(of: keys[0]) == "b")
    }

    @Test func noReturnIsQuickAfterAFlushOrANewPrefix() throws {
        #expect(try topology.flushed().switchingQuickly(handOff) == nil)
        try apply(topology.backingUp(adding: [Array("page:".utf8)], removing: []))
        #expect(topology.previousOwners.map(\.mayReturnQuickly) == [false])
    }
}
