// Slows down other nodes' clients while they change keys faster than a hand-off can send them.
internal import Primitives

/// The held replies that wait for their turn, in the order of their times.
struct WriteThrottle {
    /// The interval between two replies.
    ///
    /// They leave one at a time, because a client may have many requests in flight.
    private static let spacing = Interval.microseconds(80)

    private var turns: ArraySlice<(ticket: HeldReplyTable.Ticket, time: Instant)> = []

    /// The time of the next turn.
    var nextDeadline: Instant { turns.first?.time ?? .distantFuture }
    var tickets: [HeldReplyTable.Ticket] { turns.map(\.ticket) }

    /// Makes a reply wait for at least as long as a local client would pause.
    mutating func add(_ ticket: HeldReplyTable.Ticket, at now: Instant) {
        let earliest = now + (WaitReason.handOff.timeout ?? .zero)
        let latest = now + (WaitReason.throttle.timeout ?? .zero)
        let turn = (turns.last?.time ?? now) + Self.spacing
        turns.append((ticket, min(latest, max(earliest, turn))))
    }

    /// Removes and returns the next reply if its turn has come.
    mutating func takeDue(at now: Instant) -> HeldReplyTable.Ticket? {
        guard nextDeadline <= now else { return nil }
        defer { if turns.isEmpty { turns = [] } }
        return turns.removeFirst().ticket
    }
}
