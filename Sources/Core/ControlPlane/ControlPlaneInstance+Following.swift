// Following the clients: when a cluster may start to, and when a crossing takes its next step.

public import Placement
import Primitives
import SWIM

extension ControlPlaneInstance {
    /// Returns the reason why the cluster cannot follow a function now, or nil if it can.
    public func refusalToFollow(_ topology: Topology) -> Answer.Refusal? {
        guard topology.followMode == .on, settings.movesItems else { return .notFollowing }
        // A node of an older release stops at the first command, even before it is a member.
        guard !swim.members.contains(where: { $0.status.isLive && !canFollow($0) }) else {
            return .formerRelease
        }
        return refusal(unlessAllOf: topology, speak: settings.clientHashingVersion)
    }

    /// Returns the reason to refuse a change of the follow mode, or nil if there is none.
    func refusal(of mode: FollowMode, _ topology: Topology) -> Answer.Refusal? {
        guard mode != .off else { return nil }
        guard topology.placement.mayFollow else { return .notFollowing }
        guard mode == .on else { return nil }
        return refusal(unlessAllOf: topology, speak: settings.clientHashingVersion)
    }

    /// Returns true if a node's release cannot read the table, so that it must not be a member.
    func isTooOld(_ known: SWIMInstance.Member) -> Bool {
        !canFollow(known) && state.topology?.placement.followsClients == true
    }

    private func canFollow(_ known: SWIMInstance.Member) -> Bool {
        known.metadata.protocolVersion >= settings.clientHashingVersion
    }

    /// Records that this node has renewed its items, and tells the leader at once.
    mutating func itemsRenewed(_ epoch: UInt64, at now: Instant, _ effects: inout [Effect]) {
        guard epoch > renewedEpoch else { return }
        (renewedEpoch, askAt) = (epoch, now)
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
