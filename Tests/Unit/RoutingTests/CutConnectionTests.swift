import DataPlane
import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// The replies that may leave, before and after a quiet write has failed.
@Suite final class CutConnectionTests {
    private let bench: Bench
    private let remote: String
    private let client: ConnectionNumber

    init() throws {
        bench = try Bench()
        remote = try bench.key(of: 1)
        client = bench.connect()
    }

    @Test func aReplyWaitsForEarlierCommands() throws {
        bench.reply.bytes.append("first\r\n")
        #expect(bench.deliver(client) == "first\r\n")
        bench.forward("delete \(remote) noreply\r\n", of: client, to: 1)
        bench.reply.bytes.append("MN\r\n")
        #expect(bench.deliver(client) == "")
        bench.answer(1, try #require(bench.requests(1).first).identifier, "")
        #expect(bench.deliver(client) == "MN\r\n" && bench.router.cutConnections == [])
    }

    @Test(arguments: ["ma KEY q\r\n", "incr KEY 1 noreply\r\n", "ms KEY 1 q MA\r\nx\r\n"])
    func noReplyFollowsAQuietWriteThatFailed(_ text: String) {
        bench.forward(text.replacing("KEY", with: remote), of: client, to: 1)
        bench.close(1)
        bench.reply.bytes.append("MN\r\n")
        #expect(bench.deliver(client) == "")
        for _ in 0..<2 { bench.turn() }
        #expect(bench.router.cutConnections == [client] && bench.closed == [client])
    }

    @Test func theDeletesBehindAFailedQuietWriteAreStillOwed() {
        bench.forward("ma \(remote) q\r\n", of: client, to: 1)
        bench.close(1)
        for number in 0..<5 {
            bench.turn()
            #expect(bench.closed.isEmpty)
            bench.forward("md key-\(number) q\r\n", of: client, to: 1)
        }
        for _ in 0..<3 { bench.turn() }
        #expect(bench.closed == [client] && bench.host.outages.count == 5)
    }

    @Test(arguments: [
        ("md k q\r\n", nil), ("touch k 0 noreply\r\n", nil), ("mg k v\r\n", "EN\r\n"),
        ("md k\r\n", "SERVER_ERROR no serve lease\r\n"),
    ])
    func aRefusalCutsOnlyIfItHasNoReply(_ text: String, _ refusal: String?) {
        var handle = bench.handle(client)
        bench.reply.bytes.append("first\r\n")
        let command = bench.peerCommand(text)
        let goesOn = bench.router.refuse(command, of: &handle, behind: &bench.reply)
        bench.reply.bytes.append("MN\r\n")
        #expect(
            goesOn == (refusal != nil) && bench.router.cutConnections == (goesOn ? [] : [client]))
        #expect(bench.deliver(client) == "first\r\n" + (refusal.map { $0 + "MN\r\n" } ?? ""))
    }
}
