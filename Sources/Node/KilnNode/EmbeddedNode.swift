// Kiln's API for other Swift packages, which runs a node inside another program.
internal import CacheNode
internal import Logging
internal import NodeTransport
internal import NodeViews

/// A cache that runs inside this program and serves memcached clients on 127.0.0.1.
///
/// The node is standalone and logs through swift-log with the label `kiln`. Keep a reference to it
/// until you call ``stop()``: the node stops when it is deallocated, and Swift may release a
/// variable right after its last use.
public final class EmbeddedNode: Sendable {
    /// The settings of a node, fixed when it starts.
    public struct Settings: Equatable, Sendable {
        /// The port for clients, or 0 to pick any free port.
        public var port = 0
        /// The memory for items, in MiB; the node itself uses about 20 MiB more.
        public var memoryMebibytes = 64
        /// The maximum size of a value, in bytes; at most half of the memory.
        public var valueLimitBytes = 1 << 20
        /// The maximum number of open connections.
        public var connectionLimit = 1024
        /// The number of threads that serve connections, 1 through 64.
        public var threads = 1

        /// Creates the default settings.
        public init() {}
    }

    /// The reason why a node did not start.
    public struct StartError: Error, Equatable, CustomStringConvertible {
        /// The error message, in the same words that `kiln serve` prints.
        public let description: String
    }

    private let node: HostedNode

    private init(_ node: HostedNode) {
        self.node = node
    }

    /// The port that clients connect to.
    public var port: Int { node.port }

    /// Starts a node, which is ready to serve clients when this method returns.
    ///
    /// If the process's limit on open files is too low for the node's connections, this raises it
    /// permanently.
    ///
    /// - Throws: ``StartError`` if a setting is out of range or the port is in use.
    public static func start(
        _ settings: Settings = Settings()
    ) throws(StartError) -> EmbeddedNode {
        var configuration = NodeConfiguration(cores: 1)
        configuration.port = settings.port
        // Cap the size so that the shift cannot overflow. The cap is far above the valid range, so
        // startup still rejects such a size.
        configuration.memoryLimitBytes = min(settings.memoryMebibytes, 1 << 40) << 20
        configuration.itemSizeLimitBytes = settings.valueLimitBytes
        configuration.connectionLimit = settings.connectionLimit
        configuration.threads = settings.threads
        // Hot-key tracking is only useful in a cluster.
        configuration.hotKeys = .off
        do throws(NodeError) {
            return EmbeddedNode(try HostedNode.start(configuration, logger: Logger(label: "kiln")))
        } catch { throw StartError(description: "\(error)") }
    }

    /// Stops the node and releases its memory.
    ///
    /// It waits up to five seconds for clients to read their last replies.
    public func stop() { node.stop() }
}
