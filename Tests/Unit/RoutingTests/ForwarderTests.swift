import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Requests, answers and their order, as a client and the members of its cluster see them.
@Suite struct ForwarderTests {
    private let bench: Bench

    init() throws { bench = try Bench() }

    @Test func repliesComeInTheOrderOfTheCommandsWhoeverAnswersFirst() {
        let client = bench.connect()
        bench.forward("get a\r\n", of: client, to: 1)
        bench.forward("get b\r\n", of: client, to: 2)
        let (one, two) = (bench.requests(1), bench.requests(2))
        #expect(one == [Bench.Request(identifier: 1, text: "get a\r\n", isUnordered: true)])
        bench.answer(2, two[0].identifier, "END\r\n")
        #expect(bench.take(client) == "")
        bench.answer(1, one[0].identifier, "VALUE a 0 1\r\n1\r\nEND\r\n")
        #expect(bench.take(client) == "VALUE a 0 1\r\n1\r\nEND\r\nEND\r\n")
    }

    @Test func eachFailedMetaGetEchoesItsOwnFlags() {
        let client = bench.connect()
        bench.forward("mg a v O1\r\n", of: client, to: 1)
        bench.forward("mg b v\r\n", of: client, to: 2)
        bench.forward("mg c v k\r\n", of: client, to: 2)
        bench.close(2)
        bench.close(1)
        #expect(bench.take(client) == "EN O1\r\nEN\r\nEN kc\r\n")
    }

    @Test func aReadBehindAChangeOfItsKeyKeepsItsPlace() {
        let client = bench.connect()
        bench.forward("set a 0 0 1\r\n1\r\n", of: client, to: 1)
        #expect(!bench.join("a", of: client, to: 1))
        bench.forward("get a\r\n", of: client, to: 1)
        bench.forward("get b\r\n", of: client, to: 1)
        #expect(bench.requests(1).map(\.isUnordered) == [false, false, true])
    }

    @Test func aPipelineOfReadsGoesInOneFrame() {
        let (client, other) = (bench.connect(), bench.connect())
        bench.forward("get a\r\n", of: client, to: 1)
        #expect(bench.join("b", of: client, to: 1) && bench.join("c", of: client, to: 1))
        #expect(!bench.join("d", of: other, to: 1), "another connection's")
        let requests = bench.requests(1)
        #expect(requests.map(\.text) == ["get a\r\nget b\r\nget c\r\n"])
        bench.answer(1, 1, "END\r\nVALUE b 0 1\r\n1\r\nEND\r\nEND\r\n")
        #expect(bench.take(client) == "END\r\nVALUE b 0 1\r\n1\r\nEND\r\nEND\r\n")
    }

    // MARK: Silence

    @Test func whatHasNoAnswerIsUnknownAndNeverSentAgain() {
        let client = bench.connect()
        bench.forward("add a 0 0 1\r\n1\r\n", of: client, to: 1)
        bench.forward("get b\r\n", of: client, to: 1)
        bench.pass(milliseconds: 999)
        #expect(bench.take(client) == "" && bench.requests(1).count == 2)
        bench.pass(milliseconds: 1)
        #expect(bench.take(client) == "SERVER_ERROR outcome unknown\r\nEND\r\n")
        #expect(bench.finished == [.silent, .silent] && bench.hungUp.count == 1)
        // The answer arrives late, when no client is waiting for it.
        bench.answer(1, 1, "STORED\r\n")
        bench.forward("get a\r\n", of: client, to: 1)
        #expect(bench.take(client) == "END\r\n")
        #expect(bench.requests(1) == [])
        bench.open(1)
        bench.forward("get b\r\n", of: client, to: 1)
        #expect(bench.requests(1).map(\.identifier) == [3], "numbers go on")
        bench.answer(1, 1, "STORED\r\n")
        #expect(bench.take(client) == "", "an answer to another request")
    }

