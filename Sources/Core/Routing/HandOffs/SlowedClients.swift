internal import Primitives

/// Throttles one event loop's clients that change keys faster than a hand-off can send them.
struct SlowedClients {
    /// The length of a throttled client's pause.
    private static let pauseNanoseconds: Int64 = 5_000_000
    /// The interval between delayed replies to other nodes, and the maximum delay of a reply.
    ///
    /// The maximum must stay below the sender's timeout.
    private static let (answerNanoseconds, longestNanoseconds): (Int64, Int64) = (
        80_000, 400_000_000
    )

    /// The paused local clients, with the times at which they resume.
    private var paused: [(connection: ConnectionNumber, end: Instant)] = []
    /// The delayed replies to forwarded requests, with the times at which they are sent.
    private var answers: [(queue: ConnectionNumber, frame: [UInt8], end: Instant)] = []

    /// True if any client is paused or any reply is being delayed.
    var isActive: Bool { !paused.isEmpty || !answers.isEmpty }

    /// Pauses a local client.
    mutating func pause(_ connection: ConnectionNumber, _ forwarder: inout Forwarder) {
        // Pause even if already listed, because a reply may have resumed the connection since.
        forwarder.effects.append(.pause(connection, .handOff))
        guard paused.last?.connection != connection else { return }
        paused.append((connection, forwarder.now.advanced(by: .nanoseconds(Self.pauseNanoseconds))))
    }

    /// Delays the reply to another node's request, to throttle the client that sent it.
    ///
    /// Delayed replies are released one at a time, because a client may have many requests in
    /// flight.
    mutating func delay(_ frame: [UInt8], to queue: ConnectionNumber, at now: Instant) {
        let last = answers.last?.end.nanoseconds ?? 0
        let wait = last + Self.answerNanoseconds - now.nanoseconds
        let end = now.advanced(
            by: .nanoseconds(min(Self.longestNanoseconds, max(Self.pauseNanoseconds, wait))))
        answers.append((queue, frame, end))
    }

    /// Sends the replies and resumes the clients whose delay has elapsed.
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
