// The inputs of rebalancing: the nodes' load and their weights. An operator can override a member's
// weight. The new weight is written to the routing table once that would lose no items.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// Reports this node's load to the leader.
    mutating func report(
        _ operations: UInt64, _ arcs: [HeatReport.Arc], at now: Instant, _ effects: inout [Effect]
    ) {
        guard settings.movesItems, state.topology != nil, let leader = raft.leader else { return }
        let report = HeatReport(
            bootID: identity.bootID, operations: operations,
            arcs: Array(arcs.prefix(HeatReport.arcLimit)))
        guard leader != id else { return heat.note(report, from: id, at: now) }
        send(.heatReport(report), to: leader, &effects)
    }

    /// Returns the weight to record for a member that joins or changes.
    ///
    /// Weight 0 would reassign its arcs immediately, without their items. So a draining member
    /// keeps its weight until other nodes have its arcs and its backups.
    func weight(of member: Member, _ topology: Topology) -> Int {
        // Ignore a drain if no other owner is alive.
        let isDraining =
            state.operatorOverrides.isDraining(member.id, bootID: member.bootID)
            && topology.members.contains { other in
                other.id != member.id && other.weight > 0
                    && (other.id == id || swim.member(other.id)?.status.isLive == true)
            }
        let wanted = isDraining ? 0 : state.operatorOverrides.weight(of: member.id) ?? member.weight
        guard wanted == 0, settings.movesItems, let index = topology.memberIndex(of: member.id),
            case let present = topology.members[index], present.weight > 0,
            present.bootID == member.bootID || present.bootID == member.heirOf,
            // Also keep the weight while the member is receiving arcs. Otherwise those arcs would
            // go to a member that has none of their items.
            topology.owns(present.id) || topology.hasBackupsToPassOn(present.id)
                || topology.handOffs.contains(where: { $0.target == present.id })
                // A member that stops with the majority keeps its backups for the next start.
                || isMajorityStopping
        else { return wanted }
        return present.weight
    }
}
