// The owner's side of a backup, for one shard. It has a `BackupSender` for each backup node.
//
// 1. A change is confirmed once all backup nodes have it.
// 2. A new plan takes effect only once its table is settled, so that no former backup node still
//    answers reads. Until then nothing is sent, and the changes of all backed-up keys wait.
// 3. After a crash, a read counts as a change until all items have been sent again.
public import Placement
public import Primitives
import Storage

/// The state of one shard's streams to its backup nodes.
public struct BackupSource {
    /// The fate of the changes up to some number.
    public enum Outcome: Comparable, Sendable {
        case confirmed, unconfirmed
        /// The shard lost a key before its change was confirmed, so others may have missed it.
        case unknown
    }

    /// The numbers up to which changes are confirmed, and up to which their fate is unknown.
    public struct Progress: Sendable {
        fileprivate let confirmed, lost: UInt64

        /// Returns the fate of the changes up to a number.
        public func outcome(through change: UInt64) -> Outcome {
            change <= lost ? .unknown : change <= confirmed ? .confirmed : .unconfirmed
        }
    }

    /// The work that the stream to one node has.
    public struct Work: Sendable {
        /// True unless the stream waits for a new plan, for confirmations or after a refusal.
        public fileprivate(set) var maySend = false
        /// True if a changed key waits to be sent.
        public fileprivate(set) var hasUnsentChanges = false
        /// True if the scan has more to send at once.
        public fileprivate(set) var canScan = false
        /// True if the node has to confirm something, whether it has been sent or not.
        public fileprivate(set) var awaitsConfirmation = false
        /// True if the last message has ended at a value that is being read from flash.
        public fileprivate(set) var awaitsFlash = false
    }

    /// The unconfirmed changes at which missed ones wait, because replies wait behind them.
    private static let missedWindow = 2_048

    /// The plan in effect; nil if the shard has no backup.
    private(set) var plan: BackupPlan?
    /// The plan that takes effect once `epoch` is settled.
    private var next: (plan: BackupPlan, epoch: UInt64)?
    /// The keys that any table with roles has backed up since the plan in effect.
    private var nextKeys = BackupList()
    private var changes = UnconfirmedChanges()
    private var senders: [BackupSender] = []
    private var missed = MissedChanges()
    /// The number up to which changes have an unknown outcome.
    private var lost: UInt64 = 0
    /// True if the newest plan may have keys that rule 3 applies to.
    private var isInDoubt = false
    /// One bit for each event loop that holds replies until the next confirmation.
    public var waitingLoops: UInt64 = 0
    /// The number of items sent, including resends.
    public private(set) var itemCount: UInt64 = 0

    /// True while a new plan waits for its table to be settled.
    public var isChanging: Bool { next != nil }
    /// True if the shard has a backup, or is about to get or lose one.
    public private(set) var isInUse = false
    /// True if so many changes are unconfirmed that writes must be refused.
    public var isFull: Bool { changes.count >= UnconfirmedChanges.limit }
    /// True if a backup node may lack a change.
    public var hasUnconfirmedChanges: Bool { changes.count > 0 }
    /// The number of entries that are unconfirmed.
    var unconfirmedCount: Int { changes.count }
    /// The number of the latest change.
    var latestChange: UInt64 { changes.latest }
    /// The ID of the backup in effect.
    public var id: UInt64? { plan?.outgoing?.id }
    /// The ID of the backup whose items are all sent; nil while the plan in effect has some to
    /// send.
    public var completedID: UInt64? {
        next == nil && senders.allSatisfy { $0.scan.purpose != .copy } ? id : nil
    }
    /// The ID of the backup whose returning node has confirmed the changes that it has missed.
    public var resumedID: UInt64? {
        guard next == nil, plan?.suspended != nil, let last = missed.lastChange else { return nil }
        return hasConfirmed(through: last) ? id : nil
    }
    /// The latest count of each prefix under the plan in effect.
    public var counts: [BackupCount]? { senders.first?.tally.result }

    /// Returns the work of the stream to a node.
    public func work(for node: NodeID, at now: Instant) -> Work {
        guard let index = index(of: node) else { return Work() }
        return Work(
            maySend: next == nil && senders[index].maySend(at: now),
            hasUnsentChanges: senders[index].unsent < changes.end, canScan: senders[index].canScan,
            awaitsConfirmation: senders[index].confirmed < changes.end || senders[index].isBusy,
            awaitsFlash: senders[index].awaitsFlash)
    }

    private func index(of node: NodeID) -> Int? {
        senders.indices.first { senders[$0].node == node }
    }

    /// Returns true if changes of a key wait for the backup nodes.
    public func covers(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        plan?.place(ofOwn: key, hash) != nil || nextKeys.contains(key)
    }

    /// Returns true if a backup node may lack a key's item, although no change is recorded.
    @inline(__always)
    func doubts(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        isInDoubt && (next?.plan ?? plan)?.place(ofOwn: key, hash) != nil
    }

    /// Returns true if the backup nodes have every change in some arcs.
    func hasConfirmed(_ arcs: ArcSet) -> Bool {
        !changes.all.contains { arcs.contains($0.key.span.bytes, $0.hash) }
    }

    /// Returns true if the backup nodes have the changes up to a number.
    func hasConfirmed(through change: UInt64) -> Bool { change <= changes.confirmed }

    /// Returns the number that a reply about a key must wait for; nil if its state is confirmed.
    public func awaitedChange(of hash: KeyHash) -> UInt64? {
        changes.contains(hash) ? changes.latest : nil
    }

