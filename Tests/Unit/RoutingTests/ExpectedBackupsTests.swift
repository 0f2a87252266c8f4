import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// A restarted node whose table lacks the prefix `s:`, which its log backs up.
@Suite struct ExpectedBackupsTests {
    private let bench: Bench

    init() throws {
        bench = try Bench()
        bench.router.install(
            ServeGate(bench.table), OwnHandOffs(bench.table, bootID: 1), ClusterFlushes(),
            expectedBackups: BackupList([Array("s:".utf8)]))
        bench.host.lease.isReopening = true
        bench.turn()
    }

    /// Returns the route of a write; nil if it must wait.
    private func route(_ key: String) -> KeyRoute? {
        let (text, connection) = ("set \(key) 0 0 1\r\nx\r\n", bench.connect())
        let (command, place) = (bench.command(text), bench.place(text, of: connection))
        var handle = bench.handle(connection)
        return Array(key.utf8).withUnsafeBytes {
            bench.router.route([command], $0, bench.hash(key), place, isAlone: true, of: &handle)
        }
    }

    @Test func onlyItsKeysWaitAndOnlyUntilTheNodeHasCaughtUp() {
        #expect(route("s:1") == nil && route("row:1") != nil)
        bench.host.lease.isReopening = false
        bench.pass(milliseconds: 20)
        #expect(bench.paused.isEmpty && route("s:1") != nil)
    }

    @Test func allKeysWaitWhileAJoiningNodeReplaysTheLog() throws {
        let early = try RoutingTable(bench.table.topology, for: NodeID(99))
        bench.router.backups.expected.install(early, isFirst: true, at: bench.host.now)
        #expect(route("row:1") == nil)
        bench.router.backups.expected.install(bench.table, isFirst: false, at: bench.host.now)
        #expect(route("row:1") != nil)
    }

    @Test func afterFiveSecondsAWriteGoesOnAndItsOwedDeleteWaitsForTheTable() {
        #expect(route("s:1") == nil)
        bench.pass(milliseconds: 4_990)
        #expect(route("s:1") == nil)
        bench.pass(milliseconds: 20)
        #expect(route("s:1") == .member(0, isToHolder: false))
        bench.forward("set s:1 0 0 1\r\nx\r\n", of: bench.connect(), to: 0)
        for _ in 0..<50 { bench.pass(milliseconds: 10) }
        #expect(bench.router.owedDeletes.map(\.sparesBackedUp) == [true])
        #expect(!(bench.requests(1) + bench.requests(2)).contains { $0.text.hasPrefix("md s:1") })
    }
}
