// Backups keep the keys with certain prefixes through the loss of their owner.
//
//     owner        execute ─▶ hold the reply ─▶ the shard's loop sends the key's state
//     backup node  stores it ─▶ confirms
//     owner        the shard's loop hears that ─▶ the connection's loop releases the reply
//
// `BackupSource` has the rules of the stream, `BackupReview` those of the table, and
// `Forwarder+Backups` those of the nodes that forward commands.
import Coherence
import DataPlane
import Placement
import Primitives
import Storage

/// One event loop's part in sending and keeping backups.
struct LoopBackups {
    /// The share of a backup node's memory that it evicts before it asks for read items again.
    private static let refreshTurnover = 1.0 / 16

    /// The plan of the loop's table; nil unless the node has backups or is giving them up.
    private(set) var plan: BackupPlan?
    /// The plan's prefixes; reading them through the plan would copy its table for each command.
    private(set) var prefixes = BackupList()
    var stream = BackupStream()
    var awaited = AwaitedChanges()
    var expected = ExpectedBackups()
    /// True if the request being parsed asks this node as the backup node of its key.
    var isAskedAsBackup = false
    /// One bit for each event loop that has changes to send or replies to release.
    private var loopsToWake: UInt64 = 0
    /// The first shard's turnover when the owners were last asked for their read items.
    private var turnover = 0.0
    private var reporter = BackupReporter()
    /// The first attempt of the write in the request that begins next, with that request's header.
    var notedRepeat: (frame: PeerFrame, write: RepeatedWrite)?
    /// The first attempt of the write in the request that is being executed.
    var servedRepeat: RepeatedWrite?
    /// The number of reads that this loop has taken as a backup node.
    var readCount: UInt64 = 0
    /// True while backed-up keys wait, because the previous process's items are loading.
    private(set) var isLoading = false

    /// Returns the time by which this loop must send or release again.
    func nextDeadline(after now: Instant) -> Instant {
        if stream.isDue || awaited.isDue { return now }
        if let pause = stream.pause { return now + pause }
        return awaited.isEmpty ? .distantFuture : now + .milliseconds(20)
    }

    /// Gives all shards a new table's plan, because this loop can write to any of them.
    mutating func install(_ table: RoutingTable, bootID: UInt64, _ host: any RouterHost) {
        guard plan != nil || !table.topology.ring.backups.isEmpty else { return }
        let next = BackupPlan(table, bootID: bootID)
        host.forEach { $0.install(next) }
        if plan == nil { isLoading = Self.isLoading(host) }
        (plan, prefixes) = (next, table.topology.ring.backups)
        stream.install(next)
    }

    private static func isLoading(_ host: any RouterHost) -> Bool {
        !host.allSatisfy { $0.store.loading != .running }
    }

    /// Starts watching the changes that a held reply reveals, and has them sent.
    mutating func expect(
        _ changes: [AwaitedChange], for ticket: HeldReplyTable.Ticket, _ host: any RouterHost,
        at now: Instant
    ) {
        awaited.add(changes, for: ticket, at: now)
        for change in changes { loopsToWake |= 1 << UInt64(change.shard % host.loops) }
    }

    /// Makes this loop send and release whatever is due.
    mutating func wake() {
        // Without a plan nothing is sent, so the stream would stay due.
        stream.isDue = plan != nil
        awaited.isDue = true
    }

    /// Sends this loop's changes, and wakes the other loops that have work.
    mutating func send(
        _ host: any RouterHost, _ forwarder: inout Forwarder, _ effects: inout [RouterEffect]
    ) {
        guard let plan else { return }
        let own = UInt64(1) << UInt64(host.loop)
        if stream.isDue || stream.pause != nil || loopsToWake & own != 0 {
            loopsToWake |= stream.send(plan, host, &forwarder, &effects)
            if loopsToWake & own != 0 { awaited.isDue = true }
        }
        var others = loopsToWake & ~own
        loopsToWake = 0
        while others != 0 {
            host.notify(.mail(.backups, loop: others.trailingZeroBitCount))
            others &= others - 1
        }
    }

    // MARK: Messages

