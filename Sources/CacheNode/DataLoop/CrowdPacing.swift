// Reduces sends and wakeups in a loop that forwards requests for many clients.
internal import Glibc
internal import Primitives

/// Reduces sends and wakeups while an event loop forwards requests for many clients.
///
/// A send and the wakeup it causes cost more than the rest of a request. A busy loop therefore
/// batches frames across iterations, and its thread stops preempting others when it wakes. The loop
/// never sleeps to fill a batch: it delays frames only while it has other work ready.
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
    /// The minimum number of iterations per period for the thread to keep using `SCHED_BATCH`.
    ///
    /// A lower count suggests that the thread is stuck behind a busy thread, which gives up the CPU
    /// only every 2 to 4 ms.
    static let briskTurns = 60
    /// The delay before trying `SCHED_BATCH` again after it slowed the loop down.
    ///
    /// This limits the slowdown to one measurement period in fifty.
    static let pause: Duration = .seconds(5)

    /// True if the thread should wake up without preempting another.
    private(set) var isGentle = false
    /// True if the loop may change its thread's scheduling policy.
    private let ownsPolicy: Bool
    private var wasGentle = false
    private var (isCrowded, hasSeenCrowd) = (false, false)
    private var (periodEnd, pauseEnd) = (Instant(nanoseconds: 0), Instant(nanoseconds: 0))
    private var (turns, heldTurns) = (0, 0)

    init(ownsPolicy: Bool = false) { self.ownsPolicy = ownsPolicy }

    /// True if outgoing frames are being delayed, so the next iteration must not block in epoll.
    var isHolding: Bool { heldTurns > 0 }

    /// Records the end of an iteration.
    ///
    /// - Parameters:
    ///   - connections: The number of connections that had commands in the iteration.
    ///   - hasFrames: True if frames are waiting to be sent to another node.
    ///   - mayHold: False if the iteration was idle or the loop has other work.
    ///   - now: The time of the iteration.
    mutating func endTurn(connections: Int, hasFrames: Bool, mayHold: Bool, at now: Instant) {
        if hasFrames && connections >= Self.crowdConnections { hasSeenCrowd = true }
        if now >= periodEnd {
            let isBrisk = turns >= Self.briskTurns
            if isGentle && !isBrisk && hasFrames { pauseEnd = now.advanced(by: Self.pause) }
            isCrowded = hasSeenCrowd
            isGentle = isCrowded && isBrisk && now >= pauseEnd
            (periodEnd, hasSeenCrowd, turns) = (now.advanced(by: Self.period), false, 0)
        }
        let isWorthIt = isCrowded && hasFrames && connections < Self.fullConnections
        heldTurns = isWorthIt && mayHold && heldTurns < Self.heldTurnLimit ? heldTurns + 1 : 0
        if !isHolding { turns += 1 }
    }

    /// Sets the calling thread's scheduling policy to match ``isGentle``, ignoring failure.
    ///
    /// If the loop does not preempt a local client, the client can send all its requests first. The
    /// loop then handles them in a single iteration.
    mutating func updateSchedulingPolicy() {
        guard ownsPolicy, isGentle != wasGentle else { return }
        wasGentle = isGentle
        // SCHED_BATCH, which Swift's Glibc overlay lacks.
        let batch: Int32 = 3
        var parameters = sched_param()
        sched_setscheduler(0, isGentle ? batch : SCHED_OTHER, &parameters)
    }
}
