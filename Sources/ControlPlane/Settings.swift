// Times and limits of the control plane.

public import Raft
public import SWIM

extension ControlPlaneInstance {
    /// Times and limits; all nodes of a cluster should use the same.
    public struct Settings: Equatable, Sendable {
        /// Those of membership.
        public var swim = SWIMInstance.Settings()
        /// Those of consensus.
        public var raft = RaftInstance.Settings()
        /// The number of servers that vote; 0 for as many as suit the cluster's size: 1 with fewer
        /// than 3 nodes, 3 with fewer than 7, else 5.
        public var voters = 0

        /// Milliseconds between two requests for the serve lease: four fit into a lease.
        public var leaseAskMilliseconds = 400
        /// Milliseconds between two requests of a node of at most four while a change of owners is
        /// not settled; of more nodes each asks less often.
        public var unsettledAskMilliseconds = 40
        /// Milliseconds that a lease lasts.
        public var leaseMilliseconds = 1_800
        /// The drift between two clocks that leases allow for, in thousandths: a node counts that
        /// much less, the leader that much more.
        public var driftPerMille = 10
        /// Milliseconds without a lease after which a node that answers pings is taken out.
        public var leaselessMilliseconds = 5_000
        /// Milliseconds that a node which was taken out for that has to wait before it may come
        /// back; it doubles each time, up to ``comebackLimitMilliseconds``.
        public var comebackMilliseconds = 10_000
        /// Milliseconds of that wait, at most.
        public var comebackLimitMilliseconds = 300_000
        /// Milliseconds that a voter must be dead before another one takes its place.
        public var voterPatienceMilliseconds = 30_000
        /// Milliseconds that the third node with a disk stays out of the table, at most, until it
        /// can become a voter, which takes about 0.2 s unless a disk is slow.
        public var thirdVoterMilliseconds = 2_000
        /// Milliseconds that a leader's disk may stand still before another server should lead.
        public var diskPatienceMilliseconds = 1_000
        /// Milliseconds for which a new leader stays one, however slow its disk: elections need
        /// disks, too.
        public var diskTrialMilliseconds = 15_000
        /// Milliseconds between two removals of members, so that a fault in judgement costs little.
        public var removalMilliseconds = 50
        /// Milliseconds between two looks of a leader at what should change, while nothing does.
        public var lookMilliseconds = 100
        /// True if arcs go to other owners with their items, by hand-offs; otherwise newcomers have
        /// their share at once, and nothing in it.
        public var movesItems = false
        /// Milliseconds that news of a cluster takes to reach those who wait for one.
        public var newsMilliseconds = 1_000
        /// Milliseconds that the nodes which found a cluster together have to get their shares
        /// without hand-offs: what clients store meanwhile may be lost.
        public var foundingMilliseconds = 10_000
        /// Milliseconds that a member which could not take part in a hand-off is left alone, at
        /// most: the first time it is one second, and each time twice as long.
        public var handOffPauseLimitMilliseconds = 60_000
        /// Milliseconds that a lost member is waited for before the others even out what it has
        /// left them: if it comes back, less has to move, and it still has its items.
        public var returnMilliseconds = 30_000
        /// Milliseconds in which each node learns of a flush of prefixes, or gets no further lease
        /// until it has: more than it may take to recall copies of hot keys.
        public var flushPatienceMilliseconds = 600
        /// Milliseconds that the last flushes of prefixes are remembered at least.
        public var flushMemoryMilliseconds = 10_000
        /// The newest version of the protocol between nodes that this node speaks.
        public var protocolVersion: UInt16 = 1
        /// The version from which on members carry out flushes of prefixes.
        public var prefixFlushVersion: UInt16 = 1
        /// The version from which on members know that a process may have the items of the one
        /// before.
        public var heritageVersion: UInt16 = 1
        /// Milliseconds that a request of a person may take.
        public var requestMilliseconds = 5_000
        /// Milliseconds that a node which leaves may take to give its items to others; 0: none.
        public var drainMilliseconds = 10_000
        /// Milliseconds that leaving may take, after that.
        public var leaveMilliseconds = 8_000
        /// Requests under way, at most; more are refused.
        public var requestLimit = 256
        /// Requests about locks under way at one node, at most: each client that waits is one.
        public var lockRequestLimit = 4_096
        /// Milliseconds that one of them waits for somebody who decides: an election takes less.
        public var lockPatienceMilliseconds = 2_000

        /// The defaults.
        ///
        /// Nodes speak over links that lose nothing, so a leader need not be heard as often as
        /// where three of its messages may be lost in a row: most of what an idle leader costs.
        public init() { raft.heartbeatMilliseconds = 100 }

        var leaseAsk: Duration { .milliseconds(leaseAskMilliseconds) }

        /// The time that the leader counts it from its answer, and a new leader from its election.
        var leaseOfLeader: Duration {
            .microseconds(leaseMilliseconds * (1_000 + driftPerMille))
        }

        /// Returns the number of voters that a cluster of `size` should have.
        func voters(size: Int) -> Int {
            if voters > 0 { return min(voters, size) }
            return size < 3 ? 1 : size < 7 ? 3 : 5
        }
    }
}
