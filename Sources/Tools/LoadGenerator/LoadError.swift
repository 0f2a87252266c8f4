// The errors that can end a benchmark early, with their messages.

public import ToolClient

/// The reason why a benchmark could not start, or ended early.
public enum LoadError: Error, Equatable, Sendable {
    /// A setting is invalid; `expected` describes valid ones.
    case malformed(setting: String, text: String, expected: String)
    /// Two settings conflict, or a setting is out of range; the string is the error message.
    case contradiction(String)
    /// A trace can't be read; `line` counts from 1, or is 0 for the whole file.
    case unreadableTrace(file: String, line: Int, reason: String)
    /// A server could not be reached; `reason` is the system's error message.
    case cannotConnect(server: String, reason: String)
    /// A server does not know the user, or the password is wrong.
    case loginRefused(server: String, user: String)
    /// A server demands a login.
    case loginWanted(server: String)
    /// A server closed the connection, or the connection failed, during the run.
    case connectionLost(server: String, reason: String)
    /// A server's answer violates the memcached protocol.
    case unexpectedReply(server: String, reply: String)
    /// A server refused a write while the keys were being preloaded.
    case cannotStore(server: String, reply: String)
    /// A server did not reply before the timeout.
    case timedOut(server: String, seconds: Int)
    /// A near node did not provide `what`: its shared memory, or a copy in it.
    case notShared(server: String, what: String, seconds: Int)
    /// No tested request rate met the latency objective; the string is the error message.
    case objectiveMissed(String)
    /// A system call failed; `reason` is the system's error message.
    case system(call: String, reason: String)

    /// The process's exit code: 1 check failed, 64 usage, 69 cannot connect, 75 timeout.
    public var exitCode: Int32 {
        switch self {
        case .malformed, .contradiction, .unreadableTrace: 64
        case .cannotConnect, .connectionLost, .loginRefused, .loginWanted: 69
        case .timedOut, .notShared: 75
        case .unexpectedReply, .cannotStore, .objectiveMissed, .system: 1
        }
    }
}

extension LoadError: ConnectionError {
    /// Reports a name that cannot be resolved as a failure to connect.
    public static func unknownHost(server: String, reason: String) -> LoadError {
        .cannotConnect(server: server, reason: reason)
    }
}

extension LoadError: CustomStringConvertible {
    /// A one-line message that says what happened and how to fix it.
    public var description: String {
        switch self {
        case .malformed(let setting, let text, let expected):
            "\(setting) \(shown(text)): expected \(expected)"
        case .contradiction(let reason):
            reason
        case .unreadableTrace(let file, let line, let reason):
            line == 0
                ? "cannot read the trace \(shown(file)): \(reason)"
                : "\(shown(file)), line \(line): \(reason)"
        case .cannotConnect(let server, let reason):
            "cannot connect to \(shown(server)) (\(reason)): check that a server listens there"
        case .loginRefused(let server, _):
            "\(shown(server)) refused the login of --user: the password is wrong, or there is no"
                + " such user"
        case .loginWanted(let server):
            "\(shown(server)) requires a login: give --user, and the password in"
                + " KILN_PASSWORD or --password-file"
        case .connectionLost(let server, let reason):
            "lost the connection to \(shown(server)) (\(reason)): check its log, or use"
                + " --on-error continue to ignore such failures"
        case .unexpectedReply(let server, let reply):
            "\(shown(server)) does not speak the selected memcached protocol; it replied:"
                + " \(shown(reply))"
        case .cannotStore(let server, let reply):
            "\(shown(server)) refused to store a key: \(shown(reply))"
        case .timedOut(let server, let seconds):
            "\(shown(server)) did not answer within \(seconds) s"
        case .notShared(let server, let what, let seconds):
            "the near node at \(shown(server)) did not provide \(what) within \(seconds) s"
        case .objectiveMissed(let reason):
            "\(reason): relax --slo, or start lower with --rate"
        case .system(let call, let reason):
            "\(call) failed (\(reason))"
        }
    }

    /// Returns the first 200 characters of `text`, with control characters escaped.
    private func shown(_ text: String) -> String {
        var result = ""
        for scalar in text.unicodeScalars.prefix(200) {
            let isControl = scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value)
            result += isControl ? "\\u{\(String(scalar.value, radix: 16))}" : String(scalar)
        }
        return result
    }
}
