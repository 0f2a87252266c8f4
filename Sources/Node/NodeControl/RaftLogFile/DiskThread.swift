internal import ControlPlane
internal import Glibc
internal import NodeTransport
internal import Raft

/// Writes to disk on a separate thread, so that clients, gossip and heartbeats never wait for it.
final class DiskThread: Sendable {
    enum Work: Sendable {
        case persist(RaftInstance.Persistence)
        case remember(Identity)
        case end
    }

    private let mailbox: Mailbox<Work>
    private let cluster: ClusterShared

    /// Opens the Raft log, starts the thread, and returns it with the persisted state.
    static func start(
        _ directory: consuming DataDirectory, _ cluster: ClusterShared
    ) throws(NodeError) -> (DiskThread, RaftInstance.PersistedState) {
        let log = try RaftLogFile(path: directory.logPath)
        let persisted = log.state
        let thread = try DiskThread(cluster)
        try thread.run(Disk(directory: directory, log: log))
        return (thread, persisted)
    }

    private init(_ cluster: ClusterShared) throws(NodeError) {
        self.cluster = cluster
        mailbox = try Mailbox(isPolled: false)
    }

    /// Queues work; the control plane bounds the queue by waiting for its writes to finish.
    func add(_ work: Work) { mailbox.post(work) { _ in true } }

    private struct Disk: ~Copyable {
        let directory: DataDirectory
        var log: RaftLogFile
    }

    private final class Context {
        let thread: DiskThread
        var disk: Disk?

        init(_ thread: DiskThread, _ disk: consuming sending Disk) {
            self.thread = thread
            self.disk = consume disk
        }
    }

    private func run(_ disk: consuming sending Disk) throws(NodeError) {
        let context = Context(self, disk)
        pthread_detach(try NodeThread.start("kiln-disk") { context.thread.serve(context) })
    }

    private func serve(_ context: Context) {
        while true {
            for item in mailbox.takeAll() {
                do throws(NodeError) {
                    switch item {
                    case .persist(let persistence):
                        try context.disk?.log.write(persistence)
                        cluster.post(.persisted)
                    case .remember(let identity): try context.disk?.directory.store(identity)
                    case .end: return
                    }
                } catch {
                    if case .logFileFailed(_, _, let code) = error,
                        [ENOSPC, EDQUOT, EFBIG].contains(code)
                    {
                        cluster.post(.diskFull)
                    } else {
                        cluster.post(.diskFailed(error))
                    }
                    return
                }
            }
        }
    }
}
