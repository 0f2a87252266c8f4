import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Reads whose replies are larger than their sender has room for.
@Suite struct PostponedReadsTests {
    private let bench: Bench
    private let client: ConnectionNumber

    init() throws {
        bench = try Bench()
        client = bench.connect()
    }

    private func keys(_ count: Int, of member: Int) -> [String] {
        Array((0...).lazy.map { "k\($0)" }.filter { bench.owner(of: $0) == member }.prefix(count))
    }

    private func hit(_ key: String) -> String { "VALUE \(key) 0 1\r\nx\r\n" }

    /// Sends a line as a loop does; the keys of this node are hits.
    private func retrieve(_ keys: [String]) {
        for key in keys {
            guard let owner = bench.owner(of: key), owner > 0 else {
                bench.reply.bytes.append(text: hit(key))
                continue
            }
            let (hash, place) = (bench.hash(key), bench.place(owner))
            Array(key.utf8).withUnsafeBytes {
                bench.router.gather(
                    $0, hash, .get, exptime: 0, isBackedUp: false, caller: .nobody, for: place,
                    of: client, behind: &bench.reply)
            }
        }
        bench.router.sendGathered(behind: &bench.reply)
        bench.reply.bytes.append("END\r\n")
        bench.router.holdBack(&bench.reply, of: client)
    }

    /// Lets a member refuse a request because its reply has this size, and runs a turn.
    private func refuse(_ member: Int, _ request: Bench.Request, megabytes: UInt32) {
        let size = withUnsafeBytes(of: (megabytes << 20).littleEndian) { Array($0) }
        let payload = [ServeGate.Refusal.tooLarge.rawValue] + size + request.text.utf8
        bench.receive(bench.link(member), .notExecuted, request.identifier, payload)
        bench.turn()
    }

    /// Answers a member's requests with hits, and returns their keys.
    private func answerRound(_ member: Int) -> [String] {
        let asked = bench.requests(member).map {
            ($0.identifier, String($0.text.dropFirst(4).dropLast()))
        }
        for (identifier, key) in asked.reversed() {
            bench.answer(member, identifier, hit(key) + "END\r\n")
        }
        bench.turn()
        return asked.map(\.1)
    }

    @Test(arguments: [
        (1, 1, 8_192), (64, 64, 8_192), (64, 256, 2_048), (1, 6, 1_024), (1, 256, 128),
    ])
    func theAllowanceIsAShareOfTheConnections(keys: Int, pending: Int, kibibytes: Int) {
        let identifier = ReplyAllowance.mark(keys: keys, of: pending) | 7
        #expect(ReplyAllowance.number(in: identifier) == 7)
        #expect(!ReplyAllowance.isExceeded(by: kibibytes << 10, in: identifier))
        #expect(ReplyAllowance.isExceeded(by: kibibytes << 10 + 1, in: identifier))
    }

    @Test func aReadHasAnAllowanceUnlessItWasPostponed() {
        let text = "get \(keys(1, of: 1)[0])\r\n"
        bench.forward(text, of: client, to: 1)
        let first = bench.frames(1)[0].header.identifier
        #expect(ReplyAllowance.isExceeded(by: 9 << 20, in: first))
        refuse(1, Bench.Request(identifier: first, text: text), megabytes: 9)
        let second = bench.frames(1).map(\.header.identifier)
        #expect(second == [ReplyAllowance.number(in: first) + 1])
    }

    @Test(arguments: [false, true])
    func anOwnerReturnsAReadWhoseReplyIsTooLargeUnlessItHasWonAFill(hasWonFill: Bool) throws {
        var reply = ReplyBuffer(capacity: 64)
        var request = ServedRequest(
            ReplyAllowance.mark(keys: 1, of: 256) | 1, deadline: bench.now, isUnordered: true,
            isOverdue: false, epoch: 1, at: bench.now, into: &reply)
        request.hasWonFill = hasWonFill
        reply.bytes.append(text: String(repeating: "x", count: 3 << 16))
        let text = Array("mg a v\r\n".utf8)
        _ = text.withUnsafeBytes { request.finish($0, epoch: 1, at: bench.now, into: &reply) }
        let frame = try #require(Bench.frames(in: Array(reply.bytes.unsafeBytes)).first)
        #expect(frame.header.kind == (hasWonFill ? .reply : .notExecuted))
        #expect(hasWonFill || frame.payload == [32, 0, 0, 3, 0] + text)
    }

    @Test func theKeysOfALineAreFetchedInRoundsAndLeaveAsTheyArrive() {
        let keys = keys(6, of: 1)
        retrieve(keys)
        refuse(1, bench.requests(1)[0], megabytes: 6)
        #expect(bench.paused == [client])
        #expect(answerRound(1) == Array(keys[..<4]))
        #expect(bench.take(client) == keys[..<4].map(hit).joined())
        #expect(answerRound(1) == Array(keys[4...]))
        #expect(bench.take(client) == keys[4...].map(hit).joined() + "END\r\n")
        #expect(bench.paused.isEmpty)
    }

