import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Commands on the keys of a node that has lost its lease, and may be about to get them back.
@Suite struct ReturnWaitTests {
    private let bench: Bench
    private let own: String

    init() throws {
        bench = try Bench()
        own = try bench.key(of: 0)
        bench.turn()
        bench.host.lease.end = bench.now.advanced(by: .milliseconds(10))
    }

    /// Returns true if a read of the key would have to wait now.
    private func waits(_ key: String, isPeer: Bool = false) -> Bool {
        let (text, connection) = ("get \(key)\r\n", bench.connect(isPeer: isPeer))
        let (command, place) = (bench.command(text), bench.place(text, of: connection))
        var handle = bench.handle(connection)
        _ = Array(key.utf8).withUnsafeBytes {
            bench.router.route([command], $0, bench.hash(key), place, isAlone: true, of: &handle)
        }
        return bench.router.isPaused(connection, for: .arcs)
    }

    @Test func afterAPauseOnlyClientsWaitAndOnlyForThisNodesKeys() throws {
        let other = try bench.key(of: 1)
        bench.pass(milliseconds: 5_000)
        #expect(waits(own) && !waits(own, isPeer: true) && !waits(other))
        try bench.install(bench.table.topology.losing(Bench.member(0).id))
        bench.turn()
        #expect(waits(own) && !waits(other))
    }

    @Test func theWaitLastsThreeSecondsOnceForEachLostLease() {
        bench.pass(milliseconds: 5_000)
        #expect(waits(own))
        bench.pass(milliseconds: 2_990)
        #expect(waits(own))
        bench.pass(milliseconds: 2_000)
        #expect(!waits(own) && bench.paused.isEmpty)
        bench.host.lease.end = bench.now.advanced(by: .seconds(4))
        for milliseconds: Int64 in [10, 3_000, 5_000] { bench.pass(milliseconds: milliseconds) }
        #expect(waits(own))
    }

    @Test func clientsThatKeptAskingForAnyKeyGetTheirMissesAtOnce() throws {
        let other = try bench.key(of: 1)
        for key in [own, other, other, other, own] {
            bench.pass(milliseconds: 500)
            #expect(!waits(key))
        }
    }
}
