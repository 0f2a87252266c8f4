// Delivers the deletes that soft answers leave behind, to whichever node owns each key next.
//
// A delete is sent until an owner confirms it; repeating it can only cause a miss. It spares the
// key's item if that is certain to be newer than the write that was lost, such as another client's
// `add` lock at a new owner. A sparing delete is still sent, with a CAS that matches no item. The
// owner then records the key as changed, so that a returning node does not keep its old item.
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Primitives

/// One event loop's owed deletes.
struct OwedDeletes {
    /// A key's owner according to one routing table.
    struct Ownership: Equatable, Sendable {
        let owner: NodeID
        /// The epoch in which the owner started without items, or 0 if it got some with the key.
        let emptySince: UInt64
    }

    private struct Debt {
        /// The arrival time of the latest write whose old value must go, or nil if there were only
        /// `add` commands.
        var since: Instant?
        /// True if the delete in flight does not cover the latest write.
        var isOutdated = false
    }

    private struct SentDelete {
        let key: [UInt8]
        let ownership: Ownership
        /// The epoch of the table by which the item is spared, or nil if it is deleted.
        let sparedIn: UInt64?
    }

    /// The maximum number of deletes in flight, and of keys examined in one event loop iteration.
    private static let (sentLimit, stepLimit) = (1_024, 256)
    /// The pause between two passes over the deletes that could not be delivered.
    private static let passMilliseconds: Int64 = 10

    private let host: any RouterHost
    private var debts: [[UInt8]: Debt] = [:]
    /// The keys that the current pass has yet to examine, and those for the next pass.
    private var (pass, nextPass): ([[UInt8]], [[UInt8]]) = ([], [])
    private var passDue = Instant(nanoseconds: .min)
    private var sent: [Int: SentDelete] = [:]
    private var nextNumber = 0

    init(_ host: any RouterHost) { self.host = host }

    var isEmpty: Bool { debts.isEmpty }

    /// The deletes that are still owed, sorted by key.
    var all: [InheritedDelete] {
        debts.map { InheritedDelete(key: $0.key, isAdd: $0.value.since == nil) }
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }
    /// The longest time until ``send(_:)`` must be called again.
    var waitMilliseconds: Int64 { pass.isEmpty ? Self.passMilliseconds : 1 }

    /// Records a delete for a write that arrived at `began`, or returns false if there is no room.
    mutating func owe(
        _ key: [UInt8], isAdd: Bool, began: Instant, _ forwarder: inout Forwarder
    ) -> Bool {
        let (hash, now) = (KeyHash(of: key.span.bytes), forwarder.now)
        if debts[key] == nil {
            guard host.useOutageLedger({ $0.add(hash, keyBytes: key.count) }) else { return false }
            nextPass.append(key)
            // Programs that read this node's shared memory do not consult the ledger.
            host.use(hash) { $0.forgetCopy(hash, at: now) }
            host.notify(.copyEnded(hash))
        }
        var debt = debts[key] ?? Debt()
        debt.isOutdated = true
        if !isAdd { debt.since = max(debt.since ?? began, began) }
        debts[key] = debt
        forwarder.outages.sightingWanted = max(forwarder.outages.sightingWanted, began)
        return true
    }

    /// Records a delete, and sends it behind its write even if the owner is silent.
    ///
    /// A stalled owner then executes both together, and no reader sees the value for long.
    mutating func oweAndSend(_ key: [UInt8], began: Instant, _ forwarder: inout Forwarder) {
        let isNew = debts[key] == nil
        // The ledger counts an overflow; there is no client left to tell.
        guard owe(key, isAdd: false, began: began, &forwarder), isNew, sent.count < Self.sentLimit,
            send(key, evenIfSilent: true, &forwarder)
        else { return }
        nextPass.removeLast()
    }

    /// Returns true if every item that a key's owner may have was stored after `time`.
    static func isNewer(_ key: [UInt8], than time: Instant, _ forwarder: borrowing Forwarder)
        -> Bool
    {
        guard let epoch = ownership(of: key, forwarder)?.emptySince, let table = forwarder.table
        else { return false }
        let route = table.route(key.span.bytes, KeyHash(of: key.span.bytes))
        if table.isOwn(route) { return forwarder.outages.ownSightings.reached(epoch, after: time) }
        let link = forwarder.links.number(at: Int(route.owner)).flatMap { forwarder.links[$0] }
        return link?.pointee.state.open?.pointee.watch.sightings.reached(epoch, after: time) == true
    }

