// A routing table, as one process needs it for its backups.
public import Placement
public import Primitives

/// The backups that one process sends and receives under one routing table.
public final class BackupPlan: Sendable {
    /// The routing table.
    public let table: RoutingTable
    /// The backup of this node's own keys, if it has one.
    public let outgoing: Backup?
    /// The backups that this node keeps for other owners.
    public let incoming: [Backup]
    /// The nodes to which this node sends its backed-up keys.
    public let nodes: [NodeID]
    /// Those of them that are to be sent all items of some arc.
    public let incompleteNodes: [NodeID]
    /// The role that a removed node had for this node's keys, if it may get it back.
    let suspended: BackupRole?
    /// True if this node may have items that it has changed before a crash, and never sent.
    let isInDoubt: Bool
    /// This node's ID; nil unless the table lists this process, and not another one of the node.
    private let id: NodeID?

    var isListed: Bool { id != nil }

    /// The prefixes whose items this node protects from eviction.
    ///
    /// It is nil for a node that is not in the table, because that may get its items back.
    var reservedPrefixes: [[UInt8]]? {
        table.ownIndex == nil ? nil : table.topology.ring.backups.prefixes
    }

    /// Collects the backups in `table` that involve this node's current process, `bootID`.
    public init(_ table: RoutingTable, bootID: UInt64) {
        let own = table.ownIndex.map { table.topology.members[$0] }
        let id = own?.bootID == bootID ? own?.id : nil
        self.table = table
        self.id = id
        outgoing = id.flatMap(table.topology.backup)
        let all = table.backupNodes
        incoming = zip(table.topology.members, all).compactMap { member, nodes in
            nodes.contains { $0 == id } ? table.topology.backup(of: member.id) : nil
        }
        nodes = outgoing == nil ? [] : table.ownIndex.map { all[$0] } ?? []
        let roles = outgoing == nil ? [] : table.incompleteBackupRoles
        incompleteNodes = nodes.filter { node in
            !table.topology.hasBackupRoles || roles.contains { $0.node == node }
        }
        suspended = outgoing == nil ? nil : table.suspendedBackupRole
        isInDoubt = roles.contains { $0.state == .doubtful }
    }

    /// Returns the boot ID of a member's process.
    func bootID(of node: NodeID) -> UInt64? {
        table.topology.members.first { $0.id == node }?.bootID
    }

    /// Returns the backup nodes of a key that this node sends; nil for other keys.
    func place(ofOwn key: RawSpan, _ hash: KeyHash) -> BackupPlace? {
        guard outgoing != nil, let place = table.backup(of: key, hash),
            place.sender == table.ownIndex, !place.roles.isEmpty
        else { return nil }
        return place
    }

    /// Returns this node's role for a key that it backs up; nil for other keys.
    func role(ofKept key: RawSpan, _ hash: KeyHash) -> BackupRole? {
        guard let id else { return nil }
        return table.backup(of: key, hash)?.role(of: id)
    }

    /// Returns true if this node keeps a key only for its owner.
    func isSecondCopy(_ key: RawSpan) -> Bool {
        let hash = KeyHash(of: key)
        return role(ofKept: key, hash) != nil && !table.isMoving(key, hash)
    }

    /// Returns the lowest valid version of a key that this node backs up; nil for other keys.
    func bound(ofKept key: RawSpan, _ hash: KeyHash) -> Version? {
        role(ofKept: key, hash).map { max($0.bound, table.minVersion(of: key, hash)) }
    }

    /// Returns true if a backed-up item is valid on this node, or may soon be valid again.
    func keeps(_ item: Version, _ key: RawSpan, _ hash: KeyHash) -> Bool {
        if let id, table.backup(of: key, hash)?.suspended?.node == id { return true }
        if let bound = bound(ofKept: key, hash) { return item >= bound }
        return isListed && table.topology.hasBackupRoles
            && table.backup(of: key, hash)?.sender == table.ownIndex
            && item >= table.minVersion(of: key, hash)
    }

    /// Returns true if no other process has changed a key since this one did so in `epoch`.
    func hasOwned(_ key: RawSpan, _ hash: KeyHash, since epoch: UInt64) -> Bool {
        let route = table.route(key, hash)
        // The source of a hand-off still sends its changes after the switch.
        guard table.isOwn(route) else { return place(ofOwn: key, hash) != nil }
        return isListed && table.arcEpoch(route) <= epoch
    }
}
