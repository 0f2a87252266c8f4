// The state of a leader's followers, for operators.

public import Primitives

extension RaftInstance {
    /// The leader's view of one follower's replication progress.
    public struct FollowerStatus: Equatable, Sendable {
        /// The follower's ID.
        public var id: NodeID
        /// True if the member votes.
        public var isVoter: Bool
        /// The last index up to which the member's log is known to match the leader's.
        public var match: LogIndex
        /// True if the member has lost entries that it acknowledged, for example because its disk
        /// was replaced or restored from a backup.
        ///
        /// A voter in this state has to be replaced. A learner is sent the log again.
        public var hasLostEntries: Bool
        /// The time of the member's last message.
        public var lastContact: Instant
        /// True while the member is being sent a snapshot.
        public var isInstalling: Bool
        /// The number of append messages in flight to the member.
        public var inFlightMessages: Int
    }

    /// The other members as the leader sees them, sorted by ID; empty on other servers.
    public var followers: [FollowerStatus] {
        (leadership?.peers ?? []).map { peer in
            var isInstalling = false
            if case .installing = peer.mode { isInstalling = true }
            return FollowerStatus(
                id: peer.id, isVoter: configuration.voters.contains(peer.id), match: peer.match,
                hasLostEntries: peer.lapses >= Progress.lapseLimit, lastContact: peer.lastContact,
                isInstalling: isInstalling,
                inFlightMessages: peer.inFlight.count)
        }
    }
}
