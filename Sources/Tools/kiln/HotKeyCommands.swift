import ToolClient
import ArgumentParser
import Console
import Glibc

/// `kiln hotkeys`: shows the keys with the most traffic.
struct HotKeysCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hotkeys",
        abstract: "Show the keys that get the most traffic, or pin one.",
        subcommands: [HotKeyListCommand.self, PinCommand.self, UnpinCommand.self],
        defaultSubcommand: HotKeyListCommand.self)
}

/// `kiln hotkeys pin`: keeps a fixed number of copies of a key.
struct PinCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pin",
        abstract: "Keep copies of a key regardless of its traffic.",
        discussion: """
            A pin survives changes of ownership. At most 256 keys can be pinned. A pinned key has \
            no copies while it is written too often. Requires a local connection or the admin \
            right.
            """)

    @Argument(help: "The key.")
    var key: String

    @Option(
        help: ArgumentHelp(
            "Number of copies in addition to the owner's, 1 through 64; limited by the"
                + " number of other nodes.",
            valueName: "count"))
    var copies: Int

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func validate() throws {
        guard (1...64).contains(copies) else {
            throw ValidationError("--copies must be from 1 through 64")
        }
    }

    func run() throws {
        let key = try keyOptions.word(key)
        try showCluster(.change, ["hotkeys", "pin", key, "copies=\(copies)"], options)
    }
}

/// `kiln hotkeys unpin`: removes a key's pin.
struct UnpinCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "unpin",
        abstract: "Remove a pin, so that the key's traffic decides whether it is copied.",
        discussion: "Requires a local connection or the admin right.")

    @Argument(help: "The key.")
    var key: String

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func run() throws {
        try showCluster(.change, ["hotkeys", "unpin", keyOptions.word(key)], options)
    }
}

/// `kiln hotkeys list`, the default subcommand of `kiln hotkeys`.
struct HotKeyListCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "Show the keys that get the most traffic (the default).",
        discussion: """
            Rates are for the last second, or averaged over --history. Listing keys does not \
            affect their popularity or eviction order.
            """)

    /// The metric by which hot keys are sorted.
    enum Order: String, ExpressibleByArgument, CaseIterable {
        case ops
        case bytes
        case writes
    }

    @Option(
        name: .customShort("n"), help: ArgumentHelp("Maximum number of keys.", valueName: "count"))
    var count = 20

    @Option(help: "The sort order.")
    var sort: Order = .ops

    @Option(help: ArgumentHelp("Show only keys that contain this text.", valueName: "text"))
    var filter: String?

    @Option(
        help: ArgumentHelp(
            "Group keys by prefix, such as 'user:*'; separate several prefixes with commas.",
            valueName: "prefix*"))
    var group: String?

    @Option(
        help: ArgumentHelp(
            "Average over this period, such as 30s or 5m; at most 15m.", valueName: "time"),
        transform: HistoryTime.init)
    var history: HistoryTime?

    @Flag(help: "Refresh every second until interrupted.")
    var watch = false

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func validate() throws {
        guard (1...1000).contains(count) else {
            throw ValidationError("-n must be from 1 through 1000")
        }
    }

    /// Returns the arguments of the `kiln hotkeys` request that is sent to the node.
    private func request() throws -> [String] {
        var words = ["hotkeys", "n=\(count)", "sort=\(sort.rawValue)"]
        if let filter { words.append("filter=\(try keyOptions.word(filter))") }
        if let group {
            let patterns = try group.split(separator: ",").map { try keyOptions.pattern("\($0)") }
            words.append("group=\(patterns.joined(separator: ","))")
        }
        if let history { words.append("history=\(history.seconds)") }
        return words
    }

    func run() throws {
        let request = try request()
        try options.show(for: .reading) { (client, server) throws(ConsoleError) in
            while true {
                let report = try options.withNames(.hotKeys, request, &client, server)
                guard watch else { return report }
                try options.output.show(report)
                if options.output == .table { try Terminal.write("\n") }
                sleep(1)
            }
        }
    }
}

/// A time span: `90s`, `5m` or a number of seconds.
struct HistoryTime {
    /// Seconds, 1 through 900.
    let seconds: Int

    init(argument: String) throws {
        let unit = argument.last.flatMap { ["s": 1, "m": 60][$0] }
        let digits = unit == nil ? argument[...] : argument.dropLast()
        guard let number = Int(digits), (1...900 / (unit ?? 1)).contains(number) else {
            throw ValidationError("give a time from 1s through 15m, which is all that nodes keep")
        }
        seconds = number * (unit ?? 1)
    }
}

/// `kiln why`: shows what a node knows about one key.
struct WhyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "why",
        abstract: "Explain why a key is or is not hot.")

    @Argument(help: "The key.")
    var key: String

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func run() throws {
        let request = ["why", try keyOptions.word(key)]
        try options.show(for: .reading) { (client, server) throws(ConsoleError) in
            try options.withNames(.why, request, &client, server)
        }
    }
}

extension QueryOptions {
    /// Asks for a report that has the addresses of nodes, which its table shows as their names.
    fileprivate func withNames(
        _ kind: ClusterReport.Kind, _ request: [String], _ client: inout MemcachedClient,
        _ server: ServerTarget
    ) throws(ConsoleError) -> ClusterReport {
        var report = try ClusterReport(kind, try client.ask(request), server: server)
        if output == .table { report.use(try MemberNames(asking: &client, at: server)) }
        return report
    }
}

/// `kiln top`: shows hot keys and load on a live screen.
struct TopCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Watch hot keys and load, live.",
        discussion: """
            A full-screen view in which you can sort, filter, pause and inspect keys; press ? for \
            help. If the output is not a terminal, it prints one line of JSON per update.
            """)

    @Option(
        name: [.customShort("d"), .customLong("delay")],
        help: ArgumentHelp("Time between updates.", valueName: "seconds"))
    var delay = 1.0

    @Option(
        name: .customShort("n"), help: ArgumentHelp("Maximum number of keys.", valueName: "count"))
    var count = 100

    @Option(
        help: ArgumentHelp(
            "Number of updates to print if the output is not a terminal.", valueName: "count"))
    var answers: Int?

    @OptionGroup var server: ServerOption

    @OptionGroup var client: ClientSecurityOptions

    func validate() throws {
        guard (0.1...3600).contains(delay) else {
            throw ValidationError("-d must be from 0.1 through 3600")
        }
        guard (1...1000).contains(count) else {
            throw ValidationError("-n must be from 1 through 1000")
        }
        if let answers, answers < 1 { throw ValidationError("--answers must be at least 1") }
    }

    func run() throws {
        try server.reach(client, for: .reading) { address throws(ConsoleError) in
            var session = LiveSession(address)
            session.seconds = delay
            session.keys = count
            session.answers = answers
            try session.run()
        }
    }
}
