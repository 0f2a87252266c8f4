// A graceful departure has four steps. The node hands off its items; leaves the routing table, so
// that others own its keys; gives up its vote, so that no quorum depends on it; and leaves SWIM, so
// that it is not suspected. ControlPlaneInstance+KeptVotes.swift has the exceptions.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// True while the node is leaving the cluster.
    public var isLeaving: Bool { leaving != nil }

    /// True if the table still lists the previous process of this leaving node.
    ///
    /// No process serves that member's keys, or can hand them off, until this one is admitted.
    var mustArriveToLeave: Bool {
        guard leaving?.step == .items, let topology = state.topology else { return false }
        return topology.members.contains { $0.id == id && $0.bootID < identity.bootID }
    }

    /// The longest wait for a drained member to get its weight back.
    private static let undrainTimeout = Duration.seconds(2)

    mutating func leave(at now: Instant, _ effects: inout [Effect]) {
        guard leaving == nil else { return }
        let time = settings.stop.drainMilliseconds
        leaving = Leaving(
            limit: now.advanced(by: .milliseconds(time.upperBound)),
            lingersUntil: now.advanced(by: .milliseconds(settings.stop.lingerMilliseconds)),
            undrainsUntil: now.advanced(by: Self.undrainTimeout),
            deadline: now.advanced(by: .milliseconds(time.lowerBound)), tryAt: now)
        continueLeaving(at: now, &effects)
    }

    mutating func continueLeaving(at now: Instant, _ effects: inout [Effect]) {
        guard let step = leaving?.step else { return }
        if decidesNothing, step != .membership { return leaveMembership(at: now, &effects) }
        if step != .membership, isExpectedBack(id), isMajorityStopping {
            guard let topology = state.topology, topology.memberIndex(of: id) != nil else {
                return leaveMembership(at: now, &effects)
            }
            return stopAsMember(of: topology, at: now, &effects)
        }
        switch step {
        case .items: leaveItems(at: now, &effects)
        case .table: leaveTable(at: now, &effects)
        case .consensus: leaveConsensus(at: now, &effects)
        case .membership: break
        }
    }

    /// Waits until this node's arcs and backups are handed off, or the drain timeout expires.
    private mutating func leaveItems(at now: Instant, _ effects: inout [Effect]) {
        // Without a lease, the table may be outdated.
        if let leaving, let topology = state.topology,
            !topology.handOffs.isEmpty || !topology.owns(id), now < lease.end
        {
            let end = now.advanced(by: .milliseconds(settings.stop.drainMilliseconds.lowerBound))
            self.leaving?.deadline = min(end, leaving.limit)
        }
        guard let leaving else { return }
        // The table is outdated until the log is replayed, which follows an election at once.
        let isReplaying = raft.leader != nil && appliedIndex < history?.end ?? 0
        if isReplaying && now < leaving.deadline { return }
        if now < leaving.undrainsUntil, let member = drainedSuccessor ?? pausedSuccessor {
            return proposeToLeave(.steer(.keep(member)), at: now, &effects)
        }
        let mayHandOff = !state.operatorOverrides.isPaused && now < leaving.deadline
        guard let topology = state.topology, settings.movesItems,
            mayHandOff || now < leaving.lingersUntil,
            // The final updates may still be in flight until this node's hand-off has ended.
            topology.owns(id) || topology.handOffs.contains(where: { $0.source == id })
                || topology.hasBackupsToPassOn(id),
            topology.members.contains(where: { $0.id != id && $0.weight > 0 })
        else {
            self.leaving = Leaving(
                step: .table,
                deadline: now.advanced(by: .milliseconds(settings.stop.leaveMilliseconds)),
                tryAt: now)
            return leaveTable(at: now, &effects)
        }
        // The whole cluster is shutting down, so no node can take the items. Leave the table and
        // the voters unchanged for the restart.
        let others = topology.members.filter { $0.id != id && $0.weight > 0 }
        if others.allSatisfy({ state.operatorOverrides.isDraining($0.id, bootID: $0.bootID) }),
            state.operatorOverrides.isDraining(id, bootID: identity.bootID)
        {
            // The items of an unfinished hand-off would count on neither node. Without a lease,
            // too many nodes have stopped to end it.
            guard topology.handOffs.isEmpty || now >= lease.end else { return }
            self.leaving?.step = .membership
            return effects.append(.left)
        }
        _ = logDrain(at: now, &effects)
    }

    /// Proposes this node's drain, or returns true if the log has it already.
    mutating func logDrain(at now: Instant, _ effects: inout [Effect]) -> Bool {
        let drain = OperatorOverrides.Drain(
            id, bootID: identity.bootID, isStop: settings.stop.keepsVote)
        guard !state.operatorOverrides.drains.contains(drain) else { return true }
        proposeToLeave(.steer(.drain(drain)), at: now, &effects)
        return false
    }

    /// A drained member that must take keys again, because no owner will remain.
    private var drainedSuccessor: NodeID? {
        let overrides = state.operatorOverrides
        // The member would get the keys without their items, which this node's files could keep.
        if overrides.isPaused && settings.stop.lingerMilliseconds > 0 { return nil }
        // Nothing can be committed once half of the voters have left.
        let voters = raft.configuration.voters
        if voters.count(where: { swim.member($0)?.status == .left }) * 2 >= voters.count {
            return nil
        }
        guard let topology = state.topology, topology.owns(id),
            otherLiveOwners.allSatisfy({ overrides.isDraining($0.id, bootID: $0.bootID) })
        else { return nil }
        let successor = topology.members.first { member in
            guard let known = swim.member(member.id), member.weight == 0 else { return false }
            // If this node is the only voter, a member that cannot take its vote could not serve.
            if raft.configuration.voters == [id], leaderState?.entry(member.id)?.hasDisk == false {
                return false
            }
            let weight = overrides.weight(of: member.id) ?? Int(known.metadata.weight)
            return weight > 0 && known.status == .alive && known.bootID == member.bootID
        }
        return successor?.id
    }

    /// An owner whose drain is held up by a pause, and must end so that it can take the only vote.
    private var pausedSuccessor: NodeID? {
        let (overrides, owners) = (state.operatorOverrides, otherLiveOwners)
        guard overrides.isPaused, raft.configuration.voters == [id],
            owners.allSatisfy({ isDraining($0.id) }),
            // A lingering node drains itself, and only `keepsVote` marks such a drain as a stop.
            settings.stop.keepsVote || settings.stop.lingerMilliseconds == 0
        else { return nil }
        let successor = owners.first { owner in
            leaderState?.entry(owner.id)?.hasDisk == true
                && !overrides.drains.contains { $0.member == owner.id && $0.isStop }
        }
        return successor?.id
    }

    /// Proposes a step of the departure, unless the last one is in flight or was just refused.
    private mutating func proposeToLeave(
        _ command: Command, at now: Instant, _ effects: inout [Effect]
    ) {
        guard let leaving, now >= leaving.tryAt,
            !pending.contains(where: { $0.purpose == .leaving })
        else { return }
        self.leaving?.tryAt = now.advanced(by: .milliseconds(100))
        propose(command, for: .leaving, at: now, &effects)
    }

    private mutating func leaveTable(at now: Instant, _ effects: inout [Effect]) {
        guard let leaving, let topology = state.topology else {
            return leaveMembership(at: now, &effects)
        }
        guard isAnotherOwnerLive, now < leaving.deadline else {
            return leaveMembership(at: now, &effects)
        }
        guard let index = topology.memberIndex(of: id) else {
            self.leaving?.step = .consensus
            return leaveConsensus(at: now, &effects)
        }
        let bootID = topology.members[index].bootID
        proposeToLeave(.remove(id, bootID: bootID, .left), at: now, &effects)
    }

    private mutating func leaveConsensus(at now: Instant, _ effects: inout [Effect]) {
        guard let leaving else { return }
        guard state.topology?.memberIndex(of: id) == nil else {
            // A leader that did not know about the departure has readmitted this node.
            self.leaving?.step = .table
            return
        }
        let voters = raft.configuration.voters
        // Wait until this node has installed a routing table that no longer lists it, and another
        // node is the leader.
        let isSettled = installedEpoch >= (state.topology?.epoch ?? 0)
        let isFree = (!voters.contains(id) || keepsOwnVote) && raft.role != .leader
        guard !(isSettled && isFree), isAnotherOwnerLive, now < leaving.deadline else {
            return leaveMembership(at: now, &effects)
        }
        guard now >= leaving.tryAt else { return }
        self.leaving?.tryAt = now.advanced(by: .milliseconds(100))
        // If there are other voters, transfer leadership to one of them. A leader that has been
        // demoted steps down by itself.
        if raft.role == .leader, voters.count > 1 {
            stepRaft(.transferLeadership(to: nil), at: now, &effects)
        }
    }

    /// True if another node that owns keys may be running.
    ///
    /// If none is, a leaving node has nothing to wait for. The last owner cannot leave the routing
    /// table, and nodes without keys cannot keep the cluster running.
    var isAnotherOwnerLive: Bool { !otherLiveOwners.isEmpty }

    private var otherLiveOwners: [Member] {
        (state.topology?.members ?? []).filter {
            $0.id != id && $0.weight > 0 && swim.member($0.id)?.status.isLive != false
        }
    }

    private mutating func leaveMembership(at now: Instant, _ effects: inout [Effect]) {
        leaving?.step = .membership
        stepSWIM(.leave, at: now, &effects)
    }
}
