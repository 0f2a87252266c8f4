// Keeps disk space for the writes of an election.
//
// The space is allocated to the very files that will need it. Space that was freed on demand could
// be taken by the program that has filled the disk, or be available only to root.
internal import CLinux
internal import Glibc
internal import NodeTransport

extension LogDirectory {
    /// The suffix of a file that holds space for the next version of another; it is never read.
    private static let spareSuffix = ".spare"
    /// The size of a disk block, which holds a vote or an identity.
    static let blockBytes = 4_096

    /// Allocates space in which a file can be replaced on a full disk.
    func reserveSpare(of name: String, bytes: Int = blockBytes) throws(NodeError) {
        let path = path(of: name + Self.spareSuffix)
        let file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard file >= 0 else { throw .logFileFailed(call: "open", path: path, code: errno) }
        defer { close(file) }
        try reserve(0..<bytes, of: file, path)
    }

    /// Allocates a range of a file without changing its length.
    func reserve(_ range: Range<Int>, of file: Int32, _ path: String) throws(NodeError) {
        let code = kiln_allocate_past_end(file, range.lowerBound, range.count)
        // Some file systems cannot reserve space. A trial write still notices when they are full.
        guard code != 0, code != EOPNOTSUPP else { return }
        throw .logFileFailed(call: "fallocate", path: path, code: code)
    }

    /// Overwrites a file's spare and swaps the two, so that the previous version is the next spare.
    ///
    /// - Returns: False if there is no spare, or the file system cannot swap files.
    func replaceWithSpare(_ name: String, _ bytes: [UInt8]) throws(NodeError) -> Bool {
        let spare = path(of: name + Self.spareSuffix)
        let file = open(spare, O_WRONLY | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        // If a previous process died right after a swap, the disk may still have the other names.
        try synchronizeNames()
        guard calls.truncate(file, bytes.count) == 0 else {
            throw .logFileFailed(call: "ftruncate", path: spare, code: errno)
        }
        try append(bytes, to: file, spare)
        return kiln_exchange_files(spare, path(of: name)) == 0
    }

    /// Creates a file and syncs one block of it, as a vote would.
    func tryWriting() throws(NodeError) {
        let name = "trial" + Self.temporarySuffix
        let file = open(path(of: name), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard file >= 0 else {
            throw .logFileFailed(call: "open", path: path(of: name), code: errno)
        }
        defer { close(file) }
        try remove(name)
        try append([UInt8](repeating: 1, count: Self.blockBytes), to: file, path(of: name))
    }
}

extension NodeError {
    /// True if a write failed for lack of space.
    var isFullDisk: Bool {
        guard case .logFileFailed(_, _, let code) = self else { return false }
        return [ENOSPC, EDQUOT, EFBIG].contains(code)
    }
}
