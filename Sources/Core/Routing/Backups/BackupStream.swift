// Sends the backup messages of one event loop's shards over its links to the backup nodes.
//
// A frame of kind `backup` has a hand-off's header and elements as its payload. Its identifier is
// the prefix flush that the backup node must know. The answer is a hand-off's, too.
import DataPlane
import Placement
package import Primitives
import Storage

/// One event loop's part in sending its node's backup.
struct BackupStream {
    /// The state of the scan's time slice in one iteration.
    private enum Slice { case notDue, due, begun }

    /// This event loop's view of one backup node.
    private struct Peer {
        let node: NodeID
        /// The number of times that the link had been opened when messages were last sent.
        var opening: Int?
        var silence: (length: Interval, checkedAt: Instant)?
        /// True if a shard waits for a confirmation.
        var isAwaited = false
        /// The open link; `isReopened` is true if it is not the one of the previous iteration.
        var link: UnsafeMutablePointer<Link>?
        var isReopened = false

        /// Returns true, once, when the node has confirmed nothing for too long.
        mutating func isOverdue(counts: Bool, at now: Instant) -> Bool {
            guard isAwaited && counts else {
                silence = nil
                return false
            }
            let waited = silence.map { $0.length + min(now - $0.checkedAt, longestStep) } ?? .zero
            let isOverdue = waited >= timeout
            silence = isOverdue ? nil : (waited, now)
            return isOverdue
        }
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
    /// The longest time until ``send(_:_:_:_:)`` must be called; nil if only an event causes work.
    private(set) var pause: Interval?
    var budget = HandOffBudget()
    private var peers: [Peer] = []

    /// Takes the nodes of a new plan.
    mutating func install(_ plan: BackupPlan) {
        peers = plan.nodes.map { node in peers.first { $0.node == node } ?? Peer(node: node) }
        isDue = true
    }

    /// Records that a backup node has confirmed a message.
    mutating func hear(_ node: NodeID) {
        for index in peers.indices where peers[index].node == node { peers[index].silence = nil }
        isDue = true
    }

    /// Sends all changes and a slice of the scan, and returns the loops whose replies may be due.
    mutating func send(
        _ plan: BackupPlan, _ host: any RouterHost, _ forwarder: inout Forwarder,
        _ effects: inout [RouterEffect]
    ) -> UInt64 {
        let now = forwarder.now
        let lease = host.lease
        for index in peers.indices {
            let link = forwarder.openLink(to: peers[index].node)
            peers[index].link = link
            peers[index].isReopened = link != nil && link?.pointee.openings != peers[index].opening
            peers[index].opening = link?.pointee.openings
            peers[index].isAwaited = false
        }
        var loops = UInt64(0)
        var isChanging = false
        var isScanning = false
        var slice: Slice = budget.isDue(at: now) ? .due : .notDue
        for number in stride(from: host.loop, to: host.count, by: host.loops) {
            host.use(number) { shard in
                if shard.backups.source.activate(settled: lease.settled) {
                    loops |= shard.backups.source.waitingLoops
                    for index in peers.indices { peers[index].silence = nil }
                }
                shard.queueMissedChanges()
                for index in peers.indices
                where send(from: &shard, to: index, &slice, host, &forwarder) {
                    isScanning = true
                }
                if shard.backups.isSweeping, hasTime(&slice, host) {
                    shard.stepBackupSweep(at: now)
                }
                isChanging = isChanging || shard.backups.source.isChanging
                isScanning = isScanning || shard.backups.isSweeping
            }
        }
        let isAwaiting = peers.contains { $0.isAwaited }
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
        for index in peers.indices
        where peers[index].isOverdue(counts: !isChanging && now < lease.end, at: now) {
            giveUp(peers[index], plan, host, &effects)
        }
        return loops
    }

    /// Asks for a table in which no reply waits for a silent node.
    private func giveUp(
        _ peer: Peer, _ plan: BackupPlan, _ host: any RouterHost, _ effects: inout [RouterEffect]
    ) {
        guard let backup = plan.outgoing else { return }
        host.notify(.backup(BackupReport(id: backup.id, .stuck, node: peer.node)))
        for handOff in plan.table.topology.handOffs
        where handOff.owner == backup.owner && handOff.target == peer.node {
            host.notify(.handOff(.report(HandOffReport(id: handOff.id, news: .failed))))
        }
        if let link = peer.link { effects.append(.hangUp(link: link.pointee.number)) }
    }

    /// Sends a shard's messages to one peer, and returns true if its scan could continue.
    private mutating func send(
        from shard: inout ShardInstance, to index: Int, _ slice: inout Slice,
        _ host: any RouterHost, _ forwarder: inout Forwarder
    ) -> Bool {
        let peer = peers[index]
        if peer.isReopened { shard.backups.source.restart(to: peer.node) }
        var work = shard.backups.source.work(for: peer.node, at: forwarder.now)
        if let link = peer.link, work.maySend, work.hasUnsentChanges || work.canScan {
            write(from: &shard, &work, to: link, &slice, host, &forwarder)
        }
        if work.awaitsConfirmation { peers[index].isAwaited = true }
        return peer.link != nil && work.canScan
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
        from shard: inout ShardInstance, _ work: inout BackupSource.Work,
        to link: UnsafeMutablePointer<Link>, _ slice: inout Slice,
        _ host: any RouterHost, _ forwarder: inout Forwarder
    ) {
        guard let open = link.pointee.state.open else { return }
        let node = link.pointee.member.id
        let output = link.pointee.output
        let frame = PeerFrame(
            .backup, identifier: shard.requiredFlush, epoch: forwarder.epoch,
            deadline: open.pointee.clockDistance.reading(at: forwarder.now))
        while work.maySend, output.unsent < Self.backlogBytes {
            let mayScan =
                work.canScan && shard.store.loading != .running
                && output.unsent < Self.scanBacklogBytes && hasTime(&slice, host)
            guard mayScan || work.hasUnsentChanges else { return }
            let start = output.bytes.count
            frame.encode(into: &output.bytes)
            let isComposed = shard.composeBackup(
                for: node, of: host.count, mayScan: mayScan, at: forwarder.now, into: &output.bytes)
            work = shard.backups.source.work(for: node, at: forwarder.now)
            guard isComposed else {
                output.bytes.truncate(to: start)
                guard mayScan, !work.awaitsFlash else { return }
                continue
            }
            let count = output.bytes.count - start - PeerFrame.headerBytes
            output.bytes.overwrite(UInt32(truncatingIfNeeded: count), at: start)
            if mayScan { budget.charge(messageBytes: count) }
            forwarder.links.activate(link)
        }
    }
}

extension ClusterRouter {
    /// Makes the simulator's few items take as long to scan as a real node's.
    package mutating func postponeBackupScans(until end: Instant) {
        backups.stream.budget.pause(until: end)
    }
}
