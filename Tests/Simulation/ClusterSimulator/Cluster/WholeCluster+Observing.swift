// The observer's view of a loop: every executed command and every router event.

import Coherence
import ControlPlane
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing
import Storage

/// A command as it was executed, with the values under its key before and after.
struct ClusterExecution {
    /// The values under a key before a command.
    struct Snapshot {
        private let key: [UInt8]
        private let clocks: ClockReading
        /// The valid value.
        let before: StoredValue?
        /// The stored value, even if its version is below the key's bound.
        private let beneath: StoredValue?
        let expiry: Expiry?
        let conditions: MissLedger.Conditions

        init(_ key: [UInt8], in shard: inout ShardInstance, at now: Moment) {
            (self.key, clocks) = (key, now.clocks)
            before = shard.peek(key, at: now)
            beneath = shard.peek(key, at: Moment(now.clocks, notBefore: .lowest))
            expiry = shard.expiry(of: key, at: now.instant)
            conditions = MissLedger.Conditions(of: key, in: &shard, at: now)
        }

        /// Returns true if the item now expires earlier than it did.
        func isShortened(in shard: inout ShardInstance) -> Bool {
            guard before != nil, let expiry else { return false }
            return shard.expiry(of: key, at: clocks.instant).map { $0 < expiry } ?? false
        }

        /// Returns what became of a stored value that the command did not see, if there was one.
        func hiddenItem(in shard: inout ShardInstance) -> HiddenItem? {
            guard before == nil, beneath != nil else { return nil }
            return shard.peek(key, at: Moment(clocks, notBefore: .lowest)) == nil
                ? .removed : .stored
        }

        /// Returns the value that the command has left.
        func after(in shard: inout ShardInstance) -> StoredValue? {
            // A shard in an old epoch may mint a version below the new table's bound, losing the
            // write.
            let left = shard.peek(key, at: Moment(clocks, notBefore: .lowest))
            return left == beneath ? before : left
        }
    }

    /// The state, after a command, of a key whose item the command did not see.
    enum HiddenItem { case removed, stored }

    /// The ticket and the caller of a command that has waited for copies or for a fill.
    let ticket: UInt64
    let caller: Caller
    /// The command's outcome, or nil if the router does not report it.
    let outcome: CommandResult.Outcome?
    let conditions: MissLedger.Conditions
    let reply: [UInt8]
    let before, after: StoredValue?
    /// True if the command made the key's item expire earlier.
    let isShortened: Bool
    let hiddenItem: HiddenItem?
    /// The item's expiry before the command.
    let expiry: Expiry?
    /// The shard's backup when the command ran, which may be before the end of its turn.
    let backupID: UInt64?

    init(
        of command: QueuedCommand? = nil, _ outcome: CommandResult.Outcome?, since start: Snapshot,
        in shard: inout ShardInstance, reply: [UInt8]
    ) {
        (ticket, caller) = (command?.ticket ?? 0, command?.caller ?? .nobody)
        (self.outcome, conditions) = (outcome, start.conditions)
        (self.reply, backupID) = (reply, shard.backups.source.id)
        (before, after) = (start.before, start.after(in: &shard))
        (isShortened, expiry) = (start.isShortened(in: &shard), start.expiry)
        hiddenItem = start.hiddenItem(in: &shard)
    }
}

extension ShardInstance {
    /// Returns the expiry of the item stored under a key.
    fileprivate mutating func expiry(of key: [UInt8], at now: Instant) -> Expiry? {
        let word = key.span.bytes
        return store.find(word, hash: KeyHash(of: word), at: now, notBefore: .lowest)
            .map { store.attributes(of: $0).expiry }
    }
}

/// The observer's record of a command that waits for its key's copies to be invalidated.
struct ClusterDeferred {
    let operation: ClusterOperation
    /// The loop that deferred the command.
    let loop: Int
    /// The frame that carried the command, if it came from another node.
    let frame: ClusterFrame?
    /// The time waited so far, excluding pauses of the node, and the time it was last updated.
    var waited: Int64 = 0
    var counted: Instant
    /// True once the command has run or been refused, even if its loop does not know yet.
    var isOver = false
}

