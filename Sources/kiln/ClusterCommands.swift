import ArgumentParser
import Console
import NodeControl

/// Asks a node about its cluster and prints the answer.
func showCluster(
    _ kind: ClusterReport.Kind, _ words: [String], _ options: ReadingOptions
) throws {
    try options.show { (client, server) throws(ConsoleError) in
        try ClusterReport(kind, try client.ask(words), server: server)
    }
}

/// `kiln members`: shows the members of the cluster.
struct MembersCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "members",
        abstract: "Show the members of a cluster, as one of them sees the others.",
        discussion: """
            STATE is what the members tell each other; RING whether keys are placed on the member.
            """)

    @OptionGroup var options: ReadingOptions

    func run() throws { try showCluster(.members, ["members"], options) }
}

/// `kiln ring`: shows the owners of all keys.
struct RingCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ring",
        abstract: "Show who owns which part of the keys.",
        subcommands: [Shares.self, Locate.self, Split.self],
        defaultSubcommand: Shares.self)

    /// `kiln ring shares`, the default subcommand of `kiln ring`.
    struct Shares: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "shares", abstract: "Show each member's share (the default).")

        @OptionGroup var options: ReadingOptions

        func run() throws { try showCluster(.ring, ["ring"], options) }
    }

    /// `kiln ring locate`.
    struct Locate: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "locate", abstract: "Show the owners of keys.")

        @Argument(help: "The keys.")
        var keys: [String]

        @OptionGroup var keyOptions: KeyOptions

        @OptionGroup var options: ReadingOptions

        func run() throws {
            try showCluster(.locations, ["ring", "locate"] + keys.map(keyOptions.word), options)
        }
    }

    /// `kiln ring split`.
    struct Split: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "split",
            abstract: "Cut the arc that a key lies in, at the key.",
            discussion: """
                Both parts stay with their owner; each can then be moved by itself. From this \
                machine only.
                """)

        @Argument(help: "The key.")
        var key: String

        @OptionGroup var keyOptions: KeyOptions

        @OptionGroup var options: ReadingOptions

        func run() throws {
            try showCluster(.change, ["ring", "split", keyOptions.word(key)], options)
        }
    }
}

/// `kiln raft`: shows the state of consensus.
struct RaftCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "raft",
        abstract: "Show a node's part in consensus; on the leader, its followers, too.")

    @OptionGroup var options: ReadingOptions

    func run() throws { try showCluster(.raft, ["raft"], options) }
}

/// `kiln events`: shows recent events.
struct EventsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "events",
        abstract: "Show what happened in the cluster lately, as a node saw it.",
        discussion: "All times are UTC, those of --since and --until, too.")

    @Option(
        name: .customLong("kind"),
        help: ArgumentHelp(
            "Only events about this: \(EventFilter.allKinds.joined(separator: ", ")). May be"
                + " repeated.", valueName: "kind"))
    var kinds: [EventKind] = []

    @Option(
        help: ArgumentHelp(
            "Only events from then on: 30m, 2h or 7d ago, 07:05, 2026-12-22 or 2026-12-22T07:05.",
            valueName: "time"))
    var since: PastTime?

    @Option(help: ArgumentHelp("Only events until then.", valueName: "time"))
    var until: PastTime?

    @OptionGroup var options: ReadingOptions

    func validate() throws {
        if let since, let until, since.unixSeconds > until.unixSeconds {
            throw ValidationError("--since is later than --until: nothing lies between")
        }
    }

    func run() throws {
        let filter = EventFilter(
            kinds: kinds.map(\.word), since: since?.unixSeconds, until: until?.unixSeconds)
        try showCluster(.events(filter), ["events"], options)
    }
}

/// `kiln leave`: makes a node leave its cluster and stop.
struct LeaveCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "leave",
        abstract: "Let a node leave its cluster in good order, and stop.",
        discussion: "The same as SIGTERM to its process. From its own machine only.")

    @OptionGroup var options: ReadingOptions

    func run() throws { try showCluster(.leaving, ["leave"], options) }
}

/// `kiln forget`: removes a dead member.
struct ForgetCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "forget",
        abstract: "Give up on a member that is dead and will not come back.",
        discussion: """
            Its place among the voters is free then. A member that is alive is not forgotten: let \
            it leave. From a member's own machine only.
            """)

    @Argument(help: "The member's name.")
    var name: String

    @OptionGroup var options: ReadingOptions

    func run() throws { try showCluster(.change, ["forget", name], options) }
}
