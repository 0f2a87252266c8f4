// The data path's length of time. It is one word, whereas `Duration` has two and must be divided
// whenever it meets an `Instant`.

/// A length of time in nanoseconds, which may be negative.
public struct Interval: AdditiveArithmetic, Comparable, Hashable, Sendable {
    /// The length in nanoseconds.
    public let nanoseconds: Int64

    /// Creates an interval of this many nanoseconds.
    @inlinable
    public init(nanoseconds: Int64) { self.nanoseconds = nanoseconds }

    /// Converts a duration, rounding towards zero.
    @inlinable
    public init(_ duration: Duration) { nanoseconds = duration.wholeNanoseconds }

    /// The interval of no length.
    @inlinable
    public static var zero: Interval { Interval(nanoseconds: 0) }

    /// Returns an interval of this many microseconds.
    @inlinable
    public static func microseconds(_ count: Int64) -> Interval {
        Interval(nanoseconds: count * 1_000)
    }

    /// Returns an interval of this many milliseconds.
    @inlinable
    public static func milliseconds(_ count: Int64) -> Interval {
        Interval(nanoseconds: count * 1_000_000)
    }

    /// Returns an interval of this many seconds.
    @inlinable
    public static func seconds(_ count: Int64) -> Interval {
        Interval(nanoseconds: count * 1_000_000_000)
    }

    /// The length in milliseconds, rounded towards zero.
    @inlinable
    public var wholeMilliseconds: Int64 { nanoseconds / 1_000_000 }

    /// The length in seconds, rounded towards zero.
    @inlinable
    public var wholeSeconds: Int64 { nanoseconds / 1_000_000_000 }

    /// Returns true if `lhs` is shorter than `rhs`.
    @inlinable
    public static func < (lhs: Interval, rhs: Interval) -> Bool {
        lhs.nanoseconds < rhs.nanoseconds
    }

    /// Returns the sum of two intervals.
    @inlinable
    public static func + (lhs: Interval, rhs: Interval) -> Interval {
        Interval(nanoseconds: lhs.nanoseconds + rhs.nanoseconds)
    }

    /// Returns the difference of two intervals.
    @inlinable
    public static func - (lhs: Interval, rhs: Interval) -> Interval {
        Interval(nanoseconds: lhs.nanoseconds - rhs.nanoseconds)
    }

    /// Returns a multiple of an interval.
    @inlinable
    public static func * (lhs: Interval, rhs: Int64) -> Interval {
        Interval(nanoseconds: lhs.nanoseconds * rhs)
    }

    /// Returns a fraction of an interval, rounded towards zero.
    @inlinable
    public static func / (lhs: Interval, rhs: Int64) -> Interval {
        Interval(nanoseconds: lhs.nanoseconds / rhs)
    }
}

extension Instant {
    /// A time before every reading of the clock, which can still be subtracted from one.
    @inlinable
    public static var distantPast: Instant { Instant(nanoseconds: .min / 2) }

    /// A time after every reading of the clock, which stands for no deadline.
    @inlinable
    public static var distantFuture: Instant { Instant(nanoseconds: .max) }

    /// Returns the time from `rhs` to `lhs`.
    @inlinable
    public static func - (lhs: Instant, rhs: Instant) -> Interval {
        Interval(nanoseconds: lhs.nanoseconds - rhs.nanoseconds)
    }

    /// Returns the instant that lies an interval after another.
    @inlinable
    public static func + (lhs: Instant, rhs: Interval) -> Instant {
        Instant(nanoseconds: lhs.nanoseconds + rhs.nanoseconds)
    }

    /// Returns the instant that lies an interval before another.
    @inlinable
    public static func - (lhs: Instant, rhs: Interval) -> Instant {
        Instant(nanoseconds: lhs.nanoseconds - rhs.nanoseconds)
    }

    /// Returns the milliseconds to sleep for a deadline, rounded up and at most `longest`.
    @inlinable
    public func milliseconds(until deadline: Instant, longest: Int64) -> Int64 {
        guard deadline < self + .milliseconds(longest) else { return longest }
        return deadline <= self ? 0 : ((deadline - self).nanoseconds + 999_999) / 1_000_000
    }
}
