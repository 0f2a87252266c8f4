// A server whose disk is full stops voting and acknowledging entries, but keeps serving.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// Stops voting after a disk failure, because any entry that this server acknowledged could be
    /// lost.
    ///
    /// The server does not answer as a voter until the leader has demoted it to a learner.
    mutating func giveUpVote(at now: Instant, _ effects: inout [Effect]) {
        guard hasDisk else { return }
        hasDisk = false
        trust.gaveUpVoteAt = now
        writesInFlight = 0
        disk.isVotePending = false
        trust.writesUntilTrust = nil
        effects.append(.happened(.voteGivenUp))
        askAt = now
        if decidesNothing { dropUnwritten() }
        drain(at: now, &effects)
    }

    /// True if this server is the only voter and has lost its disk, so it must commit nothing.
    ///
    /// A lock grant or routing table that is not on disk could be decided differently after a
    /// restart. The server still grants leases based on the committed state. No other server may
    /// take over, because this one would also lead after a restart: its disk lists it as the only
    /// voter.
    ///
    /// There are two exceptions. A server that starts with a full disk still adds itself to the
    /// routing table if no other node is serving. A server that is barred from voting
    /// (`isVoteVoid`) must apply the whole log, even the part in which it was the only voter.
    var decidesNothing: Bool {
        guard trust.gaveUpVoteAt != nil, !identity.isVoteVoid, raft.configuration.voters == [id],
            let topology = state.topology
        else { return false }
        return topology.members.contains { member in
            member.id == id
                ? member.bootID == identity.bootID
                : member.weight > 0 && swim.member(member.id)?.status.isLive == true
        }
    }

    /// Drops the entries that did not reach the disk, which is safe because no one has been told
    /// about them.
    private mutating func dropUnwritten() {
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
        trust.gaveUpVoteAt != nil && raft.configuration.voters.contains(id)
            && raft.configuration != trust.outdatedConfiguration
    }

    /// Records the leader's confirmation that this server is no longer a voter; `clock` is the time
    /// at which this server asked.
    ///
    /// This server's own log may not show the demotion yet, and a new leader would never send that
    /// entry to a server that does not respond.
    mutating func confirmDemotion(asOf clock: Int64) {
        guard let gaveUpVoteAt = trust.gaveUpVoteAt, clock >= gaveUpVoteAt.nanoseconds else {
            return
        }
        trust.outdatedConfiguration = raft.configuration
    }
}
