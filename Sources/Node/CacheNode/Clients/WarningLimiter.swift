// Keeps clients from flooding the log.
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// Rate-limits one kind of warning, which clients could trigger many times per second.
final class WarningLimiter: Sendable {
    private static let interval: Duration = .seconds(60)

    private struct State {
        var next = Instant(nanoseconds: .min)
        var unlogged = 0
    }

    private let state = Mutex(State())

    /// Counts an event.
    ///
    /// - Returns: The number of events suppressed since the last warning, or nil if this event
    ///   should be suppressed too.
    func record(at now: Instant) -> Int? {
        state.withLock { state in
            guard now >= state.next else {
                state.unlogged += 1
                return nil
            }
            defer { state.unlogged = 0 }
            state.next = now.advanced(by: Self.interval)
            return state.unlogged
        }
    }
}
