import Console
import MigrationRules
import Primitives
import ToolClient

/// The pace of copying, and the conditions that it waits for.
struct Copier {
    /// The maximum bytes of items in a batch.
    static let batchBytes = 2 << 20
    /// The number of batches per second at a low rate.
    static let batchesPerSecond = 20
    /// The uncertainty of memcached's clocks, in seconds, below which copying starts.
    private static let clockUncertainty = 0.2
    /// The seconds after which copying starts however uncertain the clocks are.
    private static let clockSeconds = 3.0
    /// The seconds that a batch is expected to take to reach Kiln.
    private static let usualAllowance = 0.1
    /// The number of batches in a row that may miss their window before windows are ignored.
    private static let missedWindowLimit = 3
    /// The share of Kiln's memory for items that wait for their window; half of what copies leave.
    private static let waitingShare = 20

    /// The time at which the rate allows the next batch.
    private(set) var dueAt = 0.0
    /// The bytes that may be copied before Kiln's memory is checked again.
    var uncheckedBytes = Int.max
    var hasRoom = true
    /// True once the keys of the first pass have all been taken.
    var hasFinished = false
    private let start = now()
    private var knowsClocks = false
    /// The durations of the last three batches of writes.
    private var durations = [0.0, 0.0, 0.0]
    /// The number of batches in a row whose items took so long to read that their window closed.
    var missedWindows = 0

    /// False if reads are always so slow that waiting for the next window would not help.
    var awaitsWindows: Bool { missedWindows < Self.missedWindowLimit }

    var needsCheck: Bool { uncheckedBytes <= 0 }

    /// The seconds that are taken off each TTL for the way to Kiln; more if that is always slow.
    var allowance: Double { max(Self.usualAllowance, (durations.min() ?? 0) * 1.5) }

    /// Returns the most keys and bytes that may wait for their window.
    static func waitingLimit(of migration: Migration) -> (keys: Int, bytes: Int) {
        let memory = migration.kiln.servers.reduce(0) { $0 + $1.statistics.sum("limit_maxbytes") }
        return (migration.settings.itemsPerSecond, max(1, memory / waitingShare))
    }

    func updateWindows(_ ledger: inout Ledger, _ memcached: Pool) {
        ledger.windows.update(memcached.servers.map(\.clock), at: now() + allowance)
    }

    mutating func isDue(_ ledger: inout Ledger, _ memcached: Pool) -> Bool {
        let time = now()
        updateWindows(&ledger, memcached)
        guard time >= dueAt, ledger.hasWork(at: time) else { return false }
        knowsClocks =
            knowsClocks || time - start >= Self.clockSeconds
            || memcached.servers.allSatisfy { $0.clock.uncertainty <= Self.clockUncertainty }
        if !knowsClocks { dueAt = time + Session.checkSeconds }
        return knowsClocks
    }

    mutating func recordBatch(items: Int, bytes: Int, at time: Double, _ limits: MigrationSettings)
    {
        let seconds = max(
            Double(items) / Double(limits.itemsPerSecond),
            Double(bytes) / Double(limits.bytesPerSecond))
        // Make up for at most one batch's delay, so that a pause is not followed by a burst.
        dueAt = max(dueAt, time - 1 / Double(Self.batchesPerSecond)) + seconds
        uncheckedBytes -= bytes
    }

    mutating func recordWrites(lasting seconds: Double) {
        durations = Array(durations.dropFirst()) + [seconds]
    }
}

extension Session {
    /// The longest TTL that the protocol reads as seconds from now; a larger one is a date.
    private static let longestRelativeTTL = 2_592_000