    @Test func aNodeThatLetsOneRequestWaitIsAskedNothingMore() {
        let (client, other) = (bench.connect(), bench.connect())
        bench.forward("add a 0 0 1\r\n1\r\n", of: client, to: 1)
        bench.pass(milliseconds: 600)
        bench.forward("set b 0 0 1\r\n1\r\n", of: other, to: 1)
        bench.pass(milliseconds: 400)
        #expect(bench.take(client) == "SERVER_ERROR outcome unknown\r\n")
        bench.forward("get c\r\n", of: client, to: 1)
        #expect(bench.take(client) == "END\r\n")
        // The link stays open for the requests that have not timed out.
        #expect(bench.hungUp == [])
        bench.answer(1, 1, "STORED\r\n")
        #expect(bench.take(other) == "", "the late answer is not for this one")
        bench.answer(1, 2, "STORED\r\n")
        #expect(bench.take(other) == "STORED\r\n")
        bench.turn()
        #expect(bench.hungUp.count == 1)
    }

    @Test func aLargeAnswerOnItsWayIsNoSilence() {
        let client = bench.connect()
        bench.forward("get a\r\n", of: client, to: 1)
        bench.pass(milliseconds: 500)
        bench.forward("get b\r\n", of: client, to: 1)
        bench.pass(milliseconds: 0)
        _ = bench.take(client)
        bench.turn(isReceiving: true)
        #expect(bench.hungUp == [])
    }

    @Test func aBrokenLinkLeavesAllThatWasAskedUnknown() {
        let client = bench.connect()
        bench.forward("incr a 1\r\n", of: client, to: 1)
        bench.forward("mg b v k\r\n", of: client, to: 1)
        bench.close(1)
        #expect(bench.take(client) == "SERVER_ERROR outcome unknown\r\nEN kb\r\n")
    }

    /// There is no other way to notify the client, which would take a later reply as success.
    @Test func aQuietCommandThatFailsEndsItsConnection() {
        let client = bench.connect()
        bench.forward("get a\r\n", of: client, to: 2)
        bench.forward("add b 0 0 1 noreply\r\n1\r\n", of: client, to: 1)
        bench.forward("get c\r\n", of: client, to: 2)
        bench.close(1)
        let requests = bench.requests(2)
        bench.answer(2, requests[1].identifier, "VALUE c 0 1\r\n1\r\nEND\r\n")
        #expect(bench.take(client) == "")
        bench.answer(2, requests[0].identifier, "END\r\n")
        for _ in 0..<2 { bench.turn() }
        #expect(bench.take(client) == "END\r\n" && bench.closed == [client])
    }

    @Test func aConnectionStaysCutWhenNothingIsPending() {
        let client = bench.connect()
        bench.forward("incr b 1 noreply\r\n", of: client, to: 1)
        bench.close(1)
        for _ in 0..<2 { bench.turn() }
        #expect(bench.router.responder.replies.cut == [client])
        // Otherwise the loop would send its own next reply straight to the socket.
        let mustUseQueue = bench.router.responder.replies.hasOutstanding(client)
        #expect(mustUseQueue)
        _ = bench.router.disconnect(client)
        #expect(bench.router.responder.replies.cut == [])
    }

    // MARK: Openings

    @Test func requestsWaitForTheFirstOpeningAlone() throws {
        let bench = try Bench(isOpen: false)
        let client = bench.connect()
        bench.forward("get a\r\n", of: client, to: 1)
        #expect(bench.requests(1) == [])
        bench.open(1)
        #expect(bench.requests(1).map(\.text) == ["get a\r\n"])
        bench.close(1)
        #expect(bench.take(client) == "END\r\n")
        bench.forward("get a\r\n", of: client, to: 1)
        #expect(bench.take(client) == "END\r\n", "an attempt has failed: nobody waits for another")
        bench.forward("get a\r\n", of: client, to: 2)
        bench.pass(milliseconds: 1_000)
        #expect(bench.take(client) == "END\r\n", "none waits longer than its time")
    }

    /// The router was not notified that the link closed.
    @Test func anotherOpeningLeavesAllThatWasAskedUnknown() {
        let client = bench.connect()
        bench.forward("incr a 1\r\n", of: client, to: 1)
        bench.open(1)
        #expect(bench.take(client) == "SERVER_ERROR outcome unknown\r\n")
        bench.forward("incr a 1\r\n", of: client, to: 1)
        #expect(bench.requests(1).map(\.identifier) == [1, 2])
    }

