import Coherence
import DataPlane
import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// Tests that fill leases end with their connections, and that reads wait for them.
@Suite final class LoopFillsTests {
    private let bench: Bench

    init() throws { bench = try Bench() }

    private func wins(_ key: String, _ connection: ConnectionNumber) -> Bool {
        bench.run("mg \(key) v N30\r\n", of: connection).contains(" W")
    }

    /// Requests a fill lease for a client of another node.
    private func wins(_ key: String, request: UInt64, of node: ConnectionNumber) -> Bool {
        let deadline = bench.now.advanced(by: .seconds(1))
        bench.router.beginRequest(
            request, of: nil, deadline: deadline, isUnordered: false, into: &bench.reply)
        defer { _ = bench.router.abandonRequest() }
        return wins(key, node)
    }

    /// Makes a client wait for a key, either after losing the fill lease here or by asking the
    /// owner.
    private func wait(for key: String, isOwn: Bool) -> ConnectionNumber {
        let (client, text) = (bench.connect(), "mg \(key) v N30 P500\r\n")
        if isOwn { #expect(bench.execute(text, of: client).fill == .lost) }
        let command = bench.command(text)
        let waits = bench.router.awaitFill(
            command, Array(text.utf8), lostFrom: isOwn ? 0 : nil, of: client, behind: &bench.reply)
        #expect(waits && bench.take(client) == "" && bench.paused.contains(client))
        return client
    }

    @Test("the next reader fills a key whose winner has gone, and no sooner")
    func endsWithItsConnection() {
        let (winner, other) = (bench.connect(), bench.connect())
        #expect(wins("k", winner) && !wins("k", other))
        _ = bench.router.disconnect(other)
        #expect(!wins("k", bench.connect()))
        _ = bench.router.disconnect(winner)
        #expect(wins("k", bench.connect()))
    }

    @Test("a connection's oldest leases end with their time")
    func remembersSoMany() {
        let winner = bench.connect()
        for number in 0...LoopFills.winLimit { #expect(wins("k\(number)", winner)) }
        _ = bench.router.disconnect(winner)
        #expect(!wins("k0", bench.connect()) && wins("k1", bench.connect()))
    }

    @Test("another node's leases end with its client, or with its link")
    func endsWithAnotherNodesClient() throws {
        let node = bench.connect(isPeer: true)
        #expect(wins("a", request: 1, of: node) && wins("b", request: 2, of: node))
        for (key, request) in [("a", UInt64(1)), ("b", 1)] {
            _ = try bench.hear(.fillGivenUp(bench.hash(key), request: request), from: 1, over: node)
        }
        #expect(wins("a", bench.connect()) && !wins("b", bench.connect()))
        _ = bench.router.disconnect(node)
        #expect(wins("b", bench.connect()))
    }

    @Test(
        "an owner is told that its winner has gone, before or after the answer",
        arguments: [true, false])
    func tellsTheOwner(isBefore: Bool) throws {
        let (client, key) = (bench.connect(), try bench.key(of: 1))
        bench.forward("mg \(key) v N30\r\n", of: client, to: 1)
        let request = bench.requests(1)[0].identifier
        if isBefore { _ = bench.router.disconnect(client) }
        bench.answer(1, request, "VA 0 W\r\n\r\n")
        _ = bench.router.disconnect(client)
        #expect(try bench.messages(1) == [.fillGivenUp(bench.hash(key), request: request)])
    }

    @Test("on a node that is alone, who waits gets the value, or the right of who has gone")
    func waitsHere() {
        bench.host.isAlone = true
        let winner = bench.connect()
        #expect(wins("k", winner))
        let (first, second) = (wait(for: "k", isOwn: true), wait(for: "k", isOwn: true))
        _ = bench.router.disconnect(winner)
        let atOnce = bench.waitMilliseconds(longest: 100)
        bench.turn()
        #expect(atOnce == 0 && bench.take(first).contains(" W") && bench.take(second) == "")
        _ = bench.run("set k 0 0 1\r\nx\r\n", of: first)
        bench.turn()
        #expect(bench.take(second) == "VA 1\r\nx\r\n" && bench.paused.isEmpty)
    }

    @Test func aWaitingReadThatLosesItsOwnerEchoesItsFlags() throws {
        let (client, text) = (bench.connect(), "mg \(try bench.key(of: 1)) v N30 P500 O7\r\n")
        let command = bench.command(text)
        let waits = bench.router.awaitFill(
            command, Array(text.utf8), lostFrom: nil, of: client, behind: &bench.reply)
        #expect(waits && bench.take(client) == "")
        bench.close(1)
        #expect(bench.take(client) == "VA 0 O7 Z\r\n\r\n")
    }

    @Test("an owner is asked again when it has told of the lease's end")
    func waitsElsewhere() throws {
        let key = try bench.key(of: 1)
        let client = wait(for: key, isOwn: false)
        bench.answer(1, bench.requests(1)[0].identifier, "VA 0 Z\r\n\r\n")
        #expect(try bench.messages(1) == [.fillAwaited(bench.hash(key))])
        bench.pass(milliseconds: 100)
        #expect(bench.requests(1) == [])
        bench.answer(1, .fillOver(bench.hash(key), wasHeld: true))
        bench.answer(1, bench.requests(1)[0].identifier, "VA 1\r\nx\r\n")
        #expect(bench.take(client) == "VA 1\r\nx\r\n" && bench.paused.isEmpty)
    }

    @Test("a client that says nothing more is not kept waiting by the owner's answer")
    func waitsNotWhenGone() throws {
        let client = wait(for: try bench.key(of: 1), isOwn: false)
        bench.router.endWait(of: client)
        bench.answer(1, bench.requests(1)[0].identifier, "VA 0 Z\r\n\r\n")
        #expect(bench.take(client) == "VA 0 Z\r\n\r\n")
    }

    @Test("other nodes are told of the end that they have asked for, or that there is no lease")
    func tellsNodes() throws {
        let (node, winner, hash) = (bench.connect(isPeer: true), bench.connect(), bench.hash("k"))
        #expect(
            try bench.hear(.fillAwaited(hash), from: 1, over: node)
                == .fillOver(hash, wasHeld: false))
        #expect(wins("k", winner))
        #expect(try bench.hear(.fillAwaited(hash), from: 1, over: node) == nil)
        _ = bench.run("set k 0 0 1\r\nx\r\n", of: winner)
        bench.turn()
        #expect(
            try Bench.messages(in: bench.frames(over: node)) == [.fillOver(hash, wasHeld: true)])
    }
}
