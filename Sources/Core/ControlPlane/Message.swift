// Control plane messages between nodes; client requests use separate frames.

public import Placement
public import Primitives
public import Raft
public import SWIM

/// A message from one control plane to another.
public struct Message: Equatable, Sendable {
    /// The sender.
    public var sender: NodeID
    /// The sender's boot ID.
    public var bootID: UInt64
    /// The sender's cluster ID; 0 if it has none yet.
    public var cluster: UInt64
    /// The intended receiver; nil if only an address is known.
    ///
    /// The receiver checks this, because an address may lead to a different node, whose vote must
    /// not be counted.
    public var receiver: NodeID?
    /// The message itself.
    public var body: Body

    /// The kinds of messages between control planes.
    public enum Body: Equatable, Sendable {
        /// A SWIM membership message.
        case swim(SWIMInstance.Message)
        /// A Raft message.
        case raft(RaftInstance.Message)
        /// A request to the leader for a serve lease.
        case leaseRequest(LeaseRequest)
        /// The leader's answer to a lease request.
        case leaseResponse(LeaseResponse)
        /// An owner's request to a witness for the short lease.
        case witnessRequest(WitnessRequest)
        /// A witness's answer.
        case witnessAnswer(WitnessAnswer)
        /// A report to the leader on the items in the sender's ranges.
        case rangeReport(RangeReport)
        /// A report to the leader on a hand-off's progress.
        case handOffReport(HandOffReport)
        /// A report to the leader on the sender's load.
        case heatReport(HeatReport)
        /// A request to the leader to renew a lock.
        case lockRenewal(LockRenewal)
        /// The leader's answer to a lock renewal.
        case lockVerdict(LockVerdict)
        /// A message about the clients' hashing, which the caller handles itself.
        case clients([UInt8])
        /// An operator's order to restart the process with this boot ID; the caller carries it out.
        case restartOrder(bootID: UInt64)
    }

    /// True if a lease or lock timer starts when the message is received.
    ///
    /// The caller must read the clock after such a message arrives, or the timer could expire too
    /// early.
    public var isTimed: Bool {
        switch body {
        case .leaseRequest, .witnessRequest, .lockRenewal: true
        case .raft(let inner): if case .voteResponse = inner.body { true } else { false }
        default: false
        }
    }

    /// True if the message may travel in a datagram.
    public var fitsDatagram: Bool {
        switch body {
        case .swim, .witnessRequest, .witnessAnswer: true
        default: false
        }
    }

    /// True for a SWIM message from a node that has no cluster yet.
    var isOfNoCluster: Bool {
        if case .swim(let inner) = body { inner.cluster == 0 } else { false }
    }

    /// Creates a message.
    public init(
        sender: NodeID, bootID: UInt64, cluster: UInt64, receiver: NodeID? = nil, body: Body
    ) {
        self.sender = sender
        self.bootID = bootID
        self.cluster = cluster
        self.receiver = receiver
        self.body = body
    }
}

/// A node's request for a serve lease, which also reports its progress.
public struct LeaseRequest: Equatable, Sendable {
    /// The node's clock at sending, in nanoseconds; its lease counts from this time.
    public var clock: Int64
    /// The node's boot ID, which the leader compares with the table's.
    public var bootID: UInt64
    /// The epoch installed on all of the node's event loops.
    public var installedEpoch: UInt64
    /// The latest epoch up to which, as far as the node knows, all previous owners have stopped
    /// serving their lost arcs.
    public var settledEpoch: UInt64
    /// True if the node has a disk and could vote.
    public var mayVote: Bool
    /// The latest prefix flush that all of the node's shards know.
    public var knownFlush: UInt64 = 0
    /// The latest prefix flush whose items the node has removed.
    public var sweptFlush: UInt64 = 0
    /// True if the node has a disk and may vote once it has caught up.
    public var willVote = false
    /// The epoch of the latest renewal for a crossing that the node has completed.
    public var restampedEpoch: UInt64 = 0
    /// The node's part in a restart in place.
    public var restart = RestartNotice.none
    /// The boot ID of the process that this one succeeds, which has given its lease back; else 0.
    public var predecessor: UInt64 = 0
    /// The node's findings as a witness, if it has any.
    package var testimony: Testimony?
    /// The latest ``LeaseResponse/diskQuestion`` after which the node's disk was quick.
    public var passedProbe: UInt64 = 0
    /// The state of the backed-up items that the process has inherited.
    public var loading = ItemLoading.complete
    /// True if the node has never been a member.
    public var isNew = false
}

/// The leader's answer to a request for a lease.
public struct LeaseResponse: Equatable, Sendable {
    /// The `clock` of the request.
    public var clock: Int64
    /// The boot ID of the node that asked.
    public var bootID: UInt64
    /// The lease's length from `clock`, in milliseconds; 0 if it is refused.
    public var milliseconds: Int
    /// New owners may serve the arcs that they gained up to this epoch, because the previous owners
    /// have stopped.
    public var settledEpoch: UInt64
    /// Every node that may serve has installed the table of this epoch.
    public var spreadEpoch: UInt64
    /// True if the node is not a voter in either the applied or the latest configuration.
    public var isNoVoter: Bool
    /// The leader's commit index.
    public var commitIndex: UInt64
    /// Every node that may serve knows the flushes of prefixes up to this number.
    public var spreadFlush: UInt64 = 0
    /// The latest prefix flush whose items all members have removed.
    public var sweptFlush: UInt64 = 0
    /// An upper bound on the numbers of completed flushes.
    public var latestFlush: UInt64 = 0
    /// True if the leader knows that the node will restart, and is proposing no hand-off for it.
    public var isRestartNoted = false
    /// Identifies a stalled write of the leader, for which the node must probe its disk; else 0.
    public var diskQuestion: UInt64 = 0
    /// True if `kiln forget` has removed the node, which must stop.
    public var isForgotten = false
}

/// An owner's report of its ranges' item counts and suggested split keys.
public struct RangeReport: Equatable, Sendable {
    /// The owner's boot ID.
    public var bootID: UInt64
    /// The epoch of the table used for counting.
    public var epoch: UInt64
    /// The item counts of the sender's ranges.
    public var ranges: [RangeCount]
}
