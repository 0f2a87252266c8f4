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
        let connection = bench.connect()
        use {
            $0.begin(
                WaitingRead(
                    text: Array("mg k v N30 P500\r\n".utf8), key: Array("k".utf8), hash: hash,
                    deadline: time(milliseconds), classic: nil, failure: .fillingValue),
                of: connection, &$1)
        }
        use {
            $0.lose(
                connection, Array("VA 0 Z\r\n\r\n".utf8), isHeld: isHeld,
                &$1)
        }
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

    /// Returns the reads that are due for a retry at this time, although no lease has ended.
    private func due(_ milliseconds: Int64) -> [ConnectionNumber] {
        use { $0.takeDue(at: time(milliseconds), &$1) }
    }

    private func ready(_ milliseconds: Int64) -> [ConnectionNumber] {
        var ready: [ConnectionNumber] = []
        while let next = use({ $0.nextReady(at: time(milliseconds), &$1) }) {
            ready.append(next)
        }
        return ready
    }

    @Test func allAreAskedForWhenTheLeaseEnds() {
        let waiting = [wait(500), wait(500), wait(20)]
        #expect(reads.isWaiting && !reads.hasReady)
        bench.router.fills.reads.leaseHasEnded(hash)
        #expect(!reads.isWaiting && reads.hasReady)
        let asked = ready(100)
        #expect(asked == Array(waiting[..<2]))
        // The last one's time is up.
        #expect(bench.take(waiting[2]) == "VA 0 Z\r\n\r\n")
        use { $0.answer(waiting[0], with: Array("VA 1 c5\r\nx\r\n".utf8), &$1) }
        #expect(bench.take(waiting[0]) == "VA 1 c5\r\nx\r\n")
        #expect(bench.take(waiting[1]).isEmpty)
        #expect(reads.read(of: waiting[0]) == nil && reads.read(of: waiting[1]) != nil)
    }

    @Test func aSilentOwnerIsAskedAgain() {
        let held = wait(5_000)
        let unknown = wait(5_000, isHeld: false)
        let steps = [5, 10, 499, 500].map { milliseconds in due(milliseconds) }
        #expect(steps == [[], [unknown], [], [held]])
    }

    @Test func whereNobodyFetchesPausesGrow() {
        let waiting = wait(5_000)
        bench.router.fills.reads.leaseIsUnknown(hash, at: time(0))
        // The same notice arrives once for each read that asked.
        bench.router.fills.reads.leaseIsUnknown(hash, at: time(0))
        let first = due(10)
        bench.pass(milliseconds: 10)
        use { $0.lose(waiting, [], isHeld: false, &$1) }
        let (early, second) = (due(19), due(20))
        #expect(first == [waiting] && early.isEmpty && second == [waiting])
    }

    @Test func whoHasGoneWaitsForNothing() {
        let gone = wait(500)
        use { $0.giveUp(gone, &$1) }
        #expect(bench.take(gone) == "VA 0 Z\r\n\r\n")
        #expect(!reads.isWaiting && reads.read(of: gone) == nil)
        let closed = wait(500)
        bench.router.fills.reads.remove(closed)
        bench.router.fills.reads.leaseHasEnded(hash)
        let asked = ready(0)
        #expect(asked.isEmpty)
    }

    @Test func aReadBehindOneThatMayLeaveAMarkKeepsItsPlace() {
        let connection = wait(500)
        let other = bench.connect()
        bench.forward("get k\r\n", of: connection, to: 1)
        bench.forward("get k\r\n", of: other, to: 1)
        #expect(bench.requests(1).map(\.isUnordered) == [false, true])
    }
}
