import Console
import MemcacheProtocol
import MigrationRules
import Primitives
import ToolClient

/// One memcached server or Kiln node, with the connections to it.
final class Server {
    /// The share of a node's memory that copies may fill before Kiln would begin to evict them.
    private static let usableShare = 0.9
    /// The seconds between two bytes that keep a log's connection open; an idle memcached reads
    /// one byte a second.
    private static let keepAliveSeconds = 1.0

    static let tooOld =
        "is older than memcached 1.6.9, so its keys cannot be listed: see"
        + " docs/getting-started/migrating.md for another way to move"
    static let lacksDumps =
        "has no `lru_crawler` command, so its keys cannot be listed. Proxies lack it, and so do"
        + " ElastiCache 1.6.17 or later and ElastiCache Serverless: see"
        + " docs/getting-started/migrating.md for another way to move"

    let address: ServerTarget
    let side: Side
    let link: Link
    private(set) var settings = Statistics()
    /// The latest reply to `stats`.
    private(set) var statistics = Statistics()
    private(set) var clock: ServerClock
    /// The log of writes; nil if the server refuses `watch`.
    private(set) var changes: Link?
    /// The log of lookups, while copies are made.
    var lookups: Link?
    private(set) var logsDeletions = false
    /// False for memcached 1.6.9, whose meta commands cannot name binary keys.
    private(set) var acceptsBase64 = true
    private var keepAliveAt = 0.0
    /// The port of a cluster node's links to other nodes.
    var peerPort: Substring?
    /// The connection for keys that only the binary protocol can name.
    private var binary: Link?

    /// Connects, and checks that the server can take part in a move.
    init(_ address: ServerTarget, _ side: Side, within milliseconds: Int) throws(MigrationError) {
        self.address = address
        self.side = side
        clock = ServerClock(followsTimer: side == .memcached)
        link = try Link(to: address, within: milliseconds)
        try refresh(sent: requestStatistics())
        let isMemcached = side == .memcached && statistics.values["kiln_version"] == nil
        // Ask this first, because a server without dumps may refuse `stats settings` too.
        if isMemcached { try checkCommands() }
        if side == .kiln, statistics.values["kiln_version"] != nil {
            // The node then does not count this as a client that drops writes. 0.5.0 refuses it.
            try link.send("kiln tool")
            _ = try link.line()
        }
        settings = try ask("stats settings")
        if let reason = objection { throw .unsuitable(server: link.name, reason: reason) }
    }

    /// Finds out which commands a memcached server has, with requests that change nothing.
    private func checkCommands() throws(MigrationError) {
        // There is no slab class 0, so no dump starts.
        try link.send("lru_crawler metadump 0")
        guard !Self.isUnknownCommand(try link.line().text) else {
            throw .unsuitable(server: name, reason: Self.lacksDumps)
        }
        link.begin("mg ", Pool.journalKey[...], .base64)
        try link.send("")
        let reply = try link.line()
        guard !reply.equals("ERROR") else { throw .unsuitable(server: name, reason: Self.tooOld) }
        acceptsBase64 = reply.after("CLIENT_ERROR") == nil
    }

    /// Returns true if the reply to `lru_crawler` is an error that memcached itself does not give.
    static func isUnknownCommand(_ reply: String) -> Bool {
        let own = [
            "ERROR locked", "ERROR metadump not allowed", "CLIENT_ERROR lru crawler disabled",
        ]
        return ["ERROR", "CLIENT_ERROR", "SERVER_ERROR"].contains(where: reply.hasPrefix)
            && !own.contains(where: reply.hasPrefix)
    }

    /// False for memcached before 1.6.13, in which `md` with a CAS never matches.
    var comparesCASInDeletes: Bool {
        let parts = (statistics.values["version"] ?? "").split(separator: ".")
        let numbers = parts.map { Int($0.prefix(while: \.isNumber)) ?? 0 }
        return !numbers.lexicographicallyPrecedes([1, 6, 13])
    }

    private var objection: String? {
        let isKiln = statistics.values["kiln_version"] != nil
        if isKiln && side == .memcached {
            return "is a Kiln node, but --from takes memcached servers; to move from Kiln to"
                + " memcached, keep the addresses and add --back"
        }
        if !isKiln && side == .kiln {
            return "is not a Kiln node: give one to --server, and memcached to --from"
        }
        if settings.values["dump_enabled"] == "no" || settings.values["lru_crawler"] == "no" {
            return "has dumps disabled (-X, or no LRU crawler), so its keys cannot be listed:"
                + " enable them, or see docs/getting-started/migrating.md for a move without them"
        }
        guard settings.values["cas_enabled"] != "no" else {
            return "runs without CAS (-C), so changes to its items cannot be detected: see"
                + " docs/getting-started/migrating.md for another way to move"
        }
        return nil
    }

    var name: String { link.name }

