// Up to 0.5.0, a near node could join its cluster as a member (``Member/isNear``). Stored logs list
// such members, and one may still run during an upgrade. Its client address is of use only on its
// own machine. So it is not offered to clients, never has items discarded for an outage of that
// address, and is never a backup node.

extension Member {
    /// The way to turn a near member into a near node that connects like a client.
    public static let nearUpgradeStep =
        "replace join with servers (the client addresses of some nodes), remove cluster-key-file"
        + " and peer-listen, add the login and ca-file that the cluster requires, and then stop and"
        + " start the near node. If it is a voter, first add a node with a data directory to take"
        + " its vote"

    /// False for a near member, unless an operator has given it a weight.
    public var mayOwnKeys: Bool { !isNear || weight > 0 }
}

extension RoutingTable {
    /// For each member, true if this node opens a link to it.
    ///
    /// A member links to all others. A node that the table does not list, such as a guest, leaves
    /// out the near members that own no keys.
    public var linkedMembers: [Bool] {
        if let ownIndex { return topology.members.indices.map { $0 != ownIndex } }
        var mayOwn = topology.members.map(\.mayOwnKeys)
        for arc in 0..<arcCount { mayOwn[owner(ofArc: arc)] = true }
        return mayOwn
    }
}
