import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Tests the numbered requests in flight to one node.
@Suite struct OpenLinkTests {
    /// Boxes a link, because the test macros copy their arguments.
    private final class Tested {
        var link: OpenLink
        var output = ByteWriter(capacity: 64)
        private var slots = 0

        init(clock: Instant = Instant(nanoseconds: 0)) {
            link = OpenLink(
                ClockOffset(clock, at: Instant(nanoseconds: 0)), first: 0)
        }

        /// Adds a request that times out after `second`.
        func add(until second: Int64) -> UInt64 {
            slots += 1
            let began = Instant(
                nanoseconds: second * 1_000_000_000 - Timing.request.nanoseconds)
            return link.add(
                PendingRequest(
                    PeerCommand(.get, KeyHash(value: 1), .end),
                    of: ConnectionNumber(place: 0, generation: 0), slot: slots, isUnordered: true,
                    at: began))
        }

        func take(_ number: UInt64) -> Bool { link.take(number) != nil }

        func expires(at second: Int64) -> Bool {
            link.takeExpired(at: Instant(nanoseconds: second * 1_000_000_000)) != nil
        }

        func askForTime(at now: Instant) -> Int {
            link.askForTimeIfDue(at: now, epoch: 9, output: &output)
            return output.count
        }

        var underWay: Int { link.inFlight }
        var brokenInvariant: String? { link.brokenInvariant }
    }

    /// An owner may hold one request until a copy is invalidated, and answer thousands meanwhile.
    @Test func oneRequestThatWaitsKeepsNoOthersFromBeingSent() {
        let tested = Tested()
        let first = tested.add(until: 5)
        let third = tested.add(until: 6)
        for _ in 0..<3 * OpenLink.inFlightLimit {
            #expect(tested.take(tested.add(until: 9)))
        }
        #expect(tested.underWay == 2 && tested.brokenInvariant == nil)
        #expect(tested.take(third) && !tested.take(third))
        #expect(!tested.expires(at: 4) && tested.expires(at: 5))
        #expect(!tested.take(first) && tested.underWay == 0)
        for _ in 0..<2 * OpenLink.inFlightLimit { _ = tested.add(until: 9) }
        #expect(tested.link.takeAll().count == 2 * OpenLink.inFlightLimit)
        #expect(tested.underWay == 0 && tested.link.takeAll().isEmpty)
    }

    @Test func requestsLeftBehindAreFoundInAnyOrder() {
        let tested = Tested()
        let left = (0..<OpenLink.inFlightLimit).map { _ in tested.add(until: 5) }
        for _ in 0..<OpenLink.inFlightLimit { _ = tested.add(until: 9) }
        for number in left.reversed() where number % 3 != 0 {
            #expect(tested.take(number) && !tested.take(number))
        }
        let rest = left.filter { $0 % 3 == 0 }
        #expect(tested.underWay == rest.count + OpenLink.inFlightLimit)
        #expect(tested.brokenInvariant == nil)
        for _ in rest.dropFirst() { #expect(tested.expires(at: 5)) }
        #expect(tested.take(rest[rest.count - 1]) && !tested.expires(at: 5))
        #expect(tested.underWay == OpenLink.inFlightLimit && tested.brokenInvariant == nil)
    }

    /// The first request after a long idle time gets its full timeout only if the clocks were
    /// compared.
    @Test func aSilentNodeIsAskedForTheTimeNowAndThen() throws {
        func second(_ number: Int64) -> Instant { Instant(nanoseconds: number * 1_000_000_000) }
        let tested = Tested(clock: second(400))
        #expect(tested.askForTime(at: second(4)) == 0)
        #expect(tested.askForTime(at: second(5)) == PeerFrame.headerBytes)
        let frame = tested.output.unsafeBytes.baseAddress.flatMap { PeerFrame(at: $0) }
        #expect(frame?.kind == .request && frame?.payloadCount == 0 && frame?.epoch == 9)
        #expect(tested.askForTime(at: second(9)) == PeerFrame.headerBytes, "it has been asked")
        let identifier = try #require(frame?.identifier)
        let answer = PeerFrame(
            .reply, payloadCount: 0, identifier: identifier, epoch: 9, deadline: second(409))
        let request = tested.link.takeAnswered(by: answer, heardAt: second(9))
        #expect(request == nil, "nobody waits for it")
        let distance = tested.link.clockDistance
        #expect(distance == ClockOffset(second(409), at: second(9)))
        #expect(tested.askForTime(at: second(13)) == PeerFrame.headerBytes, "it has answered")
        #expect(tested.askForTime(at: second(14)) == 2 * PeerFrame.headerBytes)
        #expect(tested.askForTime(at: second(18)) == 2 * PeerFrame.headerBytes)
        #expect(tested.askForTime(at: second(19)) == 3 * PeerFrame.headerBytes, "no answer came")
    }
}

/// Tests reads that are batched into one request.
@Suite struct JoinedReadTests {
    @Test func aFrameOfReadsHasALimit() throws {
        let bench = try Bench()
        let client = bench.connect()
        var joined = 0
        for _ in 0..<ReplyOrder.firstReads / 2 {
            // Short answers make room for more reads.
            bench.forward("get k\r\n", of: client, to: 1)
            bench.answer(1, bench.requests(1)[0].identifier, "END\r\n")
        }
        _ = bench.take(client)
        bench.forward("get k\r\n", of: client, to: 1)
        while bench.join("k", of: client, to: 1) { joined += 1 }
        #expect(joined == 31)
    }

    @Test func nothingMayComeBetweenThem() throws {
        let bench = try Bench()
        let client = bench.connect()
        bench.forward("get a\r\n", of: client, to: 1)
        Array("x".utf8).withUnsafeBytes { bench.router.responder.replies.append($0, to: client) }
        #expect(!bench.join("b", of: client, to: 1), "a reply of this node")
        bench.forward("get b\r\n", of: client, to: 1)
        bench.forward("get c\r\n", of: client, to: 2)
        #expect(!bench.join("d", of: client, to: 1), "another node's")
        bench.forward("get d\r\n", of: client, to: 1)
        bench.outputs[0].buffer.bytes.removeAll()
        #expect(!bench.join("e", of: client, to: 1), "the frame has left")
    }
}
