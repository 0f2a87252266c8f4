// A node embedded in another program.
internal import CLinux
internal import Glibc
public import Logging
internal import NodeMemory
public import NodeTransport
internal import Synchronization

/// A standalone node that starts and stops within a host process.
///
/// Unlike ``CacheNodeMain``, it does not change the process's signals, core dumps or standard
/// streams. It releases all its resources, with one exception: if it had to raise the limit on open
/// files, it does not lower it again.
public final class HostedNode: Sendable {
    private struct Running {
        let shared: NodeShared
        let threads: [pthread_t]
        /// The thread that loads saved items; during shutdown it is joined last.
        let reader: pthread_t?
    }

    /// The port that clients connect to.
    public let port: Int
    private let running: Mutex<Running?>

    private init(_ running: Running) {
        port = running.shared.listeners[0].port
        self.running = Mutex(running)
    }

    deinit { stop() }

    /// Starts a node, which is serving when this returns.
    ///
    /// - Precondition: The configuration has no cluster. A cluster node needs its own process,
    ///   because it exits if its data directory shows that it must not continue.
    /// - Throws: ``NodeError``; nothing is left open in that case.
    public static func start(
        _ configuration: NodeConfiguration, logger: Logger
    ) throws(NodeError) -> HostedNode {
        precondition(configuration.cluster == nil, "a hosted node cannot join a cluster")
        try configuration.validate()
        let limit = try CacheNodeMain.raiseDescriptorLimit(for: configuration)
        let memory = try MemoryFile.open(configuration.memory, nil, logger)
        configuration.applyAfterOutage(to: memory)
        let shards: ShardTable
        do throws(NodeError) { shards = try ShardTable(configuration, in: memory) } catch {
            memory?.release()
            throw error
        }
        var listeners: [Listener] = []
        let shared: NodeShared
        do throws(NodeError) {
            listeners = try Listener.openAll(
                configuration, .listen(backlog: configuration.backlog))
            try ProtectedMode.check(configuration, listeners, nil)
            shared = try NodeShared(
                configuration: configuration, shards: shards, listeners: listeners, logger: logger,
                verbosity: LogVerbosity(configuration.verbosity), connectionLimit: limit,
                clock: memory?.clock ?? NodeClock())
        } catch {
            for listener in listeners { close(listener.descriptor) }
            shards.release()
            throw error
        }
        do throws(NodeError) {
            memory?.markServing()
            let node = HostedNode(try startThreads(shared))
            shared.announce("serving on")
            return node
        } catch {
            giveBack(shared)
            throw error
        }
    }

    /// Stops the node, giving clients five seconds to read their last replies.
    ///
    /// A second call only waits for the first to finish.
    public func stop() {
        running.withLock { running in
            guard let node = running else { return }
            node.shared.announceStop(nil)
            Self.end(node.shared, node.threads)
            node.shared.preserveItems(reader: node.reader, nil)
            Self.giveBack(node.shared)
            node.shared.logger.notice("node stopped")
            running = nil
        }
    }

    private static func startThreads(_ shared: NodeShared) throws(NodeError) -> Running {
        // The new threads inherit this mask, so signals go only to the host's threads.
        var (all, before) = (sigset_t(), sigset_t())
        sigfillset(&all)
        pthread_sigmask(SIG_SETMASK, &all, &before)
        defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
        var threads = try CacheNodeMain.start(shared)
        do throws(NodeError) {
            if let merger = try HotKeyMerger.start(shared) { threads.append(merger) }
            threads.append(try AuthWorker.start(shared))
            threads.append(try NodeThread.start("kiln-memory") { prepareMemory(shared) })
            return Running(shared: shared, threads: threads, reader: try shared.startLoading())
        } catch {
            end(shared, threads)
            throw error
        }
    }

    private static func end(_ shared: NodeShared, _ threads: [pthread_t]) {
        shared.stop()
        for thread in threads { pthread_join(thread, nil) }
    }

    /// Frees the node's memory; descriptors are closed when their last reference goes away.
    private static func giveBack(_ shared: NodeShared) {
        for counters in shared.counters { counters.release() }
        shared.shards.release()
    }

    /// Prefaults memory in the background, so that event loops do not stall on page faults.
    private static func prepareMemory(_ shared: NodeShared) {
        var prepared: UInt = 0
        while !shared.isStopping.load(ordering: .relaxed) {
            shared.shards.prepareMemory(&prepared)
            usleep(UInt32(shared.reviewRest()) * 1_000)
        }
    }
}
