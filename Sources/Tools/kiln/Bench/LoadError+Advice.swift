// A benchmark reads no server or credentials from the environment, so that it never loads a
// production cache by accident. Its errors name the options that it needs instead.
import Console
import LoadGenerator

extension LoadError {
    /// The line for standard error, with advice that depends on the command line.
    var message: String {
        let start = "kiln bench: \(self)"
        switch self {
        case .connectionLost(let server, let reason)
        where !server.contains("/") && !Self.isGiven("--tls", "--ca-file", "--cert", "--key"):
            return "kiln bench: lost the connection to \(printable(server)) (\(reason)): give"
                + " --ca-file if it requires TLS\(Self.remark(on: .authorities)); otherwise check"
                + " its log, or use --on-error continue to ignore such failures"
        case .loginWanted: return start + Self.remark(on: .user)
        case .cannotConnect where !Self.isGiven("--server"): return start + Self.remark(on: .server)
        default: return start
        }
    }

    private static func isGiven(_ options: String...) -> Bool {
        CommandLine.arguments.contains { word in options.contains(String(word.prefix { $0 != "=" }))
        }
    }

    private static func remark(on variable: ClientVariable) -> String {
        variable.value == nil ? "" : " (a benchmark does not read \(variable.rawValue))"
    }
}
