// The owner's side of a backup, for one shard: a hand-off that never ends, and whose confirmations
// hold back replies.
//
// 1. Changed keys are sent first. Each element has its key's state at the time of sending.
// 2. An item below its bound is sent with the bound as its version, and keeps its CAS.
// 3. A new plan takes effect only once its table is settled, so that no former backup node still
//    answers reads. Until then nothing is sent, and the old plan says which replies wait.
// 4. A message that is refused or lost starts a new attempt, which resends what is unconfirmed.
import Placement
public import Primitives
import Storage

/// The state of one shard's stream to its backup node.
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

    private static let messageBytes = 48 << 10
    /// The unconfirmed bytes at which the scan waits.
    private static let scanWindowBytes = 256 << 10
    /// The unconfirmed bytes at which changes wait too.
    private static let windowBytes = 4 << 20
    /// The pause after a refusal, in which the backup node catches up with a table or a flush.
    private static let pause = Interval.milliseconds(3)

    /// An unconfirmed message.
    private struct Sent {
        let number: UInt64
        let bytes: Int
        /// The number up to which the message completes the changes.
        let changes: UInt64
        /// The position from which the message has continued the scan, if it has.
        let scan: BackupScan.Position?
    }

    /// The plan in effect; nil if the shard has no backup.
    private(set) var plan: BackupPlan?
    /// The plan that takes effect once `epoch` is settled.
    private var next: (plan: BackupPlan, epoch: UInt64)?
    private var changes = UnconfirmedChanges()
    private var scan = BackupScan()
    /// The number up to which changes have an unknown outcome.
    private var lost: UInt64 = 0
    private var sent: [Sent] = []
    private var sentBytes = 0
    private var attempt: UInt32 = 1
    private var number: UInt64 = 0
    private var pausedUntil = Instant.distantPast
    /// One bit for each event loop that holds replies until the next confirmation.
    public var waitingLoops: UInt64 = 0
    /// True if the last message has ended at a value that is being read from flash.
    public private(set) var awaitsFlash = false
    /// The number of items sent, including resends.
    public private(set) var itemCount: UInt64 = 0

    /// True if changes must be recorded.
    var isActive: Bool { plan != nil }
    /// True while a new plan waits for its table to be settled.
    public var isChanging: Bool { next != nil }
    /// True if the shard has a backup, or is about to get or lose one.
    public var isInUse: Bool { plan != nil || next != nil }
    /// True if so many changes are unconfirmed that writes must be refused.
    public var isFull: Bool { changes.count >= UnconfirmedChanges.limit }
    /// True if the backup node has to confirm something, whether it has been sent or not.
    public var awaitsConfirmation: Bool {
        changes.count > 0 || !sent.isEmpty || scan.start != nil && !awaitsFlash
    }
    /// True if a changed key waits to be sent.
    public var hasUnsentChanges: Bool { changes.sent < changes.latest }
    /// The ID of the backup in effect.
    public var id: UInt64? { plan?.outgoing?.id }
    /// True if the scan has more to send at once.
    public var canScan: Bool { scan.start != nil && sentBytes < Self.scanWindowBytes }
    /// The ID of the backup whose scan is complete; nil while the plan in effect has none.
    public var completedID: UInt64? {
        next == nil && scan.completed?.outgoing?.id == id ? id : nil
    }

    /// Returns true unless the stream waits for a new plan, for confirmations or after a refusal.
    public func maySend(at now: Instant) -> Bool {
        plan != nil && next == nil && now >= pausedUntil && sentBytes < Self.windowBytes
    }

    /// Returns true if changes of a key are sent to the backup node.
    public func covers(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        plan?.bound(ofOwn: key, hash) != nil
    }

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

    mutating func recordChange(_ key: RawSpan, _ hash: KeyHash) {
        if covers(key, hash) { changes.add(key, hash) }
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
    }

    /// Puts the new plan into effect, and returns true, if its epoch is at most `settled`.
    public mutating func activate(settled: UInt64) -> Bool {
        guard let (newer, epoch) = next, epoch <= settled else { return false }
        let since = plan?.table.epoch ?? 0
        if changes.all.contains(where: { !newer.hasOwned($0.key.span.bytes, $0.hash, since: since) }
        ) {
            lost = changes.latest
        }
        restart()
        plan = newer.outgoing == nil ? nil : newer
        next = nil
        if plan == nil {
            changes.confirm(through: changes.latest)
            scan = BackupScan()
        } else {
            scan.begin()
        }
        return true
    }

    /// Starts a new attempt, which sends everything unconfirmed again.
    public mutating func restart() {
        if let start = sent.lazy.compactMap(\.scan).first { scan.rewind(to: start) }
        changes.rewind()
        sent = []
        sentBytes = 0
        attempt += 1
        awaitsFlash = false
        assert(changes.count == 0 || hasUnsentChanges, "an unconfirmed change is not sent again")
    }

    /// Sends the items that are read again, because the backup node may have evicted them.
    public mutating func refresh() { if plan != nil { scan.refresh() } }

    /// Handles the backup node's answer, and returns true if it confirms a message.
    public mutating func handleReply(_ answer: HandOffHeader, at now: Instant) -> Bool {
        guard let plan, answer.id == plan.outgoing?.id, answer.attempt == attempt else {
            return false
        }
        guard answer.kind == .applied, let first = sent.first, first.number == answer.number else {
            restart()
            pausedUntil = now + Self.pause
            return false
        }
        sent.removeFirst()
        sentBytes -= first.bytes
        assert(first.changes <= changes.sent, "a change is confirmed before it was sent")
        assert(sentBytes >= 0 && sent.isEmpty == (sentBytes == 0), "the window is miscounted")
        changes.confirm(through: first.changes)
        finishScan(plan)
        return true
    }

    private mutating func finishScan(_ plan: BackupPlan) {
        if scan.start == nil && sent.allSatisfy({ $0.scan == nil }) { scan.finish(plan) }
    }

    // MARK: Building messages

    /// Appends the next message, or returns false if there is nothing to send now.
    ///
    /// `header` lacks the backup's ID and the message's place in the stream.
    mutating func compose(
        _ header: HandOffHeader, _ store: inout Store, _ fills: inout FillLeases, mayScan: Bool,
        at now: Instant, into writer: inout ByteWriter
    ) -> Bool {
        // After a restart, the scan waits for the store, or it would miss the items not yet loaded.
        let scans = mayScan && canScan && !store.isReopening
        guard scans || hasUnsentChanges, maySend(at: now), let plan, let id else { return false }
        var header = header
        var elements = BackupWriter(plan, at: now)
        header.id = id
        header.attempt = attempt
        header.number = number + 1
        let start = writer.count
        let from = scans && !hasUnsentChanges ? scan.start : nil
        let sentBefore = changes.sent
        header.encode(into: &writer)
        while let entry = changes.next, writer.count - start < Self.messageBytes {
            awaitsFlash = store.awaitsValue(ofFirst: changes.unsentKeys, mayWait: false, at: now)
            if awaitsFlash { break }
            elements.append(stateOf: entry.key, for: .change, &store, &fills, to: &writer)
            changes.advance()
        }
        if from != nil {
            awaitsFlash = store.awaitsValue(ofFirst: scan.largeKeys, mayWait: true, at: now)
        }
        if awaitsFlash && changes.sent == sentBefore {
            writer.truncate(to: start)
            return false
        }
        let cause: BackupWriter.Cause = from?.isRefresh == true ? .refresh : .scan
        if from != nil, let key = scan.takeLarge() {
            elements.append(stateOf: key, for: cause, &store, &fills, to: &writer)
        } else if from != nil {
            for (item, hash, bound) in scan.step(&store, plan, room: Self.messageBytes, at: now) {
                elements.append(item, hash, bound: bound, for: cause, &fills, to: &writer)
            }
        }
        // The last message of a scan is sent even if it is empty, to show that the node answers.
        guard from == nil || elements.count > 0 || scan.start == nil else {
            writer.truncate(to: start)
            return false
        }
        assert(next == nil, "a message is sent before the newest plan is settled")
        assert(
            from == nil || changes.sent == sentBefore && !hasUnsentChanges,
            "the scan overtakes a change")
        number += 1
        itemCount += UInt64(elements.count)
        sentBytes += writer.count - start
        sent.append(
            Sent(number: number, bytes: writer.count - start, changes: changes.sent, scan: from))
        return true
    }
}

