// File operations for the Raft log. After a crash, a file has either its old or its new contents.

import Glibc
internal import NodeTransport

/// A directory whose changes are on disk when a call returns.
struct LogDirectory: ~Copyable {
    let path: String
    let calls: FileCalls
    private let descriptor: Int32

    /// Opens the directory, creating it with mode 0700 if needed.
    init(path: String, calls: FileCalls) throws(NodeError) {
        if mkdir(path, 0o700) != 0, errno != EEXIST {
            throw .logFileFailed(call: "mkdir", path: path, code: errno)
        }
        let opened = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard opened >= 0 else {
            throw .logFileFailed(call: "open", path: path, code: errno)
        }
        self.path = path
        self.calls = calls
        descriptor = opened
    }

    deinit { close(descriptor) }

    func path(of name: String) -> String { "\(path)/\(name)" }

    /// Returns the directory's file names, sorted.
    func names() throws(NodeError) -> [String] {
        guard let stream = opendir(path) else {
            throw .logFileFailed(call: "opendir", path: path, code: errno)
        }
        defer { closedir(stream) }
        var names: [String] = []
        while let entry = readdir(stream) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != ".", name != ".." { names.append(name) }
        }
        return names.sorted()
    }

    /// Returns a file's contents; nil if it does not exist.
    func read(_ name: String) throws(NodeError) -> [UInt8]? {
        let file = open(path(of: name), O_RDONLY | O_CLOEXEC)
        guard file >= 0 else {
            if errno == ENOENT { return nil }
            throw .logFileFailed(call: "open", path: path(of: name), code: errno)
        }
        defer { close(file) }
        // An interrupted or failed sync can leave bytes only in the page cache. Sync and drop the
        // cache, so that we read what is really on disk.
        _ = fdatasync(file)
        posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED)
        var status = stat()
        guard fstat(file, &status) == 0 else {
            throw .logFileFailed(call: "fstat", path: path(of: name), code: errno)
        }
        var bytes = [UInt8](repeating: 0, count: Int(status.st_size))
        var count = 0
        while count < bytes.count {
            let got = bytes.withUnsafeMutableBytes {
                Glibc.read(file, $0.baseAddress?.advanced(by: count), $0.count - count)
            }
            if got < 0, errno == EINTR { continue }
            guard got > 0 else {
                throw .logFileFailed(
                    call: "read", path: path(of: name), code: got < 0 ? errno : EIO)
            }
            count += got
        }
        return bytes
    }

    /// The maximum time to wait for a free file descriptor.
    private static let patienceSeconds = 10

    /// Opens a file for writing, retrying while file descriptors are exhausted.
    ///
    /// Retrying is safe because nothing is written yet, and a connection flood must not stop the
    /// node.
    private static func openWithRetry(_ path: String, _ flags: Int32) -> Int32 {
        var triesLeft = patienceSeconds * 100
        while true {
            let file = open(path, flags, 0o600)
            guard file < 0, errno == EMFILE || errno == ENFILE, triesLeft > 0 else { return file }
            triesLeft -= 1
            usleep(10_000)
        }
    }

    /// Replaces a file atomically; on a full disk, that needs its spare (``reserveSpare``).
    func replace(_ name: String, with bytes: [UInt8]) throws(NodeError) {
        do throws(NodeError) { try replaceWithNewFile(name, bytes) } catch {
            guard error.isFullDisk, try replaceWithSpare(name, bytes) else { throw error }
        }
        try synchronizeNames()
    }

    private func replaceWithNewFile(_ name: String, _ bytes: [UInt8]) throws(NodeError) {
        let temporary = path(of: name + Self.temporarySuffix)
        let file = Self.openWithRetry(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC)
        guard file >= 0 else {
            throw .logFileFailed(call: "open", path: temporary, code: errno)
        }
        defer { close(file) }
        try append(bytes, to: file, temporary)
        guard calls.rename(temporary, path(of: name)) == 0 else {
            throw .logFileFailed(call: "rename", path: temporary, code: errno)
        }
    }

    /// The suffix of a file that is still being written.
    static let temporarySuffix = ".new"

    /// Opens a file to append to it.
    func openForAppending(_ name: String) throws(NodeError) -> Int32 {
        let file = Self.openWithRetry(path(of: name), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC)
        guard file >= 0 else {
            throw .logFileFailed(call: "open", path: path(of: name), code: errno)
        }
        return file
    }

    /// Appends bytes to a file and syncs it.
    func append(
        _ bytes: [UInt8], to file: Int32, _ path: String
    ) throws(NodeError) {
        var count = 0
        while count < bytes.count {
            let written = bytes.withUnsafeBytes {
                calls.write(file, UnsafeRawBufferPointer(rebasing: $0[count...]))
            }
            if written < 0, errno == EINTR { continue }
            guard written > 0 else {
                throw .logFileFailed(call: "write", path: path, code: written < 0 ? errno : EIO)
            }
            count += written
        }
        guard calls.synchronize(file) == 0 else {
            throw .logFileFailed(call: "fdatasync", path: path, code: errno)
        }
    }

    /// Truncates the partial record that a crash left at the end of a file.
    func truncate(_ name: String, to length: Int) throws(NodeError) {
        let file = try openForAppending(name)
        defer { close(file) }
        guard calls.truncate(file, length) == 0 else {
            throw .logFileFailed(call: "ftruncate", path: path(of: name), code: errno)
        }
        guard calls.synchronize(file) == 0 else {
            throw .logFileFailed(call: "fdatasync", path: path(of: name), code: errno)
        }
    }

    func remove(_ name: String) throws(NodeError) {
        guard calls.remove(path(of: name)) == 0 else {
            throw .logFileFailed(call: "unlink", path: path(of: name), code: errno)
        }
    }

    /// Syncs the directory, making creations, renames and removals durable.
    func synchronizeNames() throws(NodeError) {
        guard calls.synchronize(descriptor) == 0 else {
            throw .logFileFailed(call: "fsync", path: path, code: errno)
        }
    }
}
