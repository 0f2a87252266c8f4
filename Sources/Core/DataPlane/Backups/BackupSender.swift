// One shard's messages to one backup node: a hand-off that never ends.
//
// 1. Changed keys are sent first. Each element has its key's state at the time of sending, and the
//    receipts of the key's writes that the node has not confirmed.
// 2. An item from before the backup's ID is sent with a version of that epoch, and keeps its CAS.
// 3. A message that is refused or lost starts a new attempt, which resends what is unconfirmed.
// 4. If the first count after a restart of either node finds items missing, all are sent once more.
//    The backup node may have lost its flash file, or have more memory now.
import Placement
import Primitives
import Storage

/// The state of one shard's stream to one node, under one backup ID.
struct BackupSender {
    private static let messageBytes = 48 << 10
    /// The unconfirmed bytes at which the scan waits.
    private static let scanWindowBytes = 256 << 10
    /// The unconfirmed items at which a scan waits, and at which a count does, which is not urgent.
    ///
    /// The backup node handles all that has arrived in one turn, while its clients wait. Each
    /// millisecond of a round trip allows as many again, because those are still on their way.
    private static let scanWindowItems = (sent: 512, counted: 48)
    /// The unconfirmed bytes at which changes wait too.
    private static let windowBytes = 4 << 20
    /// The pause after a refusal, in which the backup node catches up with a table or a flush.
    private static let pause = Interval.milliseconds(3)
    /// The time to live below which an item is not asked for, as its backup expires a little
    /// sooner.
    private static let expiringNanoseconds: Int64 = 2_000_000_000

    /// An unconfirmed message.
    private struct Sent {
        let number: UInt64
        let time: Instant
        var bytes = 0
        /// The number of items that the scan has added.
        var scanned = 0
        /// The position up to which the message completes the changes.
        var changes = 0
        /// The position from which the message has continued the scan, if it has.
        let scan: BackupScan.Position?
        /// The prefix of each item that the message counts.
        var counted: [UInt8] = []
    }

    let node: NodeID
    var scan = BackupScan()
    var tally = BackupTally()
    /// The positions of the first change that is not confirmed, and of the first that is not sent.
    private(set) var confirmed, unsent: Int
    private var sent: [Sent] = []
    private var (sentBytes, scannedItems) = (0, 0)
    /// The shortest time in which a message was confirmed.
    private var roundTrip: Interval?
    private var attempt: UInt32 = 1
    private var number: UInt64 = 0
    private var pausedUntil = Instant.distantPast
    /// True if the last message has ended at a value that is being read from flash.
    private(set) var awaitsFlash = false
    /// True from a restart until rule 4 has been carried out.
    private(set) var mayRepair: Bool

    /// Creates a stream that begins with the change at `position`.
    init(to node: NodeID, from position: Int, copies: Bool, mayRepair: Bool) {
        self.node = node
        self.mayRepair = mayRepair
        confirmed = position
        unsent = position
        if copies { scan.begin(.copy) }
    }

    /// True if the scan has more to send at once.
    var canScan: Bool {
        guard let start = scan.start else { return false }
        let window =
            start.purpose == .count ? Self.scanWindowItems.counted : Self.scanWindowItems.sent
        let milliseconds = Int((roundTrip?.nanoseconds ?? 0) / 1_000_000)
        return sentBytes < Self.scanWindowBytes && scannedItems < window * (1 + milliseconds)
    }
    /// True if a message is unconfirmed, or the scan has one to send.
    var isBusy: Bool { !sent.isEmpty || scan.start != nil && !awaitsFlash }

    /// Returns true unless the stream waits for confirmations or after a refusal.
    func maySend(at now: Instant) -> Bool { now >= pausedUntil && sentBytes < Self.windowBytes }

    /// Starts a new attempt, which sends everything unconfirmed again.
    mutating func restart() {
        if let start = sent.lazy.compactMap(\.scan).first { scan.rewind(to: start) }
        unsent = confirmed
        sent = []
        (sentBytes, scannedItems) = (0, 0)
        attempt += 1
        awaitsFlash = false
    }

    /// Handles the backup node's answer, and returns true if it confirms a message.
    mutating func handleReply(_ answer: HandOffHeader, missing: [UInt8], at now: Instant) -> Bool {
        guard answer.attempt == attempt else { return false }
        guard answer.kind == .applied, sent.first?.number == answer.number else {
            restart()
            pausedUntil = now + Self.pause
            return false
        }
        let first = sent.removeFirst()
        sentBytes -= first.bytes
        scannedItems -= first.scanned
        roundTrip = min(roundTrip ?? now - first.time, now - first.time)
        assert(first.changes <= unsent, "a change is confirmed before it was sent")
        assert(sentBytes >= 0 && sent.isEmpty == (sentBytes == 0), "the window is miscounted")
        confirmed = first.changes
        if first.scan?.purpose == .count {
            tally.add(items: first.counted, missing: missing)
        } else if !missing.isEmpty {
            tally.add(refused: missing)
        }
        if first.scan != nil, scan.start == nil, sent.allSatisfy({ $0.scan == nil }) {
            finishScan(at: now)
        }
        return true
    }

