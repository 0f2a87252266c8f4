// A time source for tests of timeouts.
package import Primitives
internal import Synchronization

/// A time that stands still until it is advanced; see ``NodeClock/init(following:)``.
package final class ManualTime: Sendable {
    private let nanoseconds: Atomic<Int64>
    /// The Unix time, in seconds, at which the monotonic time was 0.
    private let originSeconds: Int64

    package init(_ start: Instant, originSeconds: Int64) {
        nanoseconds = Atomic(start.nanoseconds)
        self.originSeconds = originSeconds
    }

    /// The current monotonic time and date.
    package var reading: ClockReading {
        let now = nanoseconds.load(ordering: .relaxed)
        return ClockReading(
            instant: Instant(nanoseconds: now), unixSeconds: originSeconds + now / 1_000_000_000)
    }

    /// Moves the time and the date forward; only one thread may call this.
    package func advance(by duration: Duration) {
        nanoseconds.store(reading.instant.advanced(by: duration).nanoseconds, ordering: .relaxed)
    }
}
