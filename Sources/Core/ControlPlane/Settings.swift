// Times and limits of the control plane.

public import Raft
public import SWIM

extension ControlPlaneInstance {
    /// The settings of a control plane.
    public typealias Settings = ControlPlaneSettings
}

/// Timeouts and limits, which should be the same on all nodes of a cluster.
public struct ControlPlaneSettings: Equatable, Sendable {
    /// The SWIM settings.
    public var swim = SWIMInstance.Settings()
    /// The Raft settings.
    public var raft = RaftInstance.Settings()
    /// The number of voters; 0 chooses 1 for fewer than 3 nodes, 3 for fewer than 7, and 5
    /// otherwise.
    public var voters = 0

    /// The interval between serve lease requests, chosen so that four fit in one lease.
    public var leaseAskMilliseconds = 400
    /// Milliseconds between lease requests while new owners are waiting for permission to
    /// serve, scaled up for clusters of more than four nodes.
    public var unsettledAskMilliseconds = 40
    /// Milliseconds that a lease lasts.
    public var leaseMilliseconds = 1_800
    /// The clock drift that leases tolerate, in thousandths; a node shortens its lease by this
    /// much, and the leader waits this much longer.
    public var driftPerMille = 10
    /// Milliseconds without a lease after which a node is removed even if it answers pings.
    public var leaselessMilliseconds = 5_000
    /// Milliseconds of a node's first quarantine, which doubles with each further loss.
    public var comebackMilliseconds = 10_000
    /// The longest quarantine, in milliseconds.
    public var comebackLimitMilliseconds = 300_000
    /// Milliseconds that a voter must be dead before another one takes its place.
    public var voterReplacementMilliseconds = 30_000
    /// The longest time that the third node with a disk waits to become a voter before it is
    /// added to the routing table anyway.
    ///
    /// Becoming a voter takes about 0.2 s unless a disk is slow.
    public var thirdVoterMilliseconds = 2_000
    /// Milliseconds between the leader's checks for needed changes while the cluster is idle.
    public var lookMilliseconds = 100
    /// True if arcs move with their items by hand-off; otherwise new members take over empty
    /// arcs.
    public var movesItems = false
    /// The time that a node waits before founding a cluster, in case one already exists.
    public var newsMilliseconds = 1_000
    /// The period after a cluster is founded in which joining nodes get their keys without
    /// hand-offs.
    ///
    /// Items stored during this period may be lost.
    public var foundingMilliseconds = 10_000
    /// The maximum backoff after a failed hand-off, in milliseconds.
    ///
    /// The backoff starts at one second and doubles with each failure.
    public var handOffPauseLimitMilliseconds = 60_000
    /// Milliseconds that rebalancing waits for a lost member, which may return with its items.
    public var returnMilliseconds = 30_000
    /// The time that a node has to acknowledge a prefix flush before it is denied a new lease.
    ///
    /// This must be longer than it takes to invalidate copies.
    public var flushTimeoutMilliseconds = 600
    /// The minimum time for which the latest prefix flushes are remembered.
    public var flushMemoryMilliseconds = 10_000
    /// The newest peer protocol version that this node supports.
    public var protocolVersion: UInt16 = 1
    /// This node's release.
    public var release = Release()
    /// The timeout of a client's or operator's request, in milliseconds.
    public var requestMilliseconds = 5_000
    /// The rations of early removals.
    public var failover = FailoverSettings()
    /// The rules and times of a graceful stop.
    public var stop = StopSettings()
    /// The maximum number of requests in flight; more are refused.
    public var requestLimit = 256
    /// The maximum number of lock requests in flight per node, including waiting clients.
    public var lockRequestLimit = 4_096
    /// Milliseconds that a lock request waits for a leader, chosen to outlast an election.
    public var lockTimeoutMilliseconds = 2_000

    /// Creates the default settings.
    ///
    /// Heartbeats make up most of an idle leader's cost. They can be less frequent than on a
    /// lossy network, because Raft runs over TCP.
    public init() { raft.heartbeatMilliseconds = 100 }

    var leaseAsk: Duration { .milliseconds(leaseAskMilliseconds) }

    /// The lease duration as the leader counts it, starting from its answer or from its
    /// election.
    var leaseOfLeader: Duration {
        .microseconds(leaseMilliseconds * (1_000 + driftPerMille))
    }

    /// Returns the number of voters that a cluster of `size` should have.
    func voters(size: Int) -> Int {
        if voters > 0 { return min(voters, size) }
        return size < 3 ? 1 : size < 7 ? 3 : 5
    }
}

/// The release that a node runs.
public struct Release: Equatable, Sendable {
    /// The release's number, as gossip carries it.
    public var number: UInt32 = 0
    /// The oldest protocol version that a node must support to be admitted.
    public var oldestVersion: UInt16 = 1
}

/// The way in which a node stops gracefully, and the times that it gets for each step.
public struct StopSettings: Equatable, Sendable {
    /// True if the node is expected back, and keeps a vote that no other member can take.
    public var keepsVote = false
    /// Milliseconds to hand off its items; 0 leaves without hand-offs.
    ///
    /// The lower bound starts again while hand-offs are running, until the upper one has passed.
    public var drainMilliseconds = 10_000...10_000
    /// Milliseconds for which the node drains in any case, to learn whether all nodes are stopping.
    ///
    /// If they are, it keeps its arcs.
    public var lingerMilliseconds = 0
    /// Milliseconds, after its hand-offs, to leave the routing table and the Raft configuration.
    public var leaveMilliseconds = 8_000
}
