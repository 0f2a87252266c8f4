import ArgumentParser
import Console
import NodeControl

/// `kiln backup`: shows or changes the keys that survive the loss of a machine.
struct BackupCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Keep keys through the loss of one machine, or show how many are protected.",
        discussion: """
            kiln backup 'session:*' 'rate:*'

            A second node stores each of these keys before a write is acknowledged, and answers \
            reads when the owner fails. The items take twice the memory, and writes one more round \
            trip. Choose keys that exist only in the cache. A change applies to all nodes, and \
            requires a local connection or the admin right.
            """)

    @Argument(
        help: ArgumentHelp(
            "Prefixes to add to the list, each followed by *; at most 16 in all.",
            valueName: "prefix*"))
    var prefixes: [String] = []

    @Flag(help: "Remove the prefixes from the list.")
    var remove = false

    @Flag(help: "Allow '*', which backs up every key.")
    var force = false

    @Flag(help: "Return once the node is a member and all items have a backup, or else fail.")
    var wait = false

    @Option(help: ArgumentHelp("Time limit for --wait.", valueName: "seconds"))
    var timeout = BackupSession.defaultWaitSeconds

    @OptionGroup var keyOptions: KeyOptions
    @OptionGroup var options: QueryOptions

    /// The warning about backing up every key.
    static let costOfAllKeys =
        "'*' halves the cache's capacity, and keeps cached rows even if a client has dropped their"
        + " delete"

    func validate() throws {
        if let wrong = prefixes.first(where: { !$0.hasSuffix("*") }) {
            throw ValidationError(Self.advice(on: wrong))
        }
        guard !remove || !prefixes.isEmpty else {
            throw ValidationError("--remove needs the prefixes to remove")
        }
        guard remove || force || !prefixes.contains("*") else {
            throw ValidationError("\(Self.costOfAllKeys): add --force if you mean it")
        }
        guard (1...86_400).contains(timeout) else {
            throw ValidationError("--timeout must be from 1 through 86400 seconds")
        }
    }

    /// Says what to type instead of an argument without a star, which may be meant as a subcommand.
    private static func advice(on word: String) -> String {
        switch word {
        case "list", "ls", "status", "show", "info":
            "run `kiln backup` without arguments to see the prefixes and their protection"
        case "add", "on", "enable": "give only the prefixes, as in `kiln backup 'session:*'`"
        case "remove", "rm", "delete", "off", "disable":
            "use --remove, as in `kiln backup --remove 'session:*'`"
        case "wait", "help": "use --\(word)"
        default: "a prefix must end in *, as in '\(printable(word))*'"
        }
    }

    func run() throws {
        let patterns = try prefixes.map { $0 == "*" ? $0 : try keyOptions.pattern($0) }
        try options.show(for: patterns.isEmpty ? .reading : .changing) {
            (client, server) throws(ConsoleError) in
            var session = BackupSession(at: server)
            if !patterns.isEmpty { try session.change(patterns, removing: remove, &client) }
            return try session.report(waitingSeconds: wait ? timeout : nil, &client)
        }
    }
}

extension BackupPattern: RuledArgument {
    static var rule: String { "it must be a prefix followed by *, such as session:*" }
}
