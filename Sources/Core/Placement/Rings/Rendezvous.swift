// Chooses the nodes that have copies of a hot key.
public import Primitives

/// Rendezvous hashing: each node is scored by a hash of the key and the node's ID, and the highest
/// scores win.
///
/// A node that joins or leaves does not change the other nodes' scores (Thaler and Ravishankar,
/// "Using Name-Based Mappings to Increase Hit Rates", IEEE/ACM ToN 6(1), 1998, section III).
public enum Rendezvous {
    /// Returns the members, other than the owner, that should hold copies of a key.
    ///
    /// Zones without a copy come first, so that even a few copies put one near every client.
    /// Members of weight 0, which own nothing and only forward requests, get a copy of every hot
    /// key and do not count toward `count`.
    ///
    /// - Parameters:
    ///   - hash: The key's hash.
    ///   - count: The number of copies among the members with a weight above 0.
    ///   - topology: The topology that lists the members.
    ///   - owner: The index of the key's owner.
    ///   - banned: Members that must not get copies; other members are chosen instead.
    /// - Returns: Indices into the members, in ascending order.
    public static func holders(
        of hash: KeyHash, count: Int, in topology: Topology, owner: Int,
        without banned: [NodeID] = []
    ) -> [Int] {
        let members = topology.members
        let others = members.indices.filter { $0 != owner && !banned.contains(members[$0].id) }
        let owners = others.filter { members[$0].weight > 0 }
        var draws = owners.map { (index: $0, draw: draw(hash, members[$0].id)) }
        draws.sort { $0.draw != $1.draw ? $0.draw > $1.draw : $0.index < $1.index }
        var zones = [members[owner].zone]
        var (first, later): ([Int], [Int]) = ([], [])
        for (index, _) in draws {
            if zones.contains(members[index].zone) {
                later.append(index)
            } else {
                zones.append(members[index].zone)
                first.append(index)
            }
        }
        let chosen = (first + later).prefix(max(0, count))
        let routers = others.filter { members[$0].weight == 0 }
        return (chosen + routers).sorted()
    }

    private static func draw(_ hash: KeyHash, _ id: NodeID) -> UInt64 {
        KeyHash(value: hash.value ^ id.value).mixed(with: 0x9E37_79B9_7F4A_7C15)
    }
}
