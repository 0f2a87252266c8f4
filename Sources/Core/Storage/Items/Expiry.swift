// An item's expiry time, in a form small enough to store with the item.
public import Primitives

/// A moment at which an item stops being served, in tenths of a second since the node started.
///
/// Tick 0 means never. 32 bits reach 13.6 years; a longer time to live saturates there.
public struct Expiry: Comparable, Hashable, Sendable {
    /// The expiry of an item that never expires.
    @inlinable
    public static var never: Expiry { Expiry(tick: 0) }

    /// Nanoseconds per tick.
    static let nanosecondsPerTick: Int64 = 100_000_000

    /// Ticks per second.
    static let ticksPerSecond: Int64 = 10

    /// Tenths of a second since the node started; 0 for ``never``.
    public var tick: UInt32

    /// Creates an expiry from its stored tick count.
    @inlinable
    public init(tick: UInt32) {
        self.tick = tick
    }

    /// Creates the expiry `seconds` after `now`, which has already passed if `seconds` is 0 or
    /// less.
    public init(after seconds: Int64, from now: Instant) {
        guard seconds > 0 else {
            tick = 1
            return
        }
        let current = Self.ticks(at: now)
        let (distance, overflow) = seconds.multipliedReportingOverflow(by: Self.ticksPerSecond)
        let limit = Int64(UInt32.max)
        let end = overflow || distance > limit ? limit : min(limit, current + distance)
        tick = UInt32(max(1, end))
    }

    /// Creates the latest representable expiry that is not after `end`.
    public init(notAfter end: Instant) {
        let ticks = end.nanoseconds / Self.nanosecondsPerTick
        tick = UInt32(clamping: max(1, ticks))
    }

    /// Returns the nanoseconds until expiry, negative if it has passed; nil for ``never``.
    public func nanosecondsLeft(at now: Instant) -> Int64? {
        tick == 0 ? nil : Int64(tick) * Self.nanosecondsPerTick - now.nanoseconds
    }

    /// Returns true if the item has expired.
    public func hasPassed(at now: Instant) -> Bool {
        tick != 0 && Self.ticks(at: now) >= Int64(tick)
    }

    /// Returns the seconds until expiry, rounded up; 0 if it has passed and -1 for ``never``.
    public func secondsLeft(at now: Instant) -> Int64 {
        guard tick != 0 else { return -1 }
        let ticks = Int64(tick) - Self.ticks(at: now)
        return max(0, (ticks + Self.ticksPerSecond - 1) / Self.ticksPerSecond)
    }

    /// Returns true if `lhs` expires earlier; ``never`` is later than every other value.
    public static func < (lhs: Expiry, rhs: Expiry) -> Bool {
        lhs.tick &- 1 < rhs.tick &- 1
    }

    /// Returns the ticks since the node started.
    ///
    /// The result is at least 1, so that an expiry of tick 1 is always in the past.
    static func ticks(at now: Instant) -> Int64 {
        max(1, now.nanoseconds / nanosecondsPerTick)
    }
}
