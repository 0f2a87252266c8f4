import CLinux
import Glibc
import MemcacheProtocol
import NodeTransport
import Primitives
import Routing
import Testing

@testable import CacheNode

/// Tests a connection's state machine without a socket; the tests in `Loop` cover uploads.
@Suite struct ConnectionStateTests {
    /// A state in which a test can start.
    enum Start: CaseIterable {
        case login, commands, swallowing, streaming, paused, unread, closing, closed
    }

    private struct EndlessStream: ReplyStream {
        func produce(_ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter)
            -> StreamStep
        { .waiting }
    }

    /// Calls `body` with a connection that entered a state at second 101, and closes it afterwards.
    private func with<Result>(_ start: Start, _ body: (inout ConnectionState) -> Result) -> Result {
        var state = ConnectionState(logsIn: start == .login, at: 101)
        switch start {
        case .login, .commands: break
        case .swallowing: state.beginSwallowing(bytes: 7)
        case .streaming: _ = state.beginStream(EndlessStream())
        case .paused: state.pause()
        case .unread: state.block(on: PendingOutput(bytes: [1], splices: [], progressSecond: 101))
        case .closing: state.beginClosing()
        case .closed: _ = state.close(nil)
        }
        let result = body(&state)
        _ = state.takeOutput()
        if !state.isClosed { _ = state.close(nil) }
        return result
    }

    @Test(
        "each state has an action for input, for a hang-up and for an error",
        arguments: [
            (.login, [.receive, .receive, .receive]), (.commands, [.receive, .receive, .receive]),
            (.swallowing, [.receive, .receive, .receive]),
            (.streaming, [.receiveInStream, .receiveInStream, .receiveInStream]),
            (.paused, [.watchPaused, .watchPaused, .watchPaused]),
            (.unread, [.receiveRest, .send, .send]), (.closing, [.receive, .receive, .close]),
            (.closed, [.ignore, .ignore, .ignore]),
        ] as [(Start, [ConnectionState.EventAction])])
    func actions(start: Start, expected: [ConnectionState.EventAction]) {
        let actions = [EPOLLIN, EPOLLHUP, EPOLLERR].map { event in
            with(start) { $0.action(for: event.rawValue) }
        }
        #expect(actions == expected)
    }

    @Test("a closing connection waits for its batch, for the router and for the socket")
    func closesLast() {
        let steps = with(.unread) { state in
            state.beginClosing()
            var steps = [state.nextStep(hasOutstanding: false)]
            _ = state.takeOutput()
            steps.append(state.nextStep(hasOutstanding: true))
            state.enterBatch()
            steps.append(state.nextStep(hasOutstanding: false))
            state.leaveBatch(hasRest: false, hasParsed: true, at: 101)
            return steps + [state.nextStep(hasOutstanding: false)]
        }
        #expect(steps == [.wait, .read, .read, .close])
    }

    @Test(
        "no input revives a connection that is closing or closed",
        arguments: [Start.closing, .closed])
    func staysClosed(start: Start) {
        let (hasStream, isClosing, isClosed) = with(start) { state in
            state.beginClosing(.error)
            state.beginSwallowing(bytes: 1)
            state.endSwallowing()
            state.beginLogin(at: 102)
            state.setChallenged(true)
            state.endStream(at: 102)
            let hasStream = state.beginStream(EndlessStream())
            return (hasStream, state.isClosing, state.isClosed)
        }
        #expect(!hasStream && isClosing == (start == .closing) && isClosed == (start == .closed))
    }

    @Test("closing keeps its reason and returns the interrupted stream")
    func interruptedStream() {
        let (isStream, reason) = with(.streaming) { state in
            state.beginClosing(.error)
            state.beginClosing()
            var isStream = false
            switch state.close(nil) {
            case .stream(let stream): isStream = stream is EndlessStream
            default: break
            }
            return (isStream, state.closeReason)
        }
        #expect(isStream && reason == .error)
    }

    @Test func aPausedConnectionReadsNothingUntilItResumes() {
        let (during, after) = with(.paused) { state in
            let step = state.nextStep(hasOutstanding: false)
            state.resume(at: 102)
            return (step, state.nextStep(hasOutstanding: false))
        }
        #expect(during == .stayPaused && after == .read)
    }

