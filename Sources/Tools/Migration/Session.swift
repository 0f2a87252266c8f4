import Console
import Glibc
import MigrationRules
import ToolClient

/// The part of a run during which no connection fails.
///
/// One thread reads the logs, deletes, copies and lists in turn, each for a bounded time. So every
/// reply to its own commands is known before the log line that the command caused is read.
final class Session {
    /// The seconds between two readings of all servers' counters.
    static let checkSeconds = 0.1
    /// The maximum number of lines that one turn reads from a log.
    private static let lineLimit = 20_000
    /// The number of waiting deletions at which a turn stops reading a log or checking keys.
    static let deletionLimit = 2 * Pool.batchLimit
    /// The maximum number of keys that one turn of a pass checks.
    private static let keyLimit = 100_000
    /// The seconds by which memcached's `time` can trail the timestamps of its log.
    private static let memcachedClockLag = 3.0
    /// The seconds by which Kiln's `time` can be older than the request for it.
    private static let kilnClockLag = 0.05
    /// The maximum number of last passes with `--once`, which must end.
    private static let lastPassLimit = 20

    /// A pass in progress.
    struct Pass {
        let rules: PassRules
        /// The value of ``KilnCluster/moves`` at the start.
        let moves: Int
        var listings: [Listing] = []
    }

    let migration: Migration
    var ledger: Ledger
    var schedule: PassSchedule
    var copier = Copier()
    var checks = Checks()
    private(set) var homes = PoolHomes()
    /// The keys that clients missed in Kiln since the last check.
    var misses: [[UInt8]] = []
    private(set) var pass: Pass? {
        didSet { dumps.links = pass?.listings.map(\.link) ?? [] }
    }
    private let dumps = Link.Dumps()
    private(set) var hasListed = false
    private var lastPasses = 0
    /// The wall-clock time of the oldest logged change whose deletion has not been confirmed.
    private var oldestChange: Double?
    private var key: [UInt8] = []

    var settings: MigrationSettings { migration.settings }
    var source: Pool { settings.source == .kiln ? migration.kiln : migration.memcached }
    var target: Pool { settings.source == .kiln ? migration.memcached : migration.kiln }

    init(_ migration: Migration) throws(MigrationError) {
        let settings = migration.settings
        self.migration = migration
        // Every write that the source's counters do not report later has happened before `start`,
        // and every line of the target's log after it.
        _ = try (settings.source == .kiln ? migration.kiln : migration.memcached).measure()
        let start = now()
        ledger = migration.makeLedger(start: start)
        ledger.counts = migration.status.counts
        ledger.windows.limit = Copier.waitingLimit(of: migration)
        schedule = PassSchedule(
            source: settings.source, start: start, quietSeconds: settings.quietSeconds,
            intervalSeconds: settings.intervalSeconds, isOnce: settings.mode == .once)
        try open()
    }

    private func open() throws(MigrationError) {
        let kiln = migration.kiln
        for server in target.servers + source.servers {
            server.link.dumps = dumps
            let withLookups = server.side == .kiln && ledger.isCopying
            guard let refusal = try server.openLogs(withLookups: withLookups) else { continue }
            migration.display.note(
                "\(printable(server.name)) refused `watch` (\(printable(refusal))), so only passes"
                    + " find its changes")
        }
        if kiln.keepsJournal {
            _ = try target.measure()
        } else {
            let isResumed = try kiln.openJournal()
            migration.knowsKilnItems =
                isResumed || kiln.servers.allSatisfy { $0.statistics.sum("curr_items") == 0 }
            // An account that may not delete must fail now, not after clients have begun to move.
            if settings.mode == .follow && !settings.kiln.security.login.isEmpty {
                _ = try kiln.delete([Deletion(key: Pool.journalKey + Array(":probe".utf8))])
            }
            if target !== kiln { _ = try target.measure() }
            // Opening the journal has consumed readings of Kiln's counters.
            if source === kiln { recordSourceWrite() }
        }
        for pool in [source, target] { (pool.hasGap, pool.echoes) = (false, EchoFilter()) }
        if kiln.meter.hasClientWrites && ledger.isCopying {
            stopCopying(withdraws: false)
            migration.display.note(
                "clients may have written to Kiln while nothing was watching, so those items are"
                    + " deleted and no more keys are copied: a copy could revive a deleted key. To"
                    + " copy anyway, stop the command, run `kiln flush 'kiln:migrate*'`, and start"
                    + " it with --delete-existing")
        }
        try check()
    }

    // A dump that nobody reads can block memcached.
    deinit { dumps.links = [] }

    /// Runs until the process is told to stop, or `--once` has finished.
    func run() throws(MigrationError) {
        while !migration.shouldStop() {
            var isBusy = try readLogs()
            let copies = copier.isDue(&ledger, migration.memcached)
            if now() >= checks.dueAt || copies && (!misses.isEmpty || copier.needsCheck) {
                try check()
            }
            try delete()
            if copies { try copyBatch() }
            isBusy = try advancePass() || isBusy
            try delete()
            try report()
            if migration.status.phase == .done { return try migration.writeJournal() }
            if !isBusy && !copier.isDue(&ledger, migration.memcached) { wait() }
        }
    }

    private func wait() {
        // Sleep a little in any case, so that a steady trickle of changes is deleted in batches.
        guard !migration.shouldStop(within: 0.001) else { return }
        guard !dumps.links.contains(where: \.hasSpooled) else { return }
        let servers = source.servers + target.servers
        let links = servers.compactMap(\.changes) + servers.compactMap(\.lookups)
        let until = ledger.hasWork(at: now()) ? min(checks.dueAt, copier.dueAt) : checks.dueAt
        Link.awaitInput(on: links + dumps.links, seconds: until - now())
    }

