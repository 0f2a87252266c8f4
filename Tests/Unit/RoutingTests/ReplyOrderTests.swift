import Primitives
import Testing

@testable import Routing

/// The queues of all connections of a loop.
@Suite final class ReplyOrderTests {
    private var replies = ReplyOrder()

    private func append(_ text: String, to connection: ConnectionNumber) {
        Array(text.utf8).withUnsafeBytes { replies.append($0, to: connection) }
    }

    private func take(_ connection: ConnectionNumber) -> String {
        var output = ByteWriter(capacity: 64)
        _ = replies.takeReplies(of: connection, into: &output)
        return String(decoding: output.unsafeBytes, as: UTF8.self)
    }

    private func effects(_ body: (inout [RouterEffect]) -> Void) -> [RouterEffect] {
        var effects: [RouterEffect] = []
        body(&effects)
        return effects
    }

    @Test func aReplyWaitsForThoseBeforeItOfItsOwnConnectionOnly() throws {
        let (one, two) = (replies.connect(1), replies.connect(2))
        let queue = replies.connections.find(one)
        let slot = try #require(queue).pointee.reserve()
        append("b", to: one)
        append("c", to: two)
        #expect(take(one) == "" && take(two) == "c")
        replies.complete(slot, of: one, with: Array("a".utf8))
        #expect(take(one) == "ab")
    }

    @Test func theLoopIsToldOnceOfEachConnectionThatIsStillThere() {
        let (one, two) = (replies.connect(1), replies.connect(2))
        for connection in [two, one, two] { append("a", to: connection) }
        replies.connections.close(one)
        #expect(effects { replies.flush(effects: &$0) } == [.reply(two)])
        #expect(effects { replies.flush(effects: &$0) } == [])
    }
}
