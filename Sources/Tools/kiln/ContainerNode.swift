import ToolClient
import CacheNode
import Console
import Glibc
internal import NodeTransport
internal import Platform

/// The node that runs in this container, found by reading the command line of process 1.
///
/// `kiln health` uses it to discover the node's addresses, because the Docker image's health check
/// has fixed arguments.
struct ContainerNode {
    let configuration: NodeConfiguration

    /// Reads the command line of process 1 and the container's environment; returns nil if process
    /// 1 is not a node.
    init?() {
        self.init(commandLine: commandLine(ofProcess: "1"), environment: ServeStart.variables())
    }

    /// Parses the node's arguments, which may follow an init program such as `/sbin/docker-init`.
    init?(commandLine: [String], environment: [String: String]) {
        let names = ["kiln", "memcached"]
        let program = commandLine.firstIndex { word in
            names.contains { word.split(separator: "/").last == $0[...] }
        }
        guard let program else { return nil }
        let words = ServeArguments.rewriting(
            Array(commandLine[(program + 1)...]), program: commandLine[program])
        guard words.first == "serve" else { return nil }
        let settings = ServeSettings(arguments: Array(words.dropFirst()), environment: environment)
        guard let node = try? settings.nodeConfiguration(cores: 1) else { return nil }
        configuration = node
    }

    /// The address of the node's admin pages; nil if they are off or their port is unknown.
    var pages: ServerTarget? {
        switch configuration.http {
        case .off: return nil
        case .address(let address): return Self.reachable(address.host, address.port ?? 0)
        case .automatic:
            guard case .network(_, let client)? = clients?.location else { return nil }
            let port = client + HTTPListening.portDistance
            return port <= 65_535 ? .network(host: "127.0.0.1", port: port) : nil
        }
    }

    /// The address for clients.
    var clients: ServerTarget? {
        if let path = configuration.unixSocketPath { return .unix(path: path) }
        return configuration.listen.first.flatMap {
            Self.reachable($0.host, $0.port ?? configuration.port)
        }
    }

    /// Returns the address to connect to from inside the container; nil if the port is 0.
    private static func reachable(_ host: String, _ port: Int) -> ServerTarget? {
        guard port > 0 else { return nil }
        switch host {
        case "", "*", "0.0.0.0": return .network(host: "127.0.0.1", port: port)
        case "::": return .network(host: "::1", port: port)
        default: return .network(host: host, port: port)
        }
    }

    /// Returns true if the node is healthy.
    ///
    /// It asks the HTTP admin pages. If the node has none, it checks that the client port answers.
    func isHealthy() throws(ConsoleError) -> Bool {
        // A node may start without its admin pages if it uses the default address, so a failed
        // connection is an error only for an explicit address.
        let needsPages = configuration.http != .automatic
        if let pages {
            do throws(ConsoleError) {
                return try HealthCheck.isHealthy(pages)
            } catch {
                guard !needsPages, case .cannotConnect = error else { throw error }
            }
        }
        guard let clients else { return try HealthCheck.isHealthy(HealthCommand.defaultAddress) }
        return try HealthCheck.answers(clients)
    }
}
