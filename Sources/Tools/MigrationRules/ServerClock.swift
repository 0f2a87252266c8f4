/// Relates a server's clock, which it reports in whole seconds, to the caller's clock.
///
/// The clock's origin is the caller's time at which an exact clock would have read 0. Each reading
/// bounds it, and readings just before and after a tick narrow it.
///
/// memcached updates its clock from a timer that runs a little slow. Each tick comes later within
/// its second than the one before, until the clock skips a second and is on time again. That takes
/// about 25 minutes on an idle machine. So an item can expire up to a second earlier than today's
/// ticks suggest, and a tick proves only that the origin is less than a second before it.
public struct ServerClock: Sendable {
    /// The most that the clocks of two machines are assumed to drift apart per second.
    private static let drift = 1e-4
    /// The seconds by which a timer's clock is assumed to be behind until it has ticked.
    private static let longestDelay = 3.0

    /// The second of the latest reading.
    public private(set) var second: Int64 = 0
    private let followsTimer: Bool
    /// The bounds of the origin.
    private var earliest = -Double.infinity
    private var latest = Double.infinity
    /// The time at which the latest reading was requested.
    private var lastSent: Double?

    /// Creates a clock without readings; `followsTimer` is true for memcached.
    public init(followsTimer: Bool) { self.followsTimer = followsTimer }

    /// The seconds by which more frequent readings could narrow the bounds.
    public var uncertainty: Double { latest - earliest - (followsTimer ? 1 : 0) }

    /// Records that the server reported `second` to a request that was in flight between two times.
    public mutating func record(_ second: Int64, sent: Double, received: Double) {
        defer { (self.second, lastSent) = (second, sent) }
        // The server set its clock to `second` after this time.
        var setAfter = sent
        if followsTimer { setAfter = second > self.second ? lastSent ?? -.infinity : -.infinity }
        let (lower, upper) = (setAfter - Double(second + 1), received - Double(second))
        let aging = max(0, sent - (lastSent ?? sent)) * Self.drift
        // A reading contradicts the bounds if either clock has been set.
        earliest = earliest > upper ? lower : max(earliest - aging, lower)
        latest = latest < lower ? upper : min(latest + aging, upper)
    }

    /// Returns the earliest time at which the server's clock can read `serverTime`.
    public func earliestTime(of serverTime: Double) -> Double {
        (earliest.isFinite ? earliest : latest - Self.longestDelay) + serverTime
    }

    /// Returns a second that an exact clock has certainly reached at `time`.
    public func second(at time: Double) -> Int64 { Int64((time - latest).rounded(.down)) }
}
