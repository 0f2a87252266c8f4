// Reads the address of a node's client port, as in `--server`.
public import ToolClient

extension ServerTarget {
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
        // The resolver would take a port without a host for an IPv4 address.
        case 1: return portNumber(text[...]) == nil ? (text, defaultPort) : nil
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
