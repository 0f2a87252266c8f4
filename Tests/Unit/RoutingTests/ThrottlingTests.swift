import DataPlane
import Primitives
import Testing

@testable import Routing

/// Clients that change keys faster than those can be sent to their next owner.
@Suite struct ThrottlingTests {
    private let bench: Bench

    init() throws { bench = try Bench() }

    /// Makes such a change for a client of another node.
    private func change(of node: ConnectionNumber) {
        let deadline = bench.now.advanced(by: .seconds(1))
        bench.router.beginRequest(
            1, of: nil, deadline: deadline, isUnordered: false, into: &bench.reply)
        bench.reply.bytes.append("STORED\r\n")
        bench.router.slowDown(node)
        bench.router.endRequest(
            UnsafeRawBufferPointer(start: nil, count: 0), of: node, into: &bench.reply)
        bench.router.holdBack(&bench.reply, of: node)
    }

    @Test func aClientOfThisNodeIsNotReadForAMoment() {
        let client = bench.connect()
        bench.router.slowDown(client)
        bench.pass(milliseconds: 4)
        let wait = bench.waitMilliseconds(longest: 100)
        #expect(bench.paused == [client] && wait <= 2)
        bench.pass(milliseconds: 1)
        #expect(bench.paused.isEmpty)
    }

    @Test func writersOfLargeValuesShareTheirTurns() {
        let clients = (0..<100).map { _ in bench.connect() }
        for client in clients { bench.router.slowDown(client, bytes: 400_000) }
        let paused = [9, 1, 90, 299, 1].map { (milliseconds: Int64) in
            bench.pass(milliseconds: milliseconds)
            return bench.paused.count
        }
        #expect(paused == [100, 99, 90, 61, 0], "none waits for more than 400 ms")
    }

    @Test func theRateFallsWhileTheThrottleIsNeededAndReturnsAfterABreak() {
        var throttle = WriteThrottle()
        let waits = (Array(0...13) + [20]).map { (second: Int64) in
            let now = Instant(nanoseconds: 0) + .seconds(second)
            return (throttle.nextTurn(bytes: 400_000, at: now) - now).nanoseconds / 1_000_000
        }
        #expect(waits == [10, 10, 20, 20, 40, 40, 80, 80, 160, 160, 320, 320, 320, 320, 10])
    }

    @Test func aReplyDoesNotEndThePause() {
        let client = bench.connect()
        bench.router.slowDown(client)
        bench.forward("delete a\r\n", of: client, to: 1)
        bench.answer(1, 1, "DELETED\r\n")
        #expect(bench.paused == [client])
    }

    @Test func anotherNodeIsReadOnAndGetsItsAnswersOneAfterTheOther() {
        let node = bench.connect(isPeer: true)
        for _ in 0..<10_000 { change(of: node) }
        let counts = [4, 1, 8, 387].map { (milliseconds: Int64) in
            bench.pass(milliseconds: milliseconds)
            return bench.frames(over: node).count
        }
        #expect(counts == [0, 1, 100, 9_899], "none waits for more than 400 ms")
        #expect(bench.paused.isEmpty)
    }
}
