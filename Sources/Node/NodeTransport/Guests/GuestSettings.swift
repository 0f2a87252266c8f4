// The settings of a near node that connects to its cluster like a client.
internal import Glibc
public import Placement
public import TLS
internal import TextFiles

/// The addresses and credentials with which a guest reaches its cluster.
public struct GuestSettings: Equatable, Sendable {
    /// Client addresses of some nodes (`--servers`).
    public var servers: [NodeAddress]
    /// The account (`--account`), or nil if the cluster needs no login.
    public var account: String?
    /// The file whose first line is the account's password (`--password-file`).
    public var passwordFile: String?
    /// The certificates (`--ca-file`, `--client-cert`), or nil for plain connections.
    public var tls: TLSSettings?
    /// The directory in which the guest remembers its cluster, if it has one.
    public var stateDirectory: String?
    /// The path of the guest's Unix socket, next to which it records that it runs.
    public var socketPath: String?

    /// The directory for owed deletes: the state directory, or else one next to the socket.
    ///
    /// The socket may be in a public directory, so what another user has put there is not used.
    public var owedDeletesDirectory: String? {
        guard stateDirectory == nil, let socketPath else { return stateDirectory }
        let path = socketPath + ".owed"
        var status = stat()
        guard lstat(path, &status) == 0 else { return errno == ENOENT ? path : nil }
        return status.st_uid == geteuid() && status.st_mode & S_IFMT == S_IFDIR ? path : nil
    }

    /// Creates the settings for a cluster without accounts or TLS.
    public init(servers: [NodeAddress]) { self.servers = servers }
}

/// The parts of a file's status that change when it is written, replaced or made readable.
struct FileStamp: Equatable, Sendable {
    private let numbers: [Int]

    /// Follows links, by which Kubernetes replaces a Secret's files; nil if there is no file.
    init?(path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        numbers = [
            Int(truncatingIfNeeded: status.st_ino), Int(status.st_size), status.st_ctim.tv_sec,
            status.st_ctim.tv_nsec,
        ]
    }
}

/// The contents of the files that a guest's settings name.
struct GuestCredentials: Sendable {
    /// The account's name, a space and its password.
    private(set) var login: [UInt8]?
    private(set) var tls: TLSContext?
    /// True if the password has spaces or quotation marks around it, which count as part of it.
    private(set) var hasMarks = false

    init(_ settings: GuestSettings) throws(NodeError) {
        if let files = settings.tls {
            do throws(TLSError) { tls = try TLSContext(files, isServer: false) } catch {
                throw .tls(error)
            }
        }
        guard let account = settings.account, let path = settings.passwordFile else { return }
        do throws(TextProblem) {
            let lines = try TextFile(path: path, limitBytes: 64 << 10).lines
            guard let line = lines.first(where: { !$0.trimmed.isEmpty }) else {
                throw TextProblem(reason: "the file contains no password")
            }
            login = Array("\(account) ".utf8) + line.bytes
            hasMarks = TextFile.bare(line.bytes) != line.bytes
        } catch { throw .badPasswordFile(path: path, reason: "\(error)") }
    }
}
