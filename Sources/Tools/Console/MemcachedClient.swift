import LoadGenerator
public import ToolClient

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
        to address: ServerTarget, within milliseconds: Int = 5_000
    ) throws(ConsoleError) {
        server = address.description
        connection = try BlockingConnection(to: address, within: milliseconds)
    }

    /// Connects for an administrative command, even to a local node at its connection limit.
    init(administering address: ServerTarget) throws(ConsoleError) {
        server = address.description
        connection = try Self.connect(to: address, within: 5_000)
    }

    /// Connects, as an administrator if the node may have refused the client for being full.
    ///
    /// Without TLS or a login, the node recognizes an administrator by the first command.
    private static func connect(
        to address: ServerTarget, within milliseconds: Int
    ) throws(ConsoleError) -> BlockingConnection<ConsoleError> {
        do throws(ConsoleError) {
            return try BlockingConnection<ConsoleError>(to: address, within: milliseconds)
        } catch let first {
            guard case .cannotConnect = first, address.security != .none else { throw first }
            do throws(ConsoleError) {
                return try BlockingConnection<ConsoleError>(
                    to: address, within: milliseconds, isReserved: true)
            } catch { throw first }
        }
    }

    /// Sends `stats <group>`, or plain `stats` if `group` is empty, and returns the statistics in
    /// the order received.
    public mutating func statistics(_ group: String) throws(ConsoleError) -> [Statistic] {
        try send(line: group.isEmpty ? "stats" : "stats \(group)")
        var statistics: [Statistic] = []
        while true {
            let line = try replyLine()
            if line == "END" || line == "RESET" || line == "OK" { return statistics }
            guard let statistic = Statistic(line: line) else { throw unexpected(line) }
            statistics.append(statistic)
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

// MARK: Administration

extension MemcachedClient {
    /// Tells a node that this is no client library, whose address would hide items after an outage.
    public mutating func introduceAsTool() throws(ConsoleError) {
        try send(line: "kiln tool")
        do throws(ConsoleError) { _ = try replyLine() } catch {
            // memcached and 0.5.0 do not know the command.
            guard case .refused(_, let reply) = error,
                reply == "ERROR" || reply.hasPrefix("CLIENT_ERROR")
            else { throw error }
        }
    }

    /// Sends the admin command `kiln <words>` and returns the node's JSON reply.
    ///
    /// `words` holds the verb and its arguments. No word may be empty or contain a space.
    public mutating func ask(_ words: [String]) throws(ConsoleError) -> [UInt8] {
        for word in words { try Self.checkWord(word) }
        do throws(ConsoleError) { return try connection.ask(words.joined(separator: " ")) } catch {
            guard case .refused(let server, "ERROR") = error else { throw error }
            throw .notKiln(server: server)
        }
    }

    /// Sends an admin command that only adds detail to a report; nil if the node refuses it.
    mutating func askIfPossible(_ words: [String]) throws(ConsoleError) -> [UInt8]? {
        do throws(ConsoleError) { return try ask(words) } catch {
            guard case .refused = error else { throw error }
            return nil
        }
    }

    /// Returns the answer to `kiln ring locate` for any number of percent-encoded keys.
    ///
    /// A node takes lines of 2,048 bytes, so the keys go in batches, whose lists are joined.
    public mutating func locate(_ keys: [String]) throws(ConsoleError) -> [UInt8] {
        var rest = keys[...]
        var joined: [UInt8] = []
        while !rest.isEmpty {
            var words = ["ring", "locate"]
            var bytes = 0
            while bytes < Self.batchBytes, let key = rest.popFirst() {
                words.append(key)
                bytes += key.utf8.count + 1
            }
            let answer = try ask(words)
            // The answer's only array at the top is its last member, `"keys":[...]`.
            guard let start = answer.firstIndex(of: UInt8(ascii: "[")),
                answer.suffix(2).elementsEqual("]}".utf8)
            else { throw unexpected(String(decoding: answer.prefix(200), as: UTF8.self)) }
            if joined.isEmpty {
                joined = answer
            } else {
                joined.removeLast(2)
                joined += [UInt8(ascii: ",")] + answer[(start + 1)...]
            }
        }
        return joined
    }

    /// The length at which a batch of keys is full, which leaves room for one longest argument.
    private static let batchBytes = 1_200

    /// Rejects spaces and control characters in an argument, which could inject a second request.
    private static func checkWord(_ word: String) throws(ConsoleError) {
        let isClean = word.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7F }
        guard isClean, (1...wordLimitBytes).contains(word.utf8.count) else {
            throw .malformedWord(word)
        }
    }

    /// The maximum length of an argument: a fully percent-encoded key prefix followed by `*`.
    private static let wordLimitBytes = 3 * keyLimitBytes + 1
}
