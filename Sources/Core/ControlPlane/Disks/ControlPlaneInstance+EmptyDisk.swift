// A node with an empty disk cannot tell whether it is new or a voter that lost its disk. A previous
// process may have voted, acknowledged entries and confirmed leaders. Doing so again without that
// memory could give a term two leaders, or lose committed entries. So its vote is void:
//
// 1. It sends no Raft messages until a leader confirms that it is not a voter. It asks through its
//    lease request, which also tells the leader not to count on it.
// 2. It then receives the log as a learner, but neither votes nor campaigns: the part of the log
//    that it has may date from when it was a voter, or even the only one.
// 3. Once its disk has everything that was committed at the time of that confirmation, its log
//    shows its true role.
//
// The identity file records that the vote is void, because the disk no longer looks empty once a
// term is stored. The flag is cleared on disk before any other node is told. Otherwise a restart
// could void a vote that others count on, and leave them without a leader forever.

import Primitives
import Raft

extension ControlPlaneInstance {
    /// Records the leader's confirmation that this process is not a voter as of `commitIndex`.
    mutating func hasNoVote(asOf commitIndex: UInt64) {
        guard identity.isVoteVoid, trust.catchesUpTo == nil else { return }
        trust.catchesUpTo = commitIndex
    }

    /// Starts restoring this node's right to vote once the log on disk has caught up.
    ///
    /// This checks the applied index, because entries are applied only after they are on disk. The
    /// commit index may be far ahead of a slow disk, and after a restart the node would then vote
    /// with an incomplete log.
    mutating func trustLogIfCaughtUp(at now: Instant, _ effects: inout [Effect]) {
        guard identity.isVoteVoid, trust.writesUntilTrust == nil,
            let catchesUpTo = trust.catchesUpTo,
            appliedIndex >= catchesUpTo
        else { return }
        guard hasDisk else { return identity.isVoteVoid = false }
        if writesInFlight == 0 { disk.writeBegan = now }
        writesInFlight += 1
        trust.writesUntilTrust = writesInFlight
        effects.append(.remember(storedIdentity))
        // The caller does not report when an identity write finishes, so follow it with a Raft
        // write, whose completion is reported.
        effects.append(.persist(RaftInstance.Persistence(hardState: raft.hardState)))
    }

    /// Counts a completed disk write, and restores the right to vote once all required writes have
    /// finished.
    mutating func noteWriteForTrust(at now: Instant) {
        guard let writes = trust.writesUntilTrust else { return }
        trust.writesUntilTrust = writes > 1 ? writes - 1 : nil
        guard writes == 1 else { return }
        identity.isVoteVoid = false
        // The leader may be waiting to hear that this node can vote.
        askAt = now
    }

    /// The identity to store on disk.
    var storedIdentity: Identity {
        var stored = identity
        if trust.writesUntilTrust != nil { stored.isVoteVoid = false }
        return stored
    }

    /// Returns true if a message may be sent while this node is barred from voting.
    func isFitForVoid(_ message: RaftInstance.Message) -> Bool {
        guard trust.catchesUpTo != nil else { return false }
        switch message.body {
        case .preVoteRequest, .preVoteResponse, .voteRequest, .voteResponse, .timeoutNow:
            return false
        default: return true
        }
    }
}
