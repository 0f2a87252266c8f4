// The kernel's settings that decide how a node's memory behaves.
internal import Platform

/// Reads settings from /proc and /sys.
enum KernelSetting {
    /// The file that says when files in memory get huge pages.
    static let sharedHugePages = "/sys/kernel/mm/transparent_hugepage/shmem_enabled"

    /// True if a file in memory gets huge pages when it is first touched.
    static var givesSharedHugePages: Bool {
        let chosen = words(in: sharedHugePages).first { $0.hasPrefix("[") }
        return chosen.map { !["[never]", "[deny]"].contains($0) } ?? false
    }

    /// True if the system refuses to promise more memory than it has (`vm.overcommit_memory` 2).
    static var refusesOvercommit: Bool { words(in: "/proc/sys/vm/overcommit_memory") == ["2"] }

    /// Returns the words of a short file; none if it cannot be read.
    private static func words(in path: String) -> [Substring] {
        readSmallFile(path)?.split { $0 == " " || $0 == "\n" } ?? []
    }
}