extension WholeCluster {
    // MARK: Commands

    /// Checks the command that a loop has just executed without deferring it.
    mutating func judge(
        _ execution: ClusterExecution, of operation: ClusterOperation, from end: ClusterEnd,
        _ frame: ClusterFrame?, _ loop: ClusterLoop
    ) throws(Finding) {
        if case .client(let connection) = end, let token = ClusterReply.fillToken(execution.reply) {
            connection.tokens.append((operation.key, token))
        }
        try judge(execution, of: operation, frame, loop)
    }

    private mutating func judge(
        _ execution: ClusterExecution, of operation: ClusterOperation, _ frame: ClusterFrame?,
        _ loop: ClusterLoop
    ) throws(Finding) {
        let (node, before, after) = (nodes[loop.address.machine], execution.before, execution.after)
        guard let process = node.process else { return }
        world.note(
            "\(node.name).\(loop.number) executes \(operation.brief): "
                + "\(String(describing: before)) -> \(String(describing: after))")
        try judgeSoftness(ofExecuting: operation, execution)
        try judgeTime(operation, before, after, loop)
        try judgeFill(execution, of: operation, frame, loop)
        try judgeReturn(executing: operation, loop)
        countKept(operation.key, before, after, process)
        try judgeFence(operation, before, after, execution.reply, on: node, process)
        try ledger.executed(operation, before, after, at: world.now)
        // Another loop or address could still find a hidden item. An owed delete may spare it.
        if operation.deletes, !operation.isOwed, execution.hiddenItem == .stored {
            throw Finding("a delete removes an item that it does not see", operation.brief)
        }
        // A delete also removes a received item that the table hides, unseen by the ledger. So does
        // any command that may change an item, if its address hides that item.
        let removesHidden =
            execution.hiddenItem == .removed && !operation.isPlainRead && pool.discardingEpoch > 0
        if operation.deletes || operation.isOwed || removesHidden, before == nil {
            process.arrival?.received[operation.key] = nil
        }
        noteBackup(of: operation, execution, loop)
        // Changes made by a turn that paused past its lease are neither acknowledged nor served.
        if after != before || execution.isShortened, process.lease.end > clock(of: node.index) {
            try judgeChange(of: operation.key, on: node.index)
            if after != nil && operation.sent.command.verb.hasDataBlock {
                try judgeAbandonment(ofStoring: operation, frame)
            }
        }
    }

    /// Checks a read that was answered from a copy.
    mutating func judgeCopy(
        _ seen: StoredValue?, readBy operation: ClusterOperation, _ end: ClusterEnd,
        _ loop: ClusterLoop
    ) throws(Finding) {
        world.coverage.add(.copyReads)
        operation.mayReadRecalledCopy = pool.discardingEpoch > 0 && areCopiesBeingRecalled
        if case .peer = end { world.coverage.add(.holderReads) }
        world.note("m\(loop.address.machine).\(loop.number) reads a copy: \(operation.brief)")
        try judgeTime(operation, seen, seen, loop)
        try ledger.executed(operation, seen, seen, at: world.now)
    }

    /// Records a command if it was deferred for invalidation.
    mutating func note(
        _ deferral: Execution, of operation: ClusterOperation, _ end: ClusterEnd,
        _ frame: ClusterFrame?, _ loop: ClusterLoop
    ) {
        if case .held = deferral, case .client(let connection) = end {
            world.coverage.add(.repliesHeld)
            connection.noteGathered(loop, before: 1)
            connection.note([operation], loop)
        }
        guard case .deferred(let ticket) = deferral else { return }
        if case .client(let connection) = end {
            // The router has already forwarded the earlier keys of this line.
            connection.noteGathered(loop, before: 1)
            connection.note([operation], loop)
        }
        process(loop.address)?.deferred[ticket] = ClusterDeferred(
            operation: operation, loop: loop.number, frame: frame, counted: loop.clock)
    }

