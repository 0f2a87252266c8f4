import ArgumentParser
import CacheNode
import Console

/// The `kiln` executable, which parses the command line and calls the other modules.
@main
struct Kiln: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "kiln",
        abstract: "A distributed cache that speaks memcached.",
        discussion: """
            Exit codes: 0 done, 1 a check failed (a key was missing), 64 the command line is \
            wrong, 69 cannot connect, 75 no leader or no answer in time, 78 the configuration is \
            wrong.
            """,
        version: "kiln \(KilnVersion.current)",
        subcommands: [
            ServeCommand.self, NearCommand.self, StatsCommand.self, GetCommand.self,
            SetCommand.self,
            DeleteCommand.self, FlushCommand.self, UsageCommand.self, HotKeysCommand.self,
            WhyCommand.self, TopCommand.self,
            MembersCommand.self, RingCommand.self, RaftCommand.self, EventsCommand.self,
            LockCommand.self, LocksCommand.self, LeaveCommand.self, ForgetCommand.self,
            RebalanceCommand.self, DrainCommand.self, WeightCommand.self,
            BenchCommand.self, DemoCommand.self, ConfigCommand.self, AuthCommand.self,
            HealthCommand.self, CompletionsCommand.self,
        ]
    )

    /// The text that `-i` prints.
    static let license = """
        kiln \(KilnVersion.current) is free software under the Apache License, version 2.0:
        https://www.apache.org/licenses/LICENSE-2.0
        """

    static func main() {
        let arguments = ServeArguments.ofThisProcess
        do {
            var command = try parseAsRoot(arguments)
            try command.run()
        } catch {
            let isUsage = exitCode(for: error) == .validationFailure
            if isUsage, let mistake = ServeSettings.mistake(in: arguments) {
                complain("Error: \(mistake)\n  See 'kiln serve --help' for more information.")
                exit(withError: ExitCode.validationFailure)
            }
            if isUsage, let stranger = unknownCommand(in: arguments) {
                complain("kiln: \(stranger)")
                exit(withError: ExitCode.validationFailure)
            }
            exit(withError: error)
        }
    }

    /// Returns the message for an unknown command; nil if the first word is a command.
    static func unknownCommand(in arguments: [String]) -> String? {
        let commands = configuration.subcommands.map { $0._commandName } + ["help"]
        guard let word = arguments.first, !word.hasPrefix("-"), !commands.contains(word) else {
            return nil
        }
        let meant = Spelling.nearest(to: word, in: commands).map { "; did you mean \($0)?" } ?? "."
        return "there is no command \(printable(word))\(meant) These are known: "
            + commands.joined(separator: ", ")
    }
}
