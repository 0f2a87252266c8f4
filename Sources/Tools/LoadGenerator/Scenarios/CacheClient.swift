// The few commands that scenarios use, sent as classic or meta commands.

import ToolClient

/// Sends the scenarios' commands over a ``BlockingConnection`` and checks the replies.
struct CacheClient: ~Copyable {
    /// The result of a read.
    struct Found: Equatable {
        var value: [UInt8]
        /// The CAS unique; 0 if it was not requested.
        var cas: UInt64
    }

    /// The result of a read with a fill lease.
    enum LeaseReply: Equatable {
        /// A value, possibly a stale one.
        case value(isStale: Bool)
        /// The read missed, and this client won the fill lease; `token` must accompany its write.
        case won(token: UInt64)
        /// A miss; another client is filling the key.
        case lost
    }

    private let wire: WireProtocol
    private var connection: LineConnection

    /// Connects to `server`.
    init(to server: ServerEndpoint, wire: WireProtocol) throws(LoadError) {
        self.wire = wire
        connection = try LineConnection(to: server)
    }

    /// Throws if a scenario uses a protocol that this client does not support.
    static func check(_ wire: WireProtocol) throws(LoadError) {
        guard wire == .binary else { return }
        throw .contradiction("this scenario requires --protocol text or meta")
    }

    /// True unless the server is known to have closed the connection.
    var isOpen: Bool { connection.isOpen }

    /// Returns the value of `key` with its CAS unique; nil for a miss.
    mutating func get(_ key: String) throws(LoadError) -> Found? {
        if wire == .text {
            return try connection.fetch(key).map { Found(value: $0.value, cas: $0.cas) }
        }
        try connection.send("mg \(key) v c\r\n")
        return try readItem().map { Found(value: $0.value, cas: $0.head.cas) }
    }

    /// The condition for a write.
    enum Condition {
        case always
        /// The key does not exist.
        case isMissing
        /// The key's CAS unique still equals `cas`.
        case isUnchanged(cas: UInt64)
    }

    /// Stores `value` if `condition` holds, returning nil on success or the server's reply line
    /// otherwise.
    mutating func set(
        _ key: String, _ value: [UInt8], ttlSeconds: Int, if condition: Condition = .always
    ) throws(LoadError) -> String? {
        let (verb, cas, flag) =
            switch condition {
            case .always: ("set", "", "")
            case .isMissing: ("add", "", " ME")
            case .isUnchanged(let cas): ("cas", " \(cas)", " C\(cas)")
            }
        let head =
            wire == .text
            ? "\(verb) \(key) 0 \(ttlSeconds) \(value.count)\(cas)"
            : "ms \(key) \(value.count) T\(ttlSeconds)\(flag)"
        try connection.send(head, value: value)
        let line = try connection.readLine()
        return line == "STORED" || line == "HD" ? nil : line
    }

    /// Deletes `key`, returning nil if it was deleted or not found, and the server's error line
    /// otherwise.
    mutating func delete(_ key: String) throws(LoadError) -> String? {
        try connection.send(wire == .text ? "delete \(key)\r\n" : "md \(key)\r\n")
        let line = try connection.readLine()
        return ["DELETED", "NOT_FOUND", "HD", "NF"].contains(line) ? nil : line
    }

    /// Reads `key`, and on a miss requests a fill lease that lasts `leaseSeconds`.
    ///
    /// If another client has the lease, the server waits up to `waitMilliseconds` for the value
    /// before replying.
    mutating func getWithLease(
        _ key: String, leaseSeconds: Int, waitMilliseconds: Int = 0
    ) throws(LoadError) -> LeaseReply {
        let hint = waitMilliseconds > 0 ? " P\(waitMilliseconds)" : ""
        try connection.send("mg \(key) v c N\(leaseSeconds)\(hint)\r\n")
        // A server without leases replies with a plain miss, so this client must fill the key.
        guard let (head, value) = try readItem() else { return .won(token: 0) }
        if head.hasWon { return .won(token: head.cas) }
        return head.hasLost && value.isEmpty ? .lost : .value(isStale: head.isStale)
    }

    /// Reads the reply to a meta get, or returns nil for a miss.
    private func readItem() throws(LoadError) -> (head: ValueHead, value: [UInt8])? {
        let line = try connection.line()
        if line.equals("EN") { return nil }
        guard let head = ValueHead(line), head.key == nil else { throw connection.failure(line) }
        return (head, try connection.value(of: head))
    }
}
