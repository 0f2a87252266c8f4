// Turns the expiry time that a client sends into a deadline on the node's own clock.
public import Primitives
public import Storage

extension Expiry {
    /// The largest `exptime` that means seconds from now (memcached's `REALTIME_MAXDELTA`); larger
    /// values are Unix timestamps.
    static let longestRelativeSeconds: Int64 = 60 * 60 * 24 * 30

    /// A deadline that is always in the past.
    static let past = Expiry(tick: 1)

    /// Converts a client's `exptime` to a deadline.
    ///
    /// Zero means never, a negative value means now, up to 30 days is relative, and anything larger
    /// is a Unix timestamp. A timestamp is converted to a duration once, here, so later wall clock
    /// adjustments have no effect. As in memcached, the number is truncated to a signed 32-bit
    /// integer, so a date after 2038 is in the past.
    @inlinable
    public init(exptime sent: Int64, at now: ClockReading) {
        let exptime = Int64(Int32(truncatingIfNeeded: sent))
        if exptime == 0 {
            self = .never
        } else {
            self.init(nonzeroExptime: exptime, at: now)
        }
    }

    @usableFromInline
    init(nonzeroExptime exptime: Int64, at now: ClockReading) {
        if exptime < 0 {
            self = .past
        } else if exptime <= Self.longestRelativeSeconds {
            self.init(after: exptime, from: now.instant)
        } else {
            let (distance, overflow) = exptime.subtractingReportingOverflow(now.unixSeconds)
            self = overflow || distance <= 0 ? .past : Expiry(after: distance, from: now.instant)
        }
    }
}
