import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Reads of a crowded key, with the test acting as its owner, member 1.
@Suite final class SharedReadTests {
    private let bench: Bench
    private let key: String
    private var handles: [ConnectionNumber: RoutedConnection] = [:]

    init() throws {
        bench = try Bench()
        key = try bench.key(of: 1)
    }

    private func connect() -> ConnectionNumber {
        var handle = RoutedConnection(UInt(100 + handles.count))
        let number = bench.router.queue(of: &handle)
        handles[number] = handle
        return number
    }

    /// Serves a command as an event loop does; returns "paused", "forwarded" or the reply.
    @discardableResult
    private func send(_ client: ConnectionNumber, _ line: String? = nil, isAlone: Bool = true)
        -> String
    {
        guard var handle = handles[client] else { return "" }
        let (text, bench) = ((line ?? "get \(key)") + "\r\n", bench)
        let outcome = bench.withCommand(text) { command in
            bench.router.route(
                [bench.command(text)], command.key, command.hash, .other(bench.place(1)),
                isAlone: isAlone, of: &handle
            ).map {
                bench.router.dispatch(command, $0, of: &handle, in: bench.host, reply: &bench.reply)
            }
        }
        handles[client] = handle
        bench.settle()
        defer { bench.reply.removeAll() }
        guard let outcome else { return "paused" }
        return outcome == .forwarded
            ? "forwarded" : String(decoding: bench.reply.flat, as: UTF8.self)
    }

    private func hit(_ value: String, cas: String = "") -> String {
        "VALUE \(key) 5 \(value.utf8.count)\(cas)\r\n\(value)\r\n"
    }

    private func answer(_ request: Bench.Request, _ value: String) {
        bench.answer(1, request.identifier, hit(value, cas: " 9") + "END\r\n")
    }

    /// Takes the only request that the owner has got, and empties the link's buffer.
    private func sent() throws -> Bench.Request {
        let requests = bench.requests(1)
        bench.sendOutput()
        #expect(requests.count == 1)
        return try #require(requests.first)
    }

    private func crowd(isLarge: Bool = false) {
        if isLarge {
            bench.router.shrinkValues(large: 1, piece: Pieces.usualBytes)
            bench.router.responder.shared.crowds.noteLarge(
                bench.hash(key), bytes: 1 << 20, at: bench.now)
        }
        bench.router.noteCrowd(of: bench.hash(key))
    }

    @Test func overlappingReadsMakeACrowdAndOneClientDoesNot() {
        let lone = connect()
        for _ in 0..<20 { #expect(send(lone) == "forwarded") }
        bench.pass(milliseconds: 3)
        let outcomes = (0..<20).map { _ in send(connect()) }
        #expect(outcomes.count { $0 == "forwarded" } == Int(Crowds.examinedReads) - 1)
        #expect(bench.requests(1).count { $0.text.hasPrefix("gets") } == 1)
    }

    @Test func readsThatArriveBeforeTheRequestIsSentShareItsReply() throws {
        crowd()
        let (one, other) = (connect(), connect())
        #expect(send(one) == "paused" && send(other, "gets \(key)") == "paused")
        answer(try sent(), "a")
        #expect(bench.paused.isEmpty)
        #expect(send(one) == hit("a") && send(other, "gets \(key)") == hit("a", cas: " 9"))
        #expect(send(one) == "paused", "a reply answers one read of each connection")
    }

    @Test(arguments: [true, false])
    func aLaterReadNeverGetsTheReply(isLarge: Bool) throws {
        crowd(isLarge: isLarge)
        let (early, late) = (connect(), connect())
        send(early)
        let first = try sent()
        #expect(send(late) == "paused")
        answer(first, "old")
        #expect(send(early) == hit("old") && send(late) == "paused")
        answer(try sent(), "new")
        #expect(send(late) == hit("new"))
    }

    @Test func aLaterReadOfASmallValueDoesNotWaitForAnotherRequest() throws {
        crowd()
        let clients = [connect(), connect()]
        for client in clients { send(client) }
        answer(try sent(), "a")
        for client in clients + clients { send(client) }
        _ = try sent()
        send(connect())
        #expect(try sent().text == "gets \(key)\r\n")
    }

    @Test func aReadStaysBehindTheWriteOfItsConnection() throws {
        crowd(isLarge: true)
        let (reader, writer) = (connect(), connect())
        send(reader)
        send(writer, "set \(key) 0 0 1\r\nb")
        #expect(send(writer, isAlone: false) == "paused")
        let requests = bench.requests(1)
        bench.sendOutput()
        answer(requests[0], "a")
        #expect(send(writer, isAlone: false) == "paused" && bench.paused == [writer])
        bench.answer(1, requests[1].identifier, "STORED\r\n")
        #expect(send(writer, isAlone: false) == "paused")
        answer(try sent(), "b")
        #expect(send(writer, isAlone: false) == hit("b"))
    }

    @Test(arguments: ["miss", "refusal", "closed link", "new table"])
    func readsGoAloneAfterAFetchWithoutAValue(event: String) throws {
        crowd(isLarge: true)
        let client = connect()
        send(client)
        let request = try sent()
        switch event {
        case "miss": bench.answer(1, request.identifier, "END\r\n")
        case "refusal": bench.refuse(1, request)
        case "closed link":
            bench.close(1)
            #expect(bench.waitMilliseconds(longest: 100) == 0)
            bench.turn()
            bench.open(1)
        default: try bench.install(members: [0, 1])
        }
        #expect(bench.paused.isEmpty && send(client) == "forwarded")
    }

    @Test func aRequestIsRepeatedOnlySoOftenWhileItsKeyChanges() throws {
        crowd(isLarge: true)
        let client = connect()
        send(client)
        for _ in 0..<SharedReads.attemptLimit {
            #expect(bench.paused == [client])
            bench.refuse(1, try sent(), .changing)
            bench.pass(milliseconds: 1)
        }
        #expect(bench.paused.isEmpty && bench.requests(1).isEmpty)
    }

    @Test func aQueuedReplyWaitsOnlyBrieflyForClientsThatDoNotRead() throws {
        crowd(isLarge: true)
        let client = connect()
        #expect(send(client) == "paused")
        answer(try sent(), "a")
        bench.turn(hasRoom: false)
        #expect(send(client, isAlone: false) == "paused")
        bench.host.now = bench.now + SharedReads.roomWait
        bench.turn(hasRoom: false)
        #expect(send(client, isAlone: false) == hit("a"))
    }

    @Test func thereAreOnlySoManyFetches() {
        let (bytes, member) = (Array(key.utf8), bench.place(1))
        for _ in 0..<SharedReads.limit {
            #expect(
                bench.router.ask(bytes, bench.hash("other"), member: member, region: nil) != nil)
        }
        bench.router.responder.readWindow.limitBytes = .max
        crowd()
        #expect(send(connect()) == "forwarded")
    }

    @Test func repliesShareTheBytesOfALargeValueWithinTheBudget() throws {
        crowd()
        let clients = (0..<10).map { _ in connect() }
        let value = String(repeating: "v", count: 1 << 20)
        for client in clients { send(client) }
        answer(try sent(), value)
        #expect(bench.router.loopCopies.budget.usedBytes == 1 << 20)
        #expect(clients.allSatisfy { send($0) == hit(value) })
        #expect(bench.router.loopCopies.budget.usedBytes == 0)
        send(clients[0])
        answer(try sent(), value + value + "v")
        #expect(send(clients[0]) == "forwarded")
    }
}
