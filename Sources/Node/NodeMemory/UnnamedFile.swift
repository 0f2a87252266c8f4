// Files in memory that have no path, and that a restart in place passes to the next process.

internal import CLinux
internal import Glibc

/// Creates sparse files in memory.
enum UnnamedFile {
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

    /// Returns true if `ulimit -f` allows a file this long; a longer one would raise SIGXFSZ.
    static func allowsLength(_ bytes: Int) -> Bool {
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_FSIZE.rawValue), &limit)
        return limit.rlim_cur >= rlim_t(bytes)
    }

    /// True if the system may refuse a page of such a file (`vm.overcommit_memory` 2).
    ///
    /// The page must then be allocated before it is touched, or the process would get SIGBUS.
    static let mustAllocate: Bool = {
        let descriptor = open("/proc/sys/vm/overcommit_memory", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        var mode: UInt8 = 0
        return read(descriptor, &mode, 1) == 1 && mode == UInt8(ascii: "2")
    }()
}
