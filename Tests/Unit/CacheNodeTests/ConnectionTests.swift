import MemcacheProtocol
import NodeTransport
import Testing

@testable import CacheNode

/// Tests the decisions that depend only on a connection's own state.
@Suite struct ConnectionTests {
    private static func connection(at second: UInt32 = 100) -> Connection {
        Connection(
            descriptor: -1, number: 1, listener: 0, peer: PeerAddress(numbers: "127.0.0.1"),
            second: second)
    }

    @Test("a data block that nobody wants has to end where its line said", arguments: 1...8)
    func swallowsInPieces(piece: Int) {
        for (text, isWhole) in [("value\r\n", true), ("value!\n", false), ("value\r!", false)] {
            var connection = Self.connection()
            connection.phase = .swallowing
            connection.swallowBytes = 7
            var (rest, ends) = (Array(text.utf8)[...], true)
            while !rest.isEmpty && ends {
                let part = Array(rest.prefix(piece))
                let (count, isCut) = part.withUnsafeBytes { connection.swallow($0) }
                #expect(count == part.count)
                rest = rest.dropFirst(count)
                ends = isCut
            }
            #expect(ends == isWhole, "\(text) by \(piece)")
            let phase = connection.phase
            if isWhole { #expect(phase == .commands) }
        }
    }

    @Test("what is no command is forgiven once a second, and too much of it ends the connection")
    func countsErrors() {
        var connection = Self.connection()
        let (error, command) = (ProtocolError(.unknownCommand), Command(verb: .get, lineCount: 0))
        let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
        let ends = (0..<33).map { _ in
            connection.handleParseError(error, command, in: nothing, at: 100).closes
        }
        #expect(ends == Array(repeating: false, count: 32) + [true])
        let isForgiven = !connection.handleParseError(error, command, in: nothing, at: 102).closes
        #expect(isForgiven)
        for _ in 0..<100 {
            let judged = connection.handleParseError(
                ProtocolError(.badFormat), command, in: nothing, at: 102)
            #expect(judged == ProtocolError(.badFormat))
        }
        let refusal = connection.checkPermission(command, in: nothing)
        #expect(refusal == nil)
        let (needsPermissionCheck, errorCount) = (
            connection.needsPermissionCheck, connection.errorCount
        )
        #expect(!needsPermissionCheck && errorCount == 0)
    }

    @Test("a command has ten seconds, and a value as long as 16 KiB a second take")
    func isPatient() {
        var connection = Self.connection()
        connection.updatePartialStart(isLeft: true, hasBegun: false, at: 100)
        let began = connection.partialSecond
        for (bytes, end) in [(0, began + 10), (160 << 10, began + 20)] as [(Int, UInt32)] {
            connection.neededBytes = bytes
            let verdicts = [connection.isTooSlow(at: end), connection.isTooSlow(at: end + 1)]
            #expect(verdicts == [false, true])
        }
        connection.updatePartialStart(isLeft: false, hasBegun: true, at: 120)
        let isTooSlow = connection.isTooSlow(at: 1_000)
        #expect(!isTooSlow)
    }
}
