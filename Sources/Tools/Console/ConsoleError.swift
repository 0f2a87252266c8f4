import LoadGenerator
public import ToolClient

/// The reason why a command failed.
///
/// Each error's description says what happened and how to fix it.
public enum ConsoleError: Error, Equatable, Sendable {
    /// `--server` is neither HOST:PORT nor a path.
    case malformedServer(String)
    /// A key is empty, longer than 250 bytes, or holds a space or control byte.
    case malformedKey(String)
    /// A binary key is too long for the meta commands, which take it in base64.
    case binaryKeyTooLong(String)
    /// An admin command's argument is empty, too long, or contains a space or a control byte.
    case malformedWord(String)
    /// The commands for `kiln send` cannot be sent as they are; `reason` says why.
    case malformedCommands(reason: String)
    /// The server's name cannot be resolved; `reason` is the resolver's error message.
    case unknownHost(server: String, reason: String)
    /// A certificate or a password for the server can't be used; `reason` says which, and why.
    case noCredentials(reason: String)
    /// The server does not know the user, or the password is wrong.
    case loginRefused(server: String, user: String)
    /// The server rejected a Kiln-specific command, so it is probably not a Kiln node.
    case notKiln(server: String)
    /// No server accepted the connection; `reason` is the system's error message.
    case cannotConnect(server: String, reason: String)
    /// The connection ended or failed during a reply.
    case connectionLost(server: String, reason: String)
    /// The server sent nothing before the timeout.
    case timedOut(server: String, seconds: Int)
    /// The server refused the command; `reply` is the error line that it sent.
    case refused(server: String, reply: String)
    /// The server's reply violates the memcached protocol.
    case unexpectedReply(server: String, reply: String)
    /// A value from standard input is longer than any server accepts.
    case valueTooLong(limitBytes: Int)
    /// A value from standard input is longer than this server's `-I`.
    case valueTooLarge(server: String, limitBytes: Int)
    /// A drain stopped although the node still owns keys.
    case drainHalted(node: String, DrainHalt)
    /// A command would lose items, and was not forced; `reason` says which.
    case wouldLoseItems(reason: String)
    /// The backed-up keys were not protected in time.
    case unprotected(reason: String)
    /// Some backed-up items do not fit on their backup nodes.
    case noRoomForBackups(reason: String)
    /// A node was not restarted in place; `reason` says why.
    case restartFailed(server: String, reason: String)
    /// A rolling restart has stopped after a node whose restart did `harm`.
    case restartDidHarm(node: String, harm: String)
    /// A file with the results of an earlier benchmark is invalid; `reason` says why.
    case unreadableReport(file: String, reason: String)
    /// A file cannot be written; `reason` is the system's error message.
    case cannotWrite(file: String, reason: String)
    /// Standard input or output failed; `reason` is the system's error message.
    case streamFailed(name: String, reason: String)
    /// Another error whose cause has been found; `text` replaces its description.
    indirect case explained(ConsoleError, text: String)

    /// The reason why a drain stopped.
    public enum DrainHalt: Equatable, Sendable {
        /// The node is no longer a member, so its items may not have been handed off.
        case gone
        /// The drain was cancelled, or the node restarted.
        case cancelled
        /// Rebalancing was paused.
        case paused
    }

    /// The process's exit code: 1 check failed, 64 usage, 69 cannot connect, 75 try again later.
    public var exitCode: Int32 {
        switch self {
        case .malformedServer, .malformedKey, .malformedWord, .valueTooLong, .unreadableReport: 64
        case .binaryKeyTooLong, .malformedCommands: 64
        case .explained(let error, _): error.exitCode
        case .unknownHost, .cannotConnect, .loginRefused: 69
        case .noCredentials: 78
        case .timedOut, .connectionLost, .unprotected: 75
        case .refused(_, let reply) where reply.hasSuffix("no leader"): 75
        case .drainHalted(_, .paused): 75
        case .restartFailed, .restartDidHarm, .wouldLoseItems, .valueTooLarge, .noRoomForBackups: 1
        case .drainHalted, .refused, .notKiln, .unexpectedReply, .streamFailed, .cannotWrite: 1
        }
    }

    /// True if the server is down, hangs or is overloaded, so that the command is not at fault.
    var isFaultOfServer: Bool {
        switch self {
        case .explained(let error, _): error.isFaultOfServer
        case .cannotConnect, .timedOut, .connectionLost: true
        case .refused(_, let reply):
            reply == "ERROR Too many open connections" || reply.hasPrefix("SERVER_ERROR")
        default: false
        }
    }
}

extension ConsoleError: ConnectionError {}

