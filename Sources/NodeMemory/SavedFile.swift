// The file that items are saved in (`--save-to`): what lies where.
//
//   first page  ``SavedFile/Word``: the sizes of what follows, and checksums
//   head        header and records of memory that outlives its process, see LastingMemory.swift
//   list        an info and a checksum for each segment, the most read first
//   segments    their items, in the order of the list
internal import Glibc
internal import NodeTransport
internal import Primitives
package import Storage

/// The measures of such a file, and the calls by which it is read and written.
package struct SavedFile {
    /// Words of the first page.
    package enum Word: Int {
        case magic, layout, headBytes, listLimit, count, headSum, listSum, ownSum
    }

    /// The reason why a file is not read or written.
    package enum Problem: Error {
        case system(String, code: Int32)
        case refused(LastingRefusal)

        /// Ends a sentence that begins with the file's path.
        package var reason: String {
            switch self {
            case .system(let what, let code): "\(what) (\(NodeError.text(code)))"
            case .refused(let refusal): refusal.reason
            }
        }
    }

    /// "KILNSAV" and a line end, so that `file` and people see what it is.
    package static let magic: UInt64 = 0x0A56_4153_4E4C_494B
    package static let pageBytes = 4096
    /// Behind the name while the file is written.
    package static let temporarySuffix = ".tmp"
    package static let entryBytes = SavedSegment.infoBytes + 8
    /// As many as an index can name.
    static let mostSegments = 1 << 24
    /// An upper bound on the header and records, far above what the most threads need.
    static let mostHeadBytes = 1 << 30

    package let headBytes: Int
    /// The number of segments that the list has room for.
    package let listLimit: Int

    package var list: Int { Self.pageBytes + headBytes }
    package var segments: Int { list + listLimit * Self.entryBytes }

    /// Opens what lies at a path to be read, or gives -1; a pipe is not waited for.
    package static func open(_ path: String) -> Int32 {
        Glibc.open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
    }

    /// Finds out whether something else lies at a path; false where nothing does.
    package static func isForeign(_ descriptor: Int32) -> Bool {
        var (status, first) = (stat(), UInt64(0))
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            return true
        }
        return status.st_size > 0 && (pread(descriptor, &first, 8, 0) != 8 || first != magic)
    }

    /// Finds out when the items of a file were served last; nil without such a file.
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

    /// Reads all of `bytes`; false where the file ends before, or can't be read.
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

    /// Writes all of `bytes`, and returns 0, or else the error.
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

    /// Throws where a call that writes has returned an error.
    package static func check(_ code: Int32) throws(Problem) {
        guard code == 0 else { throw .system("can't be written", code: code) }
    }

    /// Has the names in a file's folder on disk; false where that fails.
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
