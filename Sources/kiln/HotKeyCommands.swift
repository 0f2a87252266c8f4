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
        abstract: "Let a key have copies, whatever its traffic is.",
        discussion: """
            The cluster remembers it, also when owners change; at most 256 keys. A key that is \
            written too often has none while it is. From a member's own machine only.
            """)

    @Argument(help: "The key.")
    var key: String

    @Option(
        help: ArgumentHelp(
            "Copies beside the owner's item, 1 through 64; no more than there are other nodes.",
            valueName: "count"))
    var copies: Int

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: ReadingOptions

    func validate() throws {
        guard (1...64).contains(copies) else { throw ValidationError("--copies: 1 through 64") }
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
        abstract: "Let a key's traffic decide again whether it has copies.",
        discussion: "From a member's own machine only.")

    @Argument(help: "The key.")
    var key: String

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: ReadingOptions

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
            Rates are those of the last second, or a mean over --history. Looking changes \
            nothing: no key becomes younger or more popular by it.
            """)

    /// The possible orders of the list.
    enum Order: String, ExpressibleByArgument, CaseIterable {
        case ops
        case bytes
        case writes
    }

    @Option(name: .customShort("n"), help: ArgumentHelp("Keys at most.", valueName: "count"))
    var count = 20

    @Option(help: "What to order by.")
    var sort: Order = .ops

    @Option(help: ArgumentHelp("Only keys that contain this text.", valueName: "text"))
    var filter: String?

    @Option(
        help: ArgumentHelp(
            "Add up the keys with a prefix: 'user:*', or several by commas.", valueName: "prefix*"))
    var group: String?

    @Option(
        help: ArgumentHelp(
            "The mean over the last 30s or 5m, at most 15m.", valueName: "time"))
    var history: HistoryTime?

    @Flag(help: "Ask again every second, until interrupted.")
    var watch = false

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: ReadingOptions

    func validate() throws {
        guard (1...1000).contains(count) else { throw ValidationError("-n: 1 through 1000") }
    }

    /// Returns the words of the request.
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
        try options.show { (client, server) throws(ConsoleError) in
            while true {
                let report = try ClusterReport(.hotKeys, try client.ask(request), server: server)
                guard watch else { return report }
                try options.output.show(report)
                if options.output == .table { try Terminal.write("\n") }
                sleep(1)
            }
        }
    }
}

/// A time span: `90s`, `5m` or a number of seconds.
struct HistoryTime: ExpressibleByArgument {
    /// Seconds, 1 through 900.
    let seconds: Int

    init?(argument: String) {
        let unit = argument.last.flatMap { ["s": 1, "m": 60][$0] }
        let digits = unit == nil ? argument[...] : argument.dropLast()
        guard let number = Int(digits), (1...900).contains(number) else { return nil }
        seconds = number * (unit ?? 1)
        guard seconds <= 900 else { return nil }
    }
}

/// `kiln why`: shows what a node knows about one key.
struct WhyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "why",
        abstract: "Show why a key is hot, or is not.")

    @Argument(help: "The key.")
    var key: String

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: ReadingOptions

    func run() throws { try showCluster(.why, ["why", keyOptions.word(key)], options) }
}

/// `kiln top`: shows hot keys and load on a live screen.
struct TopCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "top",
        abstract: "Watch hot keys and load, live.",
        discussion: """
            A full screen with keys to sort, filter, pause and look closer (? lists them). Where \
            the output is no terminal, one line of JSON per answer.
            """)

    @Option(
        name: [.customShort("d"), .customLong("delay")],
        help: ArgumentHelp("Time from one answer to the next.", valueName: "seconds"))
    var delay = 1.0

    @Option(name: .customShort("n"), help: ArgumentHelp("Keys at most.", valueName: "count"))
    var count = 100

    @Option(
        help: ArgumentHelp("Answers to print where the output is no terminal.", valueName: "count"))
    var answers: Int?

    @OptionGroup var server: AskedServer

    @OptionGroup var client: ClientSecurityOptions

    func validate() throws {
        guard (0.1...3600).contains(delay) else { throw ValidationError("-d: 0.1 through 3600") }
        guard (1...1000).contains(count) else { throw ValidationError("-n: 1 through 1000") }
        if let answers, answers < 1 { throw ValidationError("--answers: at least 1") }
    }

    func run() throws {
        try reporting { () throws(ConsoleError) in
            var session = LiveSession(try server.address(client))
            session.seconds = delay
            session.keys = count
            session.answers = answers
            try session.run()
        }
    }
}
