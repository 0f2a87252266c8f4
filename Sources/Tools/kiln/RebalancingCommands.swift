import ArgumentParser
import Console
import Glibc
import LoadGenerator
import ToolClient

/// `kiln rebalance`: shows and controls how keys move between nodes.
struct RebalanceCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rebalance",
        abstract: "Show and control how keys move between nodes.",
        subcommands: [Status.self, Plan.self, Pause.self, Resume.self],
        defaultSubcommand: Status.self)

    /// `kiln rebalance status`, the default subcommand of `kiln rebalance`.
    struct Status: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "status", abstract: "Show running and pending moves (the default).")

        @OptionGroup var options: QueryOptions

        func run() throws { try showCluster(.rebalancing, ["rebalance"], options) }
    }

    /// `kiln rebalance plan`: previews which keys would move.
    struct Plan: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "plan",
            abstract: "Preview the moves, optionally with drained nodes or other weights.")

        @Option(help: ArgumentHelp("Assume that this node is drained.", valueName: "name"))
        var drain: [String] = []

        @Option(help: ArgumentHelp("Assume that this node has this weight.", valueName: "name:W"))
        var weight: [String] = []

        @OptionGroup var options: QueryOptions

        func run() throws {
            let words = drain.map { "drain=\($0)" } + weight.map { "weight=\($0)" }
            try showCluster(.rebalancing, ["rebalance", "plan"] + words, options)
        }
    }

    /// `kiln rebalance pause`: stops new key moves from starting.
    struct Pause: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "pause",
            abstract: "Stop starting hand-offs; running ones finish.",
            discussion: "Requires a local connection or the admin right.")

        @Flag(help: "Only show the running and pending moves.")
        var dryRun = false

        @OptionGroup var options: QueryOptions

        func run() throws {
            if dryRun { return try showCluster(.rebalancing, ["rebalance"], options) }
            try showCluster(.change, ["rebalance", "pause"], options)
        }
    }

    /// `kiln rebalance resume`: lets key moves start again after a pause.
    struct Resume: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "resume",
            abstract: "Resume rebalancing after a pause.",
            discussion: "Requires a local connection or the admin right.")

        @Flag(help: "Only show what would move.")
        var dryRun = false

        @OptionGroup var options: QueryOptions

        func run() throws {
            if dryRun { return try showCluster(.rebalancing, ["rebalance", "plan"], options) }
            try showCluster(.change, ["rebalance", "resume"], options)
        }
    }
}

/// `kiln drain`: moves all keys of a node to other nodes.
struct DrainCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "drain",
        abstract: "Move all of a node's keys and items to other nodes.",
        discussion: """
            Shows progress until the node owns no keys; the drain continues if you interrupt this \
            command. The node stays a member, forwards requests, and may hold copies of hot keys. \
            Requires a local connection or the admin right.
            """)

    @Argument(help: "The node's name.")
    var node: String

    @Flag(help: "Only show what would move.")
    var dryRun = false

    @Flag(help: "Undo the drain, so that the node gets its share of the keys back.")
    var cancel = false

    @Flag(help: "Return without waiting for the drain to finish.")
    var noWait = false

    @OptionGroup var confirmation: ForceOption

    @OptionGroup var options: QueryOptions

    /// The interval at which the drain's progress is polled, in microseconds.
    private static let pause: UInt32 = 500_000

    func run() throws {
        if dryRun {
            return try showCluster(.rebalancing, ["rebalance", "plan", "drain=\(node)"], options)
        }
        if cancel { return try showCluster(.change, ["drain", node, "cancel"], options) }
        guard !noWait else {
            return try options.show { (client, server) throws(ConsoleError) in
                try confirmation.confirmStop(of: node, &client, server)
                return try ClusterReport(.change, try client.ask(["drain", node]), server: server)
            }
        }
        try options.show { (client, server) throws(ConsoleError) in
            try confirmation.confirmStop(of: node, &client, server)
            _ = try client.ask(["drain", node])
            let start = Self.now
            var progress = DrainProgress(of: node)
            var last = ""
            repeat {
                if !last.isEmpty { usleep(Self.pause) }
                try progress.note(
                    try client.ask(["rebalance"]), after: Self.now - start, from: server)
                let text = progress.text
                if text != last, !progress.isDone, isatty(STDERR_FILENO) == 1 { printError(text) }
                last = text
            } while !progress.isDone
            return progress
        }
    }

    /// The monotonic clock, in seconds.
    private static var now: Double { Double(monotonicNanoseconds()) / 1e9 }
}

/// `kiln weight`: sets a node's share of the keys.
struct WeightCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "weight",
        abstract: "Change a node's share of the keys.",
        discussion: """
            The new weight overrides the node's --weight, even after a restart, until you set it \
            to "own". Requires a local connection or the admin right.
            """)

    @Argument(help: "The node's name.")
    var node: String

    @Argument(
        help: ArgumentHelp(
            "The new weight, 0 through 100. The word 'own' restores the node's --weight.",
            valueName: "weight"))
    var weight: String

    @Flag(help: "Only show what would move.")
    var dryRun = false

    @OptionGroup var options: QueryOptions

    func run() throws {
        if dryRun {
            return try showCluster(
                .rebalancing, ["rebalance", "plan", "weight=\(node):\(weight)"], options)
        }
        try showCluster(.change, ["weight", node, weight], options)
    }
}