    private mutating func finishScan(at now: Instant) {
        if scan.purpose == .count { tally.finish(at: now) }
        if scan.purpose == .repair {
            mayRepair = false
            tally.expire()
        }
        scan.finish()
        if mayRepair, let counts = tally.result {
            mayRepair = counts.contains { $0.missing > 0 }
            if mayRepair { scan.begin(.repair) }
        }
        // Refreshes must not keep a count waiting forever.
        if !tally.isDue(at: now) { scan.resumeRefresh() }
    }

    // MARK: Building messages

    /// Appends the next message, and returns the number of its items; nil if there is none now.
    ///
    /// `header` lacks the message's place in the stream.
    mutating func compose(
        _ header: HandOffHeader, _ plan: BackupPlan, _ changes: borrowing UnconfirmedChanges,
        _ store: inout Store, _ fills: inout FillLeases, mayScan: Bool, at now: Instant,
        into writer: inout ByteWriter
    ) -> Int? {
        let hasChanges = unsent < changes.end
        // After a restart, the scan waits for the store, or it would miss the items not yet loaded.
        guard hasChanges || mayScan && canScan && store.loading != .running else { return nil }
        var message = Sent(number: number + 1, time: now, scan: hasChanges ? nil : scan.start)
        var header = header
        if message.scan?.purpose == .count { header.kind = .count }
        header.attempt = attempt
        header.number = message.number
        var elements = BackupWriter(plan, id: header.id, to: node, at: now)
        let start = writer.count
        let sentBefore = unsent
        header.encode(into: &writer)
        while unsent < changes.end, writer.count - start < Self.messageBytes {
            awaitsFlash = store.awaitsValue(
                ofFirst: changes.keys(from: unsent), mayWait: false, at: now)
            if awaitsFlash { break }
            let entry = changes[unsent]
            defer { unsent += 1 }
            // The message already has this key's latest state, with all its receipts.
            if changes.repeatsKey(at: unsent, since: sentBefore) { continue }
            elements.receipts = changes.receipts(of: entry.hash, from: confirmed)
            elements.append(stateOf: entry.key, for: .change, &store, &fills, to: &writer)
        }
        if header.kind == .count {
            message.counted = count(plan, &store, at: now, &elements, &writer)
        } else if !hasChanges {
            continueScan(plan, changes, &store, &fills, at: now, &elements, &writer)
        }
        // The last message of a scan is sent even if it is empty, to show that the node answers.
        let hasScanned = elements.count > 0 || !message.counted.isEmpty || scan.start == nil
        guard hasChanges ? unsent > sentBefore : hasScanned else {
            writer.truncate(to: start)
            return nil
        }
        number += 1
        message.bytes = writer.count - start
        message.changes = unsent
        message.scanned = hasChanges ? 0 : elements.count
        sentBytes += message.bytes
        scannedItems += message.scanned
        sent.append(message)
        return header.kind == .count ? 0 : elements.count
    }

    private mutating func continueScan(
        _ plan: BackupPlan, _ changes: borrowing UnconfirmedChanges, _ store: inout Store,
        _ fills: inout FillLeases, at now: Instant, _ elements: inout BackupWriter,
        _ writer: inout ByteWriter
    ) {
        awaitsFlash = store.awaitsValue(ofFirst: scan.largeKeys, mayWait: true, at: now)
        guard !awaitsFlash else { return }
        let cause: BackupWriter.Cause = scan.purpose == .refresh ? .refresh : .scan
        if let key = scan.takeLarge() {
            elements.receipts = changes.receipts(of: KeyHash(of: key.span.bytes), from: confirmed)
            return elements.append(stateOf: key, for: cause, &store, &fills, to: &writer)
        }
        for (item, hash) in scan.step(&store, plan, for: node, room: Self.messageBytes, at: now) {
            elements.receipts = changes.receipts(of: hash, from: confirmed)
            elements.append(item, hash, for: cause, &fills, to: &writer)
        }
    }

    /// Appends the next keys of a count, and returns their prefixes.
    private mutating func count(
        _ plan: BackupPlan, _ store: inout Store, at now: Instant, _ elements: inout BackupWriter,
        _ writer: inout ByteWriter
    ) -> [UInt8] {
        let list = plan.table.topology.ring.backups
        let found = scan.step(&store, plan, for: node, room: Self.messageBytes / 2, at: now)
        return found.compactMap { item, _ in
            let key = item.keyBytes
            if item.attributes.expiry.nanosecondsLeft(at: now) ?? .max > Self.expiringNanoseconds {
                elements.append(counted: key.bytes, to: &writer)
            }
            return list.index(of: key.bytes).map { UInt8($0) }
        }
    }
}
