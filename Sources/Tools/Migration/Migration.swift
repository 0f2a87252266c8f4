// `kiln migrate`. docs/getting-started/migrating.md describes it for users; the rules are in
// MigrationRules.
import Console
import Glibc
import MigrationRules
import ToolClient

/// A run of `kiln migrate`, which is a client of both memcached and Kiln.
///
/// Its work is done by a ``Session``, which lasts as long as all connections do. After any failure
/// a new session starts with no knowledge of the keys, just like a new run.
public final class Migration {
    /// The seconds for which a lost memcached server is retried before the run goes on without it.
    private static let graceSeconds = 2.0
    /// The seconds for which Kiln is retried at the start, or with `--once`.
    private static let patienceSeconds = 15.0
    /// The seconds between two attempts to connect.
    private static let retrySeconds = 0.25
    /// The maximum number of sessions with `--once`, which must end.
    private static let sessionLimit = 10

    let settings: MigrationSettings
    let display: Display
    let memcached = Pool(.memcached)
    let kiln = Pool(.kiln)
    var cluster: KilnCluster
    /// The memcached servers that cannot be reached.
    private(set) var missing: [ServerTarget] = []
    /// The smallest item size limit of Kiln's nodes.
    private(set) var itemLimit = 0
    var status: MigrationStatus
    /// True if all items in Kiln are copies, unless its meter has counted writes of clients.
    var knowsKilnItems = false
    private let signals = StopSignals()
    private var isInterrupted = false

    /// Prepares a run; from now on, SIGINT and SIGTERM only ask it to stop.
    public init(_ settings: MigrationSettings) {
        self.settings = settings
        display = Display(settings)
        cluster = KilnCluster(seed: settings.kiln, isTarget: settings.source == .memcached)
        status = MigrationStatus(source: settings.source)
    }

    /// Runs until the move ends or the process is told to stop, and prints the result.
    public func run() throws(MigrationError) {
        defer { display.clearProgress() }
        try connect(isFirst: true)
        try checkForGroups()
        try checkForAliases()
        guard settings.mode != .dryRun else { return try display.finish(try plan()) }
        try checkForExistingItems()
        var failure: MigrationError?
        do throws(MigrationError) { try runSessions() } catch {
            guard kiln.keepsJournal else { throw error }
            failure = error
        }
        let isDone = status.phase == .safe || status.phase == .done
        if !isDone { status.phase = .stopped }
        try display.finish(status)
        if let failure { throw failure }
        guard isDone else {
            throw .unfinished(
                "stopped before the move was done, so \(settings.source.other.name) may hold stale"
                    + " values: run the command again")
        }
    }

    private func runSessions() throws(MigrationError) {
        var failures = 0
        while !shouldStop() {
            do throws(MigrationError) {
                return try Session(self).run()
            } catch {
                // Stopping the source is the next step after a move, and must delete nothing.
                // But a client may have returned to it while the command waited for a hung target.
                if status.phase == .safe && error.isTransient && !sourceHasNewWrites() {
                    return display.note("\(error); the move was already done")
                }
                status.phase = .reconnecting
                failures += 1
                guard error.isTransient, settings.mode == .follow || failures < Self.sessionLimit
                else { throw error }
                display.note("\(error); reconnecting, then checking every key again")
                try display.update(status)
            }
            if !shouldStop(within: Self.retrySeconds) { try connect(isFirst: false) }
        }
    }

    /// Waits for at most `seconds`, and returns true if the process was told to stop.
    func shouldStop(within seconds: Double = 0) -> Bool {
        isInterrupted = isInterrupted || signals.wait(nanoseconds: Int64(seconds * 1e9))
        return isInterrupted
    }

    // MARK: Connecting

    private func connect(isFirst: Bool) throws(MigrationError) {
        (memcached.servers, kiln.servers, missing) = ([], [], [])
        let start = now()
        while kiln.servers.isEmpty {
            do throws(MigrationError) { kiln.servers = try cluster.connect() } catch {
                // At the start, wait only for a member that the cluster may soon declare dead.
                let isEndless = !isFirst && settings.mode == .follow
                guard error.isTransient, !isFirst || cluster.hasMembers,
                    isEndless || now() - start < Self.patienceSeconds
                else { throw error }
                display.noteOnce("\(error); waiting for Kiln")
                if shouldStop(within: Self.retrySeconds) { throw error }
            }
        }
        itemLimit = kiln.servers.map { $0.settings.sum("item_size_max") }.min() ?? 0
        let grace = now() + Self.graceSeconds
        for address in settings.pool {
            if isFirst {
                memcached.servers.append(try Server(address, .memcached, within: 5_000))
            } else {
                try reconnect(address, until: grace)
            }
        }
        memcached.meter = TrafficMeter()
        display.resetNotes()
    }

