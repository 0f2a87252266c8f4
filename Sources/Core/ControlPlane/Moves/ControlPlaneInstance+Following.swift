// Following the clients: when a cluster may start to, and when a crossing takes its next step.

internal import Placement
import Primitives
import SWIM

extension ControlPlaneInstance {
    /// Returns true if the cluster may adopt a function.
    func mayFollow(_ topology: Topology) -> Bool {
        topology.followMode == .on && settings.movesItems
    }

    /// Records that this node has restamped its items, and tells the leader at once.
    mutating func itemsRestamped(_ epoch: UInt64, at now: Instant, _ effects: inout [Effect]) {
        guard epoch > handOffs.restampedEpoch else { return }
        (handOffs.restampedEpoch, askAt) = (epoch, now)
        askForLeaseIfDue(at: now, &effects)
    }

    /// Returns the command that plans, begins or ends a crossing, if one is due.
    mutating func crossingStep(_ topology: Topology, at now: Instant) -> Command? {
        guard topology.placement.followsClients, !state.operatorOverrides.isPaused, let leaderState
        else { return nil }
        if let command = CrossingPlan.departure(from: topology) { return command }
        // Merged records would make all arcs wait for one that is unsettled, and a lost member
        // could no longer return with its items.
        guard topology.crossing != nil, settled.epoch >= topology.epoch, now >= handOffs.returnEnd,
            handOffs.rebalancing(topology, state.operatorOverrides).isDone
        else { return nil }
        return CrossingPlan.step(topology, leaderState)
    }
}
