internal import Primitives

/// The clients of one loop that change keys faster than they can be sent to their next owner.
struct SlowedClients {
    /// The pause for such a client.
    private static let pauseNanoseconds: Int64 = 5_000_000
    /// The interval between answers to clients behind another node, and the longest wait for one,
    /// as that node would give up.
    private static let (answerNanoseconds, longestNanoseconds): (Int64, Int64) = (
        80_000, 400_000_000
    )

    /// Clients of this node, and when they go on.
    private var paused: [(connection: ConnectionNumber, end: Instant)] = []
    /// Answers to other nodes whose clients they are, and when they are sent.
    private var answers: [(queue: ConnectionNumber, frame: [UInt8], end: Instant)] = []

    /// True if anybody waits.
    var isActive: Bool { !paused.isEmpty || !answers.isEmpty }

    /// Lets a client of this node wait.
    mutating func pause(_ connection: ConnectionNumber, _ forwarder: inout Forwarder) {
        // An answer of another node may have let it go on meanwhile.
        forwarder.effects.append(.pause(connection))
        guard paused.last?.connection != connection else { return }
        paused.append((connection, forwarder.now.advanced(by: .nanoseconds(Self.pauseNanoseconds))))
    }

    /// Keeps the answer to another node for a while.
    ///
    /// Clients may have many under way: they get their answers one after the other.
    mutating func delay(_ frame: [UInt8], to queue: ConnectionNumber, at now: Instant) {
        let last = answers.last?.end.nanoseconds ?? 0
        let wait = last + Self.answerNanoseconds - now.nanoseconds
        let end = now.advanced(
            by: .nanoseconds(min(Self.longestNanoseconds, max(Self.pauseNanoseconds, wait))))
        answers.append((queue, frame, end))
    }

    /// Lets those go on that have waited long enough.
    mutating func release(_ forwarder: inout Forwarder) {
        let now = forwarder.now
        let (due, over) = (answers.prefix { $0.end <= now }, paused.prefix { $0.end <= now })
        for (queue, frame, _) in due {
            frame.withUnsafeBytes { forwarder.replies.append($0, to: queue) }
        }
        for (connection, _) in over where forwarder.replies.mayResume(connection) {
            forwarder.effects.append(.resume(connection))
        }
        answers.removeFirst(due.count)
        paused.removeFirst(over.count)
    }
}
