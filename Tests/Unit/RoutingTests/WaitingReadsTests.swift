import DataPlane
import Placement
import Primitives
import Testing

@testable import MemcacheProtocol
@testable import Routing

/// Reads that wait for the value another client fetches.
@Suite struct WaitingReadsTests {
    private let bench: Bench
    private let hash = KeyHash(of: Array("k".utf8).span.bytes)

    private var reads: WaitingReads { bench.router.fills.reads }

    init() throws { bench = try Bench() }

    /// Makes a client wait for a key for this many milliseconds.
    private func wait(_ milliseconds: Int64, isHeld: Bool = true) -> ConnectionNumber {
        let (connection, text) = (bench.connect(), "mg k v N30 P\(milliseconds)\r\n")
        bench.reply.bytes.append("VA 0 Z\r\n\r\n")
        let command = bench.command(text)
        let waits = bench.router.awaitFill(
            command, Array(text.utf8), lostFrom: 0, of: connection, behind: &bench.reply)
        #expect(waits)
        // The shard has no lease, so the read begins with a short pause.
        guard isHeld, let read = reads.all.first(where: { $0.id.connection == connection }) else {
            return connection
        }
        use { $0.lose(read.id, read.losingReply, isHeld: true, &$1) }
        return connection
    }

    /// Calls `body` with the router's reads and its responder.
    private func use<Result>(_ body: (inout WaitingReads, inout Responder) -> Result) -> Result {
        var reads = reads
        defer { bench.router.fills.reads = reads }
        return body(&reads, &bench.router.responder)
    }

    private func time(_ milliseconds: Int64) -> Instant {
        bench.now.advanced(by: .milliseconds(milliseconds))
    }

    /// Returns the reads that are asked again at this time, and puts them back as asked.
    private func due(_ milliseconds: Int64) -> [WaitingRead.ID] {
        _ = use { $0.step(at: time(milliseconds), &$1) }
        var due: [WaitingRead.ID] = []
        while var read = use({ $0.takeReady(hasRoom: true, at: time(milliseconds), &$1) }) {
            read.state = .asked
            bench.router.fills.reads.insert(read)
            due.append(read.id)
        }
        return due
    }

    @Test func allAreAskedForWhenTheLeaseEnds() {
        let waiting = [wait(500), wait(500), wait(20)]
        #expect(reads.isWaiting && !reads.hasReady)
        bench.router.fills.reads.leaseHasEnded(hash)
        #expect(!reads.isWaiting && reads.hasReady)
        let asked = due(100)
        #expect(asked.map(\.connection) == Array(waiting[..<2]))
        for id in asked { use { $0.lose(id, [], isHeld: true, &$1) } }
        // The last one's time is up.
        #expect(waiting.map(bench.take) == ["", "", "VA 0 Z\r\n\r\n"])
    }

    @Test func aSilentOwnerIsAskedAgain() {
        let held = wait(5_000)
        let unknown = wait(5_000, isHeld: false)
        let steps = [5, 10, 499, 500].map { due($0).map(\.connection) }
        #expect(steps == [[], [unknown], [], [held]])
    }

    @Test func whereNobodyFetchesPausesGrow() throws {
        let waiting = wait(5_000)
        bench.router.fills.reads.leaseIsUnknown(hash, at: time(0))
        // The same notice arrives once for each read that asked.
        bench.router.fills.reads.leaseIsUnknown(hash, at: time(0))
        #expect(due(19).isEmpty)
        let id = try #require(due(20).first)
        use { $0.lose(id, [], isHeld: false, &$1) }
        #expect(id.connection == waiting && due(39).isEmpty && due(40) == [id])
    }

    @Test func whoHasGoneWaitsForNothing() {
        let gone = wait(500)
        bench.router.endWait(of: gone)
        #expect(bench.take(gone) == "VA 0 Z\r\n\r\n" && !reads.isWaiting)
        _ = bench.router.disconnect(wait(500))
        bench.router.fills.reads.leaseHasEnded(hash)
        #expect(due(0).isEmpty)
    }

    @Test func aReadBehindOneThatMayLeaveAMarkKeepsItsPlace() {
        let connection = wait(500)
        let other = bench.connect()
        bench.forward("get k\r\n", of: connection, to: 1)
        bench.forward("get k\r\n", of: other, to: 1)
        #expect(bench.requests(1).map(\.isUnordered) == [false, true])
    }
}