    @Test("a discarded data block must end where its line said", arguments: 1...8)
    func swallowsInPieces(piece: Int) {
        for (text, isWhole) in [("value\r\n", true), ("value!\n", false), ("value\r!", false)] {
            let (ends, readsCommands) = with(.swallowing) { state in
                var (rest, ends) = (Array(text.utf8)[...], true)
                while !rest.isEmpty && ends {
                    let part = Array(rest.prefix(piece))
                    let (count, isWellFormed) = part.withUnsafeBytes { state.swallow($0) }
                    #expect(count == part.count)
                    rest = rest.dropFirst(part.count)
                    ends = isWellFormed
                }
                return (ends, state.readsCommands)
            }
            #expect(ends == isWhole, "\(text) by \(piece)")
            if isWhole { #expect(readsCommands) }
        }
    }

    @Test("one unknown command a second is forgiven, and too many end the connection")
    func countsErrors() {
        var state = ConnectionState(at: 100)
        let (error, command) = (ProtocolError(.unknownCommand), Command(verb: .get, lineCount: 0))
        let nothing = UnsafeRawBufferPointer(start: nil, count: 0)
        let ends = (0..<33).map { _ in
            state.handleParseError(error, command, in: nothing, at: 100).closes
        }
        #expect(ends == Array(repeating: false, count: 32) + [true])
        let isForgiven = !state.handleParseError(error, command, in: nothing, at: 102).closes
        #expect(isForgiven)
        for _ in 0..<100 {
            let judged = state.handleParseError(
                ProtocolError(.badFormat), command, in: nothing, at: 102)
            #expect(judged == ProtocolError(.badFormat))
        }
        let refusal = state.checkPermission(command, in: nothing)
        let (needsCheck, endsAgain) = (
            state.access.needsPermissionCheck,
            state.handleParseError(error, command, in: nothing, at: 102).closes
        )
        #expect(refusal == nil && !needsCheck && !endsAgain)
    }

    /// Returns the first timeout of a connection, and the seconds until then.
    private func firstTimeout(
        _ state: inout ConnectionState, idleSeconds: UInt32 = 60, isHandshaking: Bool = false,
        hasOutstanding: Bool = false
    ) -> String {
        for second in UInt32(0)...100 {
            let timeout = state.timeout(
                at: 101 + second, idleSeconds: idleSeconds, isHandshaking: isHandshaking,
                hasOutstanding: hasOutstanding)
            if let timeout { return "\(timeout) \(second)" }
        }
        return "none"
    }

    @Test(
        "each state has its timeout",
        arguments: [
            (.login, "admission 5"), (.commands, "idle 60"), (.unread, "stall 30"),
            (.streaming, "none"), (.paused, "none"),
        ] as [(Start, String)])
    func timeouts(start: Start, expected: String) {
        #expect(with(start) { firstTimeout(&$0) } == expected)
    }

    @Test("a handshake has a deadline; peers and clients that await a reply are never idle")
    func otherTimeouts() {
        var secure = ConnectionState(startsTLS: true, at: 101)
        var peer = ConnectionState(isPeer: true, at: 101)
        var waiting = ConnectionState(at: 101)
        let timeouts = [
            firstTimeout(&secure, isHandshaking: true), firstTimeout(&secure), firstTimeout(&peer),
            firstTimeout(&waiting, hasOutstanding: true),
        ]
        #expect(timeouts == ["admission 5", "idle 60", "none", "none"])
    }

    @Test("a command has ten seconds, and one more for each 16 KiB")
    func slowCommands() {
        var state = ConnectionState(at: 101)
        state.leaveBatch(hasRest: true, hasParsed: false, at: 101)
        var timeouts = [firstTimeout(&state)]
        state.awaitCommand(bytes: 160 << 10)
        timeouts.append(firstTimeout(&state))
        state.leaveBatch(hasRest: false, hasParsed: true, at: 101)
        timeouts.append(firstTimeout(&state, idleSeconds: 0))
        #expect(timeouts == ["slowCommand 11", "slowCommand 21", "none"])
    }
}
