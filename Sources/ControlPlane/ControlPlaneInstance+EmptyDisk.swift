// A node that finds its disk empty may be new, or a voter whose disk is lost: it cannot tell. An
// earlier life of it may have voted, acknowledged entries and confirmed leaders; were it to do so
// again without knowing, a term could have two leaders, and what is committed could be lost.
//
// 1. It says nothing in consensus, until a leader says that it is none of the voters; it asks for
//    that with its request for a lease, which tells the leader not to count on it.
// 2. Then it takes the log as a learner, but neither votes nor stands for election: what it has of
//    the log may be from a time when it was a voter, even the only one.
// 3. Once its disk has all that was committed when it was told so, its log knows what it is.
//
// The identity on the disk says that it has not come to the third step, for a term that it has
// heard meanwhile makes the disk look used. The disk has the end of the void before anybody hears
// of it: a voter that others count on, and that is void again after a restart, could leave them
// without a leader for ever.

import Primitives
import Raft

extension ControlPlaneInstance {
    /// The leader answers a request of this life: this server is no voter, as of `commitIndex`.
    mutating func hasNoVote(asOf commitIndex: UInt64) {
        guard identity.isVoteVoid, catchesUpTo == nil else { return }
        catchesUpTo = commitIndex
    }

    /// Begins to end the void where the log on the disk has come far enough.
    ///
    /// Entries are applied behind their writes. Raft's commit index may be far ahead of a slow
    /// disk, and the next start would vote by the older log that it finds there.
    mutating func trustLogIfCaughtUp(at now: Instant, _ effects: inout [Effect]) {
        guard identity.isVoteVoid, writesUntilTrust == nil, let catchesUpTo,
            appliedIndex >= catchesUpTo
        else { return }
        guard hasDisk else { return identity.isVoteVoid = false }
        if writesUnderWay == 0 { writeBegan = now }
        writesUnderWay += 1
        writesUntilTrust = writesUnderWay
        effects.append(.remember(storedIdentity))
        // Writes are confirmed in their order, and an identity by itself is not.
        effects.append(.persist(RaftInstance.Persistence(hardState: raft.hardState)))
    }

    /// Counts a write that the disk has, and ends the void if that was the last one it waited for.
    mutating func noteWriteForTrust(at now: Instant) {
        guard let writes = writesUntilTrust else { return }
        writesUntilTrust = writes > 1 ? writes - 1 : nil
        guard writes == 1 else { return }
        identity.isVoteVoid = false
        // The leader may be waiting to hear that this node can vote.
        askAt = now
    }

    /// The identity as the disk is to have it.
    var storedIdentity: Identity {
        var stored = identity
        if writesUntilTrust != nil { stored.isVoteVoid = false }
        return stored
    }

    /// Returns true if a message may be sent while the vote is void.
    func isFitForVoid(_ message: RaftInstance.Message) -> Bool {
        guard catchesUpTo != nil else { return false }
        switch message.body {
        case .preVoteRequest, .preVoteResponse, .voteRequest, .voteResponse, .timeoutNow:
            return false
        default: return true
        }
    }
}
