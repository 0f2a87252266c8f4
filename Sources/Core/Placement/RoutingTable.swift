// Finds the node that owns a key. This is the part of the module that every request goes through.
//
// A table is built from a topology off the data path, and handed to the event loops between
// iterations. A lookup reads one word of the index and one or two 16-byte slots. If this node owns
// the key, it also reads the arc's 16-byte record.
public import Primitives

/// One node's immutable routing table for one epoch.
public struct RoutingTable: Sendable {
    /// The result of a lookup.
    public struct Route: Equatable, Sendable {
        /// The index of the arc, used to count load per arc.
        public var arc: UInt32
        /// The arc's owner, as an index into the topology's members.
        public var owner: UInt32
    }

    /// An arc's last ring position, with the arc's index and owner.
    @usableFromInline
    struct Slot: Equatable, Sendable {
        @usableFromInline var end: UInt64
        @usableFromInline var route: Route
    }

    /// The data about an arc that only its owner needs.
    @usableFromInline
    struct Record: Equatable, Sendable {
        @usableFromInline var minVersion: Version
        @usableFromInline var epoch: UInt32
        /// True if this node got the arc in a hand-off and is waiting for the previous owner's last
        /// writes.
        @usableFromInline var isAwaited: Bool
    }

    /// The topology that the table was made from.
    public let topology: Topology
    /// The topology's epoch, which identifies the table.
    public let epoch: UInt64
    /// This node's index among the members, or nil if it is not a member.
    public let ownIndex: Int?
    /// The epoch before which this node's address hides values; 0 if it hides none.
    public let addressBound: UInt64
    /// The number of arcs.
    public let arcCount: Int

    /// The way in which keys get their positions.
    public let placement: KeyPlacement
    /// True if a key's position is its hash, stored so that the usual lookup reads no more.
    @usableFromInline let isByHash: Bool
    /// One slot per arc, sorted by end position, plus a sentinel for the positions after the last
    /// arc.
    ///
    /// The sentinel lets the search omit a bounds check. Under `range` there is one slot per range,
    /// and the end positions are unused.
    @usableFromInline let slots: [Slot]
    @usableFromInline let index: PointIndex
    /// The ID of the hand-off for which this node awaits the previous owner's last writes, or 0 if
    /// there is none.
    @usableFromInline let awaitedHandOff: UInt64
    @usableFromInline let backups: BackupRoutes?
    let moving: MovingArcs?
    let ranges: RangeMap
    @usableFromInline let records: [Record]
    let marks: [ArcMark]
    let replicaLists: [[Int]]
    /// The indices of arcs with replicas, in ascending order.
    public let replicatedArcs: [Int]

    /// Creates the routing table of `topology` for the node `own`.
    ///
    /// This sorts all ring points, which in a release build takes about a millisecond per thousand
    /// members of weight 1. A guest passes its own bound, which the topology does not list.
    ///
    /// - Throws: ``PlacementError`` if the topology is invalid, which cannot happen for a validated
    ///   topology.
    public init(
        _ topology: Topology, for own: NodeID, guestBound: UInt64 = 0
    ) throws(PlacementError) {
        let layout = topology.layout
        self.topology = topology
        epoch = topology.epoch
        ownIndex = topology.memberIndex(of: own)
        let bounds = topology.addressBounds
        addressBound = max(bounds.epoch(of: own), min(guestBound, bounds.guestLimit))
        arcCount = layout.marks.count
        placement = topology.placement
        isByHash = placement.isByHash
        marks = layout.marks
        slots = Self.slots(layout)
        index = PointIndex(layout.positions)
        ranges = RangeMap(checked: layout.boundaries)
        (backups, moving) = (BackupRoutes(topology), MovingArcs(topology))
        let awaited = topology.handOffs.first { $0.phase == .switched && $0.target == own }
        awaitedHandOff = awaited?.id ?? 0
        let awaitedArcs = Set(awaited.map { $0.arcs.flatMap { layout.indices(in: $0) } } ?? [])
        let places = topology.records.indices(covering: layout.marks)
        records = places.indices.map { index in
            let past = topology.records[places[index]]
            return Record(
                minVersion: past.minVersion, epoch: UInt32(past.epoch),
                isAwaited: awaitedArcs.contains(index))
        }
        replicaLists = layout.replicas
        replicatedArcs = layout.replicas.indices.filter { !layout.replicas[$0].isEmpty }
    }

    /// Returns the arc and the owner of a key, without allocating.
    ///
    /// The caller passes the key's hash because it has already computed it.
    @inlinable
    public func route(_ key: RawSpan, _ hash: KeyHash) -> Route {
        isByHash ? route(at: hash.value) : otherRoute(key, hash)
    }

