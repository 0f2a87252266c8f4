// Protects the cache nodes from the near members of 0.5.0 (`Placement/Earlier/NearMembers.swift`).
//
// Such a node is an ordinary member of weight 0. But near members may outnumber the others, and
// many may start or vanish at once.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// Returns true for a near member that does not vote.
    func isNearLearner(_ node: NodeID) -> Bool {
        swim.member(node)?.metadata.isNear == true && !raft.configuration.voters.contains(node)
    }

    /// Returns true if the table must not add or remove this near member yet.
    ///
    /// Only a node with the latest table gets a lease. So a removal waits until all nodes have that
    /// table, and an admission waits while an owner is late in renewing its lease.
    func isDeferred(_ member: Member, _ topology: Topology, at now: Instant) -> Bool {
        guard !member.mayOwnKeys, let leaderState else { return false }
        guard topology.memberIndex(of: member.id) == nil else {
            return leaderState.spreadEpoch(topology.epoch, at: now) != topology.epoch
        }
        let soon = now.advanced(by: .milliseconds(settings.leaseMilliseconds / 2))
        return topology.members.contains { owner in
            guard owner.mayOwnKeys, let end = leaderState.entry(owner.id)?.end else { return false }
            return now < end && end < soon
        }
    }

    /// Removes a lost process from gossip if it is a near member that the table does not list.
    ///
    /// SWIM declares no member dead while most are suspect, which would last forever after most
    /// near members have vanished. One that still runs joins again.
    mutating func forgetLostNearMember(_ node: NodeID, bootID: UInt64) {
        guard isNearLearner(node), swim.member(node)?.bootID == bootID,
            let topology = state.topology, topology.memberIndex(of: node) == nil
        else { return }
        removeFromGossip(node)
    }
}
