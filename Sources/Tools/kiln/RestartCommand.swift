import ArgumentParser
import CacheNode
import Console

/// `kiln restart`: replaces a node's process while its clients stay connected.
struct RestartCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restart",
        abstract: "Restart or upgrade a node without closing connections or losing items.",
        discussion: """
            The node checks the executable and the settings that are on disk now, and keeps \
            serving if they fail. Otherwise it passes its connections and items to the new \
            executable; only TLS connections are closed. Requires a local connection or the admin \
            right.
            """)

    /// True if a running node asks whether this executable can take over from it.
    @Flag(help: .private)
    var checkSupport = false

    @Flag(help: "Restart all nodes of the cluster, one at a time; stop at the first failure.")
    var all = false

    @OptionGroup var confirmation: ForceOption

    @OptionGroup var options: QueryOptions

    func run() throws {
        if checkSupport {
            return try reporting { () throws(ConsoleError) in
                try Terminal.write(HeirCheck.supportLine + "\n")
            }
        }
        try options.server.reach(options.client, for: all ? .changing : .oneNode) {
            server throws(ConsoleError) in
            guard all else {
                let report = try RestartReport.restart(at: server, confirm: confirmation.confirm)
                return try options.output.show(report)
            }
            let report = try RollingRestart(at: server, confirm: confirmation.confirm) {
                line throws(ConsoleError) in
                if options.output == .table { try Terminal.write(line) }
            }
            try options.output.show(report)
        }
    }
}
