import ArgumentParser
import Console

/// `kiln status`: says how the cache is.
struct StatusCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Say how the cache is, and what to do about each problem.",
        discussion: """
            Checks whether every key is served, what the loss of a machine costs, stale values, \
            hot keys, memory, versions and security. Exits with 1 for a warning, and with 2 if the \
            node does not serve its keys.
            """)

    @OptionGroup var options: QueryOptions

    func run() throws {
        var code: Int32 = 0
        try options.show { (client, server) throws(ConsoleError) in
            let report = try StatusReport(
                try client.ask(["status"]), from: server, options: repeated)
            code = report.exitCode
            return report
        }
        if code != 0 { throw ExitCode(code) }
    }

    /// The options with which another command reaches the same node.
    private var repeated: String {
        let client = options.client
        let values = [
            ("server", options.server.server), ("ca-file", client.authorities),
            ("cert", client.certificate), ("key", client.key), ("user", client.user),
            ("password-file", client.passwordFile),
        ]
        let words = values.compactMap { name, value in
            value.map {
                $0.contains(where: " []".contains) ? " --\(name) '\($0)'" : " --\(name) \($0)"
            }
        }
        return words.joined() + (client.tls ? " --tls" : "")
    }
}
