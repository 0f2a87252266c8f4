// The nodes' disks, which control planes write to and recover from at their next start.

import ControlPlane
import Primitives
import Raft

extension WholeCluster {
    func openDisk(
        of node: ClusterNode
    ) throws(Finding) -> RaftInstance.PersistedState? {
        guard node.hasDisk else { return nil }
        do throws(RaftFiles.Corruption) {
            let opened = try RaftFiles.open(
                &node.machine.disk, segmentLimit: segmentLimit, care: RaftFiles.Care())
            node.files = opened.files
            node.writtenIndex = opened.state.entries.last?.index ?? opened.state.snapshot.index
            return opened.state
        } catch {
            throw Finding("sound disks are accepted", "\(node.name): \(error)")
        }
    }

    mutating func persist(
        _ persistence: RaftInstance.Persistence, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        guard !node.isDiskFull else {
            world.note("\(node.name)'s disk is full")
            world.coverage.add(.fullDisks)
            return try step(.diskFailed, on: node.index)
        }
        var number = 0
        for write in node.files.writes(persistence) { number = node.machine.disk.write(write) }
        node.writtenIndex = persistence.lastIndex(after: node.writtenIndex)
        sync(through: number, for: .log, on: node, process)
    }

    mutating func remember(
        _ identity: Identity, on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        guard node.hasDisk, !node.isDiskFull else { return }
        try judgeVote(identity, of: node)
        let number = node.machine.disk.write(.replace(ClusterNode.identityFile, identity.framed))
        sync(through: number, for: .identity, on: node, process)
    }

    mutating func probeDisk(of node: ClusterNode, _ process: ClusterProcess) {
        sync(
            through: node.machine.disk.write(.replace("probe", [])), for: .probe, on: node, process)
    }

    /// Checks that a replacement disk regains its vote only after it has every entry committed
    /// before the loss, since the process may crash after any write.
    private func judgeVote(_ identity: Identity, of node: ClusterNode) throws(Finding) {
        guard !identity.isVoteVoid, node.writtenIndex < node.committedAtLoss else { return }
        throw Finding(
            "a new disk gives no vote before it has the log",
            "\(node.name) has written \(node.writtenIndex) of \(node.committedAtLoss) entries")
    }

    private mutating func sync(
        through number: Int, for purpose: ClusterProcess.Write.Purpose, on node: ClusterNode,
        _ process: ClusterProcess
    ) {
        process.writes.append(ClusterProcess.Write(number: number, purpose: purpose))
        beginSync(on: node, process)
    }

    /// Starts a sync of all writes so far, unless one is already running.
    private mutating func beginSync(on node: ClusterNode, _ process: ClusterProcess) {
        guard process.syncBegan == nil, let last = process.writes.last else { return }
        process.syncBegan = world.now
        world.schedule(
            .synced(machine: node.index, bootID: process.bootID, write: last.number),
            after: disks.within(Machine.syncTime) * node.machine.diskFactor + node.syncDelay)
    }

    mutating func synced(
        _ index: Int, _ bootID: UInt64, _ write: Int, _ action: ClusterAction
    ) throws(Finding) {
        let node = nodes[index]
        guard let process = node.process, process.bootID == bootID,
            !postponeControl(action, for: index)
        else {
            return
        }
        guard !process.isDiskHeld else { return world.schedule(action, after: 1_000_000) }
        guard !node.machine.failsNextSync else {
            world.coverage.add(.syncErrors)
            world.note("\(node.name) sync fails")
            return stop(index, losingPower: true, forHowLong: havoc.within(0...2_000_000_000))
        }
        world.coverage.add(.syncs)
        node.machine.disk.sync(through: write)
        let duration = world.now - (process.syncBegan.take() ?? world.now)
        let done = process.writes.filter { $0.number <= write }
        process.writes.removeAll { $0.number <= write }
        for write in done {
            switch write.purpose {
            case .log: try step(.persisted, on: index)
            case .probe: try step(.diskProbed(.nanoseconds(duration)), on: index)
            case .identity: break
            }
        }
        if node.process === process { beginSync(on: node, process) }
    }
}
