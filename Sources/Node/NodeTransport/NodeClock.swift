// The only place that reads the system's clocks.
internal import CLinux
internal import Glibc
internal import Platform
package import Primitives
package import Storage

/// The node's clocks: monotonic time since the node started, and the date.
///
/// The monotonic clock is CLOCK_BOOTTIME. Unlike CLOCK_MONOTONIC it advances while the machine is
/// suspended, so a suspend can't delay the expiry of an item or a lease.
package struct NodeClock: Sendable {
    /// The reading of the machine's clock at which this clock was 0.
    package let origin: Int64
    /// The time that replaces the system's in a test; unmanaged, so that copying a clock is free.
    private var manual: Unmanaged<ManualTime>?

    /// Creates a clock that continues from the previous process's clock.
    package init(origin: Int64) { self.origin = origin }

    /// Creates a clock whose ``now`` and ``reading`` come from `time`, which must outlive it.
    package init(following time: ManualTime) {
        origin = 0
        manual = .passUnretained(time)
    }

    package init() {
        // The origin is a second in the past, so that the node never sees time 0.
        origin = Self.nanoseconds(CLOCK_BOOTTIME) - 1_000_000_000
    }

    package var now: Instant {
        if let manual { return Self.reading(of: manual).instant }
        return Instant(nanoseconds: Self.nanoseconds(CLOCK_BOOTTIME) - origin)
    }

    /// The offset from this clock to CLOCK_BOOTTIME, in nanoseconds.
    package var systemDistance: Int64 { origin }

    /// Converts an instant to CLOCK_BOOTTIME, for use by other processes.
    package func systemNanoseconds(at moment: Instant) -> UInt64 {
        let (sum, isBeyond) = moment.nanoseconds.addingReportingOverflow(origin)
        return isBeyond ? .max : UInt64(max(0, sum))
    }

    /// The current monotonic time and date.
    ///
    /// The date comes from the coarse system clock, because only whole seconds are needed.
    package var reading: ClockReading {
        if let manual { return Self.reading(of: manual) }
        return ClockReading(
            instant: Instant(nanoseconds: Self.nanoseconds(CLOCK_BOOTTIME) - origin),
            unixSeconds: Self.nanoseconds(CLOCK_REALTIME_COARSE) / 1_000_000_000)
    }

    @inline(never)
    private static func reading(of manual: Unmanaged<ManualTime>) -> ClockReading {
        manual.takeUnretainedValue().reading
    }

    /// The CPU time of the calling thread; reading it is a system call.
    package var threadNanoseconds: Int64 { Self.nanoseconds(CLOCK_THREAD_CPUTIME_ID) }

    /// The date in microseconds, for the output of `watch`.
    package var wallMicroseconds: Int64 { Self.nanoseconds(CLOCK_REALTIME) / 1000 }

    /// The Unix time, in seconds, at which this clock was 0; used to convert instants to dates.
    package var originSeconds: Int64 {
        let distance = Self.nanoseconds(CLOCK_REALTIME) - now.nanoseconds
        return (distance + 500_000_000) / 1_000_000_000
    }

    /// A hash of the kernel's boot ID, or 0 if that can't be read.
    package static let machineBootID: UInt64 = {
        let text = Array((readSmallFile("/proc/sys/kernel/random/boot_id") ?? "").utf8.prefix(36))
        return text.count == 36 ? KeyHash(of: text.span.bytes).value : 0
    }()

    /// The machine's boot ID, uptime and date, used to validate items kept across a restart.
    package static var machine: MachineClocks {
        MachineClocks(
            machineBootID: machineBootID, sinceBoot: nanoseconds(CLOCK_BOOTTIME),
            date: nanoseconds(CLOCK_REALTIME))
    }

    private static func nanoseconds(_ clock: clockid_t) -> Int64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return Int64(time.tv_sec) &* 1_000_000_000 &+ Int64(time.tv_nsec)
    }
}
