// Writes a `--save-to` file, whose layout SavedFile.swift describes.
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Storage

/// Appends segments to a saved file for as long as time and space allow.
package final class SavedFileWriter {
    /// The number of bytes between syncs, which keeps the final sync short enough for the timeout.
    private static let syncBytes = 32 << 20
    /// Space left free on the file system, which may also hold the cluster's log.
    private static let spareBytes = 64 << 20
    /// An allowance for the file system's own blocks and for rounding up to whole blocks.
    private static let overheadBytes = 256 << 10

    private let descriptor: Int32
    private let file: SavedFile
    private let clock: NodeClock
    private let end: Instant
    private var list: [UInt8]
    private var syncedBytes = 0
    private var failure: SavedFile.Problem?
    /// The number of segments that are written.
    private(set) var count = 0
    /// Their size.
    private(set) var writtenBytes = 0
    /// The reason why no more segments are written; nil while all are.
    private(set) var shortage: String?

    /// Returns true if the disk of a path that does not exist yet could take these bytes.
    package static func hasRoom(for bytes: Int, beside path: String) -> Bool {
        let folder = open(SavedFile.folder(of: path), O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        // The node has warned at its start if the folder is unusable.
        guard folder >= 0 else { return true }
        defer { close(folder) }
        return hasRoom(folder, for: bytes)
    }

    private static func hasRoom(_ descriptor: Int32, for bytes: Int) -> Bool {
        guard let free = SavedFile.freeBytes(descriptor) else { return true }
        return free >= bytes + spareBytes + overheadBytes
    }

    /// Begins a file, and reserves the space of all that precedes the segments.
    init(_ descriptor: Int32, _ file: SavedFile, _ clock: NodeClock, until end: Instant)
        throws(SavedFile.Problem)
    {
        (self.descriptor, self.file, self.clock, self.end) = (descriptor, file, clock, end)
        list = [UInt8](repeating: 0, count: file.listLimit * SavedFile.entryBytes)
        guard Self.hasRoom(descriptor, for: file.segments) else {
            throw .system("would leave less than 64 MiB of disk space free", code: ENOSPC)
        }
        // The magic number tells the next process that it may remove a partial file.
        var start = [UInt8](repeating: 0, count: file.segments)
        start.withUnsafeMutableBytes { $0.storeBytes(of: SavedFile.magic, as: UInt64.self) }
        try SavedFile.check(start.withUnsafeBytes { SavedFile.write(descriptor, $0, at: 0) })
    }

    /// Returns true if nothing more will be written.
    func hasEnded() -> Bool {
        if shortage == nil, clock.now >= end { shortage = "--save-timeout has passed" }
        return shortage != nil || failure != nil
    }

    /// Writes a segment whose items are at `start`, and returns false if it is left out.
    @discardableResult
    func append(_ segment: SavedSegment, at start: UnsafeRawPointer?) -> Bool {
        guard !hasEnded() else { return false }
        let bytes = UnsafeRawBufferPointer(start: start, count: segment.usedBytes)
        let code =
            Self.hasRoom(descriptor, for: bytes.count)
            ? SavedFile.write(descriptor, bytes, at: file.segments + writtenBytes) : ENOSPC
        // The first segments are worth keeping even if the rest does not fit.
        if [ENOSPC, EDQUOT, EFBIG].contains(code) && count > 0 {
            shortage =
                code == EFBIG
                ? "the file has reached ulimit -f"
                : "the disk is full (Kiln always leaves 64 MiB free)"
            return false
        }
        do throws(SavedFile.Problem) {
            try SavedFile.check(code)
            record(segment, sum: SavedFile.sum(bytes))
            if writtenBytes - syncedBytes >= Self.syncBytes { try synchronize() }
        } catch { failure = error }
        return failure == nil
    }

    private func record(_ segment: SavedSegment, sum: UInt64) {
        precondition(count < file.listLimit, "the list has room for only \(count) segments")
        list.withUnsafeMutableBytes { [count] list in
            let entry = UnsafeMutableRawBufferPointer(
                rebasing: list[(count * SavedFile.entryBytes)...])
            segment.write(to: entry)
            entry.storeBytes(of: sum, toByteOffset: SavedSegment.infoBytes, as: UInt64.self)
        }
        (writtenBytes, count) = (writtenBytes + segment.usedBytes, count + 1)
    }

    private func synchronize() throws(SavedFile.Problem) {
        syncedBytes = writtenBytes
        try SavedFile.check(fdatasync(descriptor) == 0 ? 0 : errno)
    }

    /// Completes the file by writing the head, the list of segments and then the first page.
    func finish(head: UnsafeRawBufferPointer) throws(SavedFile.Problem) {
        if let failure { throw failure }
        let list = list.prefix(count * SavedFile.entryBytes)
        var words = [UInt64](repeating: 0, count: 8)
        words[SavedFile.Word.magic.rawValue] = SavedFile.magic
        words[SavedFile.Word.layout.rawValue] = LastingHeader.layout
        words[SavedFile.Word.headBytes.rawValue] = UInt64(file.headBytes)
        words[SavedFile.Word.listLimit.rawValue] = UInt64(file.listLimit)
        words[SavedFile.Word.count.rawValue] = UInt64(count)
        words[SavedFile.Word.headSum.rawValue] = SavedFile.sum(head)
        words[SavedFile.Word.listSum.rawValue] = list.withUnsafeBytes { SavedFile.sum($0) }
        words[SavedFile.Word.ownSum.rawValue] = words.withUnsafeBytes {
            SavedFile.sum(UnsafeRawBufferPointer(rebasing: $0.dropLast(8)))
        }
        try SavedFile.check(SavedFile.write(descriptor, head, at: SavedFile.pageBytes))
        try SavedFile.check(list.withUnsafeBytes { SavedFile.write(descriptor, $0, at: file.list) })
        try SavedFile.check(words.withUnsafeBytes { SavedFile.write(descriptor, $0, at: 0) })
        try synchronize()
    }
}
