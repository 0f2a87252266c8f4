/// Relates a server's clock, which it reports in whole seconds, to the caller's clock.
///
/// Each reading bounds the offset between the two. Readings just before and after a tick narrow
/// it, so that a copy loses about one second of its TTL instead of up to three.
public struct ServerClock: Sendable {
    /// The second of the latest reading.
    public private(set) var second: Int64 = 0
    /// The bounds of the caller's time at which the server's clock read 0.
    private var earliest = -Double.infinity
    private var latest = Double.infinity

    /// Creates a clock without readings.
    public init() {}

    /// The width of the bounds in seconds.
    public var uncertainty: Double { latest - earliest }

    /// Records that the server reported `second` to a request that was in flight between two times.
    public mutating func record(_ second: Int64, sent: Double, received: Double) {
        self.second = second
        let (lower, upper) = (sent - Double(second + 1), received - Double(second))
        // memcached's tick drifts and sometimes skips a second, which contradicts earlier bounds.
        earliest = earliest > upper ? lower : max(earliest, lower)
        latest = latest < lower ? upper : min(latest, upper)
    }

    /// Returns the earliest time at which the server's clock can read `serverTime`.
    public func earliestTime(of serverTime: Double) -> Double { earliest + serverTime }

    /// Returns a second that the server's clock has certainly reached at `time`.
    public func second(at time: Double) -> Int64 { Int64((time - latest).rounded(.down)) }
}
