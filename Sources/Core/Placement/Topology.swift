// The cluster description from which every node computes the owner of each key.
public import Primitives

/// The state of a cluster in one epoch: its members, its ring, its overrides and the history of
/// each arc.
///
/// Equal topologies produce equal routing tables on every node. Each change produces a new topology
/// with the next epoch (see ``changing(members:overrides:splits:arrived:)`` and similar methods),
/// and the coordinator decides which changes take effect.
public struct Topology: Equatable, Sendable {
    /// The maximum number of overrides: enough to split every arc of 100 nodes four times over.
    public static let overrideLimit = 1 << 16
    /// The maximum number of arc records.
    ///
    /// Beyond this limit, adjacent records are merged, which is safe but may cause extra misses.
    public static let recordLimit = 1 << 17

    /// The sequence number of this topology within the cluster.
    public let epoch: UInt64
    /// The key placement settings.
    public let ring: RingSettings
    /// The members, sorted by name.
    public let members: [Member]
    /// The exceptions to the ring's ownership, sorted by mark.
    public let overrides: [Override]
    /// The ownership epoch and minimum item version of the arcs, sorted by mark; never empty.
    public let records: [ArcRecord]
    /// The hand-offs in progress, sorted by ID.
    public let handOffs: [HandOff]
    /// The members that were removed and may come back with their items, oldest first.
    public internal(set) var previousOwners: [PreviousOwner]
    /// The IP addresses that members reported for their host names; empty, or one entry per member.
    public internal(set) var reportedAddresses: [ReportedAddress]
    /// The version number of the client node list; see ``clientListNumber(ofCluster:)``.
    public internal(set) var clientListNumber: UInt64
    /// The epochs before which reopened addresses hide values.
    public internal(set) var addressBounds: AddressBounds
    /// The backups of the owners' backed-up keys, in member order.
    public internal(set) var backups: [Backup]
    /// The backup nodes of the arcs, sorted by mark; empty unless ``hasBackupRoles``.
    var backedUpArcs: [BackedUpArc]
    /// The members that are giving up their keys, and so their backup roles too.
    public internal(set) var leavingMembers: [NodeID]
    /// The witnesses of the fast failover.
    public internal(set) var witnesses: Witnesses
    /// The arcs derived from the fields above, cached because every change and every routing table
    /// needs them.
    let layout: ArcLayout

    /// Creates the topology of a new cluster.
    ///
    /// - Throws: ``PlacementError`` if the members and settings do not form a valid table.
    public init(
        founding members: [Member], ring: RingSettings = RingSettings()
    ) throws(PlacementError) {
        let first = ArcRecord(ring.firstMark, startingAt: 1)
        try self.init(epoch: 1, ring: ring, members: members, overrides: [], records: [first])
        numberClientList(after: nil)
    }

    /// Creates a topology from its components, which need not be sorted.
    ///
    /// - Throws: ``PlacementError`` if the components are invalid, contradict each other or exceed
    ///   a limit.
    public init(
        epoch: UInt64, ring: RingSettings, members: [Member], overrides: [Override],
        records: [ArcRecord], handOffs: [HandOff] = [], formerOwners: [PreviousOwner] = [],
        toldAddresses: [ReportedAddress] = [], clientListNumber: UInt64 = 0
    ) throws(PlacementError) {
        try self.init(
            epoch: epoch, ring: ring, members: members, overrides: overrides, records: records,
            handOffs: handOffs, after: nil)
        self.previousOwners = formerOwners
        self.reportedAddresses = toldAddresses
        self.clientListNumber = min(clientListNumber, Self.clientListLimit)
    }

    /// Creates a topology that succeeds `former`, reusing its ring and layout if their inputs are
    /// unchanged.
    init(
        epoch: UInt64, ring: RingSettings, members: [Member], overrides: [Override],
        records: [ArcRecord], handOffs: [HandOff] = [], after former: Topology?
    ) throws(PlacementError) {
        self.epoch = epoch
        self.ring = ring
        self.members = members.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
        self.overrides = overrides.sortedByMark()
        self.records = records.sortedByMark()
        self.handOffs = handOffs.sorted { $0.id < $1.id }
        previousOwners = former?.previousOwners ?? []
        reportedAddresses = former?.reportedAddresses ?? []
        addressBounds = former?.addressBounds ?? AddressBounds()
        backups = former?.backups ?? []
        backedUpArcs = former?.backedUpArcs ?? []
        leavingMembers = former?.leavingMembers ?? []
        witnesses = former?.witnesses ?? Witnesses()
        clientListNumber = former?.clientListNumber ?? 0
        guard (1...Version.epochLimit).contains(epoch) else {
            throw .epochOutOfRange(epoch: epoch, limit: Version.epochLimit)
        }
        if let former, former.ring == ring, former.members == self.members {
            let isSame = former.overrides == self.overrides && former.records == self.records
            layout =
                isSame
                ? former.layout
                : ArcLayout(
                    former.layout.ring, ring, self.members, self.overrides, self.records)
        } else {
            layout = ArcLayout(
                try HashRing(self.members, ring), ring, self.members, self.overrides, self.records)
        }
        try TopologyRules(self).check()
        if let former { numberClientList(after: former) }
    }

    /// Returns the index of the member with this ID.
    public func memberIndex(of id: NodeID) -> Int? {
        members.firstIndex { $0.id == id }
    }

    /// Returns true if this process of a node is a member.
    public func lists(_ id: NodeID, bootID: UInt64) -> Bool {
        members.contains { $0.id == id && $0.bootID == bootID }
    }
}

extension RingSettings {
    /// The mark of an arc that covers the whole key space: the last ring position, or the empty key
    /// under range placement.
    var firstMark: ArcMark {
        placement.hasRanges ? .boundary([]) : .position(.max)
    }
}