    @Test(arguments: [false, true])
    func piecesAreMergedWithTheHitsOfOtherNodes(isOtherFirst: Bool) {
        let (own, one, two) = (keys(1, of: 0), keys(2, of: 1), keys(3, of: 2))
        retrieve([two[0], one[0], own[0], two[1], two[2], one[1]])
        let other = bench.requests(2)[0].identifier
        let hits = hit(two[0]) + hit(two[2]) + "END\r\n"
        if isOtherFirst { bench.answer(2, other, hits) }
        refuse(1, bench.requests(1)[0], megabytes: 2)
        if !isOtherFirst {
            #expect(bench.requests(1) == [])
            bench.answer(2, other, hits)
            #expect(bench.waitMilliseconds(longest: 100) == 0)
            bench.turn()
        }
        #expect(answerRound(1) == one)
        let expected = [two[0], one[0], own[0], two[2], one[1]]
        #expect(bench.take(client) == expected.map(hit).joined() + "END\r\n")
    }

    @Test func batchedReadsWaitUntilTheirClientHasRead() {
        let keys = keys(2, of: 1)
        bench.forward("get \(keys[0])\r\n", of: client, to: 1)
        #expect(bench.join(keys[1], of: client, to: 1))
        refuse(1, bench.requests(1)[0], megabytes: 16)
        let first = bench.requests(1)
        #expect(first.map(\.text) == ["get \(keys[0])\r\n"])
        var frame = ByteWriter(capacity: 64)
        PeerFrame(.reply, identifier: first[0].identifier, epoch: 1, deadline: bench.now)
            .encode(with: [UInt8](repeating: 0, count: 2 << 20), into: &frame)
        _ = try? bench.router.receive(frame.unsafeBytes, over: bench.link(1), at: bench.now)
        bench.router.finishTurn()
        #expect(bench.requests(1) == [] && bench.waitMilliseconds(longest: 100) > 0)
        #expect(bench.takeBytes(client).count == 2 << 20)
        bench.pass(milliseconds: 2_000)
        #expect(answerRound(1).first == keys[1])
        #expect(bench.take(client) == hit(keys[1]) + "END\r\n")
    }

    @Test func aReadMissesRatherThanSeeALaterWriteOfItsClient() {
        let keys = keys(2, of: 1)
        retrieve(keys)
        bench.forward("set \(keys[0]) 0 0 1\r\ny\r\n", of: client, to: 1)
        let requests = bench.requests(1)
        bench.answer(1, requests[1].identifier, "STORED\r\n")
        refuse(1, requests[0], megabytes: 2)
        #expect(answerRound(1) == [keys[1]])
        #expect(bench.take(client) == hit(keys[1]) + "END\r\nSTORED\r\n")
    }

    @Test func aReadMissesRatherThanOvertakeAWriteThatWaitsForCopies() {
        let key = keys(1, of: 0)[0]
        _ = bench.run("set \(key) 0 0 1\r\nx\r\n", of: client)
        bench.host.lend(key, at: bench.now)
        let remote = keys(1, of: 1)[0]
        bench.forward("get \(remote)\r\n", of: client, to: 1)
        bench.withCommand("set \(key) 0 0 1\r\ny\r\n") { _ = bench.submit($0, of: client) }
        let text = "get \(key)\r\n"
        let command = bench.peerCommand(text)
        bench.useForwarder { forwarder, responder in
            let slot = responder.replies.connections.find(client)?.pointee.expect() ?? 0
            let read = PendingRequest(
                command, of: client, slot: slot, isUnordered: true, at: forwarder.now)
            forwarder.postpone(read, Array(text.utf8), bytes: 1, &responder)
        }
        refuse(1, bench.requests(1)[0], megabytes: 1)
        #expect(bench.finished == [.refused])
    }

    @Test func aRefusalWithOtherKeysIsAMiss() {
        retrieve(keys(2, of: 1))
        var request = bench.requests(1)[0]
        request.text = "get other\r\n"
        refuse(1, request, megabytes: 2)
        #expect(bench.take(client) == "END\r\n" && bench.requests(1) == [])
    }

    @Test func theReadsOfAClosedConnectionAreForgotten() {
        retrieve(keys(6, of: 1))
        refuse(1, bench.requests(1)[0], megabytes: 60)
        _ = bench.router.disconnect(client)
        bench.turn()
        let isEmpty = bench.router.responder.postponed.isEmpty
        #expect(isEmpty && bench.requests(1).count == 1)
    }

    @Test func aNearNodeCountsEachKeyOnceAndAFailedReadAsAMiss() {
        bench.router.countCommands()
        let (one, two) = (keys(2, of: 1), keys(3, of: 2))
        retrieve(one + two)
        refuse(1, bench.requests(1)[0], megabytes: 2)
        #expect(answerRound(1) == one)
        bench.close(2)
        var counts: [CommandOutcome: Int] = [:]
        while let (outcome, count) = bench.router.takeCommandCount() { counts[outcome] = count }
        #expect(counts == [.getHit: 2, .getMiss: 3])
    }
}
