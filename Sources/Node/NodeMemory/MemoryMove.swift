// Moves process memory into a memory file while the node serves, so that it survives `exec`.
internal import CLinux
internal import Glibc

/// A way to use the shards' memory from a thread that is not an event loop.
package protocol ShardPause {
    /// Runs `step` while no other thread uses the shards, and returns 0 or an `errno`.
    func run(_ step: () -> Int32) -> Int32
}

/// Replaces an address range with a mapping of a file that has the same contents.
///
/// Each piece is copied and then mapped over the original, which frees it. No address changes, and
/// only one piece exists twice. A range that is only partly moved is still fully usable.
struct MemoryMove {
    /// The bytes copied during one pause, which takes a few milliseconds.
    private static let pieceBytes = 4 << 20
    /// The unit of the mappings, equal to the largest Linux page size.
    private static let unitBytes = 64 << 10
    /// The unit in which zeros are skipped, so that they take no memory in the file.
    private static let pageBytes = 4_096

    let file: Int32

    /// Creates a sparse memory file, or returns -1 and sets `errno`.
    static func createFile(_ name: String, bytes: Int) -> Int32 {
        // Exceeding `ulimit -f` would end the process with SIGXFSZ.
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_FSIZE.rawValue), &limit)
        guard limit.rlim_cur >= rlim_t(bytes) else {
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

    /// Moves a range, and returns 0 or an `errno`.
    ///
    /// - Parameters:
    ///   - start: The range's address.
    ///   - count: Its length.
    ///   - offset: Its place in the file.
    ///   - pause: Runs the copying of one piece.
    ///   - usedBytes: Returns the length of the part that may hold data; called during each pause.
    /// - Returns: 0, or the error of the first piece that could not be moved.
    func move(
        _ start: UInt, count: Int, to offset: Int, _ pause: some ShardPause, usedBytes: () -> Int
    ) -> Int32 {
        var done = 0
        while done < count {
            let code = pause.run {
                let used = min(count, Self.rounded(usedBytes()))
                let end = max(done, min(used, done + Self.pieceBytes))
                // The unused rest needs no copying, so it is mapped with the last piece.
                let mapped = end >= used ? Self.rounded(count) : end
                defer { done = mapped }
                return replace(start + UInt(done), end - done, mapped - done, at: offset + done)
            }
            guard code == 0 else { return code }
        }
        return 0
    }

    /// Copies the first `copied` bytes at `address` to the file, and maps `mapped` bytes of it.
    private func replace(_ address: UInt, _ copied: Int, _ mapped: Int, at offset: Int) -> Int32 {
        guard let start = UnsafeMutableRawPointer(bitPattern: address) else { return EFAULT }
        let rights = PROT_READ | PROT_WRITE
        guard mprotect(start, copied, rights) == 0 else { return errno }
        var run = 0
        for page in stride(from: 0, to: copied, by: Self.pageBytes) {
            let end = min(copied, page + Self.pageBytes)
            let isZero = Self.isZero(start + page, end - page)
            guard isZero || end == copied else { continue }
            let bytes = UnsafeRawBufferPointer(
                start: start + run, count: (isZero ? page : end) - run)
            let code = SavedFile.write(file, bytes, at: offset + run)
            guard code == 0 else { return code }
            run = end
        }
        let flags = MAP_SHARED | MAP_FIXED | MAP_NORESERVE
        return mmap(start, mapped, rights, flags, file, off_t(offset)) == MAP_FAILED ? errno : 0
    }

    private static func isZero(_ start: UnsafeRawPointer, _ count: Int) -> Bool {
        start.load(as: UInt8.self) == 0 && memcmp(start, start + 1, count - 1) == 0
    }

    private static func rounded(_ bytes: Int) -> Int { (bytes + unitBytes - 1) & ~(unitBytes - 1) }
}
