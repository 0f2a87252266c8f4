// A routing table, as one process needs it for its backups.
public import Placement
import Primitives

/// The backups that one process sends and receives under one routing table.
public final class BackupPlan: Sendable {
    /// The routing table.
    public let table: RoutingTable
    /// The backup of this node's own keys, if it has one.
    public let outgoing: Backup?
    /// The backups that this node keeps for other owners.
    public let incoming: [Backup]
    /// True if the table lists this process, and not another one of the same node.
    let isListed: Bool

    /// Collects the backups in `table` that involve this node's current process, `bootID`.
    public init(_ table: RoutingTable, bootID: UInt64) {
        let own = table.ownIndex.map { table.topology.members[$0] }
        let id = own?.bootID == bootID ? own?.id : nil
        self.table = table
        isListed = id != nil
        outgoing = id.flatMap(table.topology.backup)
        incoming = table.topology.backups.filter { $0.node == id }
    }

    /// Returns the bound of a key that this node sends to its backup node; nil for other keys.
    func bound(ofOwn key: RawSpan, _ hash: KeyHash) -> Version? {
        guard outgoing != nil, let place = table.backup(of: key, hash),
            place.owner == table.ownIndex
        else { return nil }
        return place.bound
    }

    /// Returns the lowest valid version of a key that this node backs up; nil for other keys.
    func bound(ofKept key: RawSpan, _ hash: KeyHash) -> Version? {
        guard !incoming.isEmpty, let place = table.backup(of: key, hash),
            place.node == table.ownIndex
        else { return nil }
        return max(place.bound, table.minVersion(of: key, hash))
    }

    /// Returns true if an item is a valid backup of another owner's key.
    func keeps(_ item: Version, _ key: RawSpan, _ hash: KeyHash) -> Bool {
        bound(ofKept: key, hash).map { item >= $0 } ?? false
    }

    /// Returns true if this process has owned a key without interruption since `epoch`.
    func hasOwned(_ key: RawSpan, _ hash: KeyHash, since epoch: UInt64) -> Bool {
        let route = table.route(key, hash)
        return isListed && table.isOwn(route) && table.arcEpoch(route) <= epoch
    }
}
