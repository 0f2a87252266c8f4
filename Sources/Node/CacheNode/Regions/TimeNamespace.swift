internal import CLinux
internal import Glibc
internal import Platform

/// Reads the clock offset of this process's Linux time namespace.
///
/// Clients that read from shared memory compare it with their own offset.
enum TimeNamespace {
    /// The offset of `CLOCK_BOOTTIME` in nanoseconds, or nil if it is unknown.
    static var bootClockOffset: Int? {
        // `timens_offsets` describes the namespace for child processes, so check that it is ours
        // too.
        guard let own = inode(of: "time"), own == inode(of: "time_for_children") else { return nil }
        let text = readSmallFile("/proc/self/timens_offsets") ?? ""
        let words = text.split(whereSeparator: \.isWhitespace).drop { $0 != "boottime" }
        let numbers = words.dropFirst().prefix(2).compactMap { Int($0) }
        guard numbers.count == 2 else { return nil }
        return numbers[0] &* 1_000_000_000 &+ numbers[1]
    }

    private static func inode(of name: String) -> ino_t? {
        var status = stat()
        return stat("/proc/self/ns/\(name)", &status) == 0 ? status.st_ino : nil
    }
}
