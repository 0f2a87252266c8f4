// A throttled or swapping machine answers within its lease, but makes most writes wait.
import Primitives

/// Adds up the time for which one guest delays writes beyond its usual round trip.
///
/// The sum is a leaky bucket. It counts elapsed time, so a stall weighs the same however many
/// writes have waited for it.
struct HolderDelays: Sendable {
    /// A shorter delay is scheduling noise, and does not count.
    private static let noise = Interval.milliseconds(20)
    /// The sum at which a guest is too slow.
    private static let limit = Interval.milliseconds(300)
    /// The most that one stall counts for, so that it takes three to reach the limit.
    private static let stallLimit = limit / 2
    /// The sum shrinks by a twentieth of the elapsed time, which is the share that bans leave to a
    /// holder that never answers.
    private static let leakDivisor: Int64 = 20
    /// The usual round trip is the shortest one of the current and the previous such period.
    private static let period = Interval.seconds(10)

    private var shortest: (current: Interval?, previous: Interval?) = (nil, nil)
    private var periodEnd = Instant.distantPast
    private var sum = Interval.zero
    /// The end of the last delay that was counted.
    private var countedUntil = Instant.distantPast

    /// Records the round trip of an invalidation.
    mutating func recordRoundTrip(sentAt sent: Instant, at now: Instant) {
        if now >= periodEnd {
            shortest = (nil, now < periodEnd + Self.period ? shortest.current : nil)
            periodEnd = now + Self.period
        }
        shortest.current = min(shortest.current ?? now - sent, now - sent)
    }

    /// Counts a write's wait, and returns true if the guest is now too slow.
    ///
    /// The time until `othersAnswered` does not count, because the owner itself may have been slow.
    mutating func recordWait(sentAt sent: Instant, othersAnswered: Instant, at now: Instant) -> Bool
    {
        guard let current = shortest.current else { return false }
        let due = max(sent + min(current, shortest.previous ?? current), othersAnswered)
        let delay = now - max(due, countedUntil)
        guard delay > Self.noise else { return false }
        let leaked = (now - countedUntil) / Self.leakDivisor
        sum = max(.zero, sum - leaked) + min(delay, Self.stallLimit)
        countedUntil = now
        guard sum >= Self.limit else { return false }
        sum = .zero
        return true
    }
}
