// Reads all servers' counters ten times a second, and reports the state of the move.
import ToolClient
import Console
import MigrationRules

/// The state that one check passes on to the next.
struct Checks {
    /// The seconds between two lists of clients, and between two attempts to reach a lost server.
    static let surveySeconds = 5.0
    /// The seconds for which an eviction counts as proof that Kiln is full.
    static let fullSeconds = 10.0
    /// The writes per second to Kiln from which a rollout counts as begun.
    static let rolloutWrites = 100

    /// The bytes that may be copied between two checks even if Kiln is almost full.
    static let uncheckedBytes = 64 << 10

    var dueAt = 0.0
    var copyGuard = CopyGuard()
    /// True if copying has gone on for another second although a rollout had begun.
    var hasDelayedStop = false
    var journalAt = 0.0
    var surveyAt = 0.0
    var probeAt = now() + surveySeconds
    var evictions: Int?
    var fullUntil = 0.0
    /// The time until which a delayed flush of the source is pending.
    var flushDueAt = 0.0
    /// The start of the current second, and what was measured in it.
    var second = (start: now(), sourceCommands: 0, targetWrites: 0, lag: 0.0)

    mutating func recordLag(_ seconds: Double) { second.lag = max(second.lag, seconds) }
}

extension Session {
    /// The difference between memcached's internal time and its `uptime`.
    private static let uptimeOffset = 60

    /// Finds out what clients have done on both sides, and draws the conclusions.
    func check() throws(MigrationError) {
        let onSource = try source.measure()
        let sourceTime = now()
        // Withdraw the statement at once, because the target may not answer.
        if onSource.writes > 0 && migration.status.phase == .safe {
            migration.status.phase = .following
        }
        let onTarget = try target.measure()
        let hadAbsentItems = migration.cluster.absentItems?.since != nil
        try migration.cluster.check(migration.kiln.servers)
        ledger.kilnMayHaveRestamped = migration.cluster.crossingAt >= schedule.checkedUpTo
        // The items may have come back instead of being discarded.
        if hadAbsentItems && migration.cluster.absentItems?.since == nil {
            schedule.repeatLastPass()
        }
        let time = now()
        checks.dueAt = time + Self.checkSeconds
        schedule.record(onSource, on: source.side, logIsIncomplete: source.hasGap, at: sourceTime)
        ledger.recordOnSource(
            onSource, logIsIncomplete: source.hasGap || source.isBlind, at: sourceTime)
        schedule.record(
            onTarget, on: target.side,
            logIsIncomplete: target.hasGap || target.isBlind || target.side == .memcached, at: time)
        ledger.targetMayBeNewer =
            target.side == .memcached || !migration.knowsKilnItems || target.meter.hasClientWrites
        if (source.side == .kiln ? onSource : onTarget).updates > 0 { ledger.kilnHasUpdates = true }
        try checkFlushes(onSource, onTarget)
        if ledger.isCopying { checkCopying(onTarget, at: time) }
        ledger.confirmCopies()
        for pool in [source, target] {
            if pool.hasGap {
                migration.status.gaps += 1
                migration.display.noteOnce(
                    "the log of \(pool.side.name) has dropped lines; passes find those changes")
            }
            pool.hasGap = false
            pool.echoes.expire(at: time)
        }
        countSecond(onSource, onTarget, at: time)
        if time >= checks.journalAt {
            try migration.writeJournal()
            checks.journalAt = time + Pool.heartbeatSeconds
        }
        for server in source.servers + target.servers { try server.keepLogsAlive(at: time) }
        try probeMissing(at: time)
    }

    private func checkFlushes(_ onSource: Traffic, _ onTarget: Traffic) throws(MigrationError) {
        if onTarget.flushes > 0 {
            let effect =
                settings.mode == .follow ? "; deleting the same keys in \(source.side.name)" : ""
            migration.display.note("\(target.side.name) was flushed\(effect)")
        }
        if onSource.flushes > 0 {
            migration.display.note(
                "\(source.side.name) was flushed; deleting the same keys in \(target.side.name)")
        }
        if (onSource.flushes > 0 || !hasListed && pass == nil) && source.side == .memcached {
            for server in source.servers {
                let due = try server.ask("stats settings").sum("oldest") - Self.uptimeOffset
                let delay = due - server.statistics.sum("uptime")
                if delay >= 0 {
                    checks.flushDueAt = max(checks.flushDueAt, now() + Double(delay + 2))
                }
            }
        }
        if now() < checks.flushDueAt { recordSourceWrite() }
    }

