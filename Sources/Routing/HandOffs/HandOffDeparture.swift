internal import Placement
internal import Primitives

/// Arcs that leave a node, as one of its loops looks after them.
struct HandOffDeparture: Sendable {
    /// The times for which a hand-off may stand still: if its target can't be reached, and if it
    /// only says nothing.
    private static let (lostNanoseconds, silentNanoseconds): (Int64, Int64) = (
        5_000_000_000, 30_000_000_000
    )
    /// The time for which the target may say that it is not ready: it has to look through all that
    /// it holds for what it must forget first.
    private static let forgettingNanoseconds: Int64 = 300_000_000_000
    /// The openings of a link after which it breaks because of what is sent: that would go on for
    /// ever.
    private static let attemptLimit = 32
    /// The interval between reports to the control plane.
    private static let reportNanoseconds: Int64 = 1_000_000_000

    /// The hand-off's number.
    let id: UInt64
    /// The node that the arcs go to.
    let target: NodeID
    /// True if the table says that the target owns the arcs.
    var isSwitched = false
    /// True once nothing of the arcs is served here any more.
    var isFinishing = false
    /// True if its keys were changed faster than they were sent.
    var isFallingBehind = false
    /// The number of the link's opening that its streams use.
    private var opening = 0
    /// The number of recent openings, each soon after the one before, and the time of the last:
    /// each begins anew with what was in flight.
    private var attempts = 0
    private var openedAt: Instant
    private let beganAt: Instant
    /// The time at which something was sent last, or nothing was left to send.
    private var movedAt: Instant

    init(id: UInt64, target: NodeID, at now: Instant) {
        self.id = id
        self.target = target
        movedAt = now
        openedAt = now
        beganAt = now
    }

    /// Takes another opening of the link; returns false if it is the one before.
    mutating func take(opening: Int, at now: Instant) -> Bool {
        guard opening != self.opening else { return false }
        self.opening = opening
        if now.nanoseconds - openedAt.nanoseconds >= Self.silentNanoseconds { attempts = 0 }
        attempts += 1
        openedAt = now
        return true
    }

    /// Notes that something was sent, or nothing is left to be.
    mutating func noteProgress(at now: Instant) {
        if attempts <= Self.attemptLimit { movedAt = now }
    }

    /// Notes that the target is there, and not ready yet.
    mutating func noteWaiting(at now: Instant) {
        if now.nanoseconds - beganAt.nanoseconds < Self.forgettingNanoseconds { movedAt = now }
    }

    /// Returns true now and then if it is to be called off, as nothing moves.
    mutating func isStuck(isReachable: Bool, at now: Instant) -> Bool {
        guard !isFinishing else { return false }
        let patience = isReachable ? Self.silentNanoseconds : Self.lostNanoseconds
        guard now.nanoseconds - movedAt.nanoseconds >= patience else { return false }
        movedAt = Instant(nanoseconds: now.nanoseconds - patience + Self.reportNanoseconds)
        return true
    }
}
