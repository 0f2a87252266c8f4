// Reduces sends and wakeups in a loop that forwards requests for many clients.
internal import Primitives

/// Reduces sends and wakeups while an event loop forwards requests for many clients.
///
/// A send and the wakeup it causes cost more than the rest of a request. A busy loop therefore
/// batches frames across iterations. The loop never sleeps to fill a batch: it delays frames only
/// while it has other work ready.
struct CrowdPacing {
    /// The number of active connections per iteration at which the loop starts batching sends.
    static let crowdConnections = 6
    /// The number of active connections at which frames stop being delayed, because each send is
    /// already large.
    static let fullConnections = 32
    /// The maximum number of event loop iterations by which a frame is delayed.
    ///
    /// A limit of four left the receiving nodes idle and reduced throughput.
    static let heldTurnLimit = 2
    /// The measurement period, which matches the usual cgroup CPU quota period.
    static let period: Duration = .milliseconds(100)

    private var (isCrowded, hasSeenCrowd) = (false, false)
    private var periodEnd = Instant(nanoseconds: 0)
    private var heldTurns = 0

    /// True if outgoing frames are being delayed, so the next iteration must not block in epoll.
    var isHolding: Bool { heldTurns > 0 }

    /// Records the end of an iteration.
    ///
    /// - Parameters:
    ///   - connections: The number of connections that had commands in the iteration.
    ///   - hasFrames: True if frames are waiting to be sent to another node.
    ///   - mayHold: False if the iteration was idle or the loop has other work.
    ///   - now: The time of the iteration.
    mutating func endTurn(
        connections: Int, hasFrames: @autoclosure () -> Bool, mayHold: Bool, at now: Instant
    ) {
        if connections >= Self.crowdConnections && !hasSeenCrowd { hasSeenCrowd = hasFrames() }
        if now >= periodEnd {
            isCrowded = hasSeenCrowd
            (periodEnd, hasSeenCrowd) = (now.advanced(by: Self.period), false)
        }
        let isWorthIt = isCrowded && connections < Self.fullConnections && hasFrames()
        heldTurns = isWorthIt && mayHold && heldTurns < Self.heldTurnLimit ? heldTurns + 1 : 0
    }
}