    @Test func whatADoubtedNodeIsAskedFailsAtOnce() {
        let client = bench.connect()
        let id = bench.table.topology.members[1].id
        bench.router.forwarder.links.mark(id, isSuspect: true, isHeard: true)
        bench.forward("get a\r\n", of: client, to: 1)
        #expect(bench.requests(1).count == 1, "it has just answered")
        bench.router.forwarder.links.mark(id, isSuspect: true, isHeard: false)
        bench.forward("get b\r\n", of: client, to: 1)
        #expect(bench.requests(1) == [])
        bench.router.forwarder.links.mark(id, isSuspect: false, isHeard: false)
        bench.forward("get c\r\n", of: client, to: 1)
        #expect(bench.requests(1).count == 1)
    }

    // MARK: Connections

    @Test func aClosedConnectionIsAnsweredNothingAndItsPlaceIsFree() {
        let first = bench.connect()
        bench.forward("get a\r\n", of: first, to: 1)
        _ = bench.router.disconnect(first)
        let second = bench.connect()
        #expect(second != first && second.place == first.place)
        bench.answer(1, 1, "VALUE a 0 1\r\n1\r\nEND\r\n")
        #expect(bench.take(first) == "" && bench.take(second) == "")
    }

    @Test func clientsWaitWhileANodeHasMuchToAnswer() {
        let client = bench.connect()
        var others: [ConnectionNumber] = []
        while !bench.router.forwarder.links.isBusy(at: 1) {
            others.append(bench.connect())
            let text = Array("get a\r\n".utf8)
            let read = PeerCommand(.get, KeyHash(value: 1), .end)
            text.withUnsafeBytes { bytes in
                bench.useForwarder {
                    $0.submit(read, bytes, to: 1, of: others[others.count - 1], &$1)
                }
            }
        }
        #expect(others.count == OpenLink.inFlightLimit)
        for _ in 0..<3 { bench.useForwarder { $0.block(client, on: 1, &$1) } }
        for number in 0..<OpenLink.inFlightLimit {
            let frame = PeerFrame(
                .reply, payloadCount: 0, identifier: UInt64(number) + 1, epoch: 1,
                deadline: bench.now)
            let empty = UnsafeRawBufferPointer(start: nil, count: 0)
            _ = bench.useForwarder { try? $0.receive(frame, empty, over: 0, at: bench.now, &$1) }
            _ = bench.takeEffects()
            bench.router.resumeBlocked(on: 0)
            let isCalm = number + 1 >= OpenLink.inFlightLimit / 2
            let isFirst = number + 1 == OpenLink.inFlightLimit / 2
            #expect(
                bench.takeEffects() == (isFirst ? [.resume(client)] : []), "\(number) \(isCalm)")
        }
    }

    @Test func aClientThatWaitsForALinkIsNotedOnce() {
        let client = bench.connect()
        for _ in 0..<100 { bench.useForwarder { $0.block(client, on: 1, &$1) } }
        bench.settle()
        bench.router.resumeBlocked(on: bench.link(2))
        let count = bench.router.responder.waits.paused.count
        #expect(count == 1 && bench.takeEffects() == [])
        bench.router.resumeBlocked(on: bench.link(1))
        #expect(bench.takeEffects() == [.resume(client)])
        bench.useForwarder { $0.block(client, on: 2, &$1) }
        _ = bench.router.disconnect(client)
        let isGone = bench.router.responder.waits.paused.isEmpty
        #expect(isGone)
    }

    /// One more outstanding reply would exceed the client's memory limit.
    @Test func aClientThatAsksForMoreThanItMayHavePauses() {
        let client = bench.connect()
        for number in 0..<ReplyOrder.firstReads {
            #expect(!bench.paused.contains(client), "after \(number)")
            bench.forward("get key-\(number)\r\n", of: client, to: 1)
        }
        #expect(bench.paused.contains(client))
        for request in bench.requests(1).prefix(16) {
            bench.answer(1, request.identifier, "END\r\n")
        }
        #expect(!bench.paused.contains(client))
    }
}
