// Orderly stops in a cluster of fixed machines (`--keep-vote`), whose stopped nodes come back.
//
// 1. A stopped node keeps its vote unless another member can take it, so that any majority of the
//    same machines can start the cluster again.
// 2. A node whose stop ends the majority hands nothing over, and stays in the routing table. Each
//    backed-up item is then saved by two nodes, so one node may be missing at the next start.
// 3. Nodes that stop together learn of each other by their drains, which the log puts in order.
// 4. The leader then cancels the hand-offs that have not switched, and the nodes wait until none is
//    left. A switch that was committed at the next start would give the keys to the target alone.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// Returns true unless stopped nodes give up their votes, or an operator has removed this one.
    func isExpectedBack(_ node: NodeID) -> Bool {
        settings.stop.keepsVote && !state.addresses.retired.contains(node)
            && !state.forgotten.contains(node)
            && !(node == id && isRetiring)
    }

    /// True while the entry of this node's `kiln leave` is on its way to the log.
    private var isRetiring: Bool {
        pending.contains { if case .request(.retire, _) = $0.purpose { true } else { false } }
            || tickets.contains {
                if case .proposal(.request(.retire, _)) = $0.kind { true } else { false }
            }
    }

    /// Returns true if a node would stay a voter after a stop, provided that no learner can vote.
    func mayKeepVote(_ node: NodeID) -> Bool {
        let voters = raft.configuration.voters
        return isExpectedBack(node) && voters.contains(node) && voters.count > 2
            && voters.count <= wantedVoters
    }

    /// True if this stopping node need not wait for its demotion.
    var keepsOwnVote: Bool {
        mayKeepVote(id)
            && !raft.configuration.learners.contains { isStaying($0) && !isDraining($0) }
    }

    /// True if so many nodes have stopped, or are stopping, that no majority will remain.
    var isMajorityStopping: Bool {
        guard settings.stop.keepsVote else { return false }
        let present = raft.configuration
        // While a voter is replaced, there is one too many, and the leader is about to demote it.
        let surplus = present.voters.count > wantedVoters ? 1 : 0
        return 2 * present.members.count(where: isStaying) <= present.voters.count - surplus
    }

    /// Returns true if a node's keys stay with it until the cluster starts again.
    func keepsKeysThroughStop(_ node: NodeID) -> Bool { isExpectedBack(node) && isMajorityStopping }

    /// Returns true for a node that runs, is not about to stop, and is a voter or a cache node.
    private func isStaying(_ node: NodeID) -> Bool {
        let isRunning = node == id ? leaving == nil : swim.member(node)?.status.isLive == true
        let isStopping = state.operatorOverrides.drains.contains { $0.member == node && $0.isStop }
        return isRunning && !isStopping && !hasDeparted(node) && !isNearLearner(node)
    }

    /// Ends this process without leaving the routing table, once the others know of its stop.
    mutating func stopAsMember(of topology: Topology, at now: Instant, _ effects: inout [Effect]) {
        // Without a lease, too many nodes have stopped to commit anything.
        if let leaving, now < min(leaving.deadline, lease.end), isAnotherOwnerLive {
            guard logDrain(at: now, &effects),
                // A hand-off's switch may be in the log already, though not in this table.
                topology.handOffs.isEmpty,
                // A node that has just gone may have left keys without their second copy.
                Protection(topology, state.backups, isAlive: { _ in true }).owners
                    .allSatisfy(\.keys.hasSecondCopy)
            else { return }
        }
        leaving?.step = .membership
        effects.append(.left)
    }
}
