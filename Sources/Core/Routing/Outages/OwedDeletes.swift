// Delivers the deletes that soft answers leave behind, to whichever node owns each key next.
//
// A delete is sent until an owner confirms it; repeating it can only cause a miss. Its flags make
// the owner spare an item that the lost write would not have changed, or that was written later,
// such as another client's `add` lock. The owner records the key as changed in any case, so that a
// returning node does not keep its old item.
//
// A backup node cannot tell when its items were written, so those flags spare nothing after a
// takeover. A lost delete of a backed-up key is therefore sent as a repetition, with its receipt.
internal import Coherence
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

    /// The items that a delete is meant to remove.
    enum Target: Equatable, Sendable {
        case any
        /// Any item, unless the owner has the receipt of this delete, which a node was sent before.
        case unlessExecuted(RepeatedWrite, sentTo: NodeID)
        /// The item with this CAS unique.
        case cas(UInt64)
        /// An item that would expire later than this.
        case outliving(exptime: Int64)
        /// No item; the delete only keeps a lost owner's item from coming back.
        case nothing
    }

    /// The end of one attempt to deliver a delete.
    enum Result: Sendable {
        /// The owner has confirmed it under the table of this epoch.
        case executed(epoch: UInt64)
        /// The owner cannot tell whether the first attempt has run.
        case inDoubt
        case failed
    }

    private struct Debt {
        /// The most targets for one key; beyond that, any item is deleted.
        private static let targetLimit = 4

        /// The targets that are still to be deleted, one after the other.
        var targets: [Target] = []
        /// The time after which an item must have been written to be spared.
        var since = Instant.distantPast
        /// True if the delete in flight does not cover the latest write.
        var isOutdated = false

        mutating func add(_ target: Target, since time: Instant) {
            since = max(since, time)
            isOutdated = true
            if !targets.contains(target) { targets.append(target) }
            if targets.contains(.any) || targets.count > Self.targetLimit { targets = [.any] }
        }
    }

    private struct SentDelete {
        let key: [UInt8]
        let ownership: Ownership
        /// The epoch of the table that ``ownership`` is from.
        let epoch: UInt64
    }

    /// The maximum number of deletes in flight.
    private static let sentLimit = 1_024
    /// The maximum number of keys examined in one event loop iteration.
    private static let stepLimit = 256
    /// The pause between two passes over the deletes that could not be delivered.
    private static let passInterval = Interval.milliseconds(10)

    private let host: any RouterHost
    private var debts: [[UInt8]: Debt] = [:]
    /// The keys that the current pass has yet to examine.
    private var pass: [[UInt8]] = []
    /// The keys for the next pass.
    private var nextPass: [[UInt8]] = []
    private var passDue = Instant.distantPast
    private var sent: [Int: SentDelete] = [:]
    private var nextNumber = 0

    init(_ host: any RouterHost) { self.host = host }

    var isEmpty: Bool { debts.isEmpty }

    /// The deletes that are still owed, sorted by key.
    var all: [InheritedDelete] {
        debts.map { InheritedDelete(key: $0.key, isAdd: $0.value.targets == [.nothing]) }
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }

    /// Returns the time by which ``send(_:_:)`` must be called again.
    func nextDeadline(after now: Instant) -> Instant {
        now + (pass.isEmpty ? Self.passInterval : .milliseconds(1))
    }

    /// Records a delete that spares items written after `since`; returns false if there is no room.
    ///
    /// No earlier write of the same client may be executed after that time.
    mutating func owe(
        _ key: [UInt8], _ target: Target, since: Instant, _ forwarder: borrowing Forwarder
    ) -> Bool {
        let hash = KeyHash(of: key.span.bytes)
        let now = forwarder.now
        if debts[key] == nil {
            guard host.useOutageLedger({ $0.add(hash, keyBytes: key.count) }) else { return false }
            nextPass.append(key)
            // Programs that read this node's shared memory do not consult the ledger.
            host.use(hash) { $0.removeCopy(hash, at: now) }
            host.notify(.copyEnded(hash))
        }
        debts[key, default: Debt()].add(target, since: since)
        return true
    }

    /// Records a delete, and sends it behind its write even if the owner is silent.
    ///
    /// A stalled owner then executes both together, and no reader sees the value for long.
    mutating func oweAndSend(
        _ key: [UInt8], since: Instant, _ forwarder: inout Forwarder, _ responder: inout Responder
    ) {
        let isNew = debts[key] == nil
        // The ledger counts an overflow; there is no client left to tell.
        guard owe(key, .any, since: since, forwarder), isNew, sent.count < Self.sentLimit,
            send(key, evenIfSilent: true, &forwarder, &responder)
        else { return }
        nextPass.removeLast()
    }

    private static func ownership(of key: [UInt8], _ forwarder: borrowing Forwarder) -> Ownership? {
        guard let table = forwarder.table else { return nil }
        let hash = KeyHash(of: key.span.bytes)
        let route = table.route(key.span.bytes, hash)
        let epoch = table.arcEpoch(route)
        let lowest = table.minVersion(of: key.span.bytes, hash)
        return Ownership(
            owner: table.topology.members[Int(route.owner)].id,
            emptySince: lowest >= Version(epoch: epoch, counter: 0) ? epoch : 0)
    }

    // MARK: Delivering

    /// Sends the next deletes whose owners can be reached.
    mutating func send(_ forwarder: inout Forwarder, _ responder: inout Responder) {
        if pass.isEmpty && forwarder.now >= passDue {
            pass = nextPass.reversed()
            nextPass = []
        }
        guard !pass.isEmpty else { return }
        for _ in 0..<min(Self.stepLimit, Self.sentLimit - sent.count) {
            guard let key = pass.popLast() else { break }
            if !send(key, &forwarder, &responder) { nextPass.append(key) }
        }
        passDue = forwarder.now + Self.passInterval
    }

    private mutating func send(
        _ key: [UInt8], evenIfSilent: Bool = false, _ forwarder: inout Forwarder,
        _ responder: inout Responder
    ) -> Bool {
        guard let number = forwarder.findLink(toOwnerOf: key.span.bytes, &responder.effects),
            let link = forwarder.links[number],
            link.pointee.takesRequests || evenIfSilent && link.pointee.hold == nil,
            let open = link.pointee.state.open, let debt = debts[key],
            let ownership = Self.ownership(of: key, forwarder)
        else { return false }
        if case .unlessExecuted(let first, let node) = debt.targets[0] {
            // The first attempt may run until then, and does not look for a receipt.
            let isVoid = forwarder.isVoid(requestTo: node, sentIn: first.epoch)
            guard forwarder.now >= debt.since || isVoid else { return false }
            open.pointee.noteRepeat(of: first)
        }
        var request = PendingRequest(
            PeerCommand(.metaDelete, KeyHash(of: key.span.bytes), .silent), of: .nobody,
            slot: nextNumber, isUnordered: false, at: forwarder.now)
        request.line = PendingRequest.owedDelete
        Self.text(key, debt, responder).withUnsafeBytes {
            forwarder.issue(request, $0, over: link, open)
        }
        // The statistic counts only clients' requests.
        forwarder.sentCounts.first -= 1
        debts[key]?.isOutdated = false
        sent[nextNumber] = SentDelete(
            key: key, ownership: ownership, epoch: forwarder.epoch)
        nextNumber += 1
        return true
    }

    private static func text(
        _ key: [UInt8], _ debt: Debt, _ responder: borrowing Responder
    ) -> [UInt8] {
        var text = ByteWriter(capacity: 2 * key.count + 16)
        text.append("md ")
        if Command.isText(key.span.bytes) {
            text.append(key.span.bytes)
        } else {
            Base64.encode(key.span.bytes, to: &text)
            text.append(" b")
        }
        switch debt.targets[0] {
        case .cas(let unique): text.append(text: " C\(unique)")
        case .nothing: text.append(" C0")
        case .outliving(let exptime): text.append(text: " Z\(exptime)")
        case .any, .unlessExecuted: break
        }
        // The owner's clock may run up to 2 % faster or slower.
        let age = ((responder.now - debt.since) / 103 * 100).wholeMilliseconds
        if age > 0 {
            text.append(text: " Y\(age)")
            let isAwaited = responder.waits.parked[.delete].contains { $0.answer?.key == key }
            if isAwaited { text.append(" W") }
        }
        text.append("\r\n")
        return Array(text.unsafeBytes)
    }

    /// Handles the deletes that have ended, and returns the owners of the keys that are settled.
    mutating func takeResults(_ forwarder: inout Forwarder) -> [[UInt8]: Ownership] {
        var settled: [[UInt8]: Ownership] = [:]
        for (number, result) in forwarder.faults.deleteResults {
            guard let delete = sent.removeValue(forKey: number) else { continue }
            let key = delete.key
            var isDone = false
            switch result {
            // Under a newer table, a lost owner may have brought the item of an `add` back.
            case .executed(let epoch):
                isDone = debts[key]?.targets[0] != .nothing || epoch == delete.epoch
            // A second deletion costs a miss, whereas a lost one would undo a logout.
            case .inDoubt: debts[key]?.targets = [.any]
            case .failed: break
            }
            if isDone, debts[key]?.isOutdated == false { debts[key]?.targets.removeFirst() }
            guard debts[key]?.targets.isEmpty == true else {
                nextPass.append(key)
                continue
            }
            debts[key] = nil
            host.useOutageLedger { $0.remove(KeyHash(of: key.span.bytes), keyBytes: key.count) }
            settled[key] = delete.ownership
        }
        forwarder.faults.deleteResults.removeAll()
        if debts.isEmpty {
            debts = [:]
            sent = [:]
        }
        return settled
    }
}
