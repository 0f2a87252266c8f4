// Chooses the server of a command from a list, as in `--server cache1,cache2`.
public import ToolClient

/// The nodes of one cluster, any of which can answer a command.
///
/// The choice is made before the command is sent, so no command reaches two nodes.
public struct ServerChoice {
    /// The kind of a command, which decides whether a server may be chosen for it.
    public enum Purpose: Sendable {
        /// It only reads.
        case reading
        /// It changes items or the cluster, and any node can do that.
        case changing
        /// It acts on the node that receives it.
        case oneNode
    }

    /// The timeout of each step in trying a node; short, because another one may answer.
    private static let timeoutMilliseconds = 2_000

    /// The nodes in the order in which they are tried; there is at least one.
    public let servers: [ServerTarget]

    /// Parses addresses that are separated by commas, or one path, which may contain commas.
    public init(_ text: String) throws(ConsoleError) {
        let isPath = text.hasPrefix("/") || text.hasPrefix("unix:")
        let words = isPath ? [text[...]] : text.split { $0 == "," || $0 == " " }
        guard !words.isEmpty else { throw .malformedServer(text) }
        servers = try words.map { word throws(ConsoleError) in try ServerTarget(String(word)) }
    }

    /// Returns the first node that answers, and why each one before it did not.
    ///
    /// A single server is returned without a check.
    ///
    /// - Throws: ``ConsoleError`` if none answers, or at once if one refuses the login, because
    ///   the nodes have the same accounts.
    public func firstThatAnswers(
        under security: ClientSecurity
    ) throws(ConsoleError) -> (server: ServerTarget, failures: [String]) {
        guard servers.count > 1 else { return (servers[0].under(security), []) }
        var failures: [String] = []
        for server in servers.map({ $0.under(security) }) {
            guard let failure = try Self.failure(of: server) else { return (server, failures) }
            failures.append(failure)
        }
        let names = servers.map(\.description).joined(separator: ",")
        throw .explained(
            .cannotConnect(server: names, reason: "none answers"),
            text: "none of the servers answers: \(failures.joined(separator: "; "))")
    }

    /// Returns the reason why a node cannot take a command; nil if it can.
    private static func failure(of server: ServerTarget) throws(ConsoleError) -> String? {
        let reason: String
        do throws(ConsoleError) {
            var client = try MemcachedClient(to: server, within: timeoutMilliseconds)
            // The kernel still accepts connections for a process that hangs.
            try client.send(line: "version")
            _ = try client.replyLine()
            return nil
        } catch {
            switch error {
            case .timedOut: reason = "no answer within \(timeoutMilliseconds / 1_000) s"
            case .unknownHost(_, let text), .cannotConnect(_, let text): reason = text
            case .connectionLost(_, let text): reason = text
            case .refused(_, let reply):
                // The command itself reports any other refusal, with advice.
                guard error.isFaultOfServer else { return nil }
                reason = reply
            default: throw error
            }
        }
        return printable("\(server.description) (\(reason))")
    }
}