    /// Handles the backup node's answer, and returns false if it is malformed.
    mutating func handleAnswer(
        _ payload: RawSpan, from node: NodeID, _ host: any RouterHost, at now: Instant
    ) -> Bool {
        guard let answer = HandOffHeader(payload), answer.stream < host.count else { return false }
        stream.budget.hear(answer, in: payload)
        let missing = payload.withUnsafeBytes { Array($0.dropFirst(answer.count + 1)) }
        let waiting: UInt64? = host.use(answer.stream) { shard in
            guard shard.backups.source.handleReply(answer, missing: missing, from: node, at: now)
            else { return nil }
            defer { shard.backups.source.waitingLoops = 0 }
            return shard.backups.source.waitingLoops
        }
        if let waiting {
            loopsToWake |= waiting
            stream.hear(node)
            // A hand-off may be waiting for the end of the scan.
            if let plan, !plan.incompleteNodes.isEmpty, plan.table.topology.hasBackupRoles {
                reporter.report(plan, host, at: now)
            }
        }
        return true
    }

    /// Handles a message from another node, and appends the answer.
    mutating func receive(
        _ frame: PeerFrame, _ payload: RawSpan, from node: NodeID, _ host: any RouterHost,
        at now: Instant, answer output: inout ByteWriter
    ) throws(PeerFrameError) {
        guard payload.byteCount > 0 else {
            host.forEach { $0.backups.source.refresh(node) }
            loopsToWake = .max >> UInt64(64 - host.loops)
            return
        }
        guard let header = HandOffHeader(payload), header.kind == .elements || header.kind == .count
        else {
            throw .unreadable
        }
        var reader = HandOffReader(header, written: frame.deadline)
        var missing: [UInt8] = []
        var isStored =
            header.kind == .elements && payload.byteCount > header.count
            || host.use(0) { $0.acceptsBackup(header, from: node) }
        while isStored, case let place = reader.next(in: payload), place != .end {
            guard case .key(let hash) = place else { throw .unreadable }
            let element = reader
            guard header.kind == .elements else {
                let prefix = host.use(hash) {
                    $0.countBackup(element, in: payload, epoch: frame.epoch, at: now)
                }
                if let prefix { missing.append(prefix) }
                continue
            }
            isStored = host.use(hash) {
                $0.applyBackup(
                    element, in: payload, from: node, requiredFlush: frame.identifier, at: now,
                    missing: &missing)
            }
        }
        var answer = header.answer(isStored ? .applied : .notReady)
        answer.knownFlush = nil
        stream.budget.append(
            answer, as: .backup, epoch: frame.epoch, served: host.servedRequests, missing: missing,
            to: &output)
    }

    // MARK: Housekeeping

    /// Does the periodic work, and gives up the plan once no shard has a backup any more.
    mutating func tend(_ host: any RouterHost, _ forwarder: inout Forwarder) {
        guard let plan else { return }
        if isLoading { isLoading = Self.isLoading(host) }
        // Some changes have no reply that waits for them.
        stream.isDue = true
        let now = forwarder.now
        let shards = (host.count + host.loops - 1) / host.loops
        host.forEach(of: host.loop, among: host.loops) { $0.tendBackups(of: shards, at: now) }
        forwarder.repeats.expire(at: now)
        if host.loop == 0 {
            reporter.report(plan, host, at: forwarder.now)
            askForReadItems(plan, host, &forwarder)
        }
        if plan.table.topology.ring.backups.isEmpty, awaited.isEmpty,
            host.allSatisfy({ !$0.backups.source.isInUse && !$0.backups.isSweeping })
        {
            self.plan = nil
            stream = BackupStream()
            awaited = AwaitedChanges()
        }
    }

    /// Sends each owner an empty message while this node evicts.
    ///
    /// Nobody reads a backup, so it is evicted long before the item that it stands for.
    private mutating func askForReadItems(
        _ plan: BackupPlan, _ host: any RouterHost, _ forwarder: inout Forwarder
    ) {
        let current = host.use(0) { $0.store.turnover }
        guard current - turnover >= Self.refreshTurnover else { return }
        turnover = current
        for backup in plan.incoming {
            guard let link = forwarder.openLink(to: backup.owner),
                link.pointee.output.unsent < OpenLink.outputLimit
            else { continue }
            PeerFrame(.backup, epoch: forwarder.epoch).encode(into: &link.pointee.output.bytes)
            forwarder.links.activate(link)
        }
    }
}
