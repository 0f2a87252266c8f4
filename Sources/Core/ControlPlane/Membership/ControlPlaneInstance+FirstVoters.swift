// Growing from one Raft voter to three. With two voters, losing either would stop the cluster, so
// the only voter promotes two learners in a single log entry. The third node is added to the
// routing table only after that entry. So once the routing table lists three nodes with disks, the
// cluster survives the loss of any one of them.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// True if this node is the only voter of a cluster that should have three or more.
    var needsTwoMoreVoters: Bool {
        raft.configuration.voters == [id] && wantedVoters > 2
    }

    /// Returns two learners to promote together, preferably from different zones; nil if fewer than
    /// two are ready.
    func firstVoters(_ topology: Topology, at now: Instant) -> (NodeID, NodeID)? {
        guard needsTwoMoreVoters,
            let first = candidates(topology, raft.configuration, at: now).first,
            let withFirst = raft.configuration.applying(.promote(first)),
            let second = candidates(topology, withFirst, at: now).first
        else { return nil }
        return (first, second)
    }

    /// Returns true if a node should not be added to the routing table yet, because it must first
    /// become the third voter.
    func waitsForVote(_ known: SWIMInstance.Member, _ topology: Topology, at now: Instant) -> Bool {
        guard known.id != id, topology.memberIndex(of: known.id) == nil,
            needsTwoMoreVoters, let leaderState
        else { return false }
        // A suspected partner counts, because one lost datagram is enough for a suspicion.
        let hasPartner = topology.members.contains {
            $0.id != id && leaderState.entry($0.id)?.hasDisk == true
                && swim.member($0.id)?.status.isLive == true && !isDraining($0.id)
        }
        // The node's first lease request says whether it has a disk.
        let entry = leaderState.entry(known.id).flatMap { $0.bootID == known.bootID ? $0 : nil }
        let deadline = (entry?.bootIDSince ?? known.since).advanced(
            by: .milliseconds(settings.thirdVoterMilliseconds))
        return hasPartner && entry?.hasDisk != false && now < deadline
    }

    /// Returns true if a learner is missing from the routing table only because it is waiting to
    /// become a voter.
    func isWaitingOutside(_ learner: NodeID, _ topology: Topology, at now: Instant) -> Bool {
        guard let known = swim.member(learner), leaderState?.entry(learner)?.bootID == known.bootID
        else { return false }
        return waitsForVote(known, topology, at: now) && mayArrive(known, at: now)
    }
}
