import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Tests requests that are rejected because their keys have moved.
@Suite struct RetryTests {
    private let bench: Bench

    init() throws { bench = try Bench() }

    /// The key moves from `m2` to `m1` because `m2` leaves, and `m2` learns of that first.
    @Test func aRefusedCommandGoesToTheOwnerByTheNextTable() throws {
        let client = bench.connect()
        let (before, after) = (try bench.key(of: 2), try Bench(members: 2))
        let keys = (0..<1_000).map { "\(before)\($0)" }
        let key = try #require(
            keys.first { bench.owner(of: $0) == 2 && after.owner(of: $0) == 1 })
        bench.forward("set \(key) 0 0 1\r\n1\r\n", of: client, to: 2)
        let request = bench.requests(2)[0]
        bench.refuse(2, request, epoch: 2)
        #expect(bench.take(client) == "" && bench.paused == [client])
        bench.turn()
        #expect(bench.requests(2) == [], "this node does not know of the move yet")
        try bench.install(members: [0, 1])
        bench.turn()
        let again = bench.requests(1)
        #expect(again.map(\.text) == [request.text])
        bench.answer(1, again[0].identifier, "STORED\r\n")
        #expect(bench.take(client) == "STORED\r\n" && bench.paused == [])
    }

    /// An unsettled change either completes quickly, or the client is notified of the failure.
    @Test func anUnsettledKeyIsAskedForAgainAndThenGivenUp() throws {
        let client = bench.connect()
        let key = try bench.key(of: 1)
        bench.forward("incr \(key) 1\r\n", of: client, to: 1)
        var attempts = 0
        while bench.take(client) == "" {
            for request in bench.requests(1) {
                attempts += 1
                bench.refuse(1, request, .unsettled)
            }
            bench.pass(milliseconds: 1)
            try #require(attempts < 100)
        }
        #expect(attempts > 10 && bench.finished == [.refused])
        #expect(bench.paused == [])
    }

    @Test func whatANodeGivesBackOfAnotherKeyIsNotSentOn() throws {
        let client = bench.connect()
        let (key, other) = (try bench.key(of: 1), try bench.key(of: 2))
        bench.forward("set \(key) 0 0 1\r\n1\r\n", of: client, to: 1)
        var request = bench.requests(1)[0]
        request.text = "set \(other) 0 0 1\r\n1\r\n"
        bench.refuse(1, request)
        bench.turn()
        #expect(bench.take(client) == "NOT_STORED\r\n")
        bench.answer(1, bench.requests(1)[0].identifier, "NF\r\n")
        bench.forward("get \(key)\r\n", of: client, to: 1)
        #expect(bench.join("b", of: client, to: 1))
        request = bench.requests(1)[0]
        request.text = "get \(key)\r\nget \(other)\r\n"
        bench.refuse(1, request)
        bench.pass(milliseconds: 10)
        #expect(bench.requests(1).map(\.text) == ["get \(key)\r\n"] && bench.requests(2) == [])
    }

    @Test func aRequestWhoseLinkIsGoneFails() throws {
        let client = bench.connect()
        bench.forward("add \(try bench.key(of: 1)) 0 0 1\r\n1\r\n", of: client, to: 1)
        bench.refuse(1, bench.requests(1)[0], epoch: 1)
        bench.close(1)
        for _ in 0..<41 { bench.pass(milliseconds: 10) }
        #expect(bench.take(client) == "SERVER_ERROR owner unreachable\r\n")
        #expect(bench.paused == [] && bench.finished == [.refused])
    }

    @Test func changesOfAKeyAreSentAgainInTheirOrder() throws {
        let client = bench.connect()
        let key = try bench.key(of: 1)
        bench.forward("append \(key) 0 0 1\r\n1\r\n", of: client, to: 1)
        bench.forward("append \(key) 0 0 1\r\n2\r\n", of: client, to: 1)
        let requests = bench.requests(1)
        bench.refuse(1, requests[1], .unsettled)
        bench.pass(milliseconds: 10)
        #expect(bench.requests(1) == [], "the first may still be executed")
        bench.refuse(1, requests[0], .unsettled)
        bench.pass(milliseconds: 10)
        let again = bench.requests(1)
        #expect(again.map(\.text) == [requests[0].text])
        bench.answer(1, again[0].identifier, "STORED\r\n")
        bench.pass(milliseconds: 10)
        #expect(bench.requests(1).map(\.text) == [requests[1].text])
        #expect(bench.take(client) == "STORED\r\n")
    }

    /// Otherwise the read would return the value from before its client's earlier write.
    @Test func aReadThatOvertookAChangeIsAMiss() throws {
        let client = bench.connect()
        let key = try bench.key(of: 1)
        bench.forward("set \(key) 0 0 1\r\n1\r\n", of: client, to: 1)
        bench.forward("get \(key)\r\n", of: client, to: 1)
        let requests = bench.requests(1)
        bench.refuse(1, requests[0], .unsettled)
        bench.answer(1, requests[1].identifier, "VALUE \(key) 0 3\r\nold\r\nEND\r\n")
        bench.pass(milliseconds: 10)
        bench.answer(1, bench.requests(1)[0].identifier, "STORED\r\n")
        #expect(bench.take(client) == "STORED\r\nEND\r\n")
    }

    @Test func aReadThatWasOvertakenIsAMiss() throws {
        let client = bench.connect()
        let key = try bench.key(of: 1)
        bench.forward("get \(key)\r\n", of: client, to: 1)
        bench.forward("set \(key) 0 0 1\r\n1\r\n", of: client, to: 1)
        let requests = bench.requests(1)
        bench.refuse(1, requests[0], .unsettled)
        #expect(bench.take(client) == "END\r\n")
        bench.answer(1, requests[1].identifier, "STORED\r\n")
        #expect(bench.take(client) == "STORED\r\n")
    }

    @Test func readsThatWentTogetherComeBackOneByOne() throws {
        let client = bench.connect()
        let key = try bench.key(of: 1)
        bench.forward("get \(key)\r\n", of: client, to: 2)
        #expect(bench.join("b", of: client, to: 2))
        let request = bench.requests(2)[0]
        bench.refuse(2, request)
        bench.turn()
        #expect(bench.requests(1).map(\.text).contains("get \(key)\r\n"))
    }

    /// This node owns the key and may not serve it yet: it asks itself over a link of its own.
    @Test func aNodeAsksItselfALittleLater() throws {
        let client = bench.connect()
        let key = try bench.key(of: 0)
        bench.forward("set \(key) 0 0 1\r\n1\r\n", of: client, to: 0)
        #expect(bench.paused == [client])
        bench.pass(milliseconds: 10)
        #expect(bench.outputs.count == 3)
        bench.pass(milliseconds: 1_000)
        #expect(bench.take(client) == "NOT_STORED\r\n", "the link never opened")
    }

    /// The node cannot know yet which keys are backed up, so only a delete may remove such an item.
    @Test func aNodeWithoutATableFailsItsWritesAndOwesTheirDeletes() throws {
        let next = try Bench()
        let before = next.table.topology
        let after = try #require(try before.backingUp(adding: [Array("s:".utf8)], removing: []))
        try next.install(after.reviewingBackups(after: before))
        let keys = (0..<300).map { ($0 < 150 ? "s:" : "p:") + "\($0)" }
            .filter { next.owner(of: $0) == 1 }
        let (session, ended, page) = (keys[0], keys[1], keys[keys.count - 1])
        bench.router = ClusterRouter(bench.host, id: Bench.member(0).id, bootID: 1)
        bench.turn()
        let client = bench.connect()
        for text in ["set \(session) 0 0 1\r\nx", "delete \(ended)", "set \(page) 0 0 1\r\nx"] {
            bench.forward(text + "\r\n", of: client, to: 0)
            bench.turn()
            #expect(bench.take(client) == "SERVER_ERROR no serve lease\r\n")
        }
        next.router.inherit(bench.router.owedDeletes, at: next.now)
        next.turn()
        let deletes = next.requests(1).map(\.text).filter { $0.hasPrefix("md ") }
        #expect(deletes.sorted() == ["md \(page)\r\n", "md \(ended)\r\n"])
        #expect(next.host.outages.count == 2)
    }

    @Test func aNodeThatHasLeftStillAnswersWhatItWasAsked() throws {
        let client = bench.connect()
        bench.forward("get a\r\n", of: client, to: 2)
        let link = bench.link(2)
        try bench.install(members: [0, 1])
        #expect(bench.paused == [client], "a key may have another owner now")
        bench.turn()
        bench.receive(link, .reply, 1, Array("END\r\n".utf8))
        #expect(bench.take(client) == "END\r\n" && bench.paused == [])
        bench.turn()
        #expect(bench.gone == [link])
    }
}

/// Nodes whose table is newer than this one's.
@Suite struct NewerTableTests {
    @Test func theyWaitForItAndNotForEver() throws {
        let bench = try Bench()
        let node = bench.connect()
        func mustWait(_ epoch: UInt64) -> Bool {
            bench.router.mustWaitForTable(epoch, node)
        }
        #expect(!mustWait(1) && mustWait(2))
        bench.turn()
        #expect(bench.paused == [node])
        bench.pass(milliseconds: 299)
        #expect(bench.paused == [node])
        bench.pass(milliseconds: 1)
        #expect(bench.paused == [] && !mustWait(2), "it is refused now")
        try bench.install(members: [0, 1])
        #expect(!mustWait(2) && mustWait(3), "each table has its own time")
        bench.turn()
        try bench.install(members: [0, 1, 2])
        #expect(bench.paused == [] && !mustWait(3))
    }
}
