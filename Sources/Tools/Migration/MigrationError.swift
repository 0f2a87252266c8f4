import Console
public import ToolClient

/// The reason why a move failed, or has to start over.
public enum MigrationError: ConnectionError, Equatable, Sendable {
    case unknownHost(server: String, reason: String)
    case cannotConnect(server: String, reason: String)
    case loginRefused(server: String, user: String)
    case connectionLost(server: String, reason: String)
    case timedOut(server: String, seconds: Int)
    case refused(server: String, reply: String)
    case unexpectedReply(server: String, reply: String)
    /// A server's kind, version or settings rule out a move; `reason` says what to change.
    case unsuitable(server: String, reason: String)
    /// The set of servers is no longer the one that the run connected to.
    case serversChanged(String)
    /// Another `kiln migrate` is using the same Kiln.
    case alreadyRunning
    /// The run ended before Kiln could be vouched for; the string says why.
    case unfinished(String)
    /// Standard output failed.
    case cannotPrint(String)

    /// True if connecting again can help.
    var isTransient: Bool {
        switch self {
        case .unknownHost, .cannotConnect, .connectionLost, .timedOut, .serversChanged: true
        case .refused(_, let reply): reply.hasPrefix("SERVER_ERROR")
        default: false
        }
    }

    /// The process's exit code, with the meanings that all `kiln` commands share.
    public var exitCode: Int32 {
        switch self {
        case .unknownHost, .cannotConnect, .loginRefused: 69
        case .connectionLost, .timedOut, .serversChanged, .alreadyRunning, .unfinished: 75
        case .unsuitable: 78
        case .refused: isTransient ? 75 : 1
        case .unexpectedReply, .cannotPrint: 1
        }
    }
}

extension MigrationError: CustomStringConvertible {
    /// A message that says what happened and, if the user can help, what to do.
    public var description: String {
        switch self {
        case .unknownHost(let server, let reason):
            "cannot find \(printable(server)) (\(reason))"
        case .cannotConnect(let server, let reason):
            "cannot connect to \(printable(server)) (\(reason))"
        case .loginRefused(let server, let user):
            ConsoleError.loginRefused(server: server, user: user).description
        case .connectionLost(let server, let reason):
            "lost the connection to \(printable(server)) (\(reason))"
        case .timedOut(let server, let seconds):
            "\(printable(server)) did not answer within \(seconds) s"
        case .refused(let server, "CLIENT_ERROR unauthenticated"):
            "\(printable(server)) requires a login: give --user for Kiln, or --from-user for"
                + " memcached"
        case .refused(let server, "CLIENT_ERROR this user may not do that"):
            "\(printable(server)) refused: this user may not do that; `kiln migrate` needs the"
                + " rights read, write, delete and stats, for all keys"
        case .refused(let server, let reply):
            "\(printable(server)) refused: \(printable(reply))"
        case .unexpectedReply(let server, let reply):
            ConsoleError.unexpectedReply(server: server, reply: String(reply.prefix(200)))
                .description
        case .unsuitable(let server, let reason): "\(printable(server)) \(reason)"
        case .serversChanged(let reason), .unfinished(let reason), .cannotPrint(let reason): reason
        case .alreadyRunning:
            "another `kiln migrate` is using this Kiln: stop it first, because each would take the"
                + " other for a client"
        }
    }
}