    private func checkCopying(_ clients: Traffic, at time: Double) {
        let nodes = migration.kiln.servers
        if migration.kiln.hasGap || nodes.contains(where: { $0.lookups == nil }) {
            checks.copyGuard.distrustLog(at: time)
        }
        let verdict = checks.copyGuard.check(clients, at: time)
        if verdict.missesAreWrites {
            for key in misses { ledger.recordMissedWrite(of: key[...]) }
        }
        misses.removeAll(keepingCapacity: true)
        if verdict.mustStop {
            stopCopying(withdraws: true)
            let cause =
                clients.flushes > 0 ? "Kiln was flushed" : "Kiln's log may lack a client's write"
            migration.display.note(
                "copying has stopped: \(cause), so a copy could revive a key. The move is still"
                    + " safe and needs no action; keys that were not copied will miss")
        }
        let evictions = nodes.reduce(0) { $0 + $1.statistics.sum("evictions") }
        if evictions > checks.evictions ?? evictions {
            checks.fullUntil = time + Checks.fullSeconds
        }
        checks.evictions = evictions
        let free = nodes.map(\.freeBytes).min() ?? 0
        copier.hasRoom = free > 0 && time >= checks.fullUntil
        // Items can take twice their size, and all may go to one node.
        copier.uncheckedBytes = copier.hasRoom ? max(Checks.uncheckedBytes, free / 2) : .max
    }

    private func countSecond(_ onSource: Traffic, _ onTarget: Traffic, at time: Double) {
        checks.second.sourceCommands += onSource.commands
        checks.second.targetWrites += onTarget.writes
        let (start, commands, writes, lag) = checks.second
        migration.status.longestLag = max(migration.status.longestLag, lag)
        guard time - start >= 1 else { return }
        checks.second = (time, 0, 0, 0)
        migration.status.commandsPerSecond = Int((Double(commands) / (time - start)).rounded(.up))
        migration.status.lag = lag
        guard ledger.isCopying, hasListed, ledger.backlog == 0, writes >= Checks.rolloutWrites
        else {
            return
        }
        // Let the last copies of the first listing be confirmed. Wait only once, because later
        // passes may never stop finding new keys.
        guard ledger.hasCopiedListedKeys || checks.hasDelayedStop else {
            return checks.hasDelayedStop = true
        }
        // Without the log of lookups, a delete that crossed the latest copies would go unnoticed.
        stopCopying(withdraws: true)
        migration.display.note("clients are writing to Kiln, so changed keys are no longer copied")
    }

    private func probeMissing(at time: Double) throws(MigrationError) {
        guard time >= checks.probeAt else { return }
        checks.probeAt = time + Checks.surveySeconds
        for address in migration.missing where (try? Link(to: address, within: 200)) != nil {
            throw .serversChanged("\(printable(address.description)) is back")
        }
    }

    // MARK: Reporting

    private func phase(at time: Double) throws(MigrationError) -> MigrationStatus.Phase {
        guard hasListed else { return .listing }
        if pass?.rules.isLast == true { return .verifying }
        guard schedule.isDone(at: time) else {
            return ledger.backlog > 0 && !copier.hasFinished ? .copying : .following
        }
        if settings.mode == .once {
            // Clients may never stop changing the pool, so copy no more of their changes.
            ledger.refreshesChanges = false
            guard ledger.isAtRest else { return .verifying }
            if let obstacle = migration.obstacle { throw .unfinished(obstacle) }
            return .done
        }
        guard migration.obstacle == nil else { return .following }
        // Later passes and copies cannot make an item stale.
        return ledger.isAtRest || migration.status.phase == .safe ? .safe : .verifying
    }

    /// Updates the status, and shows it if that is due.
    func report() throws(MigrationError) {
        let time = now()
        if hasListed && ledger.backlog == 0 {
            copier.hasFinished = true
            migration.knowsKilnItems = true
        }
        let phase = try phase(at: time)
        if phase != migration.status.phase || time >= checks.surveyAt {
            migration.status.clients = try Client.all(of: source)
            checks.surveyAt = time + Checks.surveySeconds
        }
        if phase == .following, let obstacle = migration.obstacle {
            migration.display.noteOnce("the move cannot finish: \(obstacle)")
        }
        let isNewlySafe = phase == .safe && migration.status.phase != .safe
        migration.status.phase = phase
        if isNewlySafe { try migration.writeJournal() }
        migration.status.counts = ledger.counts
        migration.status.waiting = ledger.backlog
        if !hasListed { migration.status.listed = ledger.pass.sourceItems }
        migration.status.unloggedLag = time - schedule.checkedUpTo
        migration.status.quietSeconds = time - schedule.lastSourceCommand
        try migration.display.update(migration.status)
    }
}
