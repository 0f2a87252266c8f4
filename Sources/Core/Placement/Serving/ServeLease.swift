// The time until which a node may serve its arcs.

public import Primitives

/// A node's permission to serve its arcs, which the leader grants for a short time.
///
/// The node may serve an arc while `now < end`, provided that it got the arc in epoch ``settled``
/// or earlier. For a newer arc, the previous owner may still be serving.
public struct ServeLease: Equatable, Sendable {
    /// The time when the lease expires, on this node's clock.
    public var end: Instant
    /// The newest epoch whose ownership changes are complete.
    ///
    /// The node may serve the arcs that it acquired in this epoch or earlier.
    public var settled: UInt64
    /// The ID of the newest completed hand-off to this node.
    ///
    /// The previous owner has sent its last writes for that hand-off, which proves that it has
    /// stopped serving the arcs. Hand-offs with higher IDs are incomplete.
    public var delivered: UInt64
    /// True while a new process must not serve or forward any client's request.
    ///
    /// Its routing table may not yet have invalidated the items that its address must discard.
    public var isReopening = false

    /// Creates a lease; the default arguments give an expired lease.
    public init(
        end: Instant = Instant(nanoseconds: 0), settled: UInt64 = 0, delivered: UInt64 = 0
    ) {
        self.end = end
        self.settled = settled
        self.delivered = delivered
    }

    /// Returns true if an arc that this node has owned since `epoch` may be served.
    @inlinable
    public func covers(arcEpoch epoch: UInt64, at now: Instant) -> Bool {
        now < end && epoch <= settled
    }

    /// Returns true if a lease that is over has ended recently, and was not dropped.
    func hasLapsed(within time: Interval, at now: Instant) -> Bool {
        end.nanoseconds > 0 && now - end < time
    }
}
