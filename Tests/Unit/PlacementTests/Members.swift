// Members and keys for this module's tests.
import Placement
import Primitives

/// Members with these names, weight 1 each unless told otherwise.
func members(_ names: [String], weight: Int = 1, zones: [String] = [""]) -> [Member] {
    names.enumerated().map { index, name in
        member(name, weight: weight, zone: zones[index % zones.count])
    }
}

/// `count` members of weight 1.
func members(_ count: Int, prefix: String = "node-", zones: [String] = [""]) -> [Member] {
    members((0..<count).map { "\(prefix)\($0)" }, zones: zones)
}

/// A member that listens on its own name.
func member(
    _ name: String, weight: Int = 1, zone: String = "", bootID: UInt64 = 1
) -> Member {
    Member(
        name: name, bootID: bootID, weight: weight, zone: zone,
        client: NodeAddress(host: name, port: 11_211), peer: NodeAddress(host: name, port: 21_211))
}

/// The number of the member with this name.
func id(_ name: String) -> NodeID { Member.id(ofName: name) }

extension RoutingTable {
    /// The name of the owner of a key.
    func owner(of key: String) -> String {
        topology.members[Int(route(key).owner)].name
    }

    /// The route of a key.
    func route(_ key: String) -> Route { route(Array(key.utf8)) }

    /// The route of a key.
    func route(_ key: [UInt8]) -> Route {
        route(key.span.bytes, KeyHash(of: key.span.bytes))
    }
}

/// Returns true if two lists of shares differ by no more than rounding errors.
func areClose(_ shares: [Double], _ others: [Double]) -> Bool {
    shares.count == others.count && zip(shares, others).allSatisfy { abs($0 - $1) < 1e-9 }
}

extension Topology {
    /// The routing table from the view of a non-member.
    var table: RoutingTable {
        get throws { try RoutingTable(self, for: NodeID(0)) }
    }

    /// For every member, its part of the ring.
    var shares: [Double] {
        get throws {
            let table = try table
            var shares = [Double](repeating: 0, count: members.count)
            for index in 0..<table.arcCount {
                guard case .positions(let before, let last) = table.arc(index) else { continue }
                let length = before == last ? 0x1p64 : Double(last &- before)
                shares[table.owner(ofArc: index)] += length / 0x1p64
            }
            return shares
        }
    }
}
