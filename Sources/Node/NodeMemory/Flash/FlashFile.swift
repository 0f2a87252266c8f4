// The flash file: one block with a header, and then the regions of the log of values.
//
//   0  "KILNFLSH"     8  UInt64 format, which is 1     16  UInt64 the log's random identity
//
// Nothing else in the file is ever interpreted, because the items in memory say where values are.
internal import CLinux
internal import Glibc
package import Logging
package import NodeTransport
internal import Platform
internal import Storage

/// An open flash file, locked against other processes.
package struct FlashFile: Sendable {
    /// The unit of every read and write, which direct I/O accepts on all usual devices.
    static let blockBytes = 4096
    private static let (magic, format): (UInt64, UInt64) = (0x4853_4C46_4E4C_494B, 1)
    /// The number of attempts to lock the file, 10 ms apart, while the previous process exits.
    private static let lockTries = 200

    package let path: String
    /// The size of the smallest value that goes to the file.
    let minValueBytes: Int
    let descriptor: Int32
    /// The size of the log.
    let capacity: UInt64
    /// The size of a region: the whole blocks that divide the log into the most regions.
    private var regionBytes: Int {
        let unit = FlashLog.regionLimit * Self.blockBytes
        return (Int(capacity) + unit - 1) / unit * Self.blockBytes
    }
    /// The identity of the log in the file; nil if the file is new or has another size.
    private let identity: UInt64?

    /// Opens or creates the file; returns nil after a warning if it is optional and unusable.
    package static func open(_ settings: FlashSettings, _ logger: Logger) throws(NodeError)
        -> FlashFile?
    {
        do {
            try check(settings)
            return try FlashFile(settings, logger)
        } catch {
            guard !settings.isRequired else { throw error }
            logger.warning("running without flash: \(error)")
            return nil
        }
    }

    /// Throws if the file is certain to be refused; it changes and locks nothing.
    package static func check(_ settings: FlashSettings) throws(NodeError) {
        guard UnnamedFile.allowsLength(settings.bytes) else {
            throw failure(settings, "it exceeds ulimit -f", code: EFBIG)
        }
        let descriptor = Glibc.open(settings.path, O_RDWR | O_CLOEXEC | O_NONBLOCK)
        guard descriptor < 0 else {
            defer { Glibc.close(descriptor) }
            _ = try inspect(descriptor, settings)
            return
        }
        guard errno == ENOENT else { throw failure(settings, "it cannot be opened") }
        let folder = settings.path.lastIndex(of: "/").map { String(settings.path[...$0]) } ?? "."
        var space = statvfs()
        guard access(folder, W_OK) == 0, statvfs(folder, &space) == 0 else {
            throw failure(settings, "it cannot be created")
        }
        try checkSpace(space, allocated: 0, settings)
    }

    private init(_ settings: FlashSettings, _ logger: Logger) throws(NodeError) {
        let descriptor = Glibc.open(settings.path, O_RDWR | O_CREAT | O_CLOEXEC | O_NONBLOCK, 0o600)
        guard descriptor >= 0 else { throw Self.failure(settings, "it cannot be opened") }
        do throws(NodeError) {
            try Self.lock(descriptor, settings)
            identity = try Self.inspect(descriptor, settings)
            if identity == nil, kiln_overwrite_in_place(descriptor) != 0 {
                logger.warning(
                    "\(settings.path) is copied on write, so a full disk can fail its writes")
            }
            try Self.allocate(descriptor, settings, isNew: identity == nil)
        } catch {
            Glibc.close(descriptor)
            throw error
        }
        (path, self.descriptor) = (settings.path, descriptor)
        minValueBytes = settings.minValueBytes
        capacity = UInt64(settings.bytes - Self.blockBytes)
        let isDirect = kiln_bypass_page_cache(descriptor) == 0
        if kiln_is_in_memory(descriptor) != 0 {
            logger.warning(
                """
                \(path) is on tmpfs, so it takes \(settings.bytes >> 20) MiB of memory beyond -m \
                until it is deleted: put the flash file on an SSD
                """)
        } else if !isDirect {
            logger.warning("\(path) has no direct I/O, so its values also fill the page cache")
        }
    }

    private static func failure(_ settings: FlashSettings, _ what: String, code: Int32 = errno)
        -> NodeError
    {
        .badFlashFile(path: settings.path, reason: "\(what) (\(systemText(code)))")
    }

    /// Takes both kinds of lock, which do not see each other; memcached takes a record lock.
    private static func lock(_ descriptor: Int32, _ settings: FlashSettings) throws(NodeError) {
        for _ in 0..<lockTries {
            // Any other error means that the file system has no record locks.
            if flock(descriptor, LOCK_EX | LOCK_NB) == 0,
                ![EAGAIN, EACCES].contains(kiln_lock_records(descriptor, F_WRLCK))
            {
                return
            }
            usleep(10_000)
        }
        throw .flashFileInUse(path: settings.path)
    }

    /// Checks that the file may be overwritten and fits on its disk, and returns its ``identity``.
    private static func inspect(_ descriptor: Int32, _ settings: FlashSettings) throws(NodeError)
        -> UInt64?
    {
        var (status, space, words) = (stat(), statvfs(), [UInt64](repeating: 0, count: 3))
        guard fstat(descriptor, &status) == 0, status.st_mode & S_IFMT == S_IFREG else {
            throw .badFlashFile(path: settings.path, reason: "it is not a regular file")
        }
        guard pread(descriptor, &words, 24, 0) >= 0, fstatvfs(descriptor, &space) == 0 else {
            throw failure(settings, "it cannot be read")
        }
        guard status.st_size == 0 || words[0] == magic else {
            throw .badFlashFile(
                path: settings.path,
                reason: "it was not written by Kiln; delete it, or choose another path")
        }
        try checkSpace(space, allocated: Int(status.st_blocks) * 512, settings)
        return words[1] == format && words[2] > 1 && status.st_size == settings.bytes
            ? words[2] : nil
    }

    private static func checkSpace(_ space: statvfs, allocated: Int, _ settings: FlashSettings)
        throws(NodeError)
    {
        let room = Int(clamping: space.f_bavail) * Int(clamping: space.f_frsize) + allocated
        guard room < settings.bytes, space.f_blocks > 0 else { return }
        throw .badFlashFile(
            path: settings.path,
            reason: "its disk has room for \(room >> 20) of \(settings.bytes >> 20) MiB")
    }

    private static func allocate(_ descriptor: Int32, _ settings: FlashSettings, isNew: Bool)
        throws(NodeError)
    {
        // The file contains values, so only its owner may read it.
        var status = stat()
        guard fstat(descriptor, &status) == 0,
            status.st_mode & 0o777 == 0o600 || fchmod(descriptor, 0o600) == 0
        else {
            throw failure(settings, "its mode cannot be changed")
        }
        guard isNew else { return }
        // Write the header first, so that Kiln still recognizes the file after a crash.
        guard pwrite(descriptor, [magic, format, 0], 24, 0) == 24, fdatasync(descriptor) == 0 else {
            throw failure(settings, "it cannot be written")
        }
        if case let code = empty(descriptor, bytes: settings.bytes), code != 0 {
            throw failure(settings, "its space cannot be reserved", code: code)
        }
    }

    /// Discards all but the header, reserves the file's space, and returns 0 or an `errno`.
    private static func empty(_ descriptor: Int32, bytes: Int) -> Int32 {
        guard ftruncate(descriptor, off_t(blockBytes)) == 0,
            ftruncate(descriptor, off_t(bytes)) == 0
        else { return errno }
        let code = kiln_allocate(descriptor, 0, bytes)
        return code == EOPNOTSUPP ? 0 : code
    }

    /// Returns the log to which the references in a node's memory belong, if this file has it.
    func continuedLog(of header: LastingHeader) -> FlashLog? {
        identity.flatMap { header.flashLog(in: $0, capacity: capacity, regionBytes: regionBytes) }
    }

    /// Returns the log to which the references in a node's memory belong, or begins a new one.
    func log(for header: LastingHeader, _ logger: Logger) -> FlashLog {
        if let log = continuedLog(of: header) { return log }
        if header.hasFlashLog { logger.notice("the values on flash are lost: \(path) has changed") }
        let identity = UInt64.random(in: 2 ... .max)
        let block = Self.allocateBlocks(bytes: Self.blockBytes)
        defer { block.deallocate() }
        block.initializeMemory(as: UInt8.self, repeating: 0)
        for (index, word) in [Self.magic, Self.format, identity].enumerated() {
            block.storeBytes(of: word, toByteOffset: index * 8, as: UInt64.self)
        }
        if case let code = write(UnsafeRawBufferPointer(block), at: -Self.blockBytes), code != 0 {
            logger.warning("cannot write to \(path) (\(systemText(code)))")
        }
        // No item refers to the values of an earlier log, and they must not stay readable.
        if self.identity != nil,
            case let code = Self.empty(descriptor, bytes: Self.blockBytes + Int(capacity)),
            code != 0
        {
            logger.warning("cannot empty \(path) (\(systemText(code)))")
        }
        return header.beginFlashLog(in: identity, capacity: capacity, regionBytes: regionBytes)
    }

    static func allocateBlocks(bytes: Int) -> UnsafeMutableRawBufferPointer {
        .allocate(byteCount: bytes, alignment: blockBytes)
    }

    /// Writes whole blocks at an offset in the log, and returns 0 or an `errno`.
    func write(_ blocks: UnsafeRawBufferPointer, at offset: Int) -> Int32 {
        let count = pwrite(descriptor, blocks.baseAddress, blocks.count, Self.blockBytes + offset)
        return count == blocks.count ? 0 : count < 0 ? errno : ENOSPC
    }

    /// Lets another process use the file.
    func unlock() {
        kiln_lock_records(descriptor, F_UNLCK)
        flock(descriptor, LOCK_UN)
    }
}
