import LoadGenerator
public import ToolClient

/// One line of a `stats` reply.
public struct Statistic: Equatable, Sendable {
    /// The statistic's name, as sent by the server.
    public var name: String
    /// The statistic's value, as sent by the server.
    public var value: String
}

/// A blocking memcached client for the `kiln` subcommands, which sends one request at a time.
public struct MemcachedClient: ~Copyable {
    /// The maximum length of a key in the protocol.
    public static let keyLimitBytes = 250
    /// The largest value size that any server can accept, which is the maximum of memcached's `-I`
    /// option.
    public static let valueLimitBytes = ValueHead.valueLimitBytes

    private let server: String
    var connection: BlockingConnection<ConsoleError>

    /// Connects to `address`, using `milliseconds` as the timeout for connecting, sending and
    /// receiving.
    public init(
        to address: ServerAddress, within milliseconds: Int = 5_000
    ) throws(ConsoleError) {
        server = address.description
        connection = try BlockingConnection(to: address.target, within: milliseconds)
    }

    /// Connects for an administrative command, even to a local node at its connection limit.
    init(administering address: ServerAddress) throws(ConsoleError) {
        server = address.description
        connection = try Self.connect(to: address, within: 5_000)
    }

    /// Connects, as an administrator if the node may have refused the client for being full.
    ///
    /// Without TLS or a login, the node recognizes an administrator by the first command.
    private static func connect(
        to address: ServerAddress, within milliseconds: Int
    ) throws(ConsoleError) -> BlockingConnection<ConsoleError> {
        let target = address.target
        do throws(ConsoleError) {
            return try BlockingConnection<ConsoleError>(to: target, within: milliseconds)
        } catch let first {
            guard case .cannotConnect = first, address.security != .none else { throw first }
            do throws(ConsoleError) {
                return try BlockingConnection<ConsoleError>(
                    to: target, within: milliseconds, isReserved: true)
            } catch { throw first }
        }
    }

    /// The words that start a line in a `stats` reply, including `detail dump` and `cachedump`.
    private static let statisticWords = ["STAT", "PREFIX", "ITEM"]

    /// Sends `stats <group>`, or plain `stats` if `group` is empty, and returns the statistics in
    /// the order received.
    public mutating func statistics(_ group: String) throws(ConsoleError) -> [Statistic] {
        try send(line: group.isEmpty ? "stats" : "stats \(group)")
        var statistics: [Statistic] = []
        while true {
            let line = try replyLine()
            if line == "END" || line == "RESET" || line == "OK" { return statistics }
            let words = line.split(separator: " ", maxSplits: 2, omittingEmptySubsequences: false)
            guard words.count >= 2, Self.statisticWords.contains(String(words[0])) else {
                throw unexpected(line)
            }
            statistics.append(
                Statistic(name: String(words[1]), value: words.count > 2 ? String(words[2]) : ""))
            // As in memcached, `sizes_enable` and `sizes_disable` reply with one line and no `END`.
            if group == "sizes_enable" || group == "sizes_disable" { return statistics }
        }
    }

    /// Returns the item of `key`, or nil.
    public mutating func fetch(_ key: String) throws(ConsoleError) -> FetchedItem? {
        try Self.check(key)
        return try connection.fetch(key)
    }

    /// Stores `value` under `key`.
    ///
    /// `ttlSeconds` has the same meaning as in memcached, and 0 means no expiry.
    public mutating func store(
        _ key: String, value: [UInt8], flags: UInt32, ttlSeconds: Int
    ) throws(ConsoleError) {
        try Self.check(key)
        guard value.count <= Self.valueLimitBytes else {
            throw .valueTooLong(limitBytes: Self.valueLimitBytes)
        }
        try connection.send("set \(key) \(flags) \(ttlSeconds) \(value.count)", value: value)
        let line = try replyLine()
        guard line != "NOT_STORED" else { throw .refused(server: server, reply: line) }
        guard line == "STORED" else { throw unexpected(line) }
    }

    /// Deletes `key`; returns false if it did not exist.
    public mutating func delete(_ key: String) throws(ConsoleError) -> Bool {
        try Self.check(key)
        try send(line: "delete \(key)")
        let line = try replyLine()
        switch line {
        case "DELETED": return true
        case "NOT_FOUND": return false
        default: throw unexpected(line)
        }
    }

    /// Deletes all items.
    public mutating func flushAll() throws(ConsoleError) {
        try send(line: "flush_all")
        let line = try replyLine()
        guard line == "OK" else { throw unexpected(line) }
    }

    /// Sends commands of the text protocol, and passes their replies to `show` as they arrive.
    public mutating func exchange(
        _ commands: [UInt8], show: ([UInt8]) throws(ConsoleError) -> Void
    ) throws(ConsoleError) {
        // The server closes the connection behind the last reply, which needs no parser then.
        try connection.send(commands + Array("quit\r\n".utf8))
        let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 16, alignment: 1)
        defer { room.deallocate() }
        while true {
            let count: Int
            do { count = try connection.receive(into: room) } catch {
                guard case .connectionLost(_, "closed by the server") = error else { throw error }
                return
            }
            try show(Array(room[..<count]))
        }
    }

    /// Validates a key; spaces or control characters in it could inject a second request.
    public static func check(_ key: String) throws(ConsoleError) {
        let isClean = key.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7F }
        guard isClean, (1...keyLimitBytes).contains(key.utf8.count) else {
            throw .malformedKey(key)
        }
    }

    /// Sets the timeout for subsequent sends and receives.
    func limitWaits(milliseconds: Int) { connection.limitWaits(milliseconds: milliseconds) }

    /// Sends `line` after the end of the TLS session, and returns the decrypted reply, if any.
    func askAfterSession(line: String) -> [UInt8]? {
        connection.channel.askAfterSession("\(line)\r\n")
    }

    func send(line: String) throws(ConsoleError) {
        try connection.send("\(line)\r\n")
    }

    /// Reads one reply line, and throws if it is `ERROR`, `CLIENT_ERROR` or `SERVER_ERROR`.
    mutating func replyLine() throws(ConsoleError) -> String {
        try connection.readReply()
    }

    func unexpected(_ line: String) -> ConsoleError {
        .unexpectedReply(server: server, reply: line)
    }
}
