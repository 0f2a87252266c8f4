// The file in which a guest remembers its cluster. It is only a hint, so no failure stops the node.
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Primitives
internal import Raft
internal import Routing
internal import Synchronization

/// The file `near-cluster` in a state directory: one record, framed like those of the log.
final class KnownClusterFile: Sendable {
    private static let name = "near-cluster"

    private struct State {
        /// The newest contents, which may not be on disk yet.
        var latest: KnownCluster?
        var isWriting = false
    }

    private let directory: String
    private let state: Mutex<State>
    /// The record with which this process starts.
    let known: KnownCluster?
    /// The reason why an existing file was ignored.
    let problem: String?

    /// Reads the file, or returns nil if the guest has no state directory.
    init?(_ settings: GuestSettings) {
        guard let directory = settings.stateDirectory else { return nil }
        self.directory = directory
        let (stored, problem) = Self.read(in: directory)
        self.problem = problem
        known = stored?.applies(to: settings.servers) == true ? stored : nil
        state = Mutex(State(latest: stored))
    }

    private static func read(in directory: String) -> (KnownCluster?, problem: String?) {
        let path = "\(directory)/\(name)"
        guard access(path, F_OK) == 0 else { return (nil, nil) }
        let bytes: [UInt8]
        do throws(NodeError) {
            bytes = try LogDirectory(path: directory, calls: .system).read(name) ?? []
        } catch { return (nil, "\(error)") }
        guard case .record(let content) = RecordFrame.read(bytes, at: 0),
            let known = try? KnownCluster(protobuf: Array(bytes[content]))
        else { return (nil, "\(path) is damaged") }
        guard known.format == KnownCluster.currentFormat else {
            return (nil, "\(path) has the unknown format \(known.format)")
        }
        return (known, nil)
    }

    /// Writes changed contents on a thread of its own, because a slow disk must delay no table.
    func store(_ known: KnownCluster, _ logger: Logger) {
        let needsThread = state.withLock { state in
            guard state.latest != known else { return false }
            defer { state = State(latest: known, isWriting: true) }
            return !state.isWriting
        }
        guard needsThread else { return }
        do throws(NodeError) {
            pthread_detach(try NodeThread.start("kiln-members") { self.writeAll(known, logger) })
        } catch {
            state.withLock { $0.isWriting = false }
            Self.report(error, to: logger)
        }
    }

    private func writeAll(_ first: KnownCluster, _ logger: Logger) {
        var next: KnownCluster? = first
        while let known = next {
            do throws(NodeError) {
                try LogDirectory(path: directory, calls: .system)
                    .replace(Self.name, with: RecordFrame.encode(known.protobuf))
            } catch { Self.report(error, to: logger) }
            next = state.withLock { state in
                state.isWriting = state.latest != known
                return state.isWriting ? state.latest : nil
            }
        }
    }

    private static func report(_ error: NodeError, to logger: Logger) {
        logger.warning("cannot remember the cluster's members for the next start: \(error)")
    }
}