/// Writes the elements of one backup message.
private struct BackupWriter {
    /// The reason for which an item is sent.
    enum Cause { case change, scan, refresh }

    private let plan: BackupPlan
    private let now: Instant
    private var elements = HandOffWriter()

    init(_ plan: BackupPlan, at now: Instant) {
        self.plan = plan
        self.now = now
    }

    var count: Int { elements.count }

    /// Appends the current state of a key, unless the plan no longer covers it.
    mutating func append(
        stateOf key: [UInt8], for cause: Cause, _ store: inout Store, _ fills: inout FillLeases,
        to writer: inout ByteWriter
    ) {
        let hash = KeyHash(of: key.span.bytes)
        guard let bound = plan.bound(ofOwn: key.span.bytes, hash) else { return }
        let lowest = plan.table.minVersion(of: key.span.bytes, hash)
        guard let item = store.find(key.span.bytes, hash: hash, at: now, notBefore: lowest) else {
            return elements.append(removed: key, to: &writer)
        }
        append(item, hash, bound: bound, for: cause, &fills, to: &writer)
        guard item.isLoaded else { return }
        store.unload(key.span.bytes, hash: hash, keepsCount: cause == .change, at: now)
    }

    mutating func append(
        _ item: Item, _ hash: KeyHash, bound: Version, for cause: Cause, _ fills: inout FillLeases,
        to writer: inout ByteWriter
    ) {
        var attributes = item.attributes
        let lease =
            attributes.state.contains(.won)
            ? fills.handOff(hash, token: attributes.cas, at: now) : nil
        if attributes.version < bound {
            attributes.restamp(to: attributes.version.restamped(in: bound.epoch), keepsCAS: true)
        }
        assert(
            attributes.version >= bound && attributes.cas == item.attributes.cas,
            "a backup would be invalid or change its CAS")
        elements.append(
            item, attributes, lease: lease, isInUse: cause != .scan, at: now, to: &writer)
    }
}