    /// Copies or compares the next keys.
    func copyBatch() throws(MigrationError) {
        let start = now()
        let itemLimit = settings.itemsPerSecond / Copier.batchesPerSecond + 1
        let byteLimit = settings.bytesPerSecond / Copier.batchesPerSecond + 1
        copier.updateWindows(&ledger, migration.memcached)
        var jobs = ledger.takeBatch(
            at: start, limit: min(Pool.batchLimit, itemLimit),
            bytes: min(Copier.batchBytes, byteLimit, max(1, copier.uncheckedBytes)),
            hasRoom: copier.hasRoom)
        jobs.removeAll { job in
            let isUnnamed = migration.memcached.form(of: ledger.key(of: job)) == .binary
            if isUnnamed { ledger.recordOmission(job, .longBinaryKey) }
            return isUnnamed
        }
        let items = try migration.memcached.read(jobs.map { (ledger.key(of: $0), $0.server) })
        var others = try migration.kiln.read(
            jobs.filter(\.isComparison).map { (ledger.key(of: $0), nil) })[...]
        var copies: [(job: Job, item: Reading)] = []
        var bytes = 0
        for (job, readings) in zip(jobs, items) {
            let other = job.isComparison ? others.removeFirst().first : nil
            // If the key had no owner, the miss leaves no line in the log.
            if job.isComparison && other == nil { checks.copyGuard.distrustLog(at: start) }
            let size = ledger.key(of: job).count + (readings.first?.value.count ?? 0)
            bytes += size
            let isMisplaced = readings.allSatisfy {
                homes.isLeftover(ledger.key(of: job), on: $0.server)
            }
            let item = ledger.decide(
                job, memcached: readings, kiln: other, isMisplaced: isMisplaced)
            guard let item else { continue }
            if migration.accepts(itemOf: size) {
                copies.append((job, item))
            } else {
                ledger.recordOmission(job, .tooLarge)
            }
        }
        try write(copies)
        copier.recordBatch(items: jobs.count, bytes: bytes, at: start, settings)
        try delete()
    }

    /// Returns the items to write now, each with a TTL that ends shortly before its original's.
    private func assignTTLs(_ copies: [(job: Job, item: Reading)], from time: Double)
        -> [(job: Job, item: Reading, seconds: Int?)]
    {
        var writes: [(job: Job, item: Reading, seconds: Int?)] = []
        var (hasTTLs, missedWindow) = (false, false)
        for (job, item) in copies {
            guard let left = item.deadline.map({ min($0 - time, 4e9) }) else {
                writes.append((job, item, nil))
                continue
            }
            let isUntimely = left >= 1 && job.server != nil && !CopyWindows.isTimely(left)
            (hasTTLs, missedWindow) = (true, missedWindow || isUntimely)
            if left < 1 {
                ledger.recordOmission(job, .gone)
            } else if isUntimely && copier.awaitsWindows {
                ledger.postpone(job, untilWindowOf: item.server)
            } else {
                writes.append((job, item, Int(left)))
            }
        }
        if hasTTLs { copier.missedWindows = missedWindow ? copier.missedWindows + 1 : 0 }
        return writes
    }

    /// Adds items to Kiln.
    private func write(_ copies: [(job: Job, item: Reading)]) throws(MigrationError) {
        let (kiln, start) = (migration.kiln, now())
        let writes = assignTTLs(copies, from: start + copier.allowance)
        guard !writes.isEmpty else { return }
        kiln.meter.own.stores += writes.count
        kiln.appendJournal()
        let link = kiln.servers[0].link
        let date = Int(kiln.servers.map { $0.clock.second(at: start) }.min() ?? 0)
        for (job, item, seconds) in writes {
            let key = ledger.key(of: job)
            link.begin("ms ", key, KeyForm(key), length: item.value.count)
            link.append(" ME c F", UInt64(item.flags))
            if let seconds {
                let isDate = seconds > Self.longestRelativeTTL
                link.append(" T", UInt64(isDate ? min(date + seconds, Int(Int32.max)) : seconds))
            }
            link.end(value: item.value)
        }
        try kiln.awaitJournal()
        for (job, item, seconds) in writes {
            guard let cas = try awaitCopy(job) else { continue }
            if let seconds, let deadline = item.deadline, now() + Double(seconds) > deadline {
                ledger.recordLateCopy(job, cas: cas)
            } else {
                ledger.recordCopy(job, cas: cas, deadline: seconds.map { start + Double($0) })
            }
        }
        copier.recordWrites(lasting: now() - start)
    }

    /// Returns the CAS of a stored copy, or records why it was not stored.
    private func awaitCopy(_ job: Job) throws(MigrationError) -> UInt64? {
        let kiln = migration.kiln
        let line = try kiln.servers[0].link.line()
        if line.after("NS") != nil {
            ledger.recordRefusal(job, at: now())
            return nil
        }
        let cas = line.after("HD c")?.number
        guard cas != nil || line.after("SERVER_ERROR out of memory") != nil else {
            throw kiln.servers[0].link.failure(line)
        }
        kiln.echoes.expect(.store, ledger.key(of: job))
        kiln.expectMiss(ledger.key(of: job))
        if cas == nil { ledger.recordOmission(job, .noRoom) }
        return cas
    }

    /// Stops copying, and closes the log of lookups, which costs Kiln a line for every read.
    func stopCopying(withdraws: Bool) {
        ledger.stopCopying(withdraws: withdraws)
        for node in migration.kiln.servers { node.lookups = nil }
        misses = []
        copier.uncheckedBytes = .max
    }
}
