import Testing

@testable import ToolClient

private enum Problem: ConnectionError, Equatable {
    case unknownHost(server: String, reason: String)
    case cannotConnect(server: String, reason: String)
    case loginRefused(server: String, user: String)
    case connectionLost(server: String, reason: String)
    case timedOut(server: String, seconds: Int)
    case refused(server: String, reply: String)
    case unexpectedReply(server: String, reply: String)
}

/// A server whose replies arrive in pieces of one size.
private final class Script: ReplySource {
    typealias Failure = Problem

    let (name, input) = ("s", ReplyInput())
    private var rest: ArraySlice<UInt8>
    private let piece: Int

    init(_ text: String, piece: Int = 3) { (rest, self.piece) = (Array(text.utf8)[...], piece) }

    func receive(into room: UnsafeMutableRawBufferPointer) throws(Problem) -> Int {
        let bytes = rest.prefix(min(piece, room.count))
        room.copyBytes(from: bytes)
        rest = rest.dropFirst(bytes.count)
        return bytes.count
    }

    func wait() throws(Problem) { throw .timedOut(server: name, seconds: 0) }
}

@Suite struct ReplySourceTests {
    @Test(arguments: [0, 5, ReplyInput.bufferBytes + 1])
    func pipelinedItemsAreReadWhole(size: Int) throws {
        let value = String(repeating: "x", count: size)
        let script = Script(
            "VALUE k 7 \(size) 9\r\n\(value)\r\nEND\r\nEND\r\n", piece: 3 + size / 9)
        let item = FetchedItem(key: "k", flags: 7, cas: 9, value: Array(value.utf8))
        #expect(try script.item("k") == item)
        #expect(try script.item("k") == nil)
    }

    @Test func aMetaValueHasItsFlags() throws {
        let script = Script("VA 2 c5 f3 t60 X W \r\nab\r\n")
        let head = try #require(ValueHead(try script.line()))
        #expect(head.key == nil && head.cas == 5 && head.flags == 3 && head.secondsLeft == 60)
        #expect(head.isStale && head.hasWon && !head.hasLost)
        #expect(try script.value(of: head) == Array("ab".utf8))
    }

    @Test(arguments: ["ERROR", "ERROR too many", "CLIENT_ERROR bad", "SERVER_ERROR busy"])
    func errorsAreRefusals(line: String) {
        #expect(throws: Problem.refused(server: "s", reply: line)) {
            try Script(line + "\r\n").answer()
        }
    }

    @Test(arguments: ["ERRORS", "VALUE other 0 1", "VALUE k 0 -1", "VALUE k 0 1073741825", "VA 1"])
    func otherLinesAreUnexpected(line: String) {
        #expect(throws: Problem.unexpectedReply(server: "s", reply: line)) {
            try Script(line + "\r\nx\r\nEND\r\n").item("k")
        }
    }

    @Test func aLineHasALimit() {
        let script = Script(String(repeating: "x", count: 1 << 20), piece: 1 << 12)
        #expect(throws: Problem.unexpectedReply(server: "s", reply: "an overlong line")) {
            try script.line()
        }
    }
}
