import DataPlane
import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// The one function that executes text, meta and binary commands, on a key that has a copy.
@Suite final class ExecutingTests {
    private let bench: Bench
    private let key: String
    private let client: ConnectionNumber

    init() throws {
        bench = try Bench()
        key = try bench.key(of: 0)
        client = bench.connect()
        _ = bench.run("set \(key) 0 100 1\r\n7\r\n", of: client)
        bench.host.lend(key, at: bench.now)
    }

    private func submit(_ text: String) -> Execution {
        bench.withCommand(text.replacing("KEY", with: key)) { bench.submit($0, of: client) }
    }

    @Test(arguments: [
        ("set KEY 0 0 1\r\n8\r\n", "STORED\r\n"), ("append KEY 0 0 1\r\n8\r\n", "STORED\r\n"),
        ("incr KEY 1\r\n", "8\r\n"), ("touch KEY 5\r\n", "TOUCHED\r\n"),
        ("gat 5 KEY\r\n", "VALUE KEY 0 1\r\n7\r\nEND\r\n"), ("md KEY\r\n", "HD\r\n"),
        ("md KEY q\r\n", ""), ("delete KEY noreply\r\n", ""),
    ])
    func aChangeWaitsForCopies(_ text: String, _ reply: String) throws {
        #expect(submit(text) == .deferred(ticket: 0) && bench.deliver(client) == "")
        #expect(bench.run("mg \(key) v t\r\n", of: client) == "VA 1 t100\r\n7\r\n")
        try bench.acknowledgeInvalidations()
        #expect(bench.deliver(client) == reply.replacing("KEY", with: key))
        #expect(bench.run("mg \(key) v t\r\n", of: client) != "VA 1 t100\r\n7\r\n")
    }

    @Test(arguments: [
        "get KEY\r\n", "mg KEY v\r\n", "touch KEY 200\r\n", "gat 0 KEY\r\n",
        "add KEY 0 0 1\r\n8\r\n",
    ])
    func aCommandThatLeavesCopiesValidRunsAtOnce(_ text: String) {
        #expect(submit(text).hasRun && bench.deliver(client) != "")
    }

    @Test func aReadStaysBehindItsConnectionsWrite() throws {
        #expect(!submit("set KEY 0 0 1\r\n8\r\n").hasRun && !submit("mg KEY v\r\n").hasRun)
        try bench.acknowledgeInvalidations()
        #expect(bench.deliver(client) == "STORED\r\nVA 1\r\n8\r\n")
    }

    @Test func aBinaryWriteWaitsAndIsAnsweredInBinary() throws {
        let execution = bench.withRequest(.set, key, extras: 8, value: "8") {
            bench.submit($0, of: client)
        }
        #expect(execution == .deferred(ticket: 0))
        try bench.acknowledgeInvalidations()
        // The magic byte is not UTF-8. The opcode follows, and the status is 0.
        #expect(bench.deliver(client).hasPrefix("\u{FFFD}\u{1}\0\0\0\0\0\0"))
        #expect(bench.run("mg \(key) v\r\n", of: client) == "VA 1\r\n8\r\n")
    }

    @Test(arguments: [
        (BinaryOpcode.get, 0, "gets KEY\r\n"), (.getAndTouch, 4, "gats 0 KEY\r\n"),
        (.touch, 4, "mg KEY T0 f c B\r\n"), (.deleteQuietly, 0, "md KEY B\r\n"),
    ])
    func aBinaryRequestIsForwardedAsText(_ opcode: BinaryOpcode, extras: Int, _ text: String) throws
    {
        let (remote, owner) = (try bench.key(of: 1), bench.place(1))
        var handle = bench.handle(client)
        bench.withRequest(opcode, remote, extras: extras) {
            #expect($0.parsed.becomesMetaGet(isText: true) == text.hasPrefix("mg "))
            let outcome = bench.router.dispatch(
                $0, .member(owner, isToHolder: false), of: &handle, in: bench.host,
                reply: &bench.reply)
            #expect(outcome == .forwarded)
        }
        #expect(bench.requests(1).map(\.text) == [text.replacing("KEY", with: remote)])
    }
}
