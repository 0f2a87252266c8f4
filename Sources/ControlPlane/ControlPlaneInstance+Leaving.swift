// A good-bye in four steps: others get this node's items; then out of the table, so that others own
// the keys; out of consensus, so that a quorum does not count on this node; out of membership, so
// that nobody suspects it.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// True if the node has said good-bye, and waits for the cluster to let it go.
    public var isLeaving: Bool { leaving != nil }

    mutating func leave(at now: Instant, _ effects: inout [Effect]) {
        guard leaving == nil else { return }
        leaving = Leaving(
            deadline: now.advanced(by: .milliseconds(settings.drainMilliseconds)), tryAt: now)
        continueLeaving(at: now, &effects)
    }

    mutating func continueLeaving(at now: Instant, _ effects: inout [Effect]) {
        guard let step = leaving?.step else { return }
        if decidesNothing, step != .membership { return leaveMembership(at: now, &effects) }
        switch step {
        case .items: leaveItems(at: now, &effects)
        case .table: leaveTable(at: now, &effects)
        case .consensus: leaveConsensus(at: now, &effects)
        case .membership: break
        }
    }

    /// Waits until hand-offs have taken everything from this node, as long as it may take.
    private mutating func leaveItems(at now: Instant, _ effects: inout [Effect]) {
        guard let leaving else { return }
        guard let topology = state.topology, settings.movesItems, !state.operatorOverrides.isPaused,
            now < leaving.deadline,
            // Until a hand-off is over, its last changes are on their way.
            topology.owns(id) || topology.handOffs.contains(where: { $0.source == id }),
            topology.members.contains(where: { $0.id != id && $0.weight > 0 })
        else {
            self.leaving = Leaving(
                step: .table,
                deadline: now.advanced(by: .milliseconds(settings.leaveMilliseconds)), tryAt: now)
            return leaveTable(at: now, &effects)
        }
        // All go at once, as when a machine room is shut down: nobody is left to take anything, and
        // each must find the table and the voters as they were.
        let others = topology.members.filter { $0.id != id && $0.weight > 0 }
        if others.allSatisfy({ state.operatorOverrides.isDraining($0.id, life: $0.incarnation) }),
            state.operatorOverrides.isDraining(id, life: identity.life)
        {
            self.leaving?.step = .membership
            return effects.append(.left)
        }
        guard !state.operatorOverrides.isDraining(id, life: identity.life), now >= leaving.tryAt,
            !pending.contains(where: { $0.purpose == .leaving })
        else { return }
        self.leaving?.tryAt = now.advanced(by: .milliseconds(100))
        propose(.steer(.drain(.init(id, life: identity.life))), for: .leaving, at: now, &effects)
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
        guard now >= leaving.tryAt,
            !pending.contains(where: { $0.purpose == .leaving })
        else { return }
        self.leaving?.tryAt = now.advanced(by: .milliseconds(100))
        let life = topology.members[index].incarnation
        propose(.remove(id, life: life, .left), for: .leaving, at: now, &effects)
    }

    private mutating func leaveConsensus(at now: Instant, _ effects: inout [Effect]) {
        guard let leaving else { return }
        guard state.topology?.memberIndex(of: id) == nil else {
            // A leader that had not heard of it has taken this node in again.
            self.leaving?.step = .table
            return
        }
        let voters = raft.configuration.voters
        // The others must have heard that this node serves nothing any more, and the leader must be
        // somebody else.
        let isSettled = installedEpoch >= (state.topology?.epoch ?? 0)
        let isFree = !voters.contains(id) && raft.role != .leader
        guard !(isSettled && isFree), isAnotherOwnerLive, now < leaving.deadline else {
            return leaveMembership(at: now, &effects)
        }
        guard now >= leaving.tryAt else { return }
        self.leaving?.tryAt = now.advanced(by: .milliseconds(100))
        // A leader that is no voter any more steps down by itself; one of several hands over.
        if raft.role == .leader, voters.count > 1 {
            stepRaft(.transferLeadership(to: nil), at: now, &effects)
        }
    }

    /// True if another node that owns keys may be running.
    ///
    /// Without one there is nothing to wait for: the last owner cannot leave the table, and nodes
    /// that own nothing, such as near nodes, do not keep a cluster going.
    private var isAnotherOwnerLive: Bool {
        (state.topology?.members ?? []).contains {
            $0.id != id && $0.weight > 0 && swim.member($0.id)?.status.isLive != false
        }
    }

    private mutating func leaveMembership(at now: Instant, _ effects: inout [Effect]) {
        leaving?.step = .membership
        stepSWIM(.leave, at: now, &effects)
    }
}
