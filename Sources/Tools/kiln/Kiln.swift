import ArgumentParser
import CacheNode
import Console
import Glibc
import NodeTransport

/// The `kiln` executable, which parses the command line and calls the other modules.
@main
struct Kiln: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "kiln",
        abstract: "A distributed cache that works with memcached clients.",
        discussion: """
            Exit codes: 0 success, 1 a key was missing, a check failed or the server refused, 64 \
            invalid command line, 69 cannot connect, 75 temporary failure (no leader, a timeout, \
            or a lock or resource that is unavailable), 78 invalid configuration.
            """,
        version: Build.version,
        groupedSubcommands: [
            CommandGroup(
                name: "Server",
                subcommands: [
                    InitCommand.self, ServeCommand.self, NearCommand.self, DemoCommand.self,
                    ConfigCommand.self, AuthCommand.self, HealthCommand.self, RestartCommand.self,
                ]),
            CommandGroup(
                name: "Key",
                subcommands: [
                    GetCommand.self, SetCommand.self, DeleteCommand.self, FlushCommand.self,
                    KeysCommand.self, UsageCommand.self, LockCommand.self, LocksCommand.self,
                ]),
            CommandGroup(
                name: "Monitoring",
                subcommands: [
                    StatusCommand.self, StatsCommand.self, TopCommand.self, HotKeysCommand.self,
                    WhyCommand.self,
                    EventsCommand.self, ClientsCommand.self,
                ]),
            CommandGroup(
                name: "Cluster",
                subcommands: [
                    MembersCommand.self, RingCommand.self, FollowCommand.self,
                    RaftCommand.self, RebalanceCommand.self,
                    DrainCommand.self, WeightCommand.self, LeaveCommand.self, ForgetCommand.self,
                    FailoverCommand.self, AfterOutageCommand.self,
                    BackupCommand.self,
                ]),
            CommandGroup(
                name: "Other",
                subcommands: [
                    MigrateCommand.self, BenchCommand.self, SendCommand.self,
                    CompletionsCommand.self, VersionCommand.self,
                ]),
        ]
    )

    /// The text that `-i` prints.
    static let license = """
        kiln \(KilnVersion.current) is free software under the Apache License, version 2.0:
        https://www.apache.org/licenses/LICENSE-2.0
        """

    static func main() {
        LockWatcher.runIfAsked()
        if getpid() == 1 { endOnSignals() }
        let arguments = ServeArguments.ofThisProcess
        do {
            var command = try parseAsRoot(arguments)
            do { try command.run() } catch let error as ValidationError {
                printError(usageMessage(for: error, of: type(of: command)))
                exit(withError: ExitCode.validationFailure)
            }
        } catch {
            let isUsage = exitCode(for: error) == .validationFailure
            if isUsage, let mistake = ServeSettings.mistake(in: arguments) {
                printError("Error: \(mistake)\n  See 'kiln serve --help' for more information.")
                exit(withError: ExitCode.validationFailure)
            }
            if isUsage, let stranger = unknownCommand(in: arguments) {
                printError("kiln: \(stranger)")
                exit(withError: ExitCode.validationFailure)
            }
            if isUsage, let hint = unknownOption(in: arguments, message(for: error)) {
                printError(hint)
                exit(withError: ExitCode.validationFailure)
            }
            exit(withError: error)
        }
    }

    /// Returns the message for a mistake that a command finds while it runs.
    ///
    /// The parser no longer knows the command by then, and would show the usage of `kiln`.
    private static func usageMessage(
        for error: ValidationError, of command: any ParsableCommand.Type
    ) -> String {
        let usage = usageString(for: command)
        let name = usage.split(separator: " ").prefix { $0.first?.isLetter == true }
        return "Error: \(error.message)\nUsage: \(usage)\n"
            + "  See '\(name.joined(separator: " ")) --help' for more information."
    }

    /// Makes the stop signals end a container's first process, for which the kernel ignores them.
    ///
    /// Commands that stop in order block these signals, and are not affected.
    private static func endOnSignals() {
        for number in [SIGTERM, SIGINT] { signal(number) { _exit(128 + $0) } }
    }

    /// Returns a better message than the parser's `complaint` about an unknown option, if any.
    static func unknownOption(in arguments: [String], _ complaint: String) -> String? {
        let start = "Unknown option '"
        guard complaint.hasPrefix(start) else { return nil }
        let option = complaint.dropFirst(start.count).prefix { $0 != "'" && $0 != "=" }
        switch (arguments.first, option) {
        case ("serve", _), ("near", _):
            guard option.hasPrefix("--"), let meant = ServeOption.nearest(to: String(option))
            else { return nil }
            return "Error: Unknown option '\(printable(String(option)))'. Did you mean"
                + " '--\(meant.name)'?\n  See 'kiln serve --help' for more information."
        case (_, "--json"): return "kiln: there is no option --json; did you mean -o json?"
        case ("health", "--server"):
            return "kiln: health asks the admin pages, so give their address with --http; their"
                + " default port is the client port plus 20000. `kiln status` takes --server"
        default: return nil
        }
    }

    /// Returns the message for an unknown command; nil if the first word is a command.
    static func unknownCommand(in arguments: [String]) -> String? {
        let commands = configuration.subcommands.map { $0._commandName } + ["help"]
        guard let word = arguments.first, !word.hasPrefix("-"), !commands.contains(word) else {
            return nil
        }
        let synonym = ["ping": "health", "stop": "leave"][word]
        let near = synonym.map { [$0] } ?? Spelling.allNearest(to: word, in: commands)
        let meant = near.isEmpty ? "." : "; did you mean \(near.joined(separator: " or "))?"
        return "there is no command \(printable(word))\(meant) The commands are: "
            + commands.joined(separator: ", ")
    }
}
