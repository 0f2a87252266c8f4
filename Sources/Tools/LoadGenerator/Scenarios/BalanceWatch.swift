// Polls the servers' counters while they are under load.
import Glibc
import Synchronization
import ToolClient

/// Polls every server's `get_hits` counter ten times a second, on dedicated connections.
final class BalanceWatch: Sendable {
    /// Polling stops after this many polls (one hour), because a 24-hour run would need 100 MB.
    private static let rowLimit = 36_000

    private let stops = Atomic<Bool>(false)
    private let rows = Mutex<[[HitCount?]]>([])
    private let servers: [ServerEndpoint]

    init(_ servers: [ServerEndpoint]) {
        self.servers = servers
    }

    /// Starts the polling thread, which runs until ``end()``.
    func start() throws(LoadError) -> WorkerThread {
        try WorkerThread.start("kiln-balance") { self.run() }
    }

    /// Stops the thread.
    func end() { stops.store(true, ordering: .relaxed) }

    /// The hit counts collected so far, indexed by poll and then by server.
    var counts: [[HitCount?]] { rows.withLock { $0 } }

    private func run() {
        let askers = servers.map { Asker(server: $0) }
        var due = monotonicNanoseconds()
        while !stops.load(ordering: .relaxed) {
            // Send to all servers before reading any reply, so that the counts are from nearly the
            // same time.
            for index in askers.indices { askers[index].ask() }
            var row: [HitCount?] = []
            for index in askers.indices { row.append(askers[index].answer()) }
            let isRoom = rows.withLock { rows in
                rows.append(row)
                return rows.count < Self.rowLimit
            }
            guard isRoom else { return }
            due = max(due + LoadBalance.windowNanoseconds, monotonicNanoseconds() + 1_000_000)
            while !stops.load(ordering: .relaxed),
                case let left = due - monotonicNanoseconds(), left > 0
            {
                usleep(UInt32(min(left, 20_000_000) / 1_000))
            }
        }
    }
}

/// Polls one server's hit count, reconnecting if the connection breaks.
private final class Asker {
    private let server: ServerEndpoint
    private var connection: LineConnection?
    private var isAsked = false

    init(server: ServerEndpoint) {
        self.server = server
    }

    func ask() {
        isAsked = false
        do throws(LoadError) {
            if connection == nil { connection = try LineConnection(to: server) }
            try connection?.send("stats\r\n")
            isAsked = true
        } catch {
            connection = nil
        }
    }

    func answer() -> HitCount? {
        guard isAsked else { return nil }
        do throws(LoadError) {
            var hits: UInt64?
            while let line = try connection?.readLine(), line != "END" {
                guard let statistic = Statistic(line: line) else {
                    connection = nil
                    return nil
                }
                if statistic.name == "get_hits" { hits = UInt64(statistic.value) }
            }
            let now = monotonicNanoseconds()
            return hits.map { HitCount(at: now, hits: $0) }
        } catch {
            connection = nil
            return nil
        }
    }
}
