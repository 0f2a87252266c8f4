import LoadGenerator
public import ToolClient

/// The address of a node's client port, as in `--server`.
public enum ServerAddress: Equatable, Sendable {
    /// A TCP host name or IP address, and a port.
    case network(host: String, port: Int)
    /// A unix socket.
    case unix(path: String)
    /// An address with credentials.
    indirect case protected(ServerAddress, ClientSecurity)

    /// memcached's port, which is the default.
    public static let defaultPort = 11211
    /// The maximum size of a unix socket path, including its terminator (unix(7)).
    private static let pathLimitBytes = 108

    /// Parses `host:port`, `host`, `[::1]:port`, `::1`, `/path` or `unix:/path`.
    public init(_ text: String) throws(ConsoleError) {
        if text.hasPrefix("/") || text.hasPrefix("unix:") {
            let path = text.hasPrefix("/") ? text : String(text.dropFirst(5))
            guard (1..<Self.pathLimitBytes).contains(path.utf8.count) else {
                throw .malformedServer(text)
            }
            self = .unix(path: path)
        } else if let (host, port) = Self.split(text), !host.isEmpty, !text.contains(",") {
            self = .network(host: host, port: port)
        } else {
            throw .malformedServer(text)
        }
    }

    /// The credentials for the server.
    public var security: ClientSecurity {
        if case .protected(_, let security) = self { security } else { .none }
    }

    /// The address converted to the load generator's `ServerTarget` type.
    public var target: ServerTarget {
        switch self {
        case .network(let host, let port):
            return ServerTarget(name: description, location: .network(host: host, port: port))
        case .unix(let path): return ServerTarget(name: description, location: .unix(path: path))
        case .protected(let address, let security):
            var target = address.target
            target.security = security
            return target
        }
    }

    /// Returns the same address with credentials.
    public func under(_ security: ClientSecurity) -> ServerAddress {
        security == .none ? self : .protected(self, security)
    }

    /// Splits a network address into host and port, or returns nil if it is malformed.
    private static func split(_ text: String) -> (host: String, port: Int)? {
        if text.hasPrefix("[") {
            guard let end = text.firstIndex(of: "]") else { return nil }
            let host = String(text[text.index(after: text.startIndex)..<end])
            let rest = text[text.index(after: end)...]
            if rest.isEmpty { return (host, defaultPort) }
            guard rest.first == ":", let port = portNumber(rest.dropFirst()) else { return nil }
            return (host, port)
        }
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        switch parts.count {
        case 1: return (text, defaultPort)
        case 2:
            guard let port = portNumber(parts[1]) else { return nil }
            return (String(parts[0]), port)
        default: return (text, defaultPort)  // A bare IPv6 address.
        }
    }

    private static func portNumber(_ text: Substring) -> Int? {
        guard let port = Int(text), (1...65535).contains(port) else { return nil }
        return port
    }
}

extension ServerAddress: CustomStringConvertible {
    /// The address in the form of `--server`.
    public var description: String {
        switch self {
        case .network(let host, let port):
            host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .unix(let path): path
        case .protected(let address, _): address.description
        }
    }
}
