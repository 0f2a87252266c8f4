import ArgumentParser
import Console
import ToolClient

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

    /// The form of the output.
    enum Format: String, ExpressibleByArgument, CaseIterable { case table, json, nagios }

    @OptionGroup var server: ServerOption

    @Option(
        name: [.customShort("o"), .customLong("output")],
        help: "Output format. nagios follows the monitoring plugins, and exits with 0 to 3.")
    var output = Format.table

    @OptionGroup var client: ClientSecurityOptions

    func run() throws {
        let code = try reporting { () throws(ConsoleError) -> Int32 in
            guard output != .nagios else { return try runAsPlugin() }
            let report = try ask()
            try (output == .json ? OutputFormat.json : .table).show(report)
            return report.exitCode
        }
        if code != 0 { throw ExitCode(code) }
    }

    private func runAsPlugin() throws(ConsoleError) -> Int32 {
        var result: (output: String, code: Int32)
        do throws(ConsoleError) {
            let report = try ask()
            result = (report.pluginOutput, report.exitCode)
        } catch { result = StatusReport.pluginResult(of: error) }
        try Terminal.write(result.output)
        return result.code
    }

    private func ask() throws(ConsoleError) -> StatusReport {
        let address = try server.address(client, for: .reading)
        do throws(ConsoleError) {
            var connection = try MemcachedClient(to: address)
            return try StatusReport(
                try connection.ask(["status"]), from: address, options: repeated(for: address))
        } catch { throw error.explained(at: address, command: "status") }
    }

    /// Returns the options with which another command reaches the same node.
    private func repeated(for address: ServerTarget) -> String {
        // Commands that change something do not use a near node's socket by default.
        let isNearDefault = ClientVariable.server.value == nil && address.location.host == nil
        let values = [
            ("server", server.server ?? (isNearDefault ? address.description : nil)),
            ("ca-file", client.authorities),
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
