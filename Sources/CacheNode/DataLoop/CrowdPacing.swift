// Fewer sends and fewer wake-ups for a loop that forwards for many clients.
internal import Glibc
internal import Primitives

/// Tells whether a loop forwards for a crowd, and what follows from it: frames wait for those of
/// the next turn, and the thread wakes up gently.
///
/// A send and the wake-up behind it cost more than all else that a request needs. Nothing here
/// sleeps: frames wait only while the loop finds more to do at once.
struct CrowdPacing {
    /// Connections with commands in one turn that make a crowd; a few clients never do.
    static let crowdConnections = 6
    /// Connections from which a turn fills its sends by itself, and is too long to wait for.
    static let fullConnections = 32
    /// Turns that a frame waits, at most: with four, owners ran dry and throughput fell.
    static let heldTurnLimit = 2
    /// The time that is judged at once: a period of a control group's usual quota.
    static let period: Duration = .milliseconds(100)
    /// Turns of a period below which a gentle thread is taken to wait behind a busy one, which
    /// lets it run every 2 to 4 ms.
    static let briskTurns = 60
    /// The time until that is tried again: it costs one period in fifty.
    static let pause: Duration = .seconds(5)

    /// True if the thread is to wake up without preempting another.
    private(set) var isGentle = false
    /// True if the thread's scheduling is the loop's to change, and what the system was told last.
    private let ownsPolicy: Bool
    private var wasGentle = false
    private var (isCrowded, hasSeenCrowd) = (false, false)
    private var (periodEnd, pauseEnd) = (Instant(nanoseconds: 0), Instant(nanoseconds: 0))
    private var (turns, heldTurns) = (0, 0)

    init(ownsPolicy: Bool = false) { self.ownsPolicy = ownsPolicy }

    /// True if the turn's frames stay: the next turn must not wait for events.
    var isHolding: Bool { heldTurns > 0 }

    /// Notes the end of a turn.
    ///
    /// - Parameters:
    ///   - connections: Those that had commands in it.
    ///   - hasFrames: True if something is to be sent to another node.
    ///   - mayHold: False if the turn has found nothing to do, or the loop has other work.
    ///   - now: The time of the turn.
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

    /// Has the calling thread wake up as ``isGentle`` says; a system that refuses leaves it as it
    /// was.
    ///
    /// Whoever has sent it a request then sends its others, too, and one turn takes them all.
    mutating func tellScheduler() {
        guard ownsPolicy, isGentle != wasGentle else { return }
        wasGentle = isGentle
        // SCHED_BATCH, which Swift's Glibc overlay lacks.
        let batch: Int32 = 3
        var parameters = sched_param()
        sched_setscheduler(0, isGentle ? batch : SCHED_OTHER, &parameters)
    }
}
