// `--dry-run`: lists the pool, and estimates what a move would take.
import Primitives
import Console
import Glibc
import MigrationRules

/// The result of `--dry-run`.
struct MigrationPlan: Report {
    var keys = 0
    var bytes = 0
    /// The estimated memory that the items take in Kiln.
    var neededBytes = 0
    var freeBytes = 0
    var tooLarge = 0
    var longBinaryKeys = 0
    var withoutRoom = 0
    var onSeveralServers = 0
    var kilnItems = 0
    var seconds = 0.0
    var clients: [Client] = []

    var fitting: Int { keys - tooLarge - longBinaryKeys - withoutRoom }

    /// Returns the memory that an item takes in Kiln, by docs/operating/operators.md#sizing.
    static func footprint(of bytes: Int) -> Int {
        let factor = bytes <= 20_000 ? 1.05 : bytes <= 64_000 ? 1.35 : 2
        return Int(Double(bytes + 35) * factor)
    }

    func table(styled: Bool) -> String {
        let rows = [
            ["keys in the pool", "\(keys)"],
            ["size of keys and values", byteText(UInt64(bytes))],
            ["memory needed in Kiln", byteText(UInt64(neededBytes))],
            ["memory free in Kiln", byteText(UInt64(freeBytes))],
            ["keys to copy", "\(fitting)"],
            ["time to copy, at least", "\(decimal(seconds, places: 1)) s"],
            ["would not fit in memory (least recently used)", "\(withoutRoom)"],
            ["larger than Kiln's -I", "\(tooLarge)"],
            ["binary keys over 186 bytes", "\(longBinaryKeys)"],
            ["on several servers (copied only if equal)", "\(onSeveralServers)"],
            ["items in Kiln now (deleted unless equal to the pool's)", "\(kilnItems)"],
        ]
        return Table(["DRY RUN", ">"], of: rows) { $0 }.text(styled: styled)
            + Client.table(clients, of: .memcached, styled: styled)
    }

    var json: JSONText {
        .report(
            kind: "migration_plan",
            [
                ("keys", .integer(keys)), ("bytes", .integer(bytes)),
                ("needed_bytes", .integer(neededBytes)), ("free_bytes", .integer(freeBytes)),
                ("to_copy", .integer(fitting)), ("seconds", .rounded(seconds)),
                ("no_room", .integer(withoutRoom)), ("too_large", .integer(tooLarge)),
                ("long_binary_key", .integer(longBinaryKeys)),
                ("on_several_servers", .integer(onSeveralServers)),
                ("kiln_items", .integer(kilnItems)), ("clients", .array(clients.map(\.json))),
            ])
    }
}

extension Migration {
    /// Returns an empty ledger with address space for the keys of both sides.
    func makeLedger(start: Double) -> Ledger {
        let items = (memcached.servers + kiln.servers).map { $0.statistics.sum("curr_items") }
        return Ledger(
            source: settings.source, changesSource: settings.mode == .follow, start: start,
            capacity: min(items.reduce(0, +) / 4 * 5, 1 << 27), secret: .random(in: 0 ... .max))
    }

    /// Returns true if every node accepts an item whose key and value have `bytes` in all.
    func accepts(itemOf bytes: Int) -> Bool { bytes + Self.headerBytes <= itemLimit }

    /// The most bytes that Kiln adds to the key and value of a copy.
    private static let headerBytes = 32

    func plan() throws(MigrationError) -> MigrationPlan {
        var plan = MigrationPlan()
        plan.clients = try Client.all(of: memcached)
        plan.freeBytes = kiln.servers.reduce(0) { $0 + $1.freeBytes }
        plan.kilnItems = kiln.servers.reduce(0) { $0 + $1.statistics.sum("curr_items") }
        let backedUp = try backedUpPrefixes()
        var ledger = try listPool()
        var copiedBytes = 0
        while ledger.hasWork(at: 0) {
            for job in ledger.takeBatch(at: 0, limit: .max, bytes: .max, hasRoom: true) {
                let bytes = max(0, ledger.size(of: job) - DumpLine.overheadBytes)
                plan.keys += 1
                plan.bytes += bytes
                if job.server == nil { plan.onSeveralServers += 1 }
                if memcached.form(of: ledger.key(of: job)) == .binary {
                    plan.longBinaryKeys += 1
                } else if !accepts(itemOf: bytes) {
                    plan.tooLarge += 1
                } else {
                    let copies = backedUp.contains { ledger.key(of: job).starts(with: $0) } ? 2 : 1
                    plan.neededBytes += copies * MigrationPlan.footprint(of: bytes)
                    let fits = plan.neededBytes <= plan.freeBytes
                    if fits { copiedBytes += bytes } else { plan.withoutRoom += 1 }
                }
            }
        }
        plan.seconds = max(
            Double(plan.fitting) / Double(settings.itemsPerSecond),
            Double(copiedBytes) / Double(settings.bytesPerSecond))
        return plan
    }

    /// Returns the prefixes of the keys that two nodes store.
    private func backedUpPrefixes() throws(MigrationError) -> [[UInt8]] {
        guard kiln.servers.count > 1 else { return [] }
        return try kiln.servers[0].askKiln("backup", for: BackedUpKeys.self).keyPrefixes
    }

    /// Returns a ledger in which all keys of the pool wait to be copied.
    private func listPool() throws(MigrationError) -> Ledger {
        var ledger = makeLedger(start: 0)
        for (index, server) in memcached.servers.enumerated() {
            let listing = try Listing(of: server, index: index)
            while !listing.isFinished { try advance(listing, into: &ledger) }
        }
        while !ledger.check(PassRules(), at: 0, keyLimit: 1 << 30, deletionLimit: .max) {}
        return ledger
    }

    /// Reads more of a dump, or waits briefly for more.
    func advance(_ listing: Listing, into ledger: inout Ledger) throws(MigrationError) {
        if try !listing.advance(into: &ledger) && !listing.isFinished {
            Link.awaitInput(on: [listing.link], seconds: 0.1)
        }
        guard !shouldStop() else { throw .unfinished("interrupted") }
    }
}
