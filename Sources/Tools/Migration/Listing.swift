import MigrationRules
import ToolClient

/// One server's dump in progress.
final class Listing {
    /// The seconds between two attempts while the server's crawler is busy.
    private static let retrySeconds = 0.25
    /// The seconds that a dump may make no progress; another crawl of a large server takes minutes.
    private static let timeoutSeconds = 600
    /// The maximum number of lines per call, so that logs are read in between.
    private static let lineLimit = 4_000

    let server: Server
    /// The server's index in its pool.
    let index: Int
    let link: Link
    private(set) var isFinished = false
    private var retryAt: Double? = 0
    private var progressAt = now()
    private var key: [UInt8] = []
    /// The server's time when the dump began, from which all idle times are measured.
    private let second: Int

    init(of server: Server, index: Int) throws(MigrationError) {
        self.server = server
        self.index = index
        second = Int(server.clock.second)
        link = try server.openLink()
    }

    /// Passes the items that have arrived to `ledger`; returns true if more are waiting.
    func advance(into ledger: inout Ledger) throws(MigrationError) -> Bool {
        guard now() - progressAt < Double(Self.timeoutSeconds) else {
            throw .timedOut(server: "the dump of \(server.name)", seconds: Self.timeoutSeconds)
        }
        if let time = retryAt {
            guard now() >= time else { return false }
            // Unlike `all`, `hash` lists every item exactly once while items move between LRUs.
            try link.send("lru_crawler metadump hash")
            retryAt = nil
        }
        var count = 0
        while count < Self.lineLimit || link.hasSpooled {
            defer { count += 1 }
            guard let line = try link.availableLine() else { return false }
            if let item = DumpLine(line, key: &key) {
                if count == 0 { progressAt = now() }
                if !Pool.isJournal(key) { record(item, in: &ledger) }
            } else if !line.equals("OK") {
                try end(with: line)
                return false
            }
        }
        return true
    }

    private func record(_ item: DumpLine, in ledger: inout Ledger) {
        guard server.side == .kiln else {
            return ledger.listOnMemcached(
                key[...], server: index, cas: item.cas, expiry: Int64(item.expiry),
                idleSeconds: second - item.lastAccess, size: item.size)
        }
        let deadline = item.expiry < 0 ? nil : server.clock.earliestTime(of: Double(item.expiry))
        ledger.listOnKiln(
            key[...], cas: item.cas, deadline: deadline, size: item.size)
    }

    private func end(with line: Bytes) throws(MigrationError) {
        if line.equals("END") {
            isFinished = true
        } else if line.after("BUSY") != nil || line.after("ERROR locked") != nil {
            retryAt = now() + Self.retrySeconds
        } else if line.after("BADCLASS") != nil {
            throw .unsuitable(server: server.name, reason: Server.tooOld)
        } else if Server.isUnknownCommand(line.text) {
            throw .unsuitable(server: server.name, reason: Server.lacksDumps)
        } else {
            throw link.failure(line)
        }
    }
}
