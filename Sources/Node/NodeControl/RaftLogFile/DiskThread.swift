internal import ControlPlane
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Raft
internal import Synchronization

/// The state of the disk under a node's data directory.
package enum DiskCondition: Equatable, Sendable {
    case working
    /// Writes take a second or more.
    case slow
    /// Only the reserved space is left.
    case full
    /// A write has failed or hangs, for this reason.
    case failing(String)
}

/// Writes to disk on a separate thread, so that clients, gossip and heartbeats never wait for it.
final class DiskThread: Sendable {
    enum Work: Sendable {
        case persist(RaftInstance.Persistence)
        case remember(Identity)
        /// A trial write, which was ordered at this time.
        case rehearse(ContinuousClock.Instant)
        case end
    }

    /// The interval between trial writes, which cost an idle node one sync each.
    private static let rehearsalInterval = Interval.seconds(10)
    /// The time after which a trial write counts as hung; it may be queued behind slow ones.
    private static let hangTime = Interval.seconds(10)

    private struct Health {
        var condition = DiskCondition.working
        /// The time at which a trial write was ordered; nil once one has ended.
        var waitingSince: Instant?
        /// Nil until the first check; a starting node writes enough without a trial.
        var nextRehearsal: Instant?
    }

    private let health = Mutex(Health())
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

    /// Orders a trial write if one is due, and returns what is known about the disk.
    func check(at now: Instant) -> DiskCondition {
        let (condition, isDue) = health.withLock { health -> (DiskCondition, Bool) in
            let due = health.nextRehearsal ?? now + Self.rehearsalInterval
            health.nextRehearsal = due
            let isHung = health.waitingSince.map { now - $0 >= Self.hangTime } ?? false
            return (isHung ? .failing("a write hangs") : health.condition, now >= due)
        }
        if isDue { rehearse(at: now) }
        return condition
    }

    /// Orders a trial write, unless one is waiting.
    func rehearse(at now: Instant) {
        let isNew = health.withLock { health in
            defer { health.waitingSince = health.waitingSince ?? now }
            health.nextRehearsal = now + Self.rehearsalInterval
            return health.waitingSince == nil
        }
        if isNew { add(.rehearse(.now)) }
    }

    /// Postpones the next trial write, which would delay the log of a slow disk.
    func postponeRehearsal(at now: Instant) {
        health.withLock { $0.nextRehearsal = now + Self.rehearsalInterval }
    }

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
                        if context.disk?.log.needsReserve == true {
                            reserve(context, andTry: false)
                        }
                    case .remember(let identity): try context.disk?.directory.store(identity)
                    case .rehearse(let start):
                        reserve(context, andTry: true)
                        cluster.post(.diskProbed(.now - start))
                    case .end: return
                    }
                } catch {
                    cluster.post(error.isFullDisk ? .diskFull : .diskFailed(error))
                    return
                }
            }
        }
    }

    /// Renews the reserved space; a trial write also syncs, which would delay the log.
    private func reserve(_ context: Context, andTry isTrial: Bool) {
        var condition = DiskCondition.working
        do throws(NodeError) {
            try context.disk?.directory.reserve()
            try context.disk?.log.reserve()
            guard isTrial else { return }
            try context.disk?.log.tryWriting()
        } catch {
            condition = error.isFullDisk ? .full : .failing("\(error)")
        }
        health.withLock { ($0.condition, $0.waitingSince) = (condition, nil) }
    }
}
