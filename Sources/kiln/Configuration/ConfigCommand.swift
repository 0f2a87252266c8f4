import ArgumentParser
import CacheNode
import Console

/// `kiln config`: shows a node's settings, or checks a file.
struct ConfigCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config",
        abstract: "Show or check the settings of a node.",
        subcommands: [Print.self, Check.self],
        defaultSubcommand: Print.self)

    /// `kiln config print`.
    struct Print: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "print",
            abstract: "Show every setting of `kiln serve` and who set it.",
            discussion: """
                The command line comes before variables (KILN_MEMORY_LIMIT), these before the file \
                of --config, that before defaults. Give the node's own options behind --.
                """)

        @Option(help: ArgumentHelp("File of settings.", valueName: "path"))
        var config: String?

        @Option(name: [.customShort("o"), .customLong("output")], help: "How to print.")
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

    /// `kiln config check`.
    struct Check: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check",
            abstract: "Check a file of settings. Exit code 78 when something is wrong.",
            discussion: """
                Looks at all that a node looks at when it starts, the files that the settings name \
                among them, and opens no port: a node may be serving with the same file. Run it as \
                the node's user, or as root.
                """)

        @Argument(help: ArgumentHelp("The file.", valueName: "path"))
        var file: String

        func run() throws {
            let settings = try ServeStart.checked(
                ServeSettings(file: ConfigurationFile(path: file)))
            do {
                let node = try settings.nodeConfiguration(cores: ServeStart.cores)
                try CacheNodeMain.check(node)
                for warning in ServeStart.warnings(for: node) {
                    complain("kiln: \(printable(file)): warning: \(warning)")
                }
            } catch {
                complain("kiln: \(printable(file)): \(ServeCommand.message(for: error))")
                throw ExitCode(78)
            }
            try reporting { () throws(ConsoleError) in
                try Terminal.write(
                    "\(printable(file)): \(settings.settings.count) settings, good\n")
            }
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
}
