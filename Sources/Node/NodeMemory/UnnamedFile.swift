// Files in memory that have no path, and that a restart in place passes to the next process.

internal import CLinux
internal import Glibc

/// Creates sparse files in memory.
package enum UnnamedFile {
    /// Creates a file of `bytes` zeros, or returns -1 and sets `errno`.
    static func create(_ name: String, bytes: Int) -> Int32 {
        guard allowsLength(bytes) else {
            errno = EFBIG
            return -1
        }
        let file = kiln_memory_file(name)
        guard file >= 0, ftruncate(file, off_t(bytes)) != 0 else { return file }
        let code = errno
        close(file)
        errno = code
        return -1
    }

    /// True if the pages of such a file can be returned to the system, which gVisor does not allow.
    package static let canPunchHoles: Bool = {
        let file = create("kiln-probe", bytes: MemoryShape.pageBytes)
        // Without such files, the question does not arise.
        guard file >= 0 else { return true }
        defer { close(file) }
        return kiln_remove(file, 0, MemoryShape.pageBytes) == 0
    }()

    /// Returns true if `ulimit -f` allows a file this long; a longer one would raise SIGXFSZ.
    static func allowsLength(_ bytes: Int) -> Bool {
        var limit = rlimit()
        return getrlimit(__rlimit_resource_t(RLIMIT_FSIZE.rawValue), &limit) != 0
            || limit.rlim_cur >= rlim_t(bytes)
    }

    /// True if the system may refuse a page of such a file (`vm.overcommit_memory` 2).
    ///
    /// The page must then be allocated before it is touched, or the process would get SIGBUS.
    static let mustAllocate = KernelSetting.refusesOvercommit
}