    private func reconnect(_ address: ServerTarget, until deadline: Double) throws(MigrationError) {
        while true {
            do throws(MigrationError) {
                return memcached.servers.append(try Server(address, .memcached, within: 1_000))
            } catch {
                guard error.isTransient else { throw error }
                guard now() >= deadline || shouldStop(within: Self.retrySeconds) else { continue }
                missing.append(address)
                return display.note(
                    "\(error); going on without it, so Kiln loses the copies of its items")
            }
        }
    }

    /// The reason why the move cannot be declared done; nil if there is none.
    var obstacle: String? {
        if let address = missing.first {
            return "\(printable(address.description)) is unreachable and may still have clients:"
                + " start it, or run the command again without it in --from"
        }
        guard let absent = cluster.absentItems, absent.since != nil else { return nil }
        return "a Kiln node that was lost may return with stale items, which the cluster has not"
            + " discarded (\(absent.reason)): bring that node back, or remove that cause"
    }

    /// True if a run with `--once` should wait for ``obstacle`` to go away.
    var awaitsObstacle: Bool {
        cluster.absentItems?.since.map { now() - $0 < Self.patienceSeconds } ?? false
    }

    /// Returns true if the source is known to have had writes since its counters were last read.
    private func sourceHasNewWrites() -> Bool {
        let source = settings.source == .kiln ? kiln : memcached
        return (try? source.measure())?.writes ?? 0 > 0
    }
}

// MARK: Addresses

// A move deletes every item on its target that it cannot verify, so a wrong address could empty a
// cache that is in use. These checks run before anything is changed.

extension Migration {
    /// Throws if an address stands for several servers, except for the nodes of a Kiln cluster.
    func checkForGroups() throws(MigrationError) {
        for server in memcached.servers + (cluster.hasMembers ? [] : kiln.servers) {
            try server.checkIsOneServer(of: memcached.servers.count)
        }
    }

    /// Throws if two entries of `--from` lead to one process, whose counters would count twice.
    func checkForAliases() throws(MigrationError) {
        var seen: [(server: Server, port: Int, clientPorts: Set<Int>)] = []
        for server in memcached.servers {
            guard let port = server.link.localPort else { continue }
            let addresses = try server.ask("stats conns").values.filter {
                $0.key.hasSuffix(":addr")
            }
            let ports = Set(
                addresses.values.compactMap { Int($0.split(separator: ":").last ?? "") })
            let alias = seen.first {
                $0.port != port && ports.contains($0.port) && $0.clientPorts.contains(port)
                    && $0.server.statistics.sum("pid") == server.statistics.sum("pid")
            }
            if let alias {
                throw .unsuitable(
                    server: server.name,
                    reason: "is the same server as \(printable(alias.server.name)): list it once")
            }
            seen.append((server, port, ports))
        }
    }

    /// The start of the tag that records the end of a move; the name of its source follows.
    private static let endTag = "left-"

    /// Writes the journal, with the record that the move is done if it is.
    func writeJournal() throws(MigrationError) {
        let isDone = status.phase == .safe || status.phase == .done
        try kiln.writeJournal(adding: isDone ? [Self.endTag + settings.source.name] : [])
    }

    /// Throws if the target holds items, unless an unfinished run had the same addresses.
    func checkForExistingItems() throws(MigrationError) {
        let all = try kiln.readPoolTags()
        let recorded = all.filter { !$0.hasPrefix(Self.endTag) }
        let unknown = memcached.servers.filter { !recorded.contains(Pool.tag(of: $0)) }
        // Keep the tag of a server that was left out, so that it can be listed again.
        kiln.poolTags = unknown.isEmpty ? recorded.sorted() : memcached.servers.map(Pool.tag)
        guard !settings.deletesExisting else { return }
        let isBack = settings.source == .kiln
        guard let first = unknown.first else {
            guard all.contains(Self.endTag + settings.source.name) else { return }
            if !isBack, try !kiln.mayHaveClientWrites() { return }
            throw .unsuitable(
                server: settings.kiln.description,
                reason: "has a record that this move is done. Another run would delete what"
                    + " clients have written to \(settings.source.other.name) since: add"
                    + " --delete-existing if you want that")
        }
        for server in isBack ? unknown : kiln.servers where try holdsItems(server) {
            let other = isBack ? "to \(settings.kiln.description)" : "from \(first.name)"
            throw .unsuitable(
                server: isBack ? server.name : settings.kiln.description,
                reason: "already holds items, and no earlier move \(printable(other)) is on"
                    + " record. This run would delete those that \(settings.source.name) lacks or"
                    + " has with another value: check --from and --server, or add --delete-existing"
            )
        }
    }

    /// Returns true if a server's dump has an item; `curr_items` can include flushed ones.
    private func holdsItems(_ server: Server) throws(MigrationError) -> Bool {
        var ledger = makeLedger(start: 0)
        let listing = try Listing(of: server, index: 0)
        while !listing.isFinished && ledger.keyCount == 0 {
            try advance(listing, into: &ledger)
        }
        return ledger.keyCount > 0
    }
}
