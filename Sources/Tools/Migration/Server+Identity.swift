// An address can stand for several servers. The command would then list one server and read from
// another, and would verify a copy that lacks most items.
import Console
import Glibc
import MigrationRules
import Platform
import ToolClient

extension Server {
    /// The number of connections that look for a balancer; one that picks among two servers at
    /// random goes unnoticed once in 65,536 runs, until a later connection finds it.
    private static let probeCount = 16
    /// The seconds that the server gets to close those connections.
    private static let closingSeconds = 1.0
    /// The maximum size of the answer to `config get cluster`.
    private static let discoveryLimit = 1 << 20

    /// Opens another connection, and checks that it leads to the same process.
    func openLink() throws(MigrationError) -> Link {
        let before = try ask("stats")
        let other = try Link(to: address)
        try other.send("stats")
        let reply = try Statistics(from: other)
        guard reply.isOfProcess(between: before, and: try ask("stats")) else {
            throw standsForSeveral(
                "its connections reach different processes, as behind a balancer")
        }
        return other
    }

    /// Throws if the address stands for several servers; `listed` is the size of `--from`.
    func checkIsOneServer(of listed: Int) throws(MigrationError) {
        if case .network(let host, let port) = address.location {
            let found = Self.severalAddresses(of: host).map {
                ServerTarget.network(host: $0, port: port).description
            }
            guard found.isEmpty else {
                throw standsForSeveral("its name resolves to \(found.joined(separator: ","))")
            }
        }
        if side == .memcached { try checkDiscovery(listed: listed) }
        // Keep them all open, so that a balancer that counts connections has to use other servers.
        var probes: [Link] = []
        for _ in 0..<Self.probeCount { probes.append(try openLink()) }
        // Give the server time to close them, so that none is reported as a client. A proxy may not
        // pass that on.
        for probe in probes { try probe.send("quit") }
        let deadline = now() + Self.closingSeconds
        for probe in probes { Link.awaitInput(on: [probe], seconds: deadline - now()) }
    }

    /// Throws if the address is the configuration endpoint of a pool with auto-discovery.
    private func checkDiscovery(listed: Int) throws(MigrationError) {
        try link.send("config get cluster")
        let head = try link.line()
        guard head.after("CONFIG ") != nil else { return }
        guard let length = head.after("CONFIG cluster 0 ")?.smallNumber,
            (0...Self.discoveryLimit).contains(length)
        else { throw link.failure(head) }
        // The first line is a version number, and the others are HOST|IP|PORT.
        let nodes = try link.block(length).text.split(whereSeparator: \.isWhitespace)
            .map { $0.split(separator: "|", omittingEmptySubsequences: false) }
            .filter { $0.count == 3 }
        while case let line = try link.line(), !line.equals("END") {
            guard line.isEmpty else { throw link.failure(line) }
        }
        let isNode = nodes.contains { ["\($0[0]):\($0[2])", "\($0[1]):\($0[2])"].contains(name) }
        guard !isNode, nodes.count > listed else { return }
        let names = nodes.map { "\($0[0].isEmpty ? $0[1] : $0[0]):\($0[2])" }
        throw standsForSeveral("it announces \(printable(names.joined(separator: ",")))")
    }

    private func standsForSeveral(_ evidence: String) -> MigrationError {
        let remedy =
            side == .memcached
            ? "give each server's own address to --from"
            : "they form no cluster, so give one node's own address to --server"
        return .unsuitable(
            server: name, reason: "stands for several servers (\(evidence)): \(remedy)")
    }

    /// Returns the IPv4 or IPv6 addresses of a name if there are several.
    ///
    /// One address of each kind is taken to be one machine.
    private static func severalAddresses(of host: String) -> [String] {
        // A name that has stopped resolving fails the next connection.
        let found = (try? SocketAddress.all(of: host, port: 0)) ?? []
        let hosts = [AF_INET, AF_INET6].map { family in
            Set(found.filter { $0.family == family }.map(\.host))
        }
        return hosts.first { $0.count > 1 }?.sorted() ?? []
    }
}
