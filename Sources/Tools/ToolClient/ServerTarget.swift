/// A server, with the credentials for it.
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

    /// Returns the server at a TCP host name or IP address, named by its address.
    public static func network(host: String, port: Int) -> ServerTarget {
        ServerTarget(.network(host: host, port: port))
    }

    /// Returns the server at a unix socket, named by its path.
    public static func unix(path: String) -> ServerTarget { ServerTarget(.unix(path: path)) }

    private init(_ location: Location) {
        self.init(name: "", location: location)
        name = description
    }

    /// Returns the same server with credentials.
    public func under(_ security: ClientSecurity) -> ServerTarget {
        var target = self
        target.security = security
        return target
    }
}

extension ServerTarget: CustomStringConvertible {
    /// The address in the form of `--server`.
    public var description: String {
        switch location {
        case .network(let host, let port):
            host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unix(let path): path
        }
    }
}
