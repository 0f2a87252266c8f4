import Primitives
import Console
import MigrationRules
import ToolClient

/// A machine with connections to one side.
struct Client: Equatable {
    var host: String
    var connections = 0
    /// The seconds since its latest command of any kind, including `stats`.
    var idleSeconds = Int.max

    /// Returns the clients of all servers of `pool`, most recently active first.
    static func all(of pool: Pool) throws(MigrationError) -> [Client] {
        var clients: [String: Client] = [:]
        for server in pool.servers {
            let found = connections(
                in: try server.ask("stats conns"), ownPort: server.link.localPort,
                peerPort: server.peerPort)
            for (host, idle) in found {
                var client = clients[host] ?? Client(host: host)
                client.connections += 1
                client.idleSeconds = min(client.idleSeconds, idle)
                clients[host] = client
            }
        }
        return clients.values.sorted { ($0.idleSeconds, $0.host) < ($1.idleSeconds, $1.host) }
    }

    /// Returns the connections in `stats conns`, except listeners, logs, dumps, links between nodes
    /// and the one that asked.
    static func connections(in reply: Statistics, ownPort: Int?, peerPort: Substring?)
        -> [(host: String, idleSeconds: Int)]
    {
        var found: [(host: String, port: Int?, idle: Int, isAsking: Bool)] = []
        for (name, address) in reply.values where name.hasSuffix(":addr") {
            let prefix = String(name.dropLast(4))
            let state = reply.values[prefix + "state"]
            guard let listener = reply.values[prefix + "listen_addr"], state != "conn_watch",
                peerPort == nil || listener.split(separator: ":").last != peerPort
            else { continue }
            // The forms are tcp:HOST:PORT, tcp6:[HOST]:PORT and unix:PATH.
            let parts = address.split(separator: ":", omittingEmptySubsequences: false)
            let isLocal = parts.count < 3 || parts[0] == "unix"
            found.append(
                (
                    isLocal ? "unix socket" : parts.dropFirst().dropLast().joined(separator: ":"),
                    isLocal ? nil : parts.last.flatMap { Int($0) },
                    reply.sum(prefix + "secs_since_last_cmd"), state == "conn_parse_cmd"
                ))
        }
        // Behind NAT or on a unix socket, only the state identifies the connection that asked.
        let own =
            found.firstIndex { $0.isAsking && $0.port == ownPort }
            ?? found.firstIndex(where: \.isAsking)
        if let own { found.remove(at: own) }
        return found.map { ($0.host, $0.idle) }
    }

    static func table(_ clients: [Client], of side: Side, styled: Bool) -> String {
        guard !clients.isEmpty else { return "" }
        let headings = ["CONNECTED TO \(side.name.uppercased())", ">CONNECTIONS", ">IDLE"]
        let table = Table(headings, of: clients) {
            [$0.host, "\($0.connections)", "\($0.idleSeconds) s"]
        }
        return "\n" + table.text(styled: styled)
    }

    var json: JSONText {
        .object([
            ("host", .string(host)), ("connections", .integer(connections)),
            ("idle_s", .integer(idleSeconds)),
        ])
    }
}
