// Events for the operator, and the errors of the control plane.

public import Placement
public import Primitives
public import Raft
public import SWIM

/// Something that happened in the cluster, as this node saw it.
public enum Event: Equatable, Sendable {
    /// The node has founded a cluster.
    case founded(cluster: UInt64)
    /// The node has learned which cluster it belongs to.
    case clusterLearnt(UInt64)
    /// The command produced a new routing table.
    case tableChanged(epoch: UInt64, Command)
    /// A member was added to the table or updated in it.
    case memberAdmitted(epoch: UInt64, Member, before: Member?, isDrained: Bool)
    /// Everything committed before this node started has been applied.
    case caughtUp(epoch: UInt64)
    /// The table was restored from a snapshot, because this node was far behind.
    case tableRestored(epoch: UInt64)
    /// The leader has changed; nil if none is known.
    case leaderChanged(NodeID?, term: UInt64)
    /// The members that vote have changed.
    case votersChanged([NodeID])
    /// The member was not added or updated, because the routing table cannot accommodate its
    /// weight.
    case memberRefused(Member)
    /// The node cannot join, because its release is too old.
    case releaseRefused(name: String)
    /// A member's SWIM status has changed.
    case memberChanged(name: String, SWIMInstance.Status)
    /// A member answers over TCP but not UDP (true), or UDP works again (false).
    case datagramsBlocked(name: String, SWIMInstance.Address, Bool)
    /// No other member is responding to this node (true), or some are responding again (false).
    case deaf(Bool)
    /// Removals are suspended because most members are unresponsive (true), or resumed (false).
    case removalsFrozen(Bool)
    /// This node gained (true) or lost (false) its serve lease.
    case leaseHeld(Bool)
    /// The disk is full, so the node continues without a vote.
    case voteGivenUp
    /// A key was pinned or unpinned.
    case pinChanged(Command)
    /// The cluster has come to another verdict on how its clients connect.
    case clientRoutingChanged(ClientRouting)
    /// An operator changed a member's drain or weight, or paused or resumed rebalancing.
    case steered(OperatorOverrides.Change)
    /// The items under these prefixes were invalidated.
    case flushed([[UInt8]])
    /// An operator forcibly released the lock with this name.
    case lockSeized([UInt8])
}

/// The time of an event, as recorded in the log.
public struct EventTime: Equatable, Sendable {
    /// Milliseconds since 1970 by the proposer's clock; nil for local events and undated entries.
    public var unixMilliseconds: Int64?
    /// True if the entry was committed before this process started.
    public var isHistory = false

    /// Creates an event time; the default means that the event is happening now.
    public init(unixMilliseconds: Int64? = nil, isHistory: Bool = false) {
        (self.unixMilliseconds, self.isHistory) = (unixMilliseconds, isHistory)
    }
}

/// The reason why a node must stop.
public enum StopReason: Equatable, Sendable {
    /// Another process, at this address, already uses the node's name.
    case nameTaken(by: SWIMInstance.Address)
    /// A committed entry cannot be read.
    case unreadableEntry(index: UInt64)
    /// An operator has removed this node with `kiln forget`.
    case forgotten
}

/// The reason why a control plane could not start.
public enum ControlPlaneError: Error, Equatable, Sendable {
    /// The snapshot on disk is invalid.
    case unreadableSnapshot(PlacementError)
    /// SWIM rejects its settings or the node's metadata.
    case membership(SWIMError)
    /// Raft rejects its settings or the state on disk.
    case consensus(RaftError)
    /// The node cannot form a routing table by itself.
    case cannotFound(PlacementError)
}

extension ControlPlaneError: CustomStringConvertible {
    /// The cause, for the log.
    public var description: String {
        switch self {
        case .unreadableSnapshot(let error):
            "the snapshot on disk is not a valid cluster state: \(error)"
        case .membership(let error): "membership: \(error)"
        case .consensus(let error): "consensus: \(error)"
        case .cannotFound(let error):
            "this node cannot start a new cluster: \(error); a node with weight 0 must use --join"
                + " to join an existing cluster"
        }
    }
}
