// A node's admin HTTP server, built on SwiftNIO. It uses a single thread, to leave the CPU to
// the event loops that serve clients.
public import CacheNode
public import Logging
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Serves a node's metrics, JSON API and dashboard.
public enum AdminServer {
    /// The maximum number of open admin connections.
    ///
    /// Their file descriptors come from the node's reserve. Above the limit, the server closes the
    /// oldest connection of the IP address with the most connections, so that no client can lock
    /// out the others.
    static let connectionLimit = 32
    /// The server closes a connection that has been idle for this long.
    ///
    /// It is longer than the usual Prometheus scrape interval of 15 s, so that scrapers stay
    /// connected.
    static let idleTimeout = TimeAmount.seconds(20)
    /// The size limit in bytes for each request header, and also for their total.
    ///
    /// Browsers send about 2 KiB.
    static let headerBytes = 16 << 10
    /// The maximum number of headers in a request.
    static let headerCount = 100

    /// Serves `node` on open sockets; returns a function that stops it.
    ///
    /// - Parameters:
    ///   - node: The node to show.
    ///   - sockets: Bound and listening sockets; the server takes ownership of them.
    ///   - logger: The logger for failed connections.
    /// - Returns: A function that closes the sockets. The thread ends with the process.
    /// - Throws: The system's error if a socket can't be used.
    public static func serve(
        _ node: NodeView, sockets: [Int32], logger: Logger
    ) throws -> @Sendable () -> Void {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let executor = LoopExecutor(loop)
        let history = NodeHistory(of: node)
        loop.scheduleRepeatedTask(initialDelay: .zero, delay: .seconds(1)) { _ in history.note() }
        let routes = Routes(node: node, history: history, loop: loop)
        let connections = OpenConnections()
        let bootstrap = ServerBootstrap(group: group)
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { channel in
                channel.closeFuture.whenComplete { _ in connections.remove(channel) }
                connections.add(channel)?.close(promise: nil)
                return channel.eventLoop.makeCompletedFuture {
                    let transports = node.transports(at: channel.localAddress?.ipAddress)
                    try channel.pipeline.syncOperations.addHandler(OptionalTLS(transports))
                    let connection = try HTTPConnection(channel)
                    Task(executorPreference: executor) { await connection.serve(routes, logger) }
                }
            }
        let servers = try sockets.map { try bootstrap.withBoundSocket($0).wait() }
        return { for server in servers { server.close(promise: nil) } }
    }
}

/// The open connections, oldest first.
private final class OpenConnections: Sendable {
    private let all = Mutex<[(channel: any Channel, address: String)]>([])

    /// Adds a connection.
    ///
    /// If that exceeds the limit, removes and returns the connection that should be closed.
    func add(_ channel: any Channel) -> (any Channel)? {
        let address = channel.remoteAddress?.ipAddress ?? ""
        return all.withLock { all in
            all.append((channel, address))
            guard all.count > AdminServer.connectionLimit else { return nil }
            let counts = Dictionary(grouping: all, by: \.address).mapValues(\.count)
            let most = counts.values.max()
            return all.firstIndex { counts[$0.address] == most }.map { all.remove(at: $0).channel }
        }
    }

    func remove(_ channel: any Channel) {
        all.withLock { all in all.removeAll { $0.channel === channel } }
    }
}
