// Writes the items to disk when the node stops (`--save-to`).
internal import Glibc
package import Logging
package import NodeTransport
internal import Platform
package import Primitives
package import Storage

extension MemoryFile {
    /// The number of bytes between syncs, which keeps the final sync short enough for the timeout.
    private static let syncBytes = 32 << 20
    /// Space left free on the file system, which may also hold the cluster's log.
    private static let spareBytes = 64 << 20
    /// An allowance for the file system's own blocks and for rounding up to whole blocks.
    private static let overheadBytes = 256 << 10

    /// The segments that hold items, each with its first slot.
    package var savableSegments: [(segment: SavedSegment, slot: Int)] {
        SavedSegment.all(infos: infos.start, shape: header.shape, slotEnd: header.slotEnd)
    }

    /// Writes as many items to a file as time and space allow, and logs the result.
    ///
    /// - Parameters:
    ///   - segments: The segments to write, most read first.
    ///   - path: The file.
    ///   - pool: The pool that holds the segments.
    ///   - end: The deadline.
    ///   - clock: The node's clock.
    ///   - logger: The node's log.
    package func save(
        _ segments: [(segment: SavedSegment, slot: Int)], to path: String, from pool: SharedPool,
        until end: Instant, _ clock: NodeClock, _ logger: Logger
    ) {
        let temporary = path + SavedFile.temporarySuffix
        do throws(SavedFile.Problem) {
            try Self.check(path)
            SavedItems.discard(temporary, logger)
            let flags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW
            let descriptor = Glibc.open(temporary, flags, 0o600)
            guard descriptor >= 0 else { throw .system("can't be created", code: errno) }
            defer { close(descriptor) }
            try write(
                segments, to: descriptor, from: pool, until: end, clock, logger)
            guard rename(temporary, path) == 0 else {
                throw .system("can't be replaced", code: errno)
            }
            if !SavedFile.synchronizeFolder(of: path) {
                logger.warning("\(path) may not survive a power loss (\(systemText(errno)))")
            }
        } catch {
            SavedItems.discard(temporary, logger)
            logger.warning("the items are lost: \(path) \(error.reason)")
        }
    }

    /// Throws if `path` names a file that Kiln did not write.
    private static func check(_ path: String) throws(SavedFile.Problem) {
        let descriptor = SavedFile.open(path)
        if descriptor < 0 && errno == ENOENT { return }
        guard descriptor >= 0 else { throw .system("can't be opened", code: errno) }
        defer { close(descriptor) }
        if SavedFile.isForeign(descriptor) { throw .refused(.foreign) }
    }

    /// Writes a saved file, and calls `didWrite` with each segment and its first slot.
    func write(
        _ segments: [(segment: SavedSegment, slot: Int)], to descriptor: Int32,
        from pool: SharedPool, until end: Instant, _ clock: NodeClock,
        _ logger: Logger, didWrite: (SavedSegment, Int) -> Void = { _, _ in }
    ) throws(SavedFile.Problem) {
        let began = clock.now
        let file = SavedFile(headBytes: head.count, listLimit: segments.count)
        guard Self.hasRoom(descriptor, for: file.segments) else {
            throw .system("would leave less than 64 MiB of disk space free", code: ENOSPC)
        }
        recordLastUse()
        // The magic number tells the next process that it may remove a partial file.
        var magic = SavedFile.magic
        try SavedFile.check(
            withUnsafeBytes(of: &magic) { SavedFile.write(descriptor, $0, at: 0) })
        // Reserve space for the list of segments now, because the items may fill the disk.
        var list = [UInt8](repeating: 0, count: segments.count * SavedFile.entryBytes)
        try SavedFile.check(
            list.withUnsafeBytes { SavedFile.write(descriptor, $0, at: file.list) })
        try SavedFile.check(SavedFile.write(descriptor, head, at: SavedFile.pageBytes))
        let headSum = SavedFile.sum(head)
        var (place, synced, count) = (file.segments, file.segments, 0)
        var shortage = "--save-timeout has passed"
        for (segment, slot) in segments where clock.now < end {
            let bytes = UnsafeRawBufferPointer(
                start: UnsafeRawPointer(bitPattern: pool.address(of: slot)),
                count: segment.usedBytes)
            let hasRoom = Self.hasRoom(descriptor, for: bytes.count)
            let code = hasRoom ? SavedFile.write(descriptor, bytes, at: place) : ENOSPC
            // The most read segments are worth keeping even if the rest does not fit.
            if [ENOSPC, EDQUOT, EFBIG].contains(code) && count > 0 {
                shortage =
                    code == EFBIG
                    ? "the file has reached ulimit -f"
                    : "the disk is full (Kiln always leaves 64 MiB free)"
                break
            }
            try SavedFile.check(code)
            list.withUnsafeMutableBytes { list in
                let entry = UnsafeMutableRawBufferPointer(
                    rebasing: list[(count * SavedFile.entryBytes)...])
                segment.write(to: entry)
                entry.storeBytes(
                    of: SavedFile.sum(bytes), toByteOffset: SavedSegment.infoBytes,
                    as: UInt64.self)
            }
            didWrite(segment, slot)
            (place, count) = (place + segment.usedBytes, count + 1)
            guard place - synced >= Self.syncBytes else { continue }
            synced = place
            try SavedFile.check(fdatasync(descriptor) == 0 ? 0 : errno)
        }
        try finish(file, list.prefix(count * SavedFile.entryBytes), count, headSum, descriptor)
        let all = segments.reduce(0) { $0 + $1.segment.usedBytes }
        let milliseconds = (clock.now.nanoseconds - began.nanoseconds) / 1_000_000
        logger.notice(
            """
            saved \((place - file.segments) >> 20) of \(all >> 20) MiB of items in \
            \(milliseconds) ms
            """)
        if count < segments.count {
            logger.warning("some rarely read items were not saved: \(shortage)")
        }
    }

    /// Returns true if writing `bytes` more leaves ``spareBytes`` free.
    private static func hasRoom(_ descriptor: Int32, for bytes: Int) -> Bool {
        guard let free = SavedFile.freeBytes(descriptor) else { return true }
        return free >= bytes + spareBytes + overheadBytes
    }

    /// Completes the file by writing the list of segments and then the first page.
    private func finish(
        _ file: SavedFile, _ list: ArraySlice<UInt8>, _ count: Int, _ headSum: UInt64,
        _ descriptor: Int32
    ) throws(SavedFile.Problem) {
        var words = [UInt64](repeating: 0, count: 8)
        words[SavedFile.Word.magic.rawValue] = SavedFile.magic
        words[SavedFile.Word.layout.rawValue] = LastingHeader.layout
        words[SavedFile.Word.headBytes.rawValue] = UInt64(file.headBytes)
        words[SavedFile.Word.listLimit.rawValue] = UInt64(file.listLimit)
        words[SavedFile.Word.count.rawValue] = UInt64(count)
        words[SavedFile.Word.headSum.rawValue] = headSum
        words[SavedFile.Word.listSum.rawValue] = list.withUnsafeBytes { SavedFile.sum($0) }
        try SavedFile.check(
            list.withUnsafeBytes { SavedFile.write(descriptor, $0, at: file.list) })
        words[SavedFile.Word.ownSum.rawValue] = words.withUnsafeBytes {
            SavedFile.sum(UnsafeRawBufferPointer(rebasing: $0.dropLast(8)))
        }
        try SavedFile.check(words.withUnsafeBytes { SavedFile.write(descriptor, $0, at: 0) })
        try SavedFile.check(fdatasync(descriptor) == 0 ? 0 : errno)
    }
}
