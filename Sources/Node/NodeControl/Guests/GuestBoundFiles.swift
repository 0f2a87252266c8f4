// The files from which a guest learns that its previous process has crashed, and its bound.
//
// `SOCKET.state` says that a process runs. Every guest can write there, and a reboot usually
// removes it. `near-bound` in the state directory exists only after a crash, and keeps the bound
// over reboots.
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Placement
internal import Platform
internal import Primitives
internal import Raft
internal import Routing
internal import Storage

/// A ``GuestBound`` whose changes are stored; a failure is logged, and does not stop the node.
struct GuestBoundFiles {
    private static let lastingName = "near-bound"
    private static let byteLimit = 256

    private let runPath: String?
    private let stateDirectory: String?
    private let logger: Logger
    private(set) var bound: GuestBound

    /// Reads the previous process's record, and stores that of this one.
    init(_ settings: GuestSettings, isInPlace: Bool, _ logger: Logger) {
        let path = settings.socketPath.map { $0 + ".state" }
        (runPath, stateDirectory, self.logger) = (path, settings.stateDirectory, logger)
        let lasting = settings.stateDirectory.flatMap { Self.read("\($0)/\(Self.lastingName)") }
        bound = path.flatMap(Self.read) ?? lasting ?? GuestBound()
        bound.start(machineBootID: NodeClock.machine.machineBootID, isInPlace: isInPlace)
        store(replacing: lasting ?? GuestBound())
    }

    /// Like ``GuestBound/admits(_:of:)``.
    mutating func admits(_ topology: Topology, of cluster: UInt64) -> Bool {
        let before = bound
        let isAdmitted = bound.admits(topology, of: cluster)
        if bound != before { store(replacing: before) }
        if before.followsCrash && bound.value > 0 {
            logger.notice(
                """
                the previous process did not stop in order: hiding older items from this \
                machine's clients, which may have dropped writes
                """)
        }
        return isAdmitted
    }

    /// Records an orderly stop.
    func stop() {
        guard bound.stopped == GuestBound() else { return write(bound.stopped) }
        if let runPath, unlink(runPath) != 0, errno != ENOENT { report(runPath, errno) }
    }

    private func store(replacing previous: GuestBound) {
        write(bound)
        guard let stateDirectory, bound.stopped != previous.stopped else { return }
        do throws(NodeError) {
            try LogDirectory(path: stateDirectory, calls: .system)
                .replace(Self.lastingName, with: RecordFrame.encode(bound.stopped.protobuf))
        } catch { logger.warning("hidden items will be visible again after a reboot: \(error)") }
    }

    private func write(_ record: GuestBound) {
        guard let runPath else { return }
        let flags = O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK
        let file = open(runPath, flags, 0o600)
        guard file >= 0 else { return report(runPath, errno) }
        defer { close(file) }
        let bytes = RecordFrame.encode(record.protobuf)
        if Glibc.write(file, bytes, bytes.count) != bytes.count { report(runPath, errno) }
    }

    private func report(_ path: String, _ code: Int32) {
        logger.warning(
            "the next start cannot tell a crash from a stop: \(path): \(systemText(code))")
    }

    /// Returns a file's record, or nil if there is no file.
    private static func read(_ path: String) -> GuestBound? {
        let file = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
        guard file >= 0 else { return nil }
        defer { close(file) }
        var bytes = [UInt8](repeating: 0, count: byteLimit)
        let count = Glibc.read(file, &bytes, byteLimit)
        bytes.removeLast(byteLimit - max(0, count))
        guard case .record(let content) = RecordFrame.read(bytes, at: 0),
            let record = try? GuestBound(protobuf: Array(bytes[content]))
        else { return .afterCrash }
        return record
    }
}
