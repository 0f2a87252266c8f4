// Probes in flight, both this member's own and those it relays for other members.

import Primitives

/// A probe started by this member (DSN 2002, section 3.1).
struct Probe: Equatable, Sendable {
    let target: NodeID
    /// The target's incarnation when the probe started.
    let incarnation: UInt64
    /// The sequence number that acks for this probe carry.
    let sequence: UInt64
    /// The sequence number of the stream ping, if one has been sent.
    var streamSequence: UInt64?
    let began: Instant
    /// The time to ask other members to probe the target; nil once they have been asked.
    var indirectAt: Instant?
    /// The time when the probe fails if it is still unanswered.
    var deadline: Instant
    /// The members that were asked to probe the target on this member's behalf.
    var relays: [NodeID] = []
    /// The members in `relays` that have not replied with an ack or a nack.
    var silentRelays: [NodeID] = []

    /// The probe's next deadline.
    var nextDeadline: Instant { min(indirectAt ?? deadline, deadline) }
}

/// A probe that this member makes on behalf of another member, in response to a ping-request.
struct Relay: Equatable, Sendable {
    /// The sequence number of this member's ping.
    let sequence: UInt64
    let target: NodeID
    /// The member that requested the probe.
    let requester: NodeID
    let requesterAddress: SWIMInstance.Address
    let requesterSequence: UInt64
    /// The time to send a nack; nil once it has been sent.
    var nackAt: Instant?
    /// The time after which an ack is no longer forwarded.
    var deadline: Instant

    /// The relayed probe's next deadline.
    var nextDeadline: Instant { min(nackAt ?? deadline, deadline) }
}