    // MARK: Logs

    /// Reads the lines that have arrived; returns true if more are waiting.
    private func readLogs() throws(MigrationError) -> Bool {
        var hasMore = false
        for pool in [target, source] {
            for (index, server) in pool.servers.enumerated() {
                for case let log? in [server.changes, server.lookups] {
                    hasMore = try read(log, of: pool, server: index) || hasMore
                }
            }
        }
        return hasMore
    }

    private func read(_ log: Link, of pool: Pool, server: Int) throws(MigrationError) -> Bool {
        let (time, limit) = (now(), ledger.deletionCount + Self.deletionLimit)
        for _ in 0..<Self.lineLimit {
            guard ledger.deletionCount < limit else { break }
            guard let line = try log.availableLine() else { return false }
            guard let event = LogLine(line, key: &key) else { throw log.failure(line) }
            switch event.kind {
            case .other:
                if event.isStore && pool === source {
                    schedule.recordLogLine(isStore: true, at: time)
                }
            case .gap: pool.hasGap = true
            case _ where Pool.isJournal(key): break
            case .miss: if !pool.echoes.consume(.miss, key[...]) { misses.append(key) }
            case .stored, .extended, .failed, .deleted:
                guard !pool.echoes.consume(event.kind == .deleted ? .deletion : .store, key[...])
                else { continue }
                record(event, of: pool, server: server, at: time)
            }
        }
        return true
    }

    private func record(_ event: LogLine, of pool: Pool, server: Int, at time: Double) {
        var change = event.kind == .extended ? Change.extended : .removed
        if event.kind == .stored {
            let lag = pool.side == .kiln ? Self.kilnClockLag : Self.memcachedClockLag
            let earliest = pool.servers[server].clock.earliestTime(of: event.time) - lag
            change = .replaced(at: min(time, earliest))
        }
        ledger.record(
            change, of: key[...], on: pool.side, server: server, size: event.size, at: time)
        oldestChange = min(oldestChange ?? .infinity, event.time)
        pool.meter.hasClientWrites = true
        if pool === source { schedule.recordLogLine(isStore: event.isStore, at: time) }
    }

    /// Records that any key may have changed on the source.
    func recordSourceWrite() {
        var write = Traffic()
        write.misses = 1
        schedule.record(write, on: source.side, logIsIncomplete: false, at: now())
    }

    /// Carries out the ledger's deletions.
    func delete() throws(MigrationError) {
        migration.status.deletedOnTarget += try target.delete(ledger.takeDeletions(on: target.side))
        migration.status.deletedOnSource += try source.delete(ledger.takeDeletions(on: source.side))
        guard let oldestChange else { return }
        var wall = timespec()
        clock_gettime(CLOCK_REALTIME, &wall)
        checks.recordLag(Double(wall.tv_sec) + Double(wall.tv_nsec) / 1e9 - oldestChange)
        self.oldestChange = nil
    }

    // MARK: Passes

    /// Starts or continues a pass; returns true if it has more to do at once.
    private func advancePass() throws(MigrationError) -> Bool {
        guard let current = pass else { return try beginPass() }
        var hasMore = false
        for listing in current.listings {
            hasMore = try listing.advance(into: &ledger) || hasMore
        }
        guard current.listings.isEmpty else {
            pass?.listings.removeAll(where: \.isFinished)
            if pass?.listings.isEmpty == true, !hasListed, ledger.isCopying {
                homes = PoolHomes(
                    ledger.sample(limit: PoolHomes.sampleLimit), names: source.servers.map(\.name))
            }
            // The ledger must know of a crossing before it checks the listed items.
            if pass?.listings.isEmpty == true && migration.cluster.hasMembers { checks.dueAt = 0 }
            return hasMore || pass?.listings.isEmpty == true
        }
        guard
            ledger.check(
                current.rules, at: now(), keyLimit: Self.keyLimit, deletionLimit: Self.deletionLimit
            )
        else { return true }
        try delete()
        try check()
        schedule.end(current.rules, isComplete: migration.cluster.moves == current.moves, at: now())
        if current.rules.isLast { migration.status.lastPass = ledger.pass }
        migration.status.deletedByPasses += ledger.pass.deleted
        migration.display.report(ledger.pass, isLast: current.rules.isLast)
        migration.status.listed = ledger.pass.sourceItems
        (pass, hasListed) = (nil, true)
        return true
    }

    private func beginPass() throws(MigrationError) -> Bool {
        let hasCopied = hasListed && ledger.backlog == 0
        let givesUp = settings.mode == .once && !migration.awaitsObstacle
        let mayFinish = hasCopied && (migration.obstacle == nil || givesUp)
        guard let rules = schedule.begin(at: now(), mayFinish: mayFinish) else { return false }
        if rules.isLast { lastPasses += 1 }
        guard settings.mode == .follow || lastPasses <= Self.lastPassLimit else {
            throw .unfinished(
                "Kiln's keys keep moving between its nodes, so they cannot be verified: check"
                    + " `kiln members`, or run `kiln rebalance pause`, and run the command again")
        }
        ledger.beginPass()
        var begun = Pass(rules: rules, moves: migration.cluster.moves)
        for pool in [source, target] {
            for (index, server) in pool.servers.enumerated() {
                begun.listings.append(try Listing(of: server, index: index))
            }
        }
        pass = begun
        return true
    }
}
