// The part of a routing table that exists only in a cluster with backups.
public import Primitives

/// The nodes on which a key is backed up.
public struct BackupPlace: Equatable, Sendable {
    /// The index of the member that sends the key's changes; nil if a hand-off's source has gone.
    public let sender: Int?
    /// The backup nodes.
    public let roles: [BackupRole]
    /// The epoch since which the owner has the receipt of every write that its item shows.
    public let ownerSince: UInt64
    /// The role of a node that was removed, and may get it back; its items must stay.
    public let suspended: BackupRole?

    /// The role of the node that answers reads in place of the owner.
    ///
    /// One of several nodes could show a write that the one which takes over has never received.
    public var reader: BackupRole? { roles.count == 1 && roles[0].isWhole ? roles[0] : nil }

    /// Returns the role of a node.
    public func role(of node: NodeID) -> BackupRole? { roles.first { $0.node == node } }
}

/// The arcs of a table's hand-offs, in a class so that copying a table retains one reference.
final class MovingArcs: Sendable {
    let arcs: ArcSet

    /// Returns nil if the topology has no hand-off.
    init?(_ topology: Topology) {
        guard !topology.handOffs.isEmpty else { return nil }
        arcs = ArcSet(topology.handOffs.flatMap(\.arcs), on: topology.placement)
    }
}

/// Looks up the minimum versions and the backups of backed-up keys.
@usableFromInline
final class BackupRoutes: Sendable {
    let list: BackupList
    /// The lowest valid version of backed-up keys in each arc.
    private let minVersions: [Version]
    private let hasRoles: Bool
    /// The marks of the table's pieces; nil if the pieces are its arcs.
    private let marks: [ArcMark]?
    /// The backup of each piece.
    let places: [BackupPlace]
    /// The nodes to which each member sends items, in member order.
    let nodes: [[NodeID]]

    /// Returns nil if the topology backs up no keys.
    init?(_ topology: Topology) {
        guard !topology.ring.backups.isEmpty else { return nil }
        let arcs = topology.layout.marks
        let pieces = topology.backupPieces
        list = topology.ring.backups
        hasRoles = topology.hasBackupRoles
        minVersions = topology.records.indices(covering: arcs).map {
            topology.records[$0].lowestVersion
        }
        marks = pieces.count == arcs.count ? nil : pieces.map(\.mark)
        places = pieces.map {
            BackupPlace(
                sender: $0.sender, roles: $0.backups.roles, ownerSince: $0.backups.ownerSince,
                suspended: $0.backups.suspended)
        }
        nodes = topology.backupNodes(in: pieces)
    }

    /// Returns true if the target of a hand-off may serve a key only once the hand-off has ended.
    @usableFromInline
    func awaitsEndOfHandOff(_ key: RawSpan) -> Bool { hasRoles && list.contains(key) }

    /// Returns the lowest valid version of a key, given that of other keys in its arc.
    @usableFromInline
    func minVersion(of key: RawSpan, arc: UInt32, ordinary: Version) -> Version {
        let lowest = minVersions[Int(arc)]
        guard lowest < ordinary, let floor = list.floor(of: key) else { return ordinary }
        return min(ordinary, max(lowest, floor))
    }

    func place(of key: RawSpan, _ hash: KeyHash, in table: borrowing RoutingTable) -> BackupPlace {
        guard let marks else { return places[Int(table.route(key, hash).arc)] }
        guard let position = table.position(of: key, hash) else {
            return places[marks.index(covering: .boundary(key.withUnsafeBytes { Array($0) }))]
        }
        return places[marks.index(covering: .position(position))]
    }
}

extension RoutingTable {
    /// Returns true if the cluster backs up a key, even if it cannot do so at the moment.
    public func isBackedUp(_ key: RawSpan) -> Bool { backups?.list.contains(key) == true }

    /// Returns true if a hand-off moves a key.
    public func isMoving(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        moving?.arcs.contains(key, hash) == true
    }

    /// Returns the nodes on which a key is backed up; nil if it has no backed-up prefix.
    public func backup(of key: RawSpan, _ hash: KeyHash) -> BackupPlace? {
        guard let backups, backups.list.contains(key) else { return nil }
        return backups.place(of: key, hash, in: self)
    }

    /// The nodes to which each member sends its backed-up items, in member order.
    public var backupNodes: [[NodeID]] { backups?.nodes ?? topology.members.map { _ in [] } }

    /// The roles for which this node has to send all items.
    public var incompleteBackupRoles: [BackupRole] {
        (backups?.places ?? []).filter { $0.sender == ownIndex }.flatMap(\.roles)
            .filter { $0.state != .complete }
    }

    /// A suspended role for this node's keys; all such roles are from one removal.
    public var suspendedBackupRole: BackupRole? {
        backups?.places.first { $0.sender == ownIndex && $0.suspended != nil }?.suspended
    }

    /// Returns true if a node may keep a copy of a key.
    ///
    /// The backup node may not, even while the key moves: the copy would pass for a backup. On a
    /// node that may return quickly, it would replace the node's own item.
    public func allowsCopy(of key: RawSpan, _ hash: KeyHash, on holder: NodeID) -> Bool {
        guard let place = backup(of: key, hash) else { return true }
        let owner = topology.members[Int(route(key, hash).owner)].id
        return place.role(of: holder) == nil && topology.backup(of: owner)?.node != holder
            && !topology.previousOwners.contains { $0.id == holder && $0.mayReturnQuickly }
    }

    /// Returns the lowest version of a key that may be served; older items count as misses.
    public func minVersion(of key: RawSpan, _ hash: KeyHash) -> Version {
        let route = route(key, hash)
        let ordinary = minVersion(route)
        return backups?.minVersion(of: key, arc: route.arc, ordinary: ordinary) ?? ordinary
    }
}
