import Glibc
import LoadGenerator
public import ToolClient

/// `kiln top`: polls a node and shows its answers.
public struct LiveSession: Sendable {
    /// The polling interval in seconds.
    public var seconds = 1.0
    /// The maximum number of hot keys to request from the node.
    public var keys = 100
    /// The number of polls after which to exit if the output is not a terminal; nil for no limit.
    public var answers: Int?
    private let address: ServerTarget

    /// Creates a session with the node at `address`.
    public init(_ address: ServerTarget) { self.address = address }

    /// Runs the interactive display on a terminal, and otherwise prints one line of JSON per poll.
    public func run() throws(ConsoleError) {
        if isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1 {
            try runScreen()
        } else {
            try runLines()
        }
    }

    private func runLines() throws(ConsoleError) {
        var client = try MemcachedClient(to: address)
        var left = answers ?? .max
        while left > 0 {
            let answer = try client.ask(["top", "n=\(keys)"])
            try Terminal.write(answer + [UInt8(ascii: "\n")])
            left -= 1
            if left > 0 { usleep(useconds_t(seconds * 1e6)) }
        }
    }

    private func runScreen() throws(ConsoleError) {
        var client: MemcachedClient?
        var context = Context()
        var state = LiveState(server: address.description)
        // Poll once before switching to the alternate screen, so that an error stays visible, for
        // example if the server is not a Kiln node.
        state.update(try snapshot(&client, &context))
        let terminal = try LiveTerminal(styled: Terminal.isStyled)
        var due = now + seconds
        while !state.hasEnded && !terminal.wasToldToEnd {
            if now >= due {
                do throws(ConsoleError) { state.update(try snapshot(&client, &context)) } catch {
                    state.problem = "\(error)"
                }
                due = now + seconds
            }
            try terminal.show(state)
            let wait = min(Self.longestWait, max(0, due - now))
            for key in terminal.keys(within: Int32(wait * 1000) + 1) { state.press(key) }
        }
    }

    /// The longest wait before signals and the terminal's size are checked again, in seconds.
    private static let longestWait = 0.2

    /// The facts that change slowly, and so are not requested with every poll.
    private struct Context {
        /// The interval at which they are requested, in seconds.
        static let seconds = 3.0

        var names = MemberNames()
        var hotKeyWarning: String?
        var due = -Double.infinity
    }

    /// Polls the node, reconnecting after an error.
    private func snapshot(
        _ client: inout MemcachedClient?, _ context: inout Context
    ) throws(ConsoleError) -> LiveSnapshot {
        var connected: MemcachedClient
        if let open = client.take() {
            connected = open
        } else {
            connected = try MemcachedClient(to: address)
        }
        let answer = try connected.ask(["top", "n=\(keys)"])
        if now >= context.due { context = try self.context(&connected) }
        client = consume connected
        do throws(JSONProblem) {
            try checkVersion(of: answer)
            var snapshot = try LiveSnapshot(json: answer)
            snapshot.use(context.names)
            snapshot.hotKeyWarning = context.hotKeyWarning
            return snapshot
        } catch {
            throw .unexpectedReply(server: address.description, reply: "\(error)")
        }
    }

    private func context(_ client: inout MemcachedClient) throws(ConsoleError) -> Context {
        var context = Context(names: try MemberNames(asking: &client, at: address))
        if let status = try client.askIfPossible(["status"]) {
            let report = try StatusReport(status, from: address, options: "")
            context.hotKeyWarning = report.warning(about: "hot-keys")
        }
        context.due = now + Context.seconds
        return context
    }

    private var now: Double { Double(monotonicNanoseconds()) / 1e9 }
}
