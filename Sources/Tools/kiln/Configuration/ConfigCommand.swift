import Primitives
import ArgumentParser
import CacheNode
import Console

/// `kiln config`: shows a node's settings, or checks a file.
struct ConfigCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config",
        abstract: "Show or check the settings of a node.",
        subcommands: [Print.self, Running.self, Check.self],
        defaultSubcommand: Print.self)

    /// `kiln config print`: shows every setting and where it was set.
    struct Print: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "print",
            abstract: "Show every setting of `kiln serve` and where it was set.",
            discussion: """
                The command line overrides environment variables (such as KILN_MEMORY_LIMIT), \
                which override the --config file. Put the node's options after --.
                """)

        @Option(help: ArgumentHelp("Configuration file.", valueName: "path"))
        var config: String?

        @Option(name: [.customShort("o"), .customLong("output")], help: "Output format.")
        var output: OutputFormat = .table

        @Argument(parsing: .postTerminator, help: "Options as given to `kiln serve`.")
        var options: [String] = []

        func run() throws {
            var arguments = Array(ServeArguments.rewriting(["serve"] + options)[1...])
            _ = try ServeCommand.parse(arguments)
            if let config { arguments.append("--config=\(config)") }
            let settings = try ServeStart.checked(
                ServeSettings(arguments: arguments, environment: ServeStart.variables()))
            try reporting { () throws(ConsoleError) in try output.show(settings) }
        }
    }

    /// `kiln config running`: shows the settings that are in force on a node.
    struct Running: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "running",
            abstract: "Show every setting of a running node and where it was set.",
            discussion: """
                A reloaded setting that needs a restart still has its old value. Requires a local \
                connection or the admin right.
                """)

        @OptionGroup var options: QueryOptions

        func run() throws { try showCluster(.settings, ["settings"], options) }
    }

    /// `kiln config check`: validates a configuration file.
    struct Check: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check",
            abstract: "Check a configuration file. Exits with 78 if it is invalid.",
            discussion: """
                Runs the same checks as a starting node, including those of the files that the \
                settings name. It opens no ports, so it is safe while a node is running. Run it as \
                the node's user or as root.
                """)

        @Argument(help: ArgumentHelp("The file.", valueName: "path"))
        var file: String

        func run() throws {
            let settings = try ServeStart.checked(
                ServeSettings(file: ConfigurationFile(path: file)))
            // Only the packaged name tells a near member's file from a cache node's.
            if settings.settings["servers"] != nil || ("/" + file).hasSuffix("/near.conf") {
                try NearCommand.refuseMembership(settings)
            }
            do {
                let node = try Self.node(of: settings)
                try CacheNodeMain.check(node)
                for warning in ServeStart.warnings(for: node) + ServiceUser.warnings(for: node) {
                    printError("kiln: \(printable(file)): warning: \(warning)")
                }
            } catch {
                printError("kiln: \(printable(file)): \(ServeCommand.message(for: error))")
                throw ExitCode(78)
            }
            try reporting { () throws(ConsoleError) in
                try Terminal.write(
                    "\(printable(file)): \(settings.settings.count) settings, all valid\n")
            }
        }

        /// Returns the configuration, with the defaults of `kiln near` if the file is for that.
        static func node(of settings: ServeSettings) throws -> NodeConfiguration {
            guard settings.settings["servers"] != nil else {
                return try settings.nodeConfiguration(cores: ServeStart.cores)
            }
            let words = try NearCommand.arguments(settings.arguments, environment: [:]).words
            var node = try ServeCommand.parse(words).nodeConfiguration(cores: ServeStart.cores)
            // The socket's directory is created at the start.
            node.unixSocketPath = nil
            return node
        }
    }
}

extension ServeSettings: Report {
    /// The name, value and source of each option; the value is nil if the option is unset.
    private var rows: [(name: String, value: String?, source: String)] {
        ServeOption.all.map { option in
            guard let setting = settings[option.name] else {
                let none = option.kind == .flag ? "false" : option.kind == .count ? "0" : nil
                return (option.name, option.defaultText ?? none, "default")
            }
            return (option.name, setting.text, setting.source.description)
        }
    }

    /// Returns the settings as a table with three columns.
    func table(styled: Bool) -> String {
        Table(["OPTION", "VALUE", "SOURCE"], of: rows) { [$0.name, $0.value ?? "-", $0.source] }
            .text(styled: styled)
    }

    /// `{"schema_version", "settings": [{"name", "value", "source"}]}`.
    var json: JSONText {
        let settings = rows.map { row in
            JSONText.object([
                ("name", .string(row.name)), ("value", row.value.map { .string($0) } ?? .null),
                ("source", .string(row.source)),
            ])
        }
        return .report([("settings", .array(settings))])
    }

    /// Returns the rows for a node to complete; the options in `unused` have no effect on it.
    func runningRows(without unused: Set<String>, logFormat: LogFormat) -> [RunningSettings.Row] {
        rows.map { row -> RunningSettings.Row in
            if row.name == "log-format" { return (row.name, logFormat.rawValue, row.source) }
            // A default of several words is a description, not a value.
            let isDescribed = settings[row.name] == nil && row.value?.contains(" ") == true
            return isDescribed || unused.contains(row.name) ? (row.name, nil, "default") : row
        }
    }
}