    /// Returns the arc and the owner of a ring position.
    ///
    /// Do not call this under range placement.
    @inlinable
    public func route(at position: UInt64) -> Route {
        assert(!placement.hasRanges, "cannot route by ring position under range placement")
        var place = index.start(position)
        while slots[place].end < position { place &+= 1 }
        return slots[place].route
    }

    /// Returns the position of a key on the ring, or nil under range placement.
    public func position(of key: RawSpan, _ hash: KeyHash) -> UInt64? {
        placement.position(of: key, hash)
    }

    /// Returns true if this node owns the arc of `route`.
    @inlinable
    public func isOwn(_ route: Route) -> Bool { Int(route.owner) == ownIndex }

    /// Returns the lowest version that may be served in the arc, for keys that are not backed up.
    @inlinable
    public func minVersion(_ route: Route) -> Version { records[Int(route.arc)].minVersion }

    /// The lowest item version that is valid in any arc.
    ///
    /// This includes the arcs of removed members, because those members may come back with their
    /// items.
    public var lowestVersion: Version {
        let owners = topology.previousOwners + topology.handOffs.compactMap(\.restored)
        let former = owners.flatMap(\.holdings).map(\.lowestVersion)
        return (topology.records.map(\.lowestVersion) + former).min() ?? Version(value: 0)
    }

    /// Returns the epoch in which the arc got its current owner.
    @inlinable
    public func arcEpoch(_ route: Route) -> UInt64 { UInt64(records[Int(route.arc)].epoch) }

    /// Returns the members that hold replicas of the arc, as indices into the topology's members.
    public func replicas(ofArc index: Int) -> [Int] { replicaLists[index] }

    /// Returns true if this node owns the arc with this index; false for an invalid index.
    public func isOwn(arc index: Int) -> Bool {
        index < arcCount && owner(ofArc: index) == ownIndex
    }

    /// Returns the fraction of the ring that the arc covers.
    ///
    /// Under range placement, all arcs count as equally large.
    public func share(ofArc index: Int) -> Double {
        placement.hasRanges ? 1 / Double(arcCount) : arc(index).share
    }

    /// Each member's number of arcs and share of the ring, in member order.
    ///
    /// Under `range`, which has no positions, every arc counts as an equal share.
    public var shares: [(arcs: Int, share: Double)] {
        var shares = topology.members.map { _ in (arcs: 0, share: 0.0) }
        for index in 0..<arcCount {
            let owner = Int(slots[index].route.owner)
            shares[owner].arcs += 1
            shares[owner].share += share(ofArc: index)
        }
        return shares
    }

    /// The most recent epoch in which this node acquired one of its arcs, or 0 if it owns none.
    var newestOwnEpoch: UInt64 {
        var newest: UInt32 = 0
        for (slot, record) in zip(slots, records) where Int(slot.route.owner) == ownIndex {
            newest = max(newest, record.epoch)
        }
        return UInt64(newest)
    }

    /// Returns the arc with this index.
    ///
    /// - Precondition: `index` is below ``arcCount``.
    public func arc(_ index: Int) -> Arc { ArcLayout.arc(index, of: marks) }

    /// Returns the owner of the arc with this index, as an index into the topology's members.
    public func owner(ofArc index: Int) -> Int { Int(slots[index].route.owner) }
}

extension RoutingTable {
    /// Returns the arc and the owner of a key whose position is not its hash.
    @usableFromInline
    func otherRoute(_ key: RawSpan, _ hash: KeyHash) -> Route {
        if let position = position(of: key, hash) { return route(at: position) }
        return slots[ranges.index(ofKey: key)].route
    }

    private static func slots(_ layout: ArcLayout) -> [Slot] {
        var slots = layout.marks.indices.map { index in
            let route = Route(arc: UInt32(index), owner: UInt32(layout.owners[index]))
            guard case .position(let end) = layout.marks[index] else {
                return Slot(end: 0, route: route)
            }
            return Slot(end: end, route: route)
        }
        if let first = slots.first { slots.append(Slot(end: .max, route: first.route)) }
        return slots
    }
}

extension ArcLayout {
    /// The last ring position of each arc; empty under range placement.
    fileprivate var positions: [UInt64] {
        marks.compactMap { mark in
            guard case .position(let position) = mark else { return nil }
            return position
        }
    }

    /// The first key of each range except the first; empty on a hash ring.
    fileprivate var boundaries: [[UInt8]] {
        marks.compactMap { mark in
            guard case .boundary(let key) = mark, !key.isEmpty else { return nil }
            return key
        }
    }
}