extension ConsoleError: CustomStringConvertible {
    /// A message for the user that describes the error and how to fix it.
    public var description: String {
        switch self {
        case .explained(_, let text): text
        case .malformedServer(let text):
            "\(printable(text)) is not a server: give HOST:PORT, [IPV6]:PORT or the path of a"
                + " unix socket"
        case .malformedKey(let key):
            "\(printable(key)) is not a key: a key has 1 through 250 bytes, none of them a space"
                + " or a control character"
        case .binaryKeyTooLong(let key):
            "\(printable(key)) cannot be sent: a binary key has at most"
                + " \(CommandKey.binaryLimitBytes) bytes in the meta commands"
        case .malformedWord(let word):
            "\(printable(word)) cannot be sent to a node: an argument must have 1 through 750"
                + " bytes, with no spaces or control characters"
        case .unknownHost(let server, let reason):
            "cannot find \(printable(server)) (\(reason)): check the name given to --server"
        case .noCredentials(let reason), .malformedCommands(let reason): reason
        case .unprotected(let reason): "the time is up: \(reason)"
        case .noRoomForBackups(let reason): "\(reason). Give the nodes more memory, or back up less"
        case .loginRefused(let server, let user):
            "\(printable(server)) refused the login of \(printable(user)) (authentication failure):"
                + " the password is wrong, or there is no such user"
        case .notKiln(let server):
            "\(printable(server)) replied ERROR, so it is not a Kiln node (it may be memcached);"
                + " use --server to specify one"
        case .cannotConnect(let server, let reason):
            "cannot connect to \(printable(server)) (\(reason)): check that a node runs there, or"
                + " name another with --server"
        case .connectionLost(let server, let reason):
            "lost the connection to \(printable(server)) (\(reason)): check the node's log"
        case .timedOut(let server, let seconds):
            "\(printable(server)) did not answer within \(seconds) s: try again, or ask another"
                + " node with --server"
        case .refused(let server, "CLIENT_ERROR unauthenticated"):
            "\(printable(server)) refused: CLIENT_ERROR unauthenticated; it requires a login:"
                + " give --user, and the password in KILN_PASSWORD or --password-file"
        case .refused(let server, "NOT_STORED"):
            "\(printable(server)) refused: NOT_STORED; the key's owner is unreachable, so try again"
                + " in a few seconds"
        case .refused(let server, let reply):
            "\(printable(server)) \(Self.refusal(reply))"
        case .unexpectedReply(let server, let reply):
            "\(printable(server)) does not speak the memcached text protocol; it said:"
                + " \(printable(reply))"
        case .valueTooLong(let limit):
            "the value is longer than \(limit) bytes, which no server accepts: split it up"
        case .valueTooLarge(let server, let limit):
            "the value is too large for \(printable(server)), whose items have at most \(limit)"
                + " bytes: split it up, or raise the server's -I"
        case .drainHalted(let node, .gone):
            "\(printable(node)) is no longer a member: items that it had not handed off are lost"
        case .drainHalted(let node, .cancelled):
            "the drain of \(printable(node)) has ended early: it was cancelled, or the node has"
                + " restarted; drain it again"
        case .drainHalted(let node, .paused):
            "the drain of \(printable(node)) is on hold because rebalancing is paused: run"
                + " `kiln rebalance resume`"
        case .wouldLoseItems(let reason): "\(reason); or give --force"
        case .restartFailed(let server, let reason):
            "cannot restart \(printable(server)): \(printable(reason))"
        case .restartDidHarm(let node, let harm):
            "\(printable(node)) has restarted, but \(harm); see its log. No further node was"
                + " restarted"
        case .unreadableReport(let file, let reason):
            "cannot use \(printable(file)) (\(reason)): give a report from `kiln bench --json`"
        case .cannotWrite(let file, let reason):
            "cannot write \(printable(file)) (\(reason))"
        case .streamFailed(let name, let reason):
            "\(name) failed (\(reason))"
        }
    }

    /// Rewords an error reply for people; the replies themselves keep their text for programs.
    private static func refusal(_ reply: String) -> String {
        let prefix = ["CLIENT_ERROR kiln: ", "SERVER_ERROR kiln: "].first(where: reply.hasPrefix)
        let reason = reply.dropFirst(prefix?.count ?? 0)
        if reason.hasPrefix("unknown verb") {
            return "runs an older release, which does not have this command: upgrade it first"
        }
        if reason.hasPrefix("this node is alone") {
            return "is a standalone node, and this command needs a cluster; a node joins one with"
                + " --join, or founds one with --data-dir"
        }
        if reason.hasPrefix("that member is alive") {
            return "refused: that member is alive; to remove it, run `kiln leave` on its machine"
        }
        return "refused: \(printable(String(reason)))"
    }
}
