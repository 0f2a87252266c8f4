/// A server to send load to.
public struct ServerTarget: Equatable, Sendable {
    /// The address of a server.
    public enum Location: Equatable, Sendable {
        /// A TCP host name or IP address, and a port.
        case network(host: String, port: Int)
        /// A unix socket.
        case unix(path: String)

        /// The name or address; nil for a unix socket.
        package var host: String? {
            if case .network(let host, _) = self { host } else { nil }
        }
    }

    /// The server's name in results.
    public var name: String
    /// The server's address.
    public var location: Location
    /// The client's credentials.
    public var security = ClientSecurity.none

    /// Creates a target that is called `name` in results.
    public init(name: String, location: Location) {
        self.name = name
        self.location = location
    }
}
