// Checks the `Host` header of admin requests.
internal import NIOCore
internal import NIOHTTP1

/// Refuses malformed requests and, if it has names, those for any other host name.
///
/// The names guard against DNS rebinding, in which a web page points its own name at this server
/// to read the pages through the visitor's browser. An IP address cannot be used that way.
struct HostCheck: Sendable {
    /// The allowed host names; empty to allow all.
    let names: [String]

    /// Returns the response that refuses a request, or nil if the request may proceed.
    func refusal(of head: HTTPRequestHead) -> Response? {
        let hosts = head.headers["host"]
        // RFC 9112, section 3.2. Simple health checks use HTTP/1.0, which needs no such header.
        if head.version == .http1_1, hosts.count != 1 {
            return .problem(.badRequest, "an HTTP/1.1 request needs exactly one Host header")
        }
        guard !names.isEmpty, !hosts.allSatisfy(isAllowed) else { return nil }
        return .problem(
            .misdirectedRequest, "this host name is not in --http-host: add it, or use the address")
    }

    private func isAllowed(_ header: String) -> Bool {
        let host =
            header.hasPrefix("[")
            ? header.dropFirst().prefix { $0 != "]" } : header.prefix { $0 != ":" }
        return (try? NIOCore.SocketAddress(ipAddress: String(host), port: 0)) != nil
            || names.contains { $0.lowercased() == host.lowercased() }
    }
}
