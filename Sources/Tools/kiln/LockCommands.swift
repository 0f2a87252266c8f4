import ArgumentParser
import Console
import Glibc

/// `kiln lock`: runs a command under a lock.
struct LockCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lock",
        abstract: "Run a command while holding a cluster-wide lock.",
        discussion: """
            kiln lock NAME -- COMMAND ARGUMENTS...

            The lock is renewed while the command runs and released when it ends. The command gets \
            its fencing token in KILN_FENCING_TOKEN, and its exit code is passed on. If the lock \
            is lost, the command is stopped. The exit code is 75 if the lock was lost or could not \
            be acquired.
            """)

    @Argument(help: "The lock's name, at most 250 bytes.")
    var name: String

    @Option(
        help: ArgumentHelp(
            "Seconds to wait if the lock is held, at most 3600.", valueName: "seconds"))
    var wait = 0

    @Option(
        help: ArgumentHelp(
            "How long the lock stays held after its last renewal.", valueName: "seconds"))
    var ttl = 10

    @Option(
        help: ArgumentHelp(
            "Keep the lock for this long even if the command ends sooner, so that a job that"
                + " several machines start runs once.", valueName: "seconds"))
    var atLeast = 0

    @Option(
        help: ArgumentHelp("The exit code if another client holds the lock.", valueName: "code"))
    var conflictExitCode = LockedCommand.unavailable

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var server: ServerOption

    @OptionGroup var client: ClientSecurityOptions

    @Argument(parsing: .postTerminator, help: "The command and its arguments.")
    var command: [String] = []

    func validate() throws {
        guard !command.isEmpty else {
            throw ValidationError("give a command after --: kiln lock NAME -- COMMAND")
        }
        guard (0...3600).contains(wait) else {
            throw ValidationError("--wait must be from 0 through 3600")
        }
        guard (1...86_400).contains(ttl) else {
            throw ValidationError("--ttl must be from 1 through 86400")
        }
        guard (0...86_400).contains(atLeast) else {
            throw ValidationError("--at-least must be from 0 through 86400")
        }
        guard (0...255).contains(conflictExitCode) else {
            throw ValidationError("--conflict-exit-code must be from 0 through 255")
        }
    }

    func run() throws {
        let name = try keyOptions.textKey(name)
        let outcome = try reporting { () throws(ConsoleError) -> LockedCommand.Outcome in
            var locked = LockedCommand(
                name: name, seconds: ttl, waitSeconds: wait, words: command,
                server: try server.address(client))
            locked.leastSeconds = atLeast
            return try locked.run()
        }
        switch outcome {
        case .ended(let code): if code != 0 { throw ExitCode(code) }
        case .taken:
            printError("kiln: another client holds the lock: try again later, or use --wait")
            throw ExitCode(conflictExitCode)
        case .lost:
            printError("kiln: the lock was lost: the command was stopped")
            throw ExitCode(LockedCommand.unavailable)
        }
    }
}

/// `kiln locks`: shows the locks and their holders.
struct LocksCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "locks",
        abstract: "List the locks that are held, or break one.",
        subcommands: [List.self, Break.self],
        defaultSubcommand: List.self)

    /// `kiln locks list`, the default subcommand of `kiln locks`.
    struct List: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the locks that are held and their waiters (the default).")

        @OptionGroup var options: QueryOptions

        func run() throws { try showCluster(.locks, ["locks"], options) }
    }

    /// `kiln locks break`: takes a lock away from its holder.
    struct Break: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "break",
            abstract: "Take a lock away from its holder.",
            discussion: """
                The client that has waited longest gets the lock, with a higher fencing token. The \
                previous holder finds out at its next renewal. Requires a local connection or the \
                admin right.
                """)

        @Argument(help: "The lock's name.")
        var name: String

        @OptionGroup var keyOptions: KeyOptions

        @OptionGroup var options: QueryOptions

        func run() throws {
            try showCluster(.change, ["locks", "break", keyOptions.word(name)], options)
        }
    }
}
