// Sends the backup messages of one event loop's shards over its link to the backup node.
//
// A frame of kind `backup` has a hand-off's header and elements as its payload. Its identifier is
// the prefix flush that the backup node must know. The answer is a hand-off's, too.
import DataPlane
import Placement
import Primitives
import Storage

/// One event loop's part in sending its node's backup.
struct BackupStream {
    /// The state of the scan's time slice in one iteration.
    private enum Slice { case notDue, due, begun }

    /// The link's peer, and the number of times that the link has been opened.
    private struct Opening: Equatable {
        let node: NodeID
        let count: Int
    }

    /// The time without a confirmation after which the owner asks for another backup node.
    private static let timeout = Interval.seconds(2)
    /// The most that one iteration adds to that time, so that a stall of this node does not count.
    private static let longestStep = Interval.milliseconds(50)
    /// The unsent bytes on the link at which the scan waits.
    private static let scanBacklogBytes = 128 << 10
    /// The unsent bytes at which changes wait too.
    private static let backlogBytes = 8 << 20

    /// True if the shards may have something to send or to free.
    var isDue = false
    /// The longest time until ``send(_:_:_:)`` must be called; nil if only an event can cause work.
    private(set) var pause: Interval?
    /// The opening of the link on which messages were last sent.
    private var opening: Opening?
    var budget = HandOffBudget()
    private var silence: (length: Interval, checkedAt: Instant)?

    /// Records that the backup node has confirmed a message.
    mutating func hear() {
        silence = nil
        isDue = true
    }

    /// Sends all changes and a slice of the scan, and returns the loops whose replies may be due.
    mutating func send(_ plan: BackupPlan, _ host: any RouterHost, _ forwarder: inout Forwarder)
        -> UInt64
    {
        let now = forwarder.now
        let lease = host.lease
        let link = plan.outgoing.flatMap { forwarder.openLink(to: $0.node) }
        let current = link.map { Opening(node: $0.pointee.member.id, count: $0.pointee.openings) }
        let isReopened = current != nil && current != opening
        opening = current
        var loops = UInt64(0)
        var isAwaiting = false
        var isChanging = false
        var isScanning = false
        var slice: Slice = budget.isDue(at: now) ? .due : .notDue
        for number in stride(from: host.loop, to: host.count, by: host.loops) {
            host.use(number) { shard in
                if shard.backups.source.activate(settled: lease.settled) {
                    loops |= shard.backups.source.waitingLoops
                    silence = nil
                }
                if isReopened { shard.backups.source.restart() }
                // Another loop may have given the shard a plan for a node that this link misses.
                let isCurrent = shard.backups.source.id == plan.outgoing?.id
                if let link, isCurrent { write(from: &shard, to: link, &slice, host, &forwarder) }
                if shard.backups.isSweeping, hasTime(&slice, host) {
                    shard.stepBackupSweep(at: now)
                }
                isAwaiting = isAwaiting || shard.backups.source.awaitsConfirmation
                isChanging = isChanging || shard.backups.source.isChanging
                isScanning =
                    isScanning || shard.backups.isSweeping
                    || link != nil && shard.backups.source.canScan
            }
        }
        var scanPause = Interval.milliseconds(1)
        if slice == .begun, case let end = host.now {
            let isUsedUp = !budget.hasTime(at: end)
            budget.end(at: end, served: host.servedRequests)
            if isUsedUp && budget.isDue(at: end) { scanPause = .zero }
        }
        isDue = false
        pause =
            if isScanning { scanPause } else if isAwaiting || isChanging { .milliseconds(3) } else {
                nil
            }
        if isOverdue(isAwaiting: isAwaiting && !isChanging && now < lease.end, at: now),
            let id = plan.outgoing?.id
        {
            host.notify(.backup(BackupReport(id: id, .stuck)))
            if let link { forwarder.effects.append(.hangUp(link: link.pointee.number)) }
        }
        return loops
    }

    /// Returns true while the scan's time slice lasts, and begins the slice if it is due.
    private mutating func hasTime(_ slice: inout Slice, _ host: any RouterHost) -> Bool {
        switch slice {
        case .notDue: return false
        case .begun: return budget.hasTime(at: host.now)
        case .due:
            budget.begin(at: host.now)
            slice = .begun
            return true
        }
    }

    private mutating func write(
        from shard: inout ShardInstance, to link: UnsafeMutablePointer<Link>, _ slice: inout Slice,
        _ host: any RouterHost, _ forwarder: inout Forwarder
    ) {
        guard shard.backups.source.maySend(at: forwarder.now), let open = link.pointee.state.open
        else { return }
        let output = link.pointee.output
        let frame = PeerFrame(
            .backup, identifier: shard.requiredFlush, epoch: forwarder.epoch,
            deadline: open.pointee.clockDistance.reading(at: forwarder.now))
        while output.unsent < Self.backlogBytes {
            let mayScan =
                shard.backups.source.canScan && !shard.store.isReopening
                && output.unsent < Self.scanBacklogBytes && hasTime(&slice, host)
            guard mayScan || shard.backups.source.hasUnsentChanges else { return }
            let start = output.bytes.count
            frame.encode(into: &output.bytes)
            guard
                shard.composeBackup(
                    of: host.count, mayScan: mayScan, at: forwarder.now, into: &output.bytes)
            else {
                output.bytes.truncate(to: start)
                guard mayScan, !shard.backups.source.awaitsFlash else { return }
                continue
            }
            let count = output.bytes.count - start - PeerFrame.headerBytes
            output.bytes.overwrite(UInt32(truncatingIfNeeded: count), at: start)
            if mayScan { budget.charge(messageBytes: count) }
            forwarder.links.activate(link)
        }
    }

    /// Returns true, once, when the backup node has confirmed nothing for too long.
    private mutating func isOverdue(isAwaiting: Bool, at now: Instant) -> Bool {
        guard isAwaiting else {
            silence = nil
            return false
        }
        let waited = silence.map { $0.length + min(now - $0.checkedAt, Self.longestStep) } ?? .zero
        let isOverdue = waited >= Self.timeout
        silence = isOverdue ? nil : (waited, now)
        return isOverdue
    }
}
