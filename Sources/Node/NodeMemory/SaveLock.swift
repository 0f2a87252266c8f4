// Lets only one process at a time use a `--save-to` path.
//
// A stopping node closes its ports first and saves last. Without the lock, its successor could
// start in between and change items, and the file would later bring back their stale values.
internal import CLinux
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Platform
internal import Storage
internal import Synchronization

/// An exclusive lock on `PATH.lock` that protects the `--save-to` file.
///
/// A process takes it before loading the saved items and releases it after saving its own. The
/// saved file can't carry the lock itself, because it does not exist while the node runs.
package final class SaveLock: Sendable {
    /// The contents of the lock file.
    private struct Record {
        /// "KILNLCK" and a newline.
        static let magic: UInt64 = 0x0A4B_434C_4E4C_494B

        var magic = Record.magic
        /// The date at which the holder took the lock, in nanoseconds since 1970; 0.5.0 reads it.
        var date: Int64 = 0
        /// 1 if the process that holds the lock is shutting down, otherwise 0.
        var isStopping: UInt64 = 0

        /// Reads the record, or returns nil if the file holds none.
        static func read(_ descriptor: Int32) -> Record? {
            var record = Record()
            let isRead = withUnsafeMutableBytes(of: &record) {
                SavedFile.read(descriptor, $0, at: 0)
            }
            return isRead && record.magic == magic ? record : nil
        }
    }

    static let suffix = ".lock"
    private static let triesPerSecond = 100
    /// The time to wait for the lock if its holder has not announced a shutdown.
    ///
    /// The holder may have been signalled only a moment ago.
    private static let shortWaitSeconds = 2

    /// True if the previous holder ended without releasing the lock.
    let followsCrash: Bool
    private let path: String
    private let date = NodeClock.machine.date
    private let logger: Logger
    /// The locked file; -1 after ``release()``.
    private let descriptor: Atomic<Int32>

    /// Takes the lock for the saved file at `savedPath`.
    ///
    /// - Parameters:
    ///   - savedPath: The `--save-to` path.
    ///   - stopSeconds: The longest wait for a holder that is stopping.
    ///   - logger: The node's log.
    /// - Returns: nil, after a warning, if the lock file can't be used; nothing may be saved then.
    /// - Throws: ``NodeError/saveFileInUse(path:)`` if another process keeps the lock.
    static func acquire(
        for savedPath: String, stopSeconds: Int, _ logger: Logger
    ) throws(NodeError) -> SaveLock? {
        let path = savedPath + suffix
        var isHolderStopping = false
        var tries = 0
        while tries < (shortWaitSeconds + (isHolderStopping ? stopSeconds : 0)) * triesPerSecond {
            tries += 1
            let descriptor: Int32
            let isLocked: Bool
            do throws(SavedFile.Problem) { (descriptor, isLocked) = try tryLock(path) } catch {
                logger.warning("items will not be saved: \(path) \(error.reason)")
                return nil
            }
            let record = Record.read(descriptor)
            if isLocked {
                return SaveLock(path, descriptor, followsCrash: record != nil, logger)
            }
            close(descriptor)
            if !isHolderStopping, let record, record.isStopping != 0 {
                isHolderStopping = true
                logger.notice("waiting for the previous process to save its items to \(savedPath)")
            }
            usleep(useconds_t(1_000_000 / triesPerSecond))
        }
        throw .saveFileInUse(path: savedPath)
    }

    /// Opens the lock file and tries once to lock it.
    private static func tryLock(
        _ path: String
    ) throws(SavedFile.Problem) -> (descriptor: Int32, isLocked: Bool) {
        let descriptor = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0o600)
        guard descriptor >= 0 else { throw .system("can't be created", code: errno) }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
            let code = errno
            if code == EWOULDBLOCK { return (descriptor, false) }
            close(descriptor)
            throw .system("can't be locked", code: code)
        }
        var (opened, named) = (stat(), stat())
        guard fstat(descriptor, &opened) == 0, opened.st_mode & S_IFMT == S_IFREG,
            opened.st_size == 0 || Record.read(descriptor) != nil
        else {
            close(descriptor)
            throw .refused(.foreign)
        }
        // The previous holder may have removed the file between `open` and `flock`.
        let isCurrent =
            lstat(path, &named) == 0 && named.st_ino == opened.st_ino
            && named.st_dev == opened.st_dev
        return (descriptor, isCurrent)
    }

    private init(_ path: String, _ descriptor: Int32, followsCrash: Bool, _ logger: Logger) {
        (self.path, self.followsCrash, self.logger) = (path, followsCrash, logger)
        self.descriptor = Atomic(descriptor)
        write(Record(date: date))
    }

    deinit { release() }

    /// Records in the lock file that this process is stopping, so that its successor waits longer.
    package func announceStop() { write(Record(date: date, isStopping: 1)) }

    private func write(_ record: Record) {
        let descriptor = descriptor.load(ordering: .relaxed)
        let code = withUnsafeBytes(of: record) { SavedFile.write(descriptor, $0, at: 0) }
        if code != 0 { logger.warning("\(path) can't be written (\(systemText(code)))") }
    }

    /// Removes the lock file and releases the lock.
    func release() {
        let open = descriptor.exchange(-1, ordering: .relaxed)
        guard open >= 0 else { return }
        // Sync the removal: a lock file that reappeared after a power loss would make the saved
        // items look stale.
        if unlink(path) != 0 || !SavedFile.synchronizeFolder(of: path), errno != ENOENT {
            logger.warning("\(path) can't be removed (\(systemText(errno))): delete it")
        }
        close(open)
    }
}
