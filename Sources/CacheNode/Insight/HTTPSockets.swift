// The sockets of the admin pages: opened with all others, before the node changes its user, and
// served by whoever the process has for it.
internal import Glibc
public import Logging
internal import NodeTransport
internal import Placement

/// Serves a node's admin pages on open sockets; gives what ends that.
///
/// It is called once, when the node serves clients.
public typealias HTTPService =
    @Sendable (NodeView, _ sockets: [Int32], Logger) throws -> @Sendable () -> Void

/// The open sockets of the admin pages.
struct HTTPSockets {
    /// Connections that the kernel queues; a few people and programs look at a time.
    static let backlog = 64

    let listeners: [Listener]

    var port: Int { listeners.first?.port ?? 0 }

    /// Opens what the configuration asks for; nil where there are to be no pages, or need not be.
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
                    "admin pages are off: no port follows from the client port; set --http-listen"
                )
                return nil
            }
            do throws(NodeError) {
                return HTTPSockets(
                    listeners: try Listener.openTCP("127.0.0.1", port: port, opening))
            } catch {
                let why = "port \(port) cannot be had (\(error.reason))"
                logger.notice("no admin pages: \(why); see --http-listen")
                return nil
            }
        }
    }

    /// Returns the address that others are told to open; nil if it would only work on this machine,
    /// and clients come from others.
    func address(advertised host: String) -> NodeAddress? {
        let name = listeners.first?.name ?? ""
        if ["", "*", "0.0.0.0", "::"].contains(name) { return NodeAddress(host: host, port: port) }
        let isLocal = ["127.0.0.1", "::1", "localhost"].contains(name)
        let isAlone = ["127.0.0.1", "::1", "localhost"].contains(host)
        return isLocal && !isAlone ? nil : NodeAddress(host: name, port: port)
    }
}
