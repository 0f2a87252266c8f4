import CLinux
import Glibc

/// Waits for epoll events with a timeout in nanoseconds, which an open-loop schedule needs.
enum PreciseWait {
    /// False before Linux 5.11, and under a container's system call filter of that age.
    private static let hasSystemCall: Bool = {
        var event = epoll_event()
        return kiln_epoll_wait_precisely(-1, &event, 1, 0) < 0 && errno == EBADF
    }()

    /// Works like `epoll_wait`: returns the number of events, or -1 with `errno` set.
    static func wait(
        _ epoll: Int32, _ events: UnsafeMutablePointer<epoll_event>, limit: Int32,
        nanoseconds: Int64
    ) -> Int32 {
        if hasSystemCall {
            return kiln_epoll_wait_precisely(epoll, events, limit, Int(nanoseconds))
        }
        let count = epoll_wait(epoll, events, limit, 0)
        guard count == 0, nanoseconds > 0 else { return count }
        var time = timespec(
            tv_sec: Int(nanoseconds / 1_000_000_000), tv_nsec: Int(nanoseconds % 1_000_000_000))
        let ready = awaitReadable(epoll, &time)
        return ready > 0 ? epoll_wait(epoll, events, limit, 0) : ready
    }

    private static func awaitReadable(_ descriptor: Int32, _ time: inout timespec) -> Int32 {
        // One `fd_set` has only 1,024 bits, but the kernel accepts several in a row.
        let sets = Int(descriptor) / (8 * MemoryLayout<fd_set>.size) + 1
        return withUnsafeTemporaryAllocation(of: fd_set.self, capacity: sets) { set in
            set.initialize(repeating: fd_set())
            let (word, bit) = Int(descriptor).quotientAndRemainder(dividingBy: UInt.bitWidth)
            UnsafeMutableRawBufferPointer(set).storeBytes(
                of: 1 << UInt(bit), toByteOffset: word * MemoryLayout<UInt>.size, as: UInt.self)
            return pselect(descriptor + 1, set.baseAddress, nil, nil, &time, nil)
        }
    }
}
