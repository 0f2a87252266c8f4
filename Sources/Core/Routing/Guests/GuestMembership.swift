// What a guest has in place of gossip and the Raft log: one cluster's newest table.
public import Primitives

/// Decides which routing tables a guest installs.
public struct GuestMembership: Sendable {
    /// The time for which an answered renewal counts as a serve lease.
    static let leaseTime = Interval.milliseconds(1_800)
    /// The time without that lease after which another cluster replaces the guest's own.
    private static let lostTime = Interval.seconds(5)

    /// The action to take on a table.
    public enum Verdict: Sendable {
        /// Give it to the event loops.
        case install
        /// Drop it.
        case ignore
        /// Restart, because the copies, sessions and epochs of two clusters must not mix.
        case changeCluster
    }

    /// The cluster of the first table, or 0.
    public private(set) var cluster: UInt64 = 0
    /// The epoch of the newest table, or 0.
    public private(set) var epoch: UInt64 = 0
    private var joinedAt = Instant.distantPast

    /// Creates the state of a new process.
    public init() {}

    /// Reviews a table of `source`, given the end of the guest's serve lease.
    public mutating func review(
        epoch offered: UInt64, of source: UInt64, leaseEnd: Instant, at now: Instant
    ) -> Verdict {
        if cluster == 0 {
            cluster = source
            joinedAt = now
        }
        guard source == cluster else {
            return now >= max(leaseEnd, joinedAt) + Self.lostTime ? .changeCluster : .ignore
        }
        guard offered > epoch else { return .ignore }
        epoch = offered
        return .install
    }
}