    private static func ownership(of key: [UInt8], _ forwarder: borrowing Forwarder) -> Ownership? {
        guard let table = forwarder.table else { return nil }
        let route = table.route(key.span.bytes, KeyHash(of: key.span.bytes))
        let epoch = table.arcEpoch(route)
        return Ownership(
            owner: table.topology.members[Int(route.owner)].id,
            emptySince: table.minVersion(route) >= Version(epoch: epoch, counter: 0) ? epoch : 0)
    }

    // MARK: Delivering

    /// Sends the next deletes whose owners can be reached.
    mutating func send(_ forwarder: inout Forwarder) {
        if pass.isEmpty && forwarder.now >= passDue { (pass, nextPass) = (nextPass.reversed(), []) }
        guard !pass.isEmpty else { return }
        for _ in 0..<min(Self.stepLimit, Self.sentLimit - sent.count) {
            guard let key = pass.popLast() else { break }
            if !send(key, &forwarder) { nextPass.append(key) }
        }
        passDue = forwarder.now.advanced(by: .milliseconds(Self.passMilliseconds))
    }

    private mutating func send(
        _ key: [UInt8], evenIfSilent: Bool = false, _ forwarder: inout Forwarder
    ) -> Bool {
        guard
            let link = forwarder.findLink(toOwnerOf: key.span.bytes).flatMap({ forwarder.links[$0] }
            ),
            link.pointee.takesRequests || evenIfSilent && link.pointee.hold == nil,
            let open = link.pointee.state.open,
            let ownership = Self.ownership(of: key, forwarder)
        else { return false }
        let spares = debts[key]?.since.map { Self.isNewer(key, than: $0, forwarder) } ?? true
        var request = PendingRequest(
            PeerCommand(.metaDelete, KeyHash(of: key.span.bytes), .silent), of: .nobody,
            slot: nextNumber, isUnordered: false, at: forwarder.now)
        request.line = PendingRequest.owedDelete
        Self.text(key, spares: spares).withUnsafeBytes {
            forwarder.send(request, $0, over: link, open)
        }
        // The statistic counts only clients' requests.
        forwarder.sentCounts.first -= 1
        debts[key]?.isOutdated = false
        sent[nextNumber] = SentDelete(
            key: key, ownership: ownership, sparedIn: spares ? forwarder.epoch : nil)
        nextNumber += 1
        return true
    }

    private static func text(_ key: [UInt8], spares: Bool) -> [UInt8] {
        var text = ByteWriter(capacity: 2 * key.count + 16)
        text.append("md ")
        if Command.isText(key.span.bytes) {
            text.append(key.span.bytes)
        } else {
            Base64.encode(key.span.bytes, to: &text)
            text.append(" b")
        }
        if spares { text.append(" C0") }
        text.append("\r\n")
        return Array(text.unsafeBytes)
    }

    /// Handles the deletes that have ended, and returns the owners of the keys that are settled.
    mutating func takeResults(_ forwarder: inout Forwarder) -> [[UInt8]: Ownership] {
        var settled: [[UInt8]: Ownership] = [:]
        for (number, epoch) in forwarder.outages.deleteResults {
            guard let delete = sent.removeValue(forKey: number) else { continue }
            let key = delete.key
            // Under a newer table, the owner may have been handed the old value.
            let isDone = epoch != nil && (delete.sparedIn ?? epoch) == epoch
            guard isDone, debts[key]?.isOutdated == false else {
                nextPass.append(key)
                continue
            }
            debts[key] = nil
            host.useOutageLedger { $0.remove(KeyHash(of: key.span.bytes), keyBytes: key.count) }
            settled[key] = delete.ownership
        }
        forwarder.outages.deleteResults.removeAll()
        if debts.isEmpty { (debts, sent) = ([:], [:]) }
        return settled
    }
}
