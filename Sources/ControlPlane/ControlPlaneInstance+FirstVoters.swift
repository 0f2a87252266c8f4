// The step from one voter to three. With two voters the loss of either stops the cluster, so the
// only voter promotes two learners in one entry. The third node enters the table only after that
// entry. So once the table lists three nodes with disks, the cluster survives the loss of any one.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// True if this node is the only voter of a cluster that should have three or more.
    var needsTwoMoreVoters: Bool {
        raft.configuration.voters == [id]
            && settings.voters(size: raft.configuration.members.count) > 2
    }

    /// Returns the two learners to promote, if two are ready; from different zones if possible.
    func firstVoters(_ topology: Topology, at now: Instant) -> (NodeID, NodeID)? {
        guard needsTwoMoreVoters,
            let first = candidates(topology, raft.configuration, at: now).first,
            let withFirst = raft.configuration.applying(.promote(first)),
            let second = candidates(topology, withFirst, at: now).first
        else { return nil }
        return (first, second)
    }

    /// Returns true if a node stays out of the table for now, because it is about to become the
    /// third voter.
    func waitsForVote(_ known: SWIMInstance.Member, _ topology: Topology, at now: Instant) -> Bool {
        guard needsTwoMoreVoters, let leaderState, known.id != id, !known.metadata.isNear,
            topology.memberIndex(of: known.id) == nil
        else { return false }
        let hasPartner = topology.members.contains {
            $0.id != id && leaderState.entry($0.id)?.hasDisk == true
                && swim.member($0.id)?.status == .alive && !isDraining($0.id)
        }
        // The node's first lease request says whether it has a disk.
        let entry = leaderState.entry(known.id).flatMap { $0.bootID == known.bootID ? $0 : nil }
        let deadline = (entry?.bootIDSince ?? known.since).advanced(
            by: .milliseconds(settings.thirdVoterMilliseconds))
        return hasPartner && entry?.hasDisk != false && now < deadline
    }

    /// Returns true if a learner is outside the table only because it is waiting to become a voter.
    func isWaitingOutside(_ learner: NodeID, _ topology: Topology, at now: Instant) -> Bool {
        guard let known = swim.member(learner), leaderState?.entry(learner)?.bootID == known.bootID
        else { return false }
        return waitsForVote(known, topology, at: now) && mayArrive(known, at: now)
    }
}
