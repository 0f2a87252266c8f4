import ArgumentParser
import Console
import Glibc
import LoadGenerator
import ToolClient

/// `kiln stats`: shows a server's counters.
struct StatsCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stats",
        abstract: "Show a server's statistics.")

    @Argument(
        help: """
            The statistics group, such as settings, items, slabs, sizes, conns or security. \
            (default: general)
            """)
    var group: [String] = []

    @OptionGroup var options: QueryOptions

    func validate() throws {
        for word in group where word.utf8.contains(where: { $0 <= 0x20 || $0 == 0x7F }) {
            throw ValidationError("a group name must not contain spaces or control characters")
        }
    }

    func run() throws {
        // These words change the counters or settings of the node that gets them.
        let changes = ["reset", "sizes_enable", "sizes_disable", "on", "off"]
        let purpose: ServerChoice.Purpose =
            group.contains(where: changes.contains) ? .oneNode : .reading
        let group = group.joined(separator: " ")
        try options.show(for: purpose) { (client, server) throws(ConsoleError) in
            ServerReport(try client.statistics(group), of: group, from: server)
        }
    }
}

/// `kiln get`: reads values.
struct GetCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get",
        abstract: "Read keys. Exits with 1 if a key is missing.")

    @Argument(help: "The keys to read.")
    var keys: [String]

    @Flag(help: "Print only the values, byte for byte.")
    var raw = false

    @OptionGroup var width: WidthOption

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func run() throws {
        let keys = try keys.map(keyOptions.anyKey)
        var isComplete = true
        try options.show(for: .reading) { (client, server) throws(ConsoleError) -> ServerReport? in
            var found: [(key: CommandKey, item: FetchedItem?)] = []
            for key in keys {
                let item = try client.fetch(key)
                if item == nil { isComplete = false }
                if raw { try Terminal.write(item?.value ?? []) } else { found.append((key, item)) }
            }
            guard !raw else { return nil }
            let showsTimes = width.isWide || options.output == .json
            let hits = found.filter { $0.item != nil }.map(\.key)
            return ServerReport(
                found: found.map { ($0.key.name, $0.item) },
                times: showsTimes ? Self.times(of: hits, &client) : [:], isWide: width.isWide,
                on: server)
        }
        if !isComplete { throw ExitCode(1) }
    }

    /// Asks for the keys' TTLs; a failure only gets a note, because the values have been read.
    private static func times(
        of keys: [CommandKey], _ client: inout MemcachedClient
    ) -> [String: TimeToLive] {
        var times: [String: TimeToLive] = [:]
        do throws(ConsoleError) {
            for key in keys { times[key.name] = try client.timeToLive(of: key) }
        } catch { printError("kiln: note: the TTL is unknown: \(error)") }
        return times
    }
}

/// `kiln set`: stores a value.
struct SetCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set",
        abstract: "Store a value.")

    @Argument(help: "The key to write.")
    var key: String

    @Argument(help: "The value; if omitted, it is read from standard input.")
    var value: String?

    @Option(
        help: ArgumentHelp(
            "Seconds until the value expires, a time such as 90m or 1h, or a Unix time in the"
                + " future; 0 means never.",
            valueName: "seconds"),
        transform: seconds(in:))
    var ttl = 0

    @Option(help: "The client flags to store, 0 through 4294967295.")
    var flags: UInt32 = 0

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func run() throws {
        let key = try keyOptions.textKey(key)
        try options.server.reach(options.client) { address throws(ConsoleError) in
            let bytes = try valueBytes(for: address)
            var client = try MemcachedClient(to: address)
            try client.introduceAsTool()
            let end = Self.expiryTime(of: ttl, at: Int(time(nil)))
            try client.store(key, value: bytes, flags: flags, ttlSeconds: end)
            try options.output.show(ServerReport(changes: [(key, "stored")], on: address))
        }
    }

    private static func seconds(in text: String) throws -> Int {
        guard let seconds = Int(text) ?? DateText.seconds(in: text).map(Int.init) else {
            throw ValidationError("give a number of seconds, or one that ends in s, m, h or d")
        }
        return seconds
    }

    /// Returns the `exptime` to send for a time to live.
    ///
    /// A duration above 30 days is added to `now`, because the protocol would read it as a Unix
    /// time.
    static func expiryTime(of ttl: Int, at now: Int) -> Int {
        let longest = 30 * 24 * 60 * 60
        return ttl > longest && ttl <= now ? now + ttl : ttl
    }

    /// The size from which the server is asked for its limit before more input is read.
    private static let usualLimitBytes = 1 << 20

    private func valueBytes(for address: ServerTarget) throws(ConsoleError) -> [UInt8] {
        if let value { return Array(value.utf8) }
        var input: [UInt8] = []
        try Terminal.readInput(into: &input, limit: Self.usualLimitBytes)
        guard input.count > Self.usualLimitBytes else { return input }
        var client = try MemcachedClient(to: address)
        let limit = try client.itemLimitBytes()
        try Terminal.readInput(into: &input, limit: limit ?? MemcachedClient.valueLimitBytes)
        if let limit, input.count > limit {
            throw .valueTooLarge(server: address.description, limitBytes: limit)
        }
        return input
    }
}

/// `kiln delete`: deletes keys.
struct DeleteCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete",
        abstract: "Delete keys. Exits with 1 if a key is missing.")

    @Argument(help: "The keys to delete.")
    var keys: [String]

    @OptionGroup var keyOptions: KeyOptions

    @OptionGroup var options: QueryOptions

    func run() throws {
        let keys = try keys.map(keyOptions.anyKey)
        var isComplete = true
        try options.show { (client, server) throws(ConsoleError) in
            var changes: [(key: String, status: String)] = []
            try client.introduceAsTool()
            for key in keys {
                let wasThere = try client.delete(key)
                isComplete = isComplete && wasThere
                changes.append((key.name, wasThere ? "deleted" : "not_found"))
            }
            return ServerReport(changes: changes, on: server)
        }
        if !isComplete { throw ExitCode(1) }
    }
}
