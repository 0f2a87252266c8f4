// The layout of the `--save-to` file.
//
//   first page  ``SavedFile/Word``: the sizes of the following parts, and checksums
//   head        the memory's header and the shards' records, see LastingMemory.swift
//   list        an info and a checksum for each segment: backed-up items first, then by reads
//   segments    the items, in the order of the list
internal import CLinux
internal import Glibc
internal import NodeTransport
internal import Platform
internal import Primitives
package import Storage

/// The offsets in a saved file, and helpers that read and write it.
package struct SavedFile {
    /// The 64-bit words of the first page.
    package enum Word: Int {
        case magic, layout, headBytes, listLimit, count, headSum, listSum, ownSum
    }

    /// The reason why a file can't be read or written.
    package enum Problem: Error {
        case system(String, code: Int32)
        case refused(LastingRefusal)

        /// The reason, worded to follow the file's path in a log line.
        package var reason: String {
            switch self {
            case .system(let what, let code): "\(what) (\(systemText(code)))"
            case .refused(let refusal): refusal.reason
            }
        }
    }

    /// "KILNSAV" and a newline, so that the file type is easy to recognize.
    package static let magic: UInt64 = 0x0A56_4153_4E4C_494B
    package static let pageBytes = 4096
    /// The suffix of the file's name while it is being written.
    package static let temporarySuffix = ".tmp"
    package static let entryBytes = SavedSegment.infoBytes + 8
    /// The number of segments that an index can address.
    static let mostSegments = 1 << 28
    /// An upper bound on the size of the header and records, ample for any number of threads.
    static let mostHeadBytes = 1 << 30

    package let headBytes: Int
    /// The number of segments that the list has room for.
    package let listLimit: Int

    package var list: Int { Self.pageBytes + headBytes }
    package var segments: Int { list + listLimit * Self.entryBytes }

    /// Opens a path for reading without blocking on a pipe, or returns -1.
    package static func open(_ path: String) -> Int32 {
        Glibc.open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
    }

    /// Returns true unless the file is a regular file that is empty or was written by Kiln.
    package static func isForeign(_ descriptor: Int32) -> Bool {
        var (status, first) = (stat(), UInt64(0))
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            return true
        }
        return status.st_size > 0 && (pread(descriptor, &first, 8, 0) != 8 || first != magic)
    }

    /// Returns the date when the node that saved this file last ran; nil if the file is unreadable.
    static func lastUse(_ path: String) -> Int64? {
        let descriptor = open(path)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        guard !isForeign(descriptor) else { return nil }
        let page = UnsafeMutableRawBufferPointer.allocate(byteCount: pageBytes, alignment: 8)
        defer { page.deallocate() }
        guard read(descriptor, page, at: pageBytes) else { return nil }
        return LastingHeader(at: UInt(bitPattern: page.baseAddress)).lastUse
    }

    package static func sum(_ bytes: UnsafeRawBufferPointer) -> UInt64 {
        KeyHash(of: bytes.bytes).value
    }

    /// Fills `bytes` from the file, and returns false on an error or a premature end.
    package static func read(
        _ descriptor: Int32, _ bytes: UnsafeMutableRawBufferPointer, at place: Int
    )
        -> Bool
    {
        var done = 0
        while done < bytes.count, let start = bytes.baseAddress {
            let count = pread(descriptor, start + done, bytes.count - done, off_t(place + done))
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else { return false }
            done += count
        }
        return true
    }

    /// Writes all of `bytes`, and returns 0 or the error number.
    package static func write(_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer, at place: Int)
        -> Int32
    {
        var done = 0
        while done < bytes.count, let start = bytes.baseAddress {
            let count = pwrite(descriptor, start + done, bytes.count - done, off_t(place + done))
            if count < 0 && errno == EINTR { continue }
            guard count > 0 else { return errno }
            done += count
        }
        return 0
    }

    /// Returns the free space of a file's file system, or nil if it is unknown or unlimited.
    static func freeBytes(_ descriptor: Int32) -> Int? {
        var system = statvfs()
        guard fstatvfs(descriptor, &system) == 0, system.f_blocks > 0 else { return nil }
        let (bytes, overflow) = system.f_bavail.multipliedReportingOverflow(by: system.f_frsize)
        return overflow || bytes > UInt(Int.max / 2) ? nil : Int(bytes)
    }

    /// Throws if `code`, the result of a write, is an error number.
    package static func check(_ code: Int32) throws(Problem) {
        guard code == 0 else { throw .system("can't be written", code: code) }
    }

    /// Syncs the directory that contains a file, and returns false if that fails.
    package static func synchronizeFolder(of path: String) -> Bool {
        let descriptor = Glibc.open(folder(of: path), O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return fsync(descriptor) == 0
    }

    static func folder(of path: String) -> String {
        path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
    }
}