    var sample: TrafficMeter.Sample {
        let process = "\(name.filter { !$0.isWhitespace })/\(statistics.sum("pid"))"
        return TrafficMeter.Sample(process: process, counts: statistics.traffic)
    }

    /// The bytes that a Kiln node has left for copies.
    var freeBytes: Int {
        let segments = Double(statistics.sum("kiln_segments"))
        let inSegments =
            segments * Double(statistics.sum("kiln_segment_bytes"))
            - Double(statistics.sum("kiln_dead_bytes"))
        let used =
            max(inSegments, Double(statistics.sum("bytes"))) + Double(statistics.sum("hash_bytes"))
        return Int(max(0, Double(statistics.sum("limit_maxbytes")) * Self.usableShare - used))
    }

    // MARK: Statistics

    /// Sends `stats` after the pending commands, and returns the time.
    func requestStatistics() throws(MigrationError) -> Double {
        let sent = now()
        try link.send("stats")
        return sent
    }

    /// Reads the reply to ``requestStatistics()``.
    func refresh(sent: Double) throws(MigrationError) {
        statistics = try Statistics(from: link)
        clock.record(Int64(statistics.sum("time")), sent: sent, received: now())
    }

    /// Reads only the time from the reply to ``requestStatistics()``.
    func refreshClock(sent: Double) throws(MigrationError) {
        while case let line = try link.line(), !line.equals("END") {
            guard let statistic = Statistic(line: line.text) else { throw link.failure(line) }
            guard statistic.name == "time", let second = Int64(statistic.value) else { continue }
            clock.record(second, sent: sent, received: now())
        }
    }

    func ask(_ command: String) throws(MigrationError) -> Statistics {
        try link.send(command)
        return try Statistics(from: link)
    }

    // MARK: Logs

    /// Opens the logs, and returns the server's refusal if it has none.
    func openLogs(withLookups: Bool) throws(MigrationError) -> String? {
        let log = try openLink()
        try log.send("watch mutations deletions")
        var reply = try log.line().text
        logsDeletions = reply == "OK"
        // Older memcached releases, such as 1.6.18, do not log deletions.
        if reply == "ERROR" {
            try log.send("watch mutations")
            reply = try log.line().text
        }
        guard reply == "OK" else { return reply }
        changes = log
        guard withLookups else { return nil }
        let second = try openLink()
        try second.send("watch fetchers")
        reply = try second.line().text
        guard reply == "OK" else { return reply }
        lookups = second
        return nil
    }

    /// Sends a byte on each log, which the server discards.
    ///
    /// A proxy would otherwise close the connection of a quiet log as idle.
    func keepLogsAlive(at time: Double) throws(MigrationError) {
        guard time >= keepAliveAt else { return }
        keepAliveAt = time + Self.keepAliveSeconds
        for case let log? in [changes, lookups] {
            if log.output.count == 0 { log.output.append("\n") }
            try log.flush()
        }
    }

    // MARK: Binary keys

    /// Deletes a key with the binary protocol; returns true if it existed.
    func deleteInBinary(_ key: [UInt8]) throws(MigrationError) -> Bool {
        // A server that speaks only the text protocol cannot hold such a key.
        guard settings.values["binding_protocol"] != "ascii" else { return false }
        // An idle timeout may have closed the previous connection.
        if binary?.isOpen != true { binary = try Link(to: address, speaksBinary: true) }
        guard let binary else { return false }
        binary.dumps = link.dumps
        var header = BinaryHeader(
            magic: BinaryHeader.requestMagic, code: BinaryOpcode.delete.rawValue)
        header.keyCount = UInt16(key.count)
        header.bodyCount = UInt32(key.count)
        header.append(to: &binary.output)
        key.withUnsafeBytes { binary.output.append(unsafe: $0) }
        try binary.flush()
        let reply = try binary.block(BinaryHeader.byteCount).baseAddress.map {
            BinaryHeader(at: $0)
        }
        guard let reply, reply.magic == BinaryHeader.responseMagic, reply.bodyCount <= 2_048 else {
            throw .unexpectedReply(server: name, reply: "an invalid binary response")
        }
        let text = try binary.block(Int(reply.bodyCount)).text
        switch BinaryStatus(rawValue: reply.status) {
        case .success: return true
        case .notFound: return false
        default: throw .refused(server: name, reply: "SERVER_ERROR \(text)")
        }
    }
}

// MARK: Verbs

// Asks a Kiln node for the JSON answers of its `kiln` verbs.

extension Server {
    /// Decodes a node's answer to `kiln <verb>`.
    func askKiln<Answer: Decodable>(_ verb: String, for type: Answer.Type) throws(MigrationError)
        -> Answer
    {
        try link.send("kiln \(verb)")
        let json = try link.answer()
        guard let answer = try? Answer(json: json) else {
            throw .unexpectedReply(server: name, reply: "a malformed answer to `kiln \(verb)`")
        }
        return answer
    }
}
