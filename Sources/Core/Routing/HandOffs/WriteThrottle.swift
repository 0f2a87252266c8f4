// Slows clients down while they change keys faster than a hand-off can send them.
internal import Primitives

/// Gives the throttled writes of one event loop their turns, and keeps the replies that wait.
///
/// All clients share the turns, so that more clients do not write more bytes. The rate falls for as
/// long as the throttle is needed, because a slow link or a busy machine may send less than that.
struct WriteThrottle {
    /// The time that each byte of a changed item takes, which allows 40 MB a second at first.
    private static let timePerByte = Interval(nanoseconds: 25)
    /// The time after which the rate is halved, or is restored if no write was throttled in it.
    private static let halvingTime = Interval.seconds(2)
    private static let halvingLimit: Int64 = 5
    /// The least interval between two held replies.
    ///
    /// They leave one at a time, because a client may have many requests in flight.
    private static let spacing = Interval.microseconds(80)

    /// The held replies, in the order of their turns.
    private var held: ArraySlice<(ticket: HeldReplyTable.Ticket, turn: Instant)> = []
    private var lastTurn = Instant.distantPast
    /// The time since which writes have been throttled without a break.
    private var since = Instant.distantPast

    /// The turn of the next held reply.
    var nextDeadline: Instant { held.first?.turn ?? .distantFuture }
    var tickets: [HeldReplyTable.Ticket] { held.map(\.ticket) }

    /// Returns the time until which the writer of this many bytes waits.
    mutating func nextTurn(bytes: Int, at now: Instant, spacing: Interval = .zero) -> Instant {
        let earliest = now + (WaitReason.handOff.timeout ?? .zero)
        let latest = now + (WaitReason.throttle.timeout ?? .zero)
        if now - lastTurn >= Self.halvingTime { since = now }
        let halvings = min(
            Self.halvingLimit, (now - since).nanoseconds / Self.halvingTime.nanoseconds)
        let turn = max(lastTurn, now) + spacing + Self.timePerByte * (Int64(bytes) << halvings)
        lastTurn = min(latest, max(earliest, turn))
        return lastTurn
    }

    /// Makes a held reply wait for its turn.
    mutating func add(_ ticket: HeldReplyTable.Ticket, bytes: Int, at now: Instant) {
        held.append((ticket, nextTurn(bytes: bytes, at: now, spacing: Self.spacing)))
    }

    /// Removes and returns the next held reply if its turn has come.
    mutating func takeDue(at now: Instant) -> HeldReplyTable.Ticket? {
        guard nextDeadline <= now else { return nil }
        defer { if held.isEmpty { held = [] } }
        return held.removeFirst().ticket
    }
}
