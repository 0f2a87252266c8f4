import Primitives
import Testing

@testable import Routing

/// The limit on the replies that an event loop awaits, and the queue of clients that wait for it.
@Suite struct ReadWindowTests {
    private let bench: Bench
    /// The number of reads that fit before any reply has arrived.
    private let firstReads = ReadWindow.sizeRange.lowerBound / ReadWindow.firstReplyBytes

    init() throws { bench = try Bench() }

    /// Forwards a read if the window admits it.
    private func read(_ client: ConnectionNumber, from member: Int = 1) -> Bool {
        guard bench.router.admitsRead(of: client) else { return false }
        bench.forward("get a\r\n", of: client, to: member)
        return true
    }

    /// Admits reads of new clients without sending them, and returns how many fit.
    private func room() -> Int {
        bench.turn()
        let client = bench.connect()
        var count = 0
        while bench.router.admitsRead(of: client) { count += 1 }
        _ = bench.router.disconnect(client)
        bench.turn()
        return count
    }

    /// Fills the window with reads of one client each.
    private func fill(from member: Int = 1) {
        for _ in 0..<firstReads { #expect(read(bench.connect(), from: member)) }
    }

    private func answer(_ requests: some Sequence<Bench.Request>, bytes: Int, from member: Int = 1)
    {
        let text = String(repeating: "x", count: bytes)
        for request in requests { bench.answer(member, request.identifier, text) }
    }

    /// Begins an event loop iteration, and returns the clients that it resumes.
    private func beginTurn() -> [ConnectionNumber] {
        bench.router.beginTurn(at: bench.clocks)
        return bench.takeEffects().compactMap {
            if case .resume(let client) = $0 { client } else { nil }
        }
    }

    private func isBusy(_ member: Int) -> Bool {
        bench.router.forwarder.links.isBusy(at: bench.place(member))
    }

    private func finishTurn() {
        bench.router.finishTurn()
        bench.settle()
    }

    @Test(arguments: [(0, 1), (16, 1), (64, 4), (256, 16), (100_000, 16)])
    func theSizeFollowsTheMemoryLimit(memory: Int, window: Int) {
        #expect(ReadWindow(memoryBytes: memory << 20).limitBytes == window << 20)
    }

    @Test(arguments: [(0, 2_048), (100, 2_048), (4_096, 256), (65_536, 16), (50_000_000, 4)])
    func theNumberOfReadsFollowsTheSizeOfReplies(bytes: Int, reads: Int) {
        #expect(room() == firstReads)
        bench.router.responder.readWindow.recordReplies(bytes * 100, count: 100)
        #expect(room() == reads)
    }

    @Test func repliesThatArriveAreMeasured() {
        fill()
        answer(bench.requests(1), bytes: 10)
        #expect(room() > 2 * firstReads)
    }

    @Test func repliesBehindAnAwaitedOneShrinkTheWindow() {
        let client = bench.connect()
        #expect(read(client))
        let megabyte = [UInt8](repeating: 0, count: 1 << 20)
        for expected in [32, 16, 8, 4, 4] {
            megabyte.withUnsafeBytes { bench.router.responder.replies.append($0, to: client) }
            #expect(room() == expected - 1)
        }
        _ = bench.router.disconnect(client)
        #expect(room() == firstReads - 1)
    }

    @Test func clientsResumeInOrderOnceHalfOfTheWindowIsFree() {
        fill()
        let waiting = (0..<3).map { _ in bench.connect() }
        for client in waiting + waiting { #expect(!read(client)) }
        let requests = bench.requests(1)
        answer(requests[..<32], bytes: ReadWindow.firstReplyBytes)
        #expect(beginTurn() == [])
        finishTurn()
        #expect(bench.waitMilliseconds(longest: 100) == 20)
        answer([requests[32]], bytes: ReadWindow.firstReplyBytes)
        let late = bench.connect()
        #expect(!read(late), "a new client must not overtake those that wait")
        #expect(beginTurn() == waiting + [late])
        for client in waiting + [late] { #expect(read(client)) }
        finishTurn()
        #expect(bench.waitMilliseconds(longest: 100) == 100)
    }

    @Test func aClientThatTakesTheWholeWindowMovesBehindTheOthers() {
        fill()
        let (greedy, modest) = (bench.connect(), bench.connect())
        #expect(!read(greedy) && !read(modest))
        answer(bench.requests(1), bytes: ReadWindow.firstReplyBytes)
        #expect(beginTurn() == [greedy, modest])
        while bench.router.admitsRead(of: greedy) {}
        #expect(!read(modest))
        finishTurn()
        #expect(bench.waitMilliseconds(longest: 100) == 0)
        #expect(beginTurn() == [modest, greedy])
    }

    @Test func newClientsLeaveHalfOfTheWindowToResumedOnes() {
        fill()
        let (waiting, fresh) = (bench.connect(), bench.connect())
        #expect(!read(waiting))
        answer(bench.requests(1), bytes: ReadWindow.firstReplyBytes)
        #expect(beginTurn() == [waiting])
        var counts = [0, 0]
        while bench.router.admitsRead(of: fresh) { counts[0] += 1 }
        while bench.router.admitsRead(of: waiting) { counts[1] += 1 }
        #expect(counts == [firstReads / 2, firstReads / 2])
    }

    @Test func aClientThatMissesItsTurnMaySkipTheQueueOnce() {
        fill()
        let (slow, other) = (bench.connect(), bench.connect())
        #expect(!read(slow))
        answer(bench.requests(1), bytes: ReadWindow.firstReplyBytes)
        #expect(beginTurn() == [slow])
        finishTurn()
        while bench.router.admitsRead(of: other) {}
        finishTurn()
        #expect(read(slow) && !read(bench.connect()))
    }

    @Test func oneIterationResumesALimitedNumberOfClientsAndSkipsClosedOnes() {
        fill()
        let clients = (0..<2 * ReadWindow.callLimit).map { _ in bench.connect() }
        for client in clients { #expect(!read(client)) }
        _ = bench.router.disconnect(clients[0])
        bench.router.responder.readWindow.recordReplies(0, count: 100)
        #expect(beginTurn() == Array(clients[1...ReadWindow.callLimit]))
    }

    @Test func aSilentNodeDelaysOnlyItsOwnClients() {
        fill(from: 1)
        let client = bench.connect()
        #expect(!read(client, from: 2))
        bench.pass(milliseconds: 99)
        #expect(!read(client, from: 2) && !isBusy(1))
        bench.pass(milliseconds: 1)
        #expect(read(client, from: 2) && isBusy(1))
        answer(bench.requests(1).prefix(1), bytes: 10)
        bench.turn()
        #expect(!isBusy(1))
    }

    @Test func aBrokenLinkFreesTheWindow() {
        fill()
        bench.close(1)
        #expect(room() == firstReads)
    }

    @Test func buffersShrinkAfterABurst() throws {
        let client = bench.connect()
        let found = bench.router.responder.replies.connections.find(client)
        let queue = try #require(found)
        for (bytes, isKept) in [(100_000, false), (10_000, true)] {
            #expect(read(client))
            answer(bench.requests(1), bytes: bytes)
            #expect((queue.pointee.capacity >= bytes) == isKept)
        }
        bench.router.responder.replies.releaseIdleBuffers()
        #expect(queue.pointee.capacity == 0)

        let output = bench.outputs[bench.link(1)].buffer
        output.bytes.reserve(1 << 20)
        bench.router.forwarder.links.releaseIdleBuffers()
        #expect(output.bytes.capacity >= 1 << 20, "it still holds requests")
        output.bytes.removeAll()
        bench.router.forwarder.links.releaseIdleBuffers()
        #expect(output.bytes.capacity == SendBuffer.keptBytes)
    }
}
