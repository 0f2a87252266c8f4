import DataPlane
import Placement
import Primitives
import Testing

@testable import Routing

/// The owner's answers to other nodes, byte by byte.
@Suite struct ServedRequestTests {
    private let now = Instant(nanoseconds: 7)

    /// Answers the request `text` with `reply`.
    private func serve(
        _ text: String, _ reply: String, isOverdue: Bool = false,
        _ change: (inout ServedRequest) -> Void = { _ in }
    ) -> (frame: PeerFrame, payload: String)? {
        var buffer = ReplyBuffer(capacity: 64)
        buffer.bytes.append(text: "before")
        var request = ServedRequest(
            3, deadline: now, isUnordered: false, isOverdue: isOverdue, epoch: 4, at: now,
            into: &buffer
        )
        buffer.bytes.append(text: reply)
        change(&request)
        let pins = Array(text.utf8).withUnsafeBytes {
            request.finish($0, epoch: 4, at: now, into: &buffer).pins
        }
        #expect(pins.isEmpty)
        let bytes = buffer.bytes.unsafeBytes.dropFirst(6)
        guard bytes.count >= PeerFrame.headerBytes, let start = bytes.base.baseAddress,
            let frame = PeerFrame(at: start + 6)
        else { return nil }
        let payload = bytes.dropFirst(PeerFrame.headerBytes)
        #expect(frame.payloadCount == payload.count)
        return (frame, String(decoding: payload, as: UTF8.self))
    }

    @Test func theFrameOfAReplyTellsItsLength() throws {
        let answer = try #require(serve("get a\r\n", "END\r\n"))
        #expect(answer.payload == "END\r\n")
        #expect(
            answer.frame
                == PeerFrame(.reply, payloadCount: 5, identifier: 3, epoch: 4, deadline: now))
    }

    @Test func aRequestThatWasNotExecutedGoesBackWithTheReason() throws {
        let answer = try #require(serve("get a\r\n", "half a rep") { $0.refusal = .moved })
        #expect(answer.frame.kind == .notExecuted)
        #expect(answer.payload == "\u{3}get a\r\n")
    }

    @Test func anOverdueRequestIsRefused() throws {
        let answer = try #require(serve("md a q\r\n", "", isOverdue: true))
        #expect(answer.frame.kind == .notExecuted)
        #expect(answer.payload.utf8.first == ServeGate.Refusal.expired.rawValue)
    }

    @Test func aRequestThatWaitsIsNotAnsweredYet() {
        #expect(serve("get a\r\n", "") { $0.isDeferred = true } == nil)
    }

    @Test func framesAreJudgedByKindAndLength() {
        func purpose(_ kind: PeerFrame.Kind, _ count: Int) -> PeerFrame.Purpose? {
            let frame = PeerFrame(kind, payloadCount: count, identifier: 0, epoch: 0)
            return try? frame.purpose(requestLimit: 10, handOffLimit: 20)
        }
        #expect(purpose(.request, 10) == .request && purpose(.unorderedRead, 11) == .largeRequest)
        #expect(purpose(.coherence, 10) == .message && purpose(.coherence, 11) == nil)
        #expect(purpose(.handOff, 20) == .message && purpose(.handOff, 21) == nil)
        for kind in [PeerFrame.Kind.hello, .reply, .notExecuted, .refused, .proof] {
            #expect(purpose(kind, 0) == nil)
        }
    }
}

/// Tests arbitrary input from other nodes.
@Suite struct PeerNonsenseTests {
    /// No frame stops the router, or makes it forget a client, whatever it says.
    @Test(arguments: UInt64(0)..<40)
    func noFrameTripsAnAssertion(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let bench = try Bench()
        let client = bench.connect()
        let keys = (0..<4).map { "key-\($0)" }
        let texts = [
            "", "\n", "\r\n", "END\r\n", "VALUE ", "VALUE key-1 0 99999999999999999999\r\n",
            "\u{3}", "\u{3}\n\n\n", "\u{3}get \r\n", "\u{5}get key-1\r\n", "\u{5}mg b b v\r\n",
            "\u{3}set key-1 0 0 1\r\n1\r\n", "VA 1 W\r\nx\r\n", "\u{9}x", "\u{3}\u{0}\u{0}",
        ]
        for _ in 0..<200 {
            let key = keys.randomElement(using: &random) ?? "k"
            let member = Int.random(in: 1...2, using: &random)
            switch Int.random(in: 0..<6, using: &random) {
            case 0: bench.forward("get \(key)\r\n", of: client, to: member)
            case 1: _ = bench.join(key, of: client, to: member)
            case 2: bench.forward("set \(key) 0 0 1\r\n1\r\n", of: client, to: member)
            case 3: bench.pass(milliseconds: Int64.random(in: 0...20, using: &random))
            default:
                let kinds: [PeerFrame.Kind] = [.reply, .notExecuted, .notExecuted, .hello]
                bench.receive(
                    Int.random(in: 0...3, using: &random),
                    kinds.randomElement(using: &random) ?? .reply,
                    UInt64.random(in: 0..<40, using: &random),
                    Array((texts.randomElement(using: &random) ?? "").utf8),
                    epoch: UInt64.random(in: 0...2, using: &random))
            }
            bench.reopen()
        }
        bench.pass(milliseconds: 2_000)
        bench.close(1)
        bench.close(2)
        // The writes on one key are answered one after the other.
        for _ in 0..<100 { bench.pass(milliseconds: 100) }
        let isIdle = bench.router.responder.replies.progress(of: client).isIdle
        #expect(isIdle, "every command has its answer")
    }
}
