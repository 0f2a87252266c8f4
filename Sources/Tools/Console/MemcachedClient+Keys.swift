// Reads and deletes any key, including those that the text protocol cannot carry.
import FoundationEssentials
import HotKeys
public import ToolClient

/// A key from the command line.
public struct CommandKey: Equatable, Sendable {
    /// The longest binary key, whose base64 form just fits the protocol's limit on keys.
    public static let binaryLimitBytes = 186

    /// The key as reports show it; a binary key is percent-encoded.
    public let name: String
    /// The form in which meta commands take a binary key; nil for a text key.
    let base64: String?

    /// Creates a key of the text protocol.
    public init(text: String) throws(ConsoleError) {
        try MemcachedClient.check(text)
        (name, base64) = (text, nil)
    }

    /// Creates a key of any bytes, which is binary unless the text protocol can carry it.
    public init(bytes: [UInt8]) throws(ConsoleError) {
        let text = String(validating: bytes, as: UTF8.self)
        if let text, bytes.allSatisfy({ $0 > 0x20 && $0 != 0x7F }) {
            try self.init(text: text)
        } else {
            try self.init(binary: bytes)
        }
    }

    private init(binary bytes: [UInt8]) throws(ConsoleError) {
        name = percentEncoded(bytes)
        guard bytes.count <= Self.binaryLimitBytes else { throw .binaryKeyTooLong(name) }
        base64 = Data(bytes).base64EncodedString()
    }
}

/// The time that an item has left.
public enum TimeToLive: Equatable, Sendable {
    /// The item expires after this many seconds.
    case seconds(Int)
    /// The item never expires.
    case unlimited
}

extension MemcachedClient {
    /// Returns the item of `key`, or nil.
    public mutating func fetch(_ key: CommandKey) throws(ConsoleError) -> FetchedItem? {
        guard let base64 = key.base64 else { return try fetch(key.name) }
        try send(line: "mg \(base64) b v f c")
        return try connection.metaItem(key.name)
    }

    /// Deletes `key`; returns false if it did not exist.
    public mutating func delete(_ key: CommandKey) throws(ConsoleError) -> Bool {
        guard let base64 = key.base64 else { return try delete(key.name) }
        try send(line: "md \(base64) b")
        let line = try replyLine()
        guard line == "HD" || line == "NF" else { throw unexpected(line) }
        return line == "HD"
    }

    /// Returns an item's time to live; nil if the item is gone.
    ///
    /// It asks with `me`, which changes nothing. `mg` could take the right to refill a stale item.
    public mutating func timeToLive(of key: CommandKey) throws(ConsoleError) -> TimeToLive? {
        try send(line: "me " + (key.base64.map { "\($0) b" } ?? key.name))
        let line = try replyLine()
        if line == "EN" { return nil }
        let word = line.split(separator: " ").dropFirst(2).first { $0.hasPrefix("exp=") }
        guard let seconds = word.flatMap({ Int32($0.dropFirst(4)) }) else { throw unexpected(line) }
        // Older releases of memcached give the time left as a negative number.
        return seconds == -1 ? .unlimited : .seconds(abs(Int(seconds)))
    }

    /// Returns the server's `-I` in bytes; nil if the server or the account does not reveal it.
    public mutating func itemLimitBytes() throws(ConsoleError) -> Int? {
        do throws(ConsoleError) {
            let limit = try statistics("settings").first { $0.name == "item_size_max" }
            return limit.flatMap { Int($0.value) }
        } catch {
            guard case .refused = error else { throw error }
            return nil
        }
    }
}
