// Detects members that cannot be reached by datagram, for example because a firewall allows only
// streams.

/// Tracks, from a member's acks, whether datagrams reach that member.
///
/// If a datagram ping goes unanswered while the same ping over a stream is answered, a datagram was
/// lost in one direction or the other.
struct DatagramPath: Equatable, Sendable {
    /// The operator is warned after this many consecutive pings were answered over a stream but not
    /// by datagram.
    ///
    /// With 10 % packet loss, this happens by chance about once an hour.
    static let lossLimit = 5

    /// The sequence number of the last datagram ping, or nil once it has been acked.
    private var pending: UInt64?
    private var isHeardOverStream = false
    /// The number of consecutive lost pings, capped at ``lossLimit``.
    private(set) var losses = 0

    /// True if messages to the member should also be sent over a stream.
    var isLossy: Bool { losses > 0 }
    /// True if all datagrams to or from the member seem to be lost.
    var isBlocked: Bool { losses == Self.lossLimit }

    /// Records a new datagram ping.
    ///
    /// The previous ping counts as lost if the member answered it only over a stream.
    mutating func pinged(_ sequence: UInt64) {
        if pending != nil, isHeardOverStream { losses = min(losses + 1, Self.lossLimit) }
        pending = sequence
        isHeardOverStream = false
    }

    /// Records a direct ack from the member, which may arrive late.
    mutating func acked(_ sequence: UInt64) {
        guard sequence == pending else { return }
        pending = nil
        losses = 0
    }

    /// Records that the member has answered over a stream.
    mutating func heardOverStream() { isHeardOverStream = true }
}
