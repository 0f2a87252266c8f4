// One node's part in locks, beside the replicated `LockTable`.

internal import Primitives

/// The lock requests of a node's clients and, on the leader, the locks' timers.
struct LockState: Sendable {
    /// The lock timers; nil unless this node is the leader.
    var clock: LockClock?
    /// The renewals that wait for a quorum, by ticket.
    var renewals: [UInt64: (from: NodeID, LockRenewal)] = [:]
    /// The lock requests of this node's clients.
    var requests = PendingLockRequests()
}
