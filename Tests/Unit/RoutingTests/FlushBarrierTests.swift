import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// Commands that arrive while a flush of the prefix `key-` is in flight.
@Suite final class FlushBarrierTests {
    private let bench: Bench
    private let key: String
    private let client: ConnectionNumber
    private var flushes = PendingFlushes()
    private let served: KeyPlace

    init() throws {
        bench = try Bench()
        key = try bench.key(of: 0)
        client = bench.connect()
        served = bench.place("mg \(key) v\r\n", of: client)
        flush("key-")
    }

    private var write: String { "set \(key) 0 0 1\r\nx\r\n" }

    private func flush(_ prefix: String) {
        let prefix = Array(prefix.utf8)
        bench.router.beginFlush(prefix, number: flushes.begin(prefix))
    }

    /// Begins an iteration, and returns true if the client is resumed.
    private func isResumed(after milliseconds: Int64 = 1) -> Bool {
        bench.settle()
        let wasPaused = bench.paused.contains(client)
        bench.pass(milliseconds: milliseconds)
        bench.router.reviewFlushes(flushes.progress) { flushes.prefixes }
        bench.settle()
        return wasPaused && !bench.paused.contains(client)
    }

    @Test func aReadMissesAndAWriteWaitsUntilTheFlushIsDone() {
        #expect(bench.place("mg \(key) v\r\n", of: client) == .withheld)
        #expect(bench.place(write, of: client) == .paused && !isResumed())
        flushes.end(1)
        #expect(isResumed() && bench.place(write, of: client) == served)
        #expect(bench.place("mg \(key) v\r\n", of: client) == served)
    }

    @Test func aFlushOnAnotherLoopDuringALongIterationHoldsForItsWholeTime() {
        _ = flushes.begin(Array("key-".utf8))
        flush("other")
        // The iteration took 300 ms, and the other loop may have read its flush at any time in it.
        _ = isResumed(after: 300)
        _ = isResumed(after: 900)
        #expect(bench.router.barrier.isInFlight)
        _ = isResumed(after: 100)
        #expect(!bench.router.barrier.isInFlight)
    }

    @Test func otherKeysAndOtherNodesDoNotWait() {
        #expect(bench.place("delete other\r\n", of: client) != .paused)
        let node = bench.connect(isPeer: true)
        #expect(bench.place(write, of: node) == served)
        #expect(bench.place("mg \(key) v\r\n", of: node) == served)
    }

    @Test func aWriteWaitsOnlyForEarlierFlushes() {
        #expect(bench.place(write, of: client) == .paused)
        flush("")
        flushes.end(1)
        #expect(isResumed() && bench.place(write, of: client) == served)
        #expect(bench.place(write, of: client) == .paused)
    }

    @Test func aFlushDelaysCommandsForOneSecondAtMost() {
        #expect(bench.place(write, of: client) == .paused && !isResumed(after: 999))
        #expect(isResumed() && bench.place(write, of: client) == served)
        #expect(bench.place("mg \(key) v\r\n", of: client) == served)
    }

    @Test(arguments: [
        ("gat 0 a key-1\r\n", true), ("gat 0 a b\r\n", false), ("get key-1\r\n", false),
    ])
    func aLineWaitsIfItChangesAFlushedKey(_ line: String, waits: Bool) {
        var handle = bench.handle(client)
        let mustWait = withUnsafePointer(to: bench.command(line)) { command in
            Array(line.utf8).withUnsafeBytes {
                bench.router.mustWaitForFlush(command, in: $0, of: &handle)
            }
        }
        #expect(mustWait == waits)
    }
}
