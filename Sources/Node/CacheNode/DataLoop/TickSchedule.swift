// When an event loop does its housekeeping: ten times a second, or rarely while its node rests.
internal import Primitives

/// The times of an event loop's ticks, and the signs of work that keep its node from resting.
struct TickSchedule {
    /// Milliseconds between two ticks of a node that has work.
    static let tickMilliseconds: Int64 = 100
    /// Milliseconds between two ticks of a resting loop that has a connection with a timeout.
    private static let timeoutMilliseconds: Int64 = 1_000
    /// The milliseconds that a resting loop sleeps for each loop of its node, and the longest
    /// sleep.
    ///
    /// The sleep grows with the number of loops, so that their total cost does not.
    private static let (restMilliseconds, longestRestMilliseconds): (Int64, Int64) = (500, 16_000)

    /// The time from which an iteration must ask ``isDue(at:bytesRead:isNodeResting:)``.
    private(set) var next = Instant(nanoseconds: 0)
    /// True if the loop may sleep until ``restEnd``.
    private(set) var isResting = false
    private(set) var restEnd = Instant(nanoseconds: 0)
    /// True if the loop has had work since its last tick, apart from the bytes that it has read.
    var hasWorked = false
    /// The value that the loop's counter of bytes read has if no request has arrived.
    private var expectedBytes: UInt64 = 0

    /// Records that bytes from a peer were no request, such as a lease renewal.
    mutating func discount(bytes: Int) { expectedBytes &+= UInt64(truncatingIfNeeded: bytes) }

    /// Returns true unless the loop is resting and may continue to.
    func isDue(at now: Instant, bytesRead: UInt64, isNodeResting: () -> Bool) -> Bool {
        !isResting || hasWorked || bytesRead != expectedBytes || now >= restEnd || !isNodeResting()
    }

    /// Returns true if the loop has had work since the previous call.
    mutating func takeWork(bytesRead: UInt64) -> Bool {
        defer { (hasWorked, expectedBytes) = (false, bytesRead) }
        return hasWorked || bytesRead != expectedBytes
    }

    /// Schedules the next tick of a node that has work.
    mutating func stayAwake(at now: Instant) {
        (isResting, next) = (false, now.advanced(by: .milliseconds(Self.tickMilliseconds)))
    }

    /// Schedules the next tick of a resting node with this number of event loops.
    mutating func rest(at now: Instant, loops: Int, hasTimeouts: Bool) {
        let share = min(Self.restMilliseconds * Int64(loops), Self.longestRestMilliseconds)
        let pause = max(Self.timeoutMilliseconds, hasTimeouts ? 0 : share)
        (isResting, next, restEnd) = (true, now, now.advanced(by: .milliseconds(pause)))
    }
}
