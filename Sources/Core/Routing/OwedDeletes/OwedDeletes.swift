// One event loop's record of the deletes that it owes; `Forwarder+OwedDeletes` delivers them.
//
// A delete is recorded on disk before its write is answered, and dropped only when an owner has
// confirmed it. The file is a log, which is rewritten when it has grown and removed when nothing is
// owed.
internal import Coherence
internal import DataPlane
internal import Placement
internal import Primitives

/// One event loop's owed deletes.
struct OwedDeletes {
    /// The items that a delete is meant to remove.
    enum Target: Equatable, Sendable {
        case any
        /// The item with this CAS unique.
        case cas(UInt64)
        /// Any item, unless the key is backed up, which this node could not tell at the time.
        case unlessBackedUp
        /// Any item, unless the owner has the receipt of this delete, which a node was sent before.
        indirect case unlessExecuted(RepeatedWrite, sentTo: NodeID)
    }

    /// The way in which a delete has been recorded.
    enum Record {
        case key
        /// The ledger is full, and a flush stands for the delete.
        case flush
        /// Not even that was possible.
        case forgotten
    }

    struct Debt {
        let key: [UInt8]
        /// The time after which an item must have been written to be spared.
        var since: Instant
        var target: Target
        /// True if the delete in flight does not cover the latest write.
        var isOutdated = false
        /// True if a client may be waiting for the delete.
        var isAwaited = false
        /// True after a second write, when the file has no time for it and needs no more records.
        var isRepeated = false
    }

    /// The number of records from which the file is rewritten if most of them are outdated.
    static let rewrittenRecords = 1 << 16

    let host: any RouterHost
    /// The debts, each of which is also either in ``queue`` or in flight.
    var debts: [KeyHash: Debt] = [:]
    var queue = DeliveryQueue()
    /// The number of records in the file.
    private var records = 0

    init(_ host: any RouterHost) { self.host = host }

    /// True while deletes are owed, or the file still lists any.
    var isBusy: Bool { records > 0 }

    /// The deletes and flushes that are still owed.
    var all: [OwedDelete] {
        let flushes = isBusy ? host.useOutageLedger { $0.flushes.prefixes } : []
        return debts.sorted { $0.key.value < $1.key.value }.map { describe($0.value) }
            + flushes.map { OwedDelete(key: $0, isFlush: true) }
    }

    // MARK: Recording

    /// Records a delete that spares the items written after `since`.
    ///
    /// No earlier write of the same client may be executed after that time.
    mutating func owe(
        _ key: [UInt8], _ target: Target, since: Instant, isAwaited: Bool = false,
        sparing backups: BackupList, at now: Instant
    ) -> Record {
        let hash = KeyHash(of: key.span.bytes)
        let former = debts[hash]
        if former?.key != key {
            // Programs that read this node's shared memory do not consult the ledger.
            host.use(hash) { $0.removeCopy(hash, at: now) }
            host.notify(.copyEnded(hash))
        }
        let added = Debt(key: key, since: since, target: target, isAwaited: isAwaited)
        guard let debt = add(added, hash, mayUseReserve: backups.contains(key.span.bytes)) else {
            guard let prefixes = addFlush(key, since: since, sparing: backups) else {
                return .forgotten
            }
            for prefix in prefixes { append(OwedDelete(key: prefix, isFlush: true)) }
            return .flush
        }
        if former?.isRepeated != true || former?.target != debt.target { append(describe(debt)) }
        return .key
    }

    /// Adds a debt or merges it with its key's, and returns the result; nil if there is no room.
    private mutating func add(_ added: Debt, _ hash: KeyHash, mayUseReserve: Bool) -> Debt? {
        guard var debt = debts[hash] else {
            let fits = host.useOutageLedger {
                $0.add(hash, keyBytes: added.key.count, mayUseReserve: mayUseReserve)
            }
            guard fits else { return nil }
            debts[hash] = added
            queue.add(hash)
            return added
        }
        guard debt.key == added.key else { return nil }
        debt.since = max(debt.since, added.since)
        if debt.target != added.target { debt.target = .any }
        debt.isOutdated = true
        debt.isAwaited = debt.isAwaited || added.isAwaited
        debt.isRepeated = true
        debts[hash] = debt
        return debt
    }

    private func addFlush(_ key: [UInt8], since: Instant, sparing backups: BackupList) -> [[UInt8]]?
    {
        host.useOutageLedger { ledger in
            let prefixes = ledger.flushes.add(key, since: since, sparing: backups)
            if prefixes == nil { ledger.forgotten += 1 }
            return prefixes
        }
    }

    /// Drops a debt that is neither in the queue nor in flight.
    mutating func remove(_ hash: KeyHash) {
        guard let debt = debts.removeValue(forKey: hash) else { return }
        host.useOutageLedger { $0.remove(hash, keyBytes: debt.key.count) }
    }

    // MARK: The file

    private func describe(_ debt: Debt) -> OwedDelete {
        var delete = OwedDelete(key: debt.key, sparesBackedUp: debt.target == .unlessBackedUp)
        if case .cas(let unique) = debt.target {
            (delete.hasCondition, delete.cas) = (true, unique)
        }
        guard !debt.isRepeated, case let clock = host.machineClock else { return delete }
        delete.clock = clock.id
        delete.since = UInt64(clamping: debt.since.nanoseconds &+ clock.origin)
        return delete
    }

    private mutating func append(_ delete: OwedDelete) {
        records += 1
        host.notify(.owed(delete))
        if records >= max(Self.rewrittenRecords, 4 * debts.count) { rewrite() }
    }

    private mutating func rewrite() {
        let all = all
        records = all.count
        host.notify(.stillOwed(all))
    }

    /// Removes the file and frees the memory once nothing is owed.
    mutating func closeIfPaid() {
        guard debts.isEmpty, host.useOutageLedger({ $0.flushes.isEmpty }) else { return }
        debts = [:]
        queue = DeliveryQueue()
        rewrite()
    }

    /// Takes over what earlier processes owed.
    mutating func inherit(_ deletes: [OwedDelete], at now: Instant) {
        // A write of the previous process can still be executed for this long.
        let (latest, clock) = (now + Timing.request, host.machineClock)
        for delete in deletes {
            let time = Instant(nanoseconds: Int64(clamping: delete.since) &- clock.origin)
            let since = delete.clock != 0 && delete.clock == clock.id ? min(time, latest) : latest
            let target: Target =
                delete.hasCondition
                ? .cas(delete.cas) : delete.sparesBackedUp ? .unlessBackedUp : .any
            let debt = Debt(key: delete.key, since: since, target: target)
            let hash = KeyHash(of: delete.key.span.bytes)
            if delete.isFlush || add(debt, hash, mayUseReserve: true) == nil {
                _ = addFlush(delete.key, since: since, sparing: BackupList())
            }
        }
        records += deletes.count
        if !deletes.isEmpty { rewrite() }
    }
}
