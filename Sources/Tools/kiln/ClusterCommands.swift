import ArgumentParser
import Console
import NodeControl

/// Asks a node about its cluster and prints the answer.
func showCluster(
    _ kind: ClusterReport.Kind, _ words: [String], _ options: QueryOptions
) throws {
    try options.show(for: kind.purpose) { (client, server) throws(ConsoleError) in
        try ClusterReport(kind, try client.ask(words), server: server)
    }
}

/// `kiln members`: shows the members of the cluster.
struct MembersCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "members",
        abstract: "Show the cluster's members, as one node sees them.",
        discussion: """
            STATE is the member's status according to failure detection. RING shows whether keys \
            are placed on the member.
            """)

    @OptionGroup var width: WidthOption

    @OptionGroup var options: QueryOptions

    func run() throws {
        try options.show(for: .reading) { (client, server) throws(ConsoleError) in
            var report = try ClusterReport(.members, try client.ask(["members"]), server: server)
            if width.isWide { report.widen() }
            return report
        }
    }
}

/// `kiln ring`: shows the owners of all keys.
struct RingCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ring",
        abstract: "Show which nodes own which keys.",
        subcommands: [Shares.self, Locate.self, Split.self],
        defaultSubcommand: Shares.self)

    /// `kiln ring shares`, the default subcommand of `kiln ring`.
    struct Shares: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "shares", abstract: "Show each member's share (the default).")

        @OptionGroup var options: QueryOptions

        func run() throws { try showCluster(.ring, ["ring"], options) }
    }

    /// `kiln ring locate`: shows which nodes own the given keys.
    struct Locate: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "locate", abstract: "Show the owners of keys.")

        @Argument(help: "The keys.")
        var keys: [String]

        @OptionGroup var keyOptions: KeyOptions

        @OptionGroup var options: QueryOptions

        func run() throws {
            let keys = try keys.map(keyOptions.word)
            try options.show(for: .reading) { (client, server) throws(ConsoleError) in
                try ClusterReport(.locations, try client.locate(keys), server: server)
            }
        }
    }

    /// `kiln ring split`: splits an arc of the hash ring at a key.
    struct Split: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "split",
            abstract: "Split an arc of the ring at a key.",
            discussion: """
                Both parts keep their owner and can then be moved separately. Requires a local \
                connection or the admin right.
                """)

        @Argument(help: "The key.")
        var key: String

        @OptionGroup var keyOptions: KeyOptions

        @OptionGroup var options: QueryOptions

        func run() throws {
            try showCluster(.change, ["ring", "split", keyOptions.word(key)], options)
        }
    }
}

/// `kiln raft`: shows a node's Raft state.
struct RaftCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "raft",
        abstract: "Show a node's Raft state and, on the leader, its followers.")

    @OptionGroup var options: QueryOptions

    func run() throws { try showCluster(.raft, ["raft"], options) }
}

/// `kiln events`: shows recent events.
struct EventsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "events",
        abstract: "Show recent cluster events, as one node saw them.",
        discussion: "All times are UTC, including --since and --until.")

    @Option(
        name: .customLong("kind"),
        help: ArgumentHelp(
            "Show only events of this kind:"
                + " \(EventFilter.allKinds.joined(separator: ", ")). May be repeated.",
            valueName: "kind"))
    var kinds: [EventKind] = []

    @Option(
        help: ArgumentHelp(
            "Show only events since this time: an age (30m, 2h, 7d), 07:05, 2026-12-22"
                + " or 2026-12-22T07:05.",
            valueName: "time"))
    var since: PastTime?

    @Option(help: ArgumentHelp("Show only events up to this time.", valueName: "time"))
    var until: PastTime?

    @OptionGroup var options: QueryOptions

    func validate() throws {
        if let since, let until, since.unixSeconds > until.unixSeconds {
            throw ValidationError("--since is later than --until")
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
        abstract: "Make a node leave its cluster gracefully and stop.",
        discussion: """
            The node stops as it does on SIGTERM, and the cluster does not expect it back. The \
            command says first if the cluster would discard items; drain a large node before, or \
            --drain-timeout may cut its hand-offs short. Requires a local connection or the admin \
            right.
            """)

    @Flag(help: "Only show what the node's stop would cost.")
    var dryRun = false

    @OptionGroup var confirmation: ForceOption

    @OptionGroup var options: QueryOptions

    func run() throws {
        if dryRun { return try showCluster(.stopPlan, ["leave", "plan"], options) }
        try options.show(for: .oneNode) { (client, server) throws(ConsoleError) in
            try confirmation.confirmStop(of: nil, &client, server)
            return try ClusterReport(.leaving, try client.ask(["leave"]), server: server)
        }
    }
}

/// `kiln forget`: removes a dead member.
struct ForgetCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "forget",
        abstract: "Remove a dead member that will not come back.",
        discussion: """
            This frees the member's place among the voters. The machine cannot join again until \
            its data directory is emptied. Use `kiln leave` to remove a live member. Requires a \
            local connection or the admin right.
            """)

    @Argument(help: "The member's name.")
    var name: String

    @OptionGroup var options: QueryOptions

    func run() throws { try showCluster(.change, ["forget", name], options) }
}