    /// Checks that a locally granted fill lease ends when its connection closes.
    func judgeFills(ofClosed connection: ClusterConnection, _ loop: ClusterLoop) throws(Finding) {
        for (key, token) in connection.tokens {
            let shard = loop.shard(of: hashes[key])
            var leases = shard.shard.fills
            guard shard.version(of: keys[key], at: loop.clock)?.value == token,
                // A lease that moved away with its arc and came back ends only by timeout.
                case .serve? = verdict(loop, key), shard.epoch == token >> Version.counterBits,
                leases.listen(hashes[key], loop: 0, at: loop.clock)
            else { continue }
            throw Finding(
                "a right to fill ends with its connection",
                "client \(connection.client) is gone, and still has token \(token) of key-\(key)")
        }
    }

    // MARK: Router events

    /// Checks the deferred commands that a router has run, and delivers its events.
    mutating func takeNews(of loop: ClusterLoop) throws(Finding) {
        let (host, index) = (loop.host, loop.address.machine)
        guard !(host.executions.isEmpty && host.lessors.isEmpty && host.news.isEmpty),
            let process = process(loop.address)
        else { return }
        let (executions, lessors, news) = (host.executions, host.lessors, host.news)
        (host.executions, host.lessors, host.news) = ([], [], [])
        for execution in executions { try judge(queued: execution, loop, process) }
        for owner in lessors {
            world.coverage.add(.readLeases)
            try judgeLease(from: owner, on: nodes[index])
        }
        for item in news { try take(item, loop, process) }
    }

    /// Checks a command that has waited for copies, or a local read that has waited for a fill.
    private mutating func judge(
        queued execution: ClusterExecution, _ loop: ClusterLoop, _ process: ClusterProcess
    ) throws(Finding) {
        let (ticket, caller) = (execution.ticket, execution.caller)
        // A read that is asked again has its reply slot as its ticket, unless it was forwarded.
        if caller.isRepeat, process.deferred[ticket]?.frame?.header.caller != caller,
            let read = loop.connection(of: caller)?.asked[Int(clamping: ticket)]?.first
        {
            try judgeQueued(read, loop, on: loop.address.machine)
            return try judge(execution, of: read, nil, loop)
        }
        guard let deferred = process.deferred[ticket] else {
            throw Finding("what waits is known", "nobody knows command \(ticket)")
        }
        world.coverage.add(.commandsQueued)
        process.deferred[ticket]?.isOver = true
        if let frame = deferred.frame { try judgeDeadline(frame, loop) }
        try judgeQueued(deferred.operation, loop, on: loop.address.machine)
        try judge(execution, of: deferred.operation, deferred.frame, loop)
    }

    private mutating func take(
        _ news: RouterEvent, _ loop: ClusterLoop, _ process: ClusterProcess
    ) throws(Finding) {
        switch news {
        case .mail(let mail, let other):
            if case .results(let results) = mail {
                for result in results { process.deferred[result.ticket]?.isOver = true }
            } else if case .fillOver = mail {
                world.coverage.add(.fillsEnded)
            }
            put(.mail(mail), process.loops[other].address)
        case .handOff(.reached(let moment)):
            // Items that the process has just received may be handed off again.
            if moment == .sourceBegins { process.arrival?.received = [:] }
            interrupt(loop, at: moment)
        case .handOff(.report(var report)):
            if report.status == .delivered || report.status == .undelivered {
                try judgeEnd(of: report, process, loop)
            } else if !isAtPeace, delays.chance(permille: 60) {
                // Occasionally make the source give up.
                report.status = .failed
            }
            world.schedule(
                .handOff(machine: loop.address.machine, bootID: process.bootID, report),
                after: delays.within(5_000...500_000))
        case .backup(let report):
            if report.status == .stuck { world.coverage.add(.backupsStuck) }
            world.schedule(.backup(loop.address, report), after: delays.within(5_000...500_000))
        case .itemsRestamped(let epoch):
            world.schedule(
                .itemsRestamped(loop.address, epoch: epoch), after: delays.within(5_000...500_000))
        case .guest(let news): try take(news, loop, process)
        case .flushedCopies: if !has(.copiesOutliveFlushes) { process.hasFlushedCopies = true }
        case .restartStageEnded(let stage): try noteEnd(of: stage, loop, process)
        case .admitted:
            process.items.recordOwner(process.control.identity.cluster, bootID: process.bootID)
        case .handOff, .sentHandOffBytes, .copyEnded, .copiesRecalled, .owed, .stillOwed,
            .fillWaits:
            break
        }
    }

