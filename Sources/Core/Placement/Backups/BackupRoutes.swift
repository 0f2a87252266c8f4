// The part of a routing table that exists only in a cluster with backups.
public import Primitives

/// The place where a chosen key is backed up.
public struct BackupPlace: Equatable, Sendable {
    /// The key's owner and its backup node, as indices into the topology's members.
    public let owner, node: Int
    /// The lowest version that counts on the backup node.
    public let bound: Version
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

/// Looks up the minimum versions and the backups of chosen keys.
@usableFromInline
final class BackupRoutes: Sendable {
    let list: BackupList
    /// The lowest valid version of chosen keys in each arc.
    private let minVersions: [Version]
    /// The backup of each arc, whether or not it is moving.
    private let places: [BackupPlace?]

    /// Returns nil if the topology chooses no keys.
    init?(_ topology: Topology) {
        guard !topology.ring.backups.isEmpty else { return nil }
        let (layout, indices) = (topology.layout, ArcLayout.indices(of: topology.members))
        let records = topology.records.indices(covering: layout.marks).map { topology.records[$0] }
        let backups = topology.members.map { topology.backup(of: $0.id) }
        list = topology.ring.backups
        minVersions = records.map(\.lowestVersion)
        places = zip(layout.owners, records).map { owner, record in
            guard let backup = backups[owner], let node = indices[backup.node] else { return nil }
            return BackupPlace(owner: owner, node: node, bound: record.bound(in: backup))
        }

    }

    /// Returns the lowest valid version of a key, given that of other keys in its arc.
    @usableFromInline
    func minVersion(of key: RawSpan, arc: UInt32, ordinary: Version) -> Version {
        let lowest = minVersions[Int(arc)]
        guard lowest < ordinary, let floor = list.floor(of: key) else { return ordinary }
        return min(ordinary, max(lowest, floor))
    }

    func place(arc: UInt32) -> BackupPlace? { places[Int(arc)] }

}

extension RoutingTable {
    /// Returns true if the cluster backs up a key, even if it cannot do so at the moment.
    public func isChosen(_ key: RawSpan) -> Bool { backups?.list.contains(key) == true }

    /// Returns true if a hand-off moves a key.
    public func isMoving(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        moving?.arcs.contains(key, hash) == true
    }

    /// Returns the place where a key is backed up; nil if it is not chosen, moves or has no node.
    public func backup(of key: RawSpan, _ hash: KeyHash) -> BackupPlace? {
        guard let backups, backups.list.contains(key), !isMoving(key, hash) else {
            return nil
        }
        return backups.place(arc: route(key, hash).arc)
    }

    /// Returns true if a node may keep a copy of a key.
    ///
    /// The backup node may not, even while the key moves: the copy would pass for a backup.
    public func allowsCopy(of key: RawSpan, _ hash: KeyHash, on holder: NodeID) -> Bool {
        guard isChosen(key), let place = backups?.place(arc: route(key, hash).arc) else {
            return true
        }
        return topology.members[place.node].id != holder
    }

    /// Returns the lowest version of a key that may be served; older items count as misses.
    public func minVersion(of key: RawSpan, _ hash: KeyHash) -> Version {
        let route = route(key, hash)
        let ordinary = minVersion(route)
        return backups?.minVersion(of: key, arc: route.arc, ordinary: ordinary) ?? ordinary
    }
}
