// The system calls with which the Raft log changes the disk. Tests replace them to simulate a crash
// at any byte.

import Glibc

/// Calls that change a file or directory, with the system calls' return values and `errno`.
struct FileCalls: Sendable {
    var write: @Sendable (_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer) -> Int
    /// Syncs a file's contents or a directory's entries to disk.
    var synchronize: @Sendable (_ descriptor: Int32) -> Int32
    var truncate: @Sendable (_ descriptor: Int32, _ length: Int) -> Int32
    var rename: @Sendable (_ from: String, _ to: String) -> Int32
    var remove: @Sendable (_ path: String) -> Int32

    /// The real system calls.
    static let system = FileCalls(
        write: { Glibc.write($0, $1.baseAddress, $1.count) },
        synchronize: { fdatasync($0) },
        truncate: { ftruncate($0, off_t($1)) },
        rename: { Glibc.rename($0, $1) },
        remove: { unlink($0) })
}
