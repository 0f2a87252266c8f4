// Time values for modules that do no I/O. Those modules never read a clock, so callers pass the
// time in.

/// A point in time on the node's monotonic clock, in nanoseconds since the node started.
///
/// It never runs backwards and includes time spent suspended; it says nothing about the date.
public struct Instant: Comparable, Hashable, Sendable {
    /// Nanoseconds since the node's clock started.
    public var nanoseconds: Int64

    /// Creates the instant `nanoseconds` after the clock's start.
    @inlinable
    public init(nanoseconds: Int64) {
        self.nanoseconds = nanoseconds
    }

    /// Returns true if `lhs` is earlier than `rhs`.
    @inlinable
    public static func < (lhs: Instant, rhs: Instant) -> Bool {
        lhs.nanoseconds < rhs.nanoseconds
    }
}

/// A reading of the monotonic and wall clocks at the start of an event loop iteration.
///
/// Deadlines use only ``instant``. ``unixSeconds`` is used only to convert a client's absolute
/// expiry time to a relative one on arrival, so that a jump of the wall clock can neither revive
/// nor expire items.
public struct ClockReading: Equatable, Sendable {
    /// The monotonic clock.
    public var instant: Instant

    /// The wall clock, in whole seconds since 1970.
    public var unixSeconds: Int64

    /// Creates a reading of both clocks.
    @inlinable
    public init(instant: Instant, unixSeconds: Int64) {
        self.instant = instant
        self.unixSeconds = unixSeconds
    }
}

// The control plane uses `Duration`; the data path uses `Interval`.
extension Instant {
    /// Returns the instant `duration` after this one.
    ///
    /// - Precondition: The result lies within 292 years of the clock's start.
    @inlinable
    public func advanced(by duration: Duration) -> Instant {
        Instant(nanoseconds: nanoseconds + duration.wholeNanoseconds)
    }

    /// Returns the time from this instant to `other`; negative if `other` is earlier.
    @inlinable
    public func duration(to other: Instant) -> Duration {
        .nanoseconds(other.nanoseconds - nanoseconds)
    }
}

extension Duration {
    /// The duration in nanoseconds, rounded towards zero.
    @inlinable
    public var wholeNanoseconds: Int64 { Int64(attoseconds / 1_000_000_000) }
}