    /// Adds the events in a loop's shard since the last call to the coverage.
    mutating func countEvents(in shard: ClusterShard) {
        let (fills, counted) = (shard.shard.fills.statistics, shard.counted)
        let counts = [
            fills.released, fills.shielded, shard.shard.rounds.loans,
            shard.shard.rounds.suspensions, shard.shard.rounds.near.unprofitableCount,
            shard.shard.rounds.near.fullCount,
        ]
        let events: [CoverageEvent] = [
            .fillsReleased, .fillsHeldBack, .copiesLent, .roundsSuspended, .copiesUnprofitable,
            .directoriesFull,
        ]
        for place in events.indices {
            world.coverage.add(events[place], counts[place] - counted[place])
        }
        shard.counted = counts
    }

    // MARK: Messages

    /// Checks a message that a loop has handled, and the loop's answer.
    mutating func judge(_ frame: ClusterFrame, answer: [UInt8], _ loop: ClusterLoop) throws(Finding)
    {
        let answer = Array(answer.dropFirst(PeerFrame.headerBytes))
        guard frame.header.kind != .backup else {
            return try judgeAcceptance(ofBackup: frame, answer: answer, loop)
        }
        if frame.link.guest != nil { try judgeLease(in: answer, loop) }
        if frame.header.kind == .coherence {
            try judgeGrant(in: answer, to: frame.node, loop)
            if case .flushSent(let sender)? = try? CoherenceMessage(protobuf: frame.payload).body {
                loop.host.memory.noteFlush(sentBy: sender)
            }
        }
        guard frame.header.kind == .handOff else { return count(frame, answer: answer, loop) }
        world.coverage.add(.handOffMessages)
        let verdict = HandOffHeader(answer.span.bytes)
        try judgeTaking(of: frame, verdict, loop)
        guard verdict?.kind == .applied,
            frame.payload.count > HandOffHeader.longByteCount, let process = process(loop.address)
        else { return }
        world.coverage.add(.elementsApplied)
        if let epoch = process.shards.map(\.epoch).min(), epoch < frame.header.epoch,
            epoch < process.arrival?.laggingEpoch ?? 0
        {
            process.arrival?.laggingEpoch = epoch
        }
        try judgeFlushes(of: frame, process)
    }

    private mutating func count(_ frame: ClusterFrame, answer: [UInt8], _ loop: ClusterLoop) {
        world.coverage.add(.copyMessages)
        func body(_ bytes: [UInt8]) -> CoherenceMessage.Body? {
            try? CoherenceMessage(protobuf: bytes).body
        }
        world.note(
            "m\(loop.address.machine).\(loop.number) hears from m\(frame.sender.machine):"
                + " \(String(describing: body(frame.payload))),"
                + " says \(String(describing: body(answer)))"
        )
        guard passesWire else { return }
        switch body(answer) {
        case .copy(let copy):
            world.coverage.add(.fetches)
            world.coverage.add(copy.item == nil ? .fetchesRefused : .copiesKept)
        case .acknowledged: world.coverage.add(.orders)
        case .lease(let lease) where lease.grant.nanoseconds <= ReadSessions.renewalInterval:
            world.coverage.add(.leasesWithheld)
        default: break
        }
        if case .release = body(frame.payload) { world.coverage.add(.copiesReleased) }
    }
}
