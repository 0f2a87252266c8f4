import Glibc
import LoadGenerator
import ToolClient

/// `kiln top`: polls a node and shows its answers.
public struct LiveSession: Sendable {
    /// The polling interval in seconds.
    public var seconds = 1.0
    /// The maximum number of hot keys to request from the node.
    public var keys = 100
    /// The number of polls after which to exit if the output is not a terminal; nil for no limit.
    public var answers: Int?
    private let address: ServerAddress

    /// Creates a session with the node at `address`.
    public init(_ address: ServerAddress) { self.address = address }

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
        var state = LiveState(server: address.description)
        // Poll once before switching to the alternate screen, so that an error stays visible, for
        // example if the server is not a Kiln node.
        state.update(try snapshot(&client))
        let terminal = try LiveTerminal(styled: Terminal.isStyled)
        var due = now + seconds
        while !state.hasEnded && !terminal.wasToldToEnd {
            if now >= due {
                do throws(ConsoleError) { state.update(try snapshot(&client)) } catch {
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

    /// Polls the node, reconnecting after an error.
    private func snapshot(_ client: inout MemcachedClient?) throws(ConsoleError) -> LiveSnapshot {
        var answer: [UInt8] = []
        do throws(ConsoleError) {
            if client == nil { client = try MemcachedClient(to: address) }
            answer = try client?.ask(["top", "n=\(keys)"]) ?? []
        } catch {
            client = nil
            throw error
        }
        do throws(JSONProblem) {
            try checkVersion(of: answer)
            return try LiveSnapshot(json: answer)
        } catch {
            throw .unexpectedReply(server: address.description, reply: "\(error)")
        }
    }

    private var now: Double { Double(monotonicNanoseconds()) / 1e9 }
}
