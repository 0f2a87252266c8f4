// Finds the server that owns a key, for clients that send each request directly to the owner.
import Placement
import Platform
import Primitives
import ToolClient

/// Maps each key to its owner, as an index into `--server`.
enum KeyOwners: Sendable {
    /// Uses libmemcached's ketama ring, built from the server list.
    case ring(KetamaRing)
    /// Uses a cluster's routing table; `servers` maps each member to its index in `--server`.
    case table(RoutingTable, servers: [Int])
    /// Uses a client library's rule, whose buckets are the servers in the order of `--server`.
    case buckets(PositionFunction)

    /// Creates the mapping that the settings ask for, or returns nil if they do not route by key.
    init?(_ settings: LoadSettings, servers: [ServerEndpoint]) throws(LoadError) {
        let count = settings.servers.count
        let rule: ClientRule
        switch settings.routing {
        case .any, .sticky: return nil
        case .ketama:
            self = .ring(try settings.ketamaRing())
            return
        case .owner:
            self = try KeyOwners(tableOf: servers[0], settings.servers)
            return
        case .pymemcache:
            rule = ClientRule(.murmur3, .rendezvous(settings.servers.map(Self.hostAndPort)))
        case .pylibmc: rule = ClientRule(.oaat, .modulo(count))
        case .gomemcache: rule = ClientRule(.crc32, .modulo(count))
        case .spymemcached: rule = ClientRule(.java, .modulo(count))
        case .dskit: rule = ClientRule(.xxh64, .jump(count))
        }
        do throws(PlacementError) {
            self = .buckets(try PositionFunction([rule]))
        } catch {
            throw .contradiction("--routing \(settings.routing): \(error)")
        }
    }

    private static func hostAndPort(_ server: ServerTarget) -> String {
        guard case .network(let host, let port) = server.location else { return server.name }
        return "\(host):\(port)"
    }

    /// Fetches the cluster's routing table from `server`.
    init(tableOf server: ServerEndpoint, _ targets: [ServerTarget]) throws(LoadError) {
        var connection = try LineConnection(to: server)
        let json: [UInt8]
        do throws(LoadError) { json = try connection.ask("ring table") } catch {
            guard case .unexpectedReply(_, let reply) = error else { throw error }
            throw .contradiction("--routing owner: \(server.name) sent no routing table: \(reply)")
        }
        guard let bytes = Self.topology(in: json) else {
            throw .contradiction("--routing owner: \(server.name) sent a malformed routing table")
        }
        try self.init(topology: bytes, targets)
    }

    /// Decodes a topology received from a cluster member.
    init(topology bytes: [UInt8], _ targets: [ServerTarget]) throws(LoadError) {
        let table: RoutingTable
        do throws(PlacementError) {
            table = try RoutingTable(Topology(protobuf: bytes), for: NodeID(0))
        } catch {
            throw .contradiction("--routing owner: the routing table is invalid: \(error)")
        }
        var servers: [Int] = []
        for member in table.topology.members {
            let place = targets.firstIndex { target in
                guard case .network(let host, let port) = target.location else { return false }
                return host == member.client.host && port == member.client.port
            }
            guard place != nil || member.weight == 0 else {
                throw .contradiction(
                    "--routing owner: \(member.name) owns keys, but --server does not list"
                        + " \(member.client.text)")
            }
            servers.append(place ?? 0)
        }
        self = .table(table, servers: servers)
    }

    /// Decodes the hexadecimal string in the JSON member `topology`; nil if it is missing or
    /// malformed.
    static func topology(in json: [UInt8]) -> [UInt8]? {
        let start = Array("\"topology\":\"".utf8)
        guard
            let place = json.indices.first(where: { json[$0...].starts(with: start) })
        else { return nil }
        let rest = json[(place + start.count)...]
        return rest.firstIndex(of: UInt8(ascii: "\"")).flatMap { [UInt8](hexadecimal: rest[..<$0]) }
    }

    /// Returns the index in `--server` of the owner of `key`.
    func server(of key: RawSpan) -> Int {
        switch self {
        case .ring(let ring): ring.serverIndex(forKey: key)
        // The rule has no prefix, so it applies to every key.
        case .buckets(let function): Int(function.bucket(of: key)?.bucket ?? 0)
        case .table(let table, let servers):
            servers[Int(table.route(key, KeyHash(of: key)).owner)]
        }
    }
}
