// A server whose disk takes nothing more: it says nothing that counts, and goes on to serve.

import Placement
import Primitives
import Raft
import SWIM

extension ControlPlaneInstance {
    /// The disk takes nothing more: what this server would acknowledge could be lost.
    ///
    /// It says nothing as a voter any more, and becomes a learner as soon as the leader has seen to
    /// it.
    mutating func giveUpVote(at now: Instant, _ effects: inout [Effect]) {
        guard hasDisk else { return }
        hasDisk = false
        gaveUpVoteAt = now
        writesUnderWay = 0
        writesUntilTrust = nil
        effects.append(.happened(.voteGivenUp))
        askAt = now
        if decidesNothing { forgetUnwritten() }
        drain(at: now, &effects)
    }

    /// True if this server would decide alone, and has lost its disk: a lock or a table of which
    /// nothing is left after its restart would come back as another one.
    ///
    /// It goes on to give leases by what is decided. Nobody can take its place: its disk says that
    /// it votes alone, so it would lead again. One that begins with a full disk still takes its own
    /// place in the table where no other node serves: else nobody would.
    ///
    /// One whose vote is void only reads of a time when it decided alone, and must apply all of it.
    var decidesNothing: Bool {
        guard gaveUpVoteAt != nil, !identity.isVoteVoid, raft.configuration.voters == [id],
            let topology = state.topology
        else { return false }
        return topology.members.contains { member in
            member.id == id
                ? member.incarnation == identity.life
                : member.weight > 0 && swim.member(member.id)?.status.isLive == true
        }
    }

    /// Drops decisions that the disk did not take; nobody has been told of them.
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

    /// The leader answers a request of that moment: this server is no voter.
    ///
    /// Its own log may not say so yet, and without a word from it a new leader would never send it
    /// the entry that does.
    mutating func voteIsMissedNoMore(asOf clock: Int64) {
        guard let gaveUpVoteAt, clock >= gaveUpVoteAt.nanoseconds else { return }
        outdatedConfiguration = raft.configuration
    }
}
