// The sockets of the admin pages. They are opened with all other sockets, before the node switches
// user, and are served by an `HTTPService`.
internal import Glibc
public import Logging
internal import NodeTransport
internal import Placement

/// Serves a node's admin pages on open sockets and returns a closure that stops serving.
///
/// It is called once, when the node starts serving clients.
public typealias HTTPService =
    @Sendable (NodeView, _ sockets: [Int32], Logger) throws -> @Sendable () -> Void

/// The open sockets of the admin pages.
struct HTTPSockets {
    /// The listen backlog, which is small because the pages have few concurrent users.
    static let backlog = 64

    let listeners: [Listener]

    var port: Int { listeners.first?.port ?? 0 }

    /// Opens the configured sockets; returns nil if the pages are off or the default port is
    /// unavailable.
    static func open(
        _ configuration: NodeConfiguration, client: Listener?, _ opening: Opening,
        _ logger: Logger
    ) throws(NodeError) -> HTTPSockets? {
        switch configuration.http {
        case .off: return nil
        case .address(let address):
            do throws(NodeError) {
                return HTTPSockets(
                    listeners: try Listener.openTCP(
                        address.host, port: address.port ?? 0, opening))
            } catch {
                throw .cannotListenForHTTP(
                    address: "\(address.host):\(address.port ?? 0)", error)
            }
        case .automatic:
            let isFree = (configuration.listen.first?.port ?? configuration.port) == 0
            let port = isFree ? 0 : (client?.port ?? 0) + HTTPListening.portDistance
            guard let client, !client.isUnix, port <= 65_535 else {
                logger.notice(
                    "admin pages are off: no default port is available; set --http-listen"
                )
                return nil
            }
            do throws(NodeError) {
                return HTTPSockets(
                    listeners: try Listener.openTCP("127.0.0.1", port: port, opening))
            } catch {
                let why = "port \(port) is unavailable (\(error.reason))"
                logger.notice("no admin pages: \(why); see --http-listen")
                return nil
            }
        }
    }

    /// Returns the admin page address to advertise to other nodes.
    ///
    /// The result is nil if the pages listen only on loopback while `host` is a remote address.
    func address(advertised host: String) -> NodeAddress? {
        let name = listeners.first?.name ?? ""
        if ["", "*", "0.0.0.0", "::"].contains(name) { return NodeAddress(host: host, port: port) }
        let isLocal = ["127.0.0.1", "::1", "localhost"].contains(name)
        let isAlone = ["127.0.0.1", "::1", "localhost"].contains(host)
        return isLocal && !isAlone ? nil : NodeAddress(host: name, port: port)
    }
}
