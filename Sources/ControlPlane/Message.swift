// Messages between nodes about the cluster; requests of clients have their own frames.

public import Placement
public import Primitives
public import Raft
public import SWIM

/// A message from one control plane to another.
public struct Message: Equatable, Sendable {
    /// The sender.
    public var sender: NodeID
    /// The life of that name.
    public var life: UInt64
    /// The cluster it belongs to; 0 for a node that does not know yet.
    public var cluster: UInt64
    /// The receiver; nil if only an address is known.
    ///
    /// Somebody on the way may lead a connection elsewhere: a vote must count for nobody else.
    public var receiver: NodeID?
    /// The message itself.
    public var body: Body

    /// The kinds of messages between control planes.
    public enum Body: Equatable, Sendable {
        /// Membership.
        case swim(SWIMInstance.Message)
        /// Consensus.
        case raft(RaftInstance.Message)
        /// To the leader: may I serve?
        case leaseRequest(LeaseRequest)
        /// The leader's answer.
        case leaseResponse(LeaseResponse)
        /// To the leader: what is in my ranges.
        case rangeReport(RangeReport)
        /// To the leader: how far is a hand-off that I take part in?
        case handOffReport(HandOffReport)
        /// To the leader: how much I have to do, and for which arcs.
        case heatReport(HeatReport)
        /// To the leader: the holder of a lock is still there.
        case lockRenewal(LockRenewal)
        /// The leader's answer.
        case lockVerdict(LockVerdict)
    }

    /// True if time is counted from the moment it is heard: neither what it grants nor what a
    /// former leader granted to others may end too early here.
    ///
    /// The shell reads the clock after such a message has arrived.
    public var isTimed: Bool {
        switch body {
        case .leaseRequest, .lockRenewal: true
        case .raft(let inner): if case .voteResponse = inner.body { true } else { false }
        default: false
        }
    }

    /// True if it is about membership, and its sender belongs to no cluster yet.
    var isOfNoCluster: Bool {
        if case .swim(let inner) = body { inner.cluster == 0 } else { false }
    }

    /// Puts a message together.
    public init(
        sender: NodeID, life: UInt64, cluster: UInt64, receiver: NodeID? = nil, body: Body
    ) {
        self.sender = sender
        self.life = life
        self.cluster = cluster
        self.receiver = receiver
        self.body = body
    }
}

/// A node asks for its serve lease, and says how far it is.
public struct LeaseRequest: Equatable, Sendable {
    /// The asker's clock when it sent this, in nanoseconds: it counts the lease from there.
    public var clock: Int64
    /// The life of the asker's name; the leader compares it with the state's.
    public var life: UInt64
    /// All of the asker's loops use the table of this epoch.
    public var installedEpoch: UInt64
    /// Changes up to this epoch are settled, as far as the asker knows.
    public var settledEpoch: UInt64
    /// True if it could vote: it has a disk.
    public var mayVote: Bool
    /// All shards of the asker know the flushes of prefixes up to this number: the highest there is
    /// where the asker is of a former release, which has none to learn.
    public var knownFlush: UInt64 = 0
    /// They have removed what those up to this one ended.
    public var sweptFlush: UInt64 = 0
    /// True if the asker has a disk and may vote once it has caught up with the log; previous
    /// releases do not say.
    public var willVote = false
}

/// The leader's answer to a request for a lease.
public struct LeaseResponse: Equatable, Sendable {
    /// The asker's clock, as it said it.
    public var clock: Int64
    /// The life of the asker's name that it is for.
    public var life: UInt64
    /// The length of the lease from that moment, in milliseconds; 0 for none.
    public var milliseconds: Int
    /// Changes up to this epoch are settled.
    public var settledEpoch: UInt64
    /// Every node that may serve has installed the table of this epoch.
    public var spreadEpoch: UInt64
    /// True if the asker is none of the voters, by any of their lists that still counts.
    public var isNoVoter: Bool
    /// The index up to which the log was committed then.
    public var commitIndex: UInt64
    /// Every node that may serve knows the flushes of prefixes up to this number.
    public var spreadFlush: UInt64 = 0
    /// All members have removed what those up to this one ended.
    public var sweptFlush: UInt64 = 0
    /// No flush with a higher number was called done by then; nil from a leader of a former
    /// release.
    public var latestFlush: UInt64?
}

/// An owner tells what its ranges hold, and where it would have them cut.
public struct RangeReport: Equatable, Sendable {
    /// The life of the owner's name.
    public var life: UInt64
    /// The table by which it counted.
    public var epoch: UInt64
    /// The ranges it owns.
    public var ranges: [RangeCount]
}