    /// Returns the stream's progress, and lists `loop` for the next confirmation if one is due.
    public mutating func progress(awaitedBy loop: Int) -> Progress {
        if changes.count > 0 { waitingLoops |= 1 << UInt64(loop) }
        return Progress(confirmed: changes.confirmed, lost: lost)
    }

    // MARK: Events

    mutating func recordChange(_ key: RawSpan, _ hash: KeyHash, in epoch: UInt64) {
        guard covers(key, hash) else { return }
        changes.add(key, hash, in: epoch)
        missed.record(key)
    }

    /// Queues the next keys that a returning backup node has missed.
    mutating func queueMissedChanges(in epoch: UInt64) {
        while next == nil, changes.count < Self.missedWindow,
            let key = missed.takeNext(after: changes.latest)
        {
            recordChange(key.span.bytes, KeyHash(of: key.span.bytes), in: epoch)
        }
    }

    /// Has the receipt of a write, which has just run, sent with its key's state.
    mutating func send(
        receipt: UnsafeRawBufferPointer, _ key: RawSpan, _ hash: KeyHash, in epoch: UInt64
    ) {
        guard !changes.add(receipt: receipt, to: hash) else { return }
        recordChange(key, hash, in: epoch)
        // This fails only if the key has no backup node.
        _ = changes.add(receipt: receipt, to: hash)
    }

    /// Takes note of a newer table's plan.
    mutating func install(_ newer: BackupPlan) {
        let id = newer.outgoing?.id
        if let next {
            self.next = (newer, next.plan.outgoing?.id == id ? next.epoch : newer.table.epoch)
        } else if id != plan?.outgoing?.id {
            next = (newer, newer.table.epoch)
        } else if id != nil {
            plan = newer
        }
        isInUse = plan != nil || next != nil
        isInDoubt = newer.isInDoubt
        if next != nil, newer.table.topology.hasBackupRoles {
            nextKeys = BackupList(nextKeys.prefixes + newer.table.topology.ring.backups.prefixes)
        }
    }

    /// Puts the new plan into effect, and returns true, if its epoch is at most `settled`.
    public mutating func activate(settled: UInt64) -> Bool {
        guard let (newer, epoch) = next, epoch <= settled else { return false }
        if changes.all.contains(where: {
            !newer.hasOwned($0.key.span.bytes, $0.hash, since: $0.epoch)
        }) {
            lost = changes.latest
        }
        missed.follow(newer, after: plan, unconfirmed: changes.all)
        let unrepaired = senders.filter(\.mayRepair).map(\.node)
        senders = newer.nodes.map { [start = changes.start, previous = plan] node in
            let copies = newer.incompleteNodes.contains(node)
            // There is no previous plan if this node has restarted.
            let hasRestarted =
                previous?.bootID(of: node).map { $0 != newer.bootID(of: node) } ?? !copies
            return BackupSender(
                to: node, from: start, copies: copies,
                mayRepair: hasRestarted || unrepaired.contains(node)
                    || newer.suspended?.node == node)
        }
        plan = newer.outgoing == nil ? nil : newer
        isInUse = plan != nil
        next = nil
        nextKeys = BackupList()
        confirmChanges()
        return true
    }

    /// Sends everything again that a node has not confirmed.
    public mutating func restart(to node: NodeID) {
        if let index = index(of: node) { senders[index].restart() }
    }

    /// Sends the items that are read again, because a backup node may have evicted them.
    public mutating func refresh(_ node: NodeID) {
        if let index = index(of: node) { senders[index].scan.refresh() }
    }

    /// Begins a count if one is due, or else the refreshes that are waiting.
    mutating func beginDueScans(buckets: Int, at now: Instant) {
        defer { for index in senders.indices { senders[index].scan.resumeRefresh() } }
        guard let plan, plan.table.topology.hasBackupRoles, senders.count == 1,
            senders[0].scan.purpose == nil,
            senders[0].tally.begin(
                prefixes: plan.table.topology.ring.backups.prefixes.count, buckets: buckets, at: now
            )
        else { return }
        senders[0].scan.begin(.count)
    }

    /// Handles a backup node's answer, and returns true if it confirms a message.
    public mutating func handleReply(
        _ answer: HandOffHeader, missing: [UInt8] = [], from node: NodeID, at now: Instant
    ) -> Bool {
        guard answer.id == id, let index = index(of: node),
            senders[index].handleReply(answer, missing: missing, at: now)
        else { return false }
        confirmChanges()
        return true
    }

    private mutating func confirmChanges() {
        var position = changes.end
        for index in senders.indices { position = min(position, senders[index].confirmed) }
        changes.confirm(before: position)
    }

    /// Appends the next message for a node, or returns false if there is nothing to send now.
    ///
    /// `header` lacks the backup's ID and the message's place in the stream.
    mutating func compose(
        _ header: HandOffHeader, for node: NodeID, _ store: inout Store, _ fills: inout FillLeases,
        mayScan: Bool, at now: Instant, into writer: inout ByteWriter
    ) -> Bool {
        guard next == nil, let plan, let id, let index = index(of: node),
            senders[index].maySend(at: now)
        else { return false }
        var header = header
        header.id = id
        let count = senders[index].compose(
            header, plan, changes, &store, &fills, mayScan: mayScan, at: now, into: &writer)
        changes.markSent(before: senders[index].unsent)
        itemCount += UInt64(count ?? 0)
        return count != nil
    }
}
