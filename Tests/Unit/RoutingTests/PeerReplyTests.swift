import DataPlane
import MemcacheProtocol
import Testing

@testable import Routing

@Suite struct PeerReplyTests {
    private func read<Value>(_ reply: String, _ body: (PeerReply) -> Value) -> Value {
        Array(reply.utf8).withUnsafeBytes { body(PeerReply($0)) }
    }

    @Test(
        "who is to fill a key, and who is to wait, also where it was invalidated meanwhile",
        arguments: [
            ("VA 0 f0 c1 W\r\n\r\n", CommandResult.Fill.won), ("VA 0 f0 c1 Z\r\n\r\n", .lost),
            ("VA 0 f0 c1 X W\r\n\r\n", .won), ("VA 0 f0 c1 W X\r\n\r\n", .won),
            ("VA 0 f0 c1 Z X\r\n\r\n", .lost), ("VA 3 f0 c1 Z X\r\nold\r\n", .none),
            ("VA 3 f0 c1 X\r\nold\r\n", .none), ("VA 1 f0 c1\r\nX\r\n", .none), ("EN\r\n", .none),
            ("HD X\r\n", .none), ("HD Z\r\n", .none), ("", .none), ("\n", .none), ("X\r\n", .none),
        ])
    func tellsWhoFills(reply: String, expected: CommandResult.Fill) {
        #expect(read(reply) { $0.fill } == expected)
    }

    @Test(
        "a part of a line is its hits, and nothing where it went wrong",
        arguments: [
            ("VALUE a 0 1\r\n1\r\nEND\r\n", "VALUE a 0 1\r\n1\r\n"), ("END\r\n", ""),
            ("SERVER_ERROR out of memory\r\n", ""), ("VALUE a 0 1\r\n1\r\n", ""), ("END", ""),
            ("", ""),
        ])
    func takesHits(reply: String, expected: String) {
        #expect(read(reply) { String(decoding: $0.hits, as: UTF8.self) } == expected)
    }

    @Test(
        "replies that came together are told apart, whatever they say of their length",
        arguments: [
            ("VALUE a 0 2\r\nxx\r\nEND\r\nEND\r\n", ["VALUE a 0 2\r\nxx\r\nEND\r\n", "END\r\n"]),
            ("VALUE a 0 9223372036854775807\r\nx", ["VALUE a 0 9223372036854775807\r\nx", ""]),
            ("VALUE a 0 -9\r\nx\r\nEND\r\n", ["VALUE a 0 -9\r\nx\r\nEND\r\n", ""]),
            ("VALUE \n", ["VALUE \n", ""]), ("VALUE a", ["VALUE a", ""]), ("", ["", ""]),
        ])
    func separates(reply: String, expected: [String]) {
        let parts = read(reply) { $0.parts(2).map { String(decoding: $0, as: UTF8.self) } }
        #expect(parts == expected)
    }
}
