// Requests to the control plane, their answers, and the state of those in flight.

public import Placement
public import Primitives
import Raft

/// A client's or operator's request, which any node accepts.
public enum Request: Equatable, Sendable {
    /// Invalidate all items; answered once no node serves them any more.
    case flush
    /// Invalidate all items after this many seconds; answered once that is in the log.
    case flushLater(seconds: Int)
    /// Invalidate all items whose keys have this prefix.
    case flushPrefix([UInt8])
    /// Permanently remove the dead member with this name.
    case forget(name: String)
    /// Split an arc of the ring in two at this position or key.
    case split(ArcMark)
    /// Start a new epoch, because this node is running out of item versions.
    case newEpoch
    /// Switch the fast failover on or off.
    case failOver(fast: Bool)
    /// Choose whether the cluster follows its clients.
    case followMode(FollowMode)
    /// Move the keys to where clients with this function ask for them; answered when that is
    /// decided, not when the keys have moved.
    case follow(PositionFunction, ClientHomes)
    /// Change which items are discarded when a node's client address closes or reopens.
    case afterOutage(AfterOutage)
    /// Record how clients choose a node; every member must support address bounds.
    case clientRouting(ClientRouting)
    /// Change the prefixes of the keys that are backed up.
    case backUp(adding: [[UInt8]], removing: [[UInt8]])
    /// The same for the prefixes that a ``SessionWatch`` has chosen.
    case backUpSessions(adding: [[UInt8]], removing: [[UInt8]])
    /// Record that an operator is removing this node for good.
    case retire
    /// Set the replicas of one of this node's arcs; an empty list removes them.
    case replicate(ArcMark, [NodeID])
    /// Pin a key, so that it has copies regardless of its traffic.
    case pin(Pin)
    /// Unpin a key.
    case unpin(key: [UInt8])
    /// Pause or resume rebalancing, or change a member's drain or weight.
    case steer(OperatorOverrides.Change)
    /// Acquire, renew, release or forcibly release a lock.
    case lock(LockRequest)
}

/// The answer to a request.
public enum Answer: Equatable, Sendable {
    /// The request took effect, as of this epoch.
    case done(epoch: UInt64)
    /// The request changed nothing.
    case unchanged(Outcome.Reason)
    /// The request was refused.
    case refused(Refusal)
    /// The request is committed, but not every node has confirmed it.
    case incomplete(epoch: UInt64)
    /// The request may or may not take effect.
    case unknown
    /// The answer to a request about a lock.
    case lock(LockAnswer)

    /// The reason why a request was not even tried.
    public enum Refusal: UInt8, Sendable {
        /// No leader is known; try again after an election.
        case noLeader = 1
        /// Too many requests are in flight.
        case busy
        /// There is no member of that name.
        case noSuchMember
        /// The member cannot be forgotten, because it is still alive.
        case memberAlive
        /// The node belongs to no cluster yet.
        case noCluster
        /// The follow mode is not `on`, or the placement is one that never follows the clients.
        case notFollowing
    }
}

/// The purpose of a proposal of this node.
enum Purpose: Equatable, Sendable {
    /// A client's or operator's request.
    case request(Request, ticket: UInt64)
    /// A batch of prefix flushes, with their tickets.
    case flushes([UInt64])
    /// A change initiated by the leader.
    case governing
    /// A report on this node's backup.
    case backup
    /// A report on this node's clients or guests.
    case address
    /// This node's graceful departure.
    case leaving
}

/// A proposal or read that Raft has not answered yet.
struct Ticket: Sendable {
    enum Kind: Sendable {
        case proposal(Purpose)
        case lease(from: NodeID, LeaseRequest)
    }

    let number: UInt64
    let kind: Kind

    /// True for a proposal, which needs regular ticks so that it can time out.
    ///
    /// Raft times out reads itself.
    var isProposal: Bool { if case .proposal = kind { true } else { false } }
}

/// A proposal that is in the leader's log but not applied yet.
struct PendingProposal: Sendable {
    let term: UInt64
    let index: UInt64
    let purpose: Purpose
    let deadline: Instant
}

/// An applied request whose answer waits until every owner has learned of it.
struct SpreadingRequest: Sendable {
    let ticket: UInt64
    let epoch: UInt64
    let deadline: Instant
    /// The number of a prefix flush, which has no epoch of its own; nil for other requests.
    let flush: UInt64?
}

/// A graceful departure in progress.
struct Leaving: Sendable {
    enum Step: Equatable, Sendable {
        /// The node is handing off its arcs.
        case items
        /// The node is leaving the routing table.
        case table
        /// The node is leaving the Raft configuration.
        case consensus
        /// The node is announcing its departure through SWIM.
        case membership
    }

    var step = Step.items
    /// The time beyond which running hand-offs do not postpone the deadline.
    var limit = Instant(nanoseconds: .min)
    /// The time until which the node waits for the others to stop too.
    var lingersUntil = Instant(nanoseconds: .min)
    /// The time until which the last owner waits for a drained member to take keys again.
    var undrainsUntil = Instant(nanoseconds: .min)
    /// The deadline for this step.
    var deadline: Instant
    /// The time of the next retry.
    var tryAt: Instant
}
