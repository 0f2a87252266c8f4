// A server whose disk is full stops voting and acknowledging entries, but keeps serving.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// Gives up the vote, because anything this server acknowledged could be lost.
    ///
    /// It stays silent as a voter until the leader demotes it to a learner.
    mutating func giveUpVote(at now: Instant, _ effects: inout [Effect]) {
        guard hasDisk else { return }
        hasDisk = false
        gaveUpVoteAt = now
        writesInFlight = 0
        writesUntilTrust = nil
        effects.append(.happened(.voteGivenUp))
        askAt = now
        if decidesNothing { forgetUnwritten() }
        drain(at: now, &effects)
    }

    /// True if this server is the only voter and has lost its disk, so it must commit nothing.
    ///
    /// A lock or table that was not on disk could be decided differently after a restart. The
    /// server still grants leases based on the committed state. No other server can replace it,
    /// because its disk says that it is the only voter, so it would lead again.
    ///
    /// There are two exceptions. A server that starts with a full disk still adds itself to the
    /// table if no other node serves. And a server with a void vote must apply the whole log, even
    /// the part in which it was the only voter.
    var decidesNothing: Bool {
        guard gaveUpVoteAt != nil, !identity.isVoteVoid, raft.configuration.voters == [id],
            let topology = state.topology
        else { return false }
        return topology.members.contains { member in
            member.id == id
                ? member.bootID == identity.bootID
                : member.weight > 0 && swim.member(member.id)?.status.isLive == true
        }
    }

    /// Drops the entries that did not reach the disk; no one has been told about them.
    private mutating func forgetUnwritten() {
        leaderState?.pendingRemovals = []
        let persistedIndex = persistedIndex
        queue = queue.map { effect in
            guard case .apply(var entries) = effect else { return effect }
            entries.removeAll { $0.index > persistedIndex && $0.payload != .noOperation }
            return .apply(entries)
        }
    }

    /// True if this server is counted as a voter and has lost its disk.
    var isMute: Bool {
        gaveUpVoteAt != nil && raft.configuration.voters.contains(id)
            && raft.configuration != outdatedConfiguration
    }

    /// Records that the leader, answering a request sent at `clock`, said this server is not a
    /// voter.
    ///
    /// This server's own log may not show the demotion yet, and a new leader would never send that
    /// entry to a server that stays silent.
    mutating func confirmDemotion(asOf clock: Int64) {
        guard let gaveUpVoteAt, clock >= gaveUpVoteAt.nanoseconds else { return }
        outdatedConfiguration = raft.configuration
    }
}
