// The data directory, which keeps a node's identity and Raft state across restarts.
internal import CLinux
internal import ControlPlane
internal import Glibc
internal import NodeTransport
internal import Raft
internal import Synchronization

/// A node's directory, held by one process at a time.
///
///     lock      held while a process uses the directory
///     identity  name, cluster, boot ID and incarnation; replaced as one
///     raft/     term, vote, snapshot and log: ``RaftLogFile``
///
/// While deletes are owed, it also holds ``OwedDeletesFiles``.
struct DataDirectory: ~Copyable {
    private static let identityName = "identity"

    private let directory: LogDirectory
    private let lock: Int32
    /// The stored identity; nil in a new directory.
    let identity: Identity?

    private init(_ directory: consuming LogDirectory, lock: Int32, _ identity: Identity?) {
        self.directory = directory
        self.lock = lock
        self.identity = identity
    }

    /// Opens the directory, creating it if needed.
    static func open(path: String) throws(NodeError) -> DataDirectory {
        let directory = try LogDirectory(path: path, calls: .system)
        let bytes = try directory.read(identityName)
        let known = bytes.flatMap { Identity(framed: $0) }
        guard bytes == nil || known != nil else {
            throw .damagedIdentity(path: directory.path(of: identityName))
        }
        let lockPath = directory.path(of: "lock")
        let lock = Glibc.open(lockPath, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard lock >= 0 else { throw .logFileFailed(call: "open", path: lockPath, code: errno) }
        guard flock(lock, LOCK_EX | LOCK_NB) == 0 else {
            close(lock)
            throw .dataDirectoryInUse(path: path)
        }
        return DataDirectory(directory, lock: lock, known)
    }

    /// Checks that the directory and its log could be opened, without changing anything.
    ///
    /// A locked directory is accepted, because the running node itself may be using it.
    ///
    /// - Returns: The stored identity.
    static func check(path: String) throws(NodeError) -> Identity? {
        guard access(path, F_OK) == 0 else {
            try Listener.checkFolder(of: path)
            return nil
        }
        guard access(path, R_OK | W_OK | X_OK) == 0 else {
            throw .logFileFailed(call: "open", path: path, code: errno)
        }
        let directory = try LogDirectory(path: path, calls: .system)
        let bytes = try directory.read(identityName)
        let known = bytes.flatMap { Identity(framed: $0) }
        guard bytes == nil || known != nil else {
            throw .damagedIdentity(path: directory.path(of: identityName))
        }
        // Skip the log if another process holds the lock and may be writing to it.
        let lock = Glibc.open(directory.path(of: "lock"), O_RDWR | O_CLOEXEC)
        defer { if lock >= 0 { close(lock) } }
        if lock >= 0, flock(lock, LOCK_EX | LOCK_NB) == 0,
            access(directory.path(of: "raft"), F_OK) == 0
        {
            try RaftLogFile.check(path: directory.path(of: "raft"))
        }
        return known
    }

    deinit { close(lock) }

    /// The path of the log.
    var logPath: String { directory.path(of: "raft") }

    /// Reserves space in which the identity can be replaced on a full disk.
    func reserve() throws(NodeError) { try directory.reserveSpare(of: Self.identityName) }

    /// Writes the identity durably.
    func store(_ identity: Identity) throws(NodeError) {
        try directory.replace(Self.identityName, with: identity.framed)
    }
}
