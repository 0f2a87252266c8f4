// Remembers members that were removed from the table but may only have been partitioned away. The
// new owners of their arcs started without items. If such a member comes back, its items can be
// reused, except for keys that were changed in the meantime.
public import Primitives

/// A member that was removed without a graceful leave, and the arcs it owned.
public struct PreviousOwner: Hashable, Sendable {
    /// An arc that the member owned.
    public struct Holding: Hashable, Sendable {
        /// The arc.
        public var arc: Arc
        /// The lowest item version that was valid in the arc when the member was removed.
        public var minVersion: Version
        /// The same for backed-up keys, if it was lower and the member may return quickly.
        var minBackedUpVersion: Version?

        /// The lowest version that was valid for any key of the arc.
        var lowestVersion: Version { minBackedUpVersion ?? minVersion }

        /// Creates an entry for an arc that the member owned.
        public init(_ arc: Arc, minVersion: Version) {
            self.arc = arc
            self.minVersion = minVersion
        }
    }

    /// The maximum number of previous owners to remember; the oldest are dropped first.
    public static let limit = 4
    /// The maximum number of arcs per previous owner.
    ///
    /// A removed member that owned more arcs is not remembered.
    public static let holdingLimit = 4_096

    /// The epoch in which the member was removed.
    public var epoch: UInt64
    /// The member's ID.
    public var id: NodeID
    /// The boot ID of the process that has the items; a restarted process may inherit them.
    public var bootID: UInt64
    /// The arcs that the member owned, in order.
    public var holdings: [Holding]
    /// True if the member was removed under the fast failover, and the same keys are backed up.
    public internal(set) var mayReturnQuickly = false
    /// True if the member's admission resumes its suspended backup roles.
    var resumesBackups = false

    /// The ends of the holdings.
    var marks: [ArcMark] { holdings.flatMap(\.arc.marks) }

    /// Creates the record of a previous owner.
    public init(epoch: UInt64, id: NodeID, bootID: UInt64, holdings: [Holding]) {
        (self.epoch, self.id, self.bootID, self.holdings) = (epoch, id, bootID, holdings)
    }

    /// The minimum item version that this member's arcs were given when they moved to new owners.
    var bound: Version { Version(epoch: epoch, counter: 0) }

    /// Returns true if the arc of `record` has had no change of owner and no flush since this
    /// member was removed.
    func isFollowed(in record: ArcRecord) -> Bool {
        record.epoch == epoch && record.minVersion == bound
    }
}

/// Arcs that are moving back to their previous owner, which may still have their items.
public struct ReturningArcs: Equatable, Sendable {
    /// The arcs, in order.
    public var arcs: [Arc]
    /// The lowest item version that was valid in the arcs when their previous owner was removed.
    public var minVersion: Version
    /// The version given to the items that the returning owner keeps.
    ///
    /// It is higher than any of their old versions.
    public var bound: Version

    /// Creates a set of returning arcs.
    public init(arcs: [Arc], minVersion: Version, bound: Version) {
        (self.arcs, self.minVersion, self.bound) = (arcs, minVersion, bound)
    }

    /// The epoch in which the arcs got their current owner.
    public var epoch: UInt64 { bound.value >> Version.counterBits }
}

extension Topology {
    /// Returns the topology without a member that may still be running and may come back with its
    /// items.
    ///
    /// - Throws: ``PlacementError`` if the remaining members do not form a valid table, or if
    ///   epochs are exhausted.
    public func losing(_ id: NodeID) throws(PlacementError) -> Topology {
        var next = try changing(members: members.filter { $0.id != id })
        guard let index = memberIndex(of: id) else { return next }
        let holdings = holdings(of: index)
        if (1...PreviousOwner.holdingLimit).contains(holdings.count) {
            let bootID = members[index].bootID
            let others = next.previousOwners.filter { $0.id != id }.suffix(PreviousOwner.limit - 1)
            var former = PreviousOwner(
                epoch: next.epoch, id: id, bootID: bootID, holdings: holdings)
            former.mayReturnQuickly = !witnesses.nodes.isEmpty
            next.previousOwners = others + [former]
        }
        return next
    }

    private func holdings(of owner: Int) -> [PreviousOwner.Holding] {
        // Skip arcs that are being handed off to this member, since it may lack their latest
        // changes.
        let coming = handOffs.filter { $0.target == members[owner].id }.flatMap(\.arcs)
        var holdings: [PreviousOwner.Holding] = []
        for index in layout.marks.indices where layout.owners[index] == owner {
            let arc = layout.arc(index)
            guard !coming.contains(where: { $0.overlaps(arc) }) else { continue }
            let record = records[records.index(covering: layout.marks[index])]
            var holding = PreviousOwner.Holding(arc, minVersion: record.minVersion)
            if !witnesses.nodes.isEmpty { holding.minBackedUpVersion = record.minBackedUpVersion }
            if let last = holdings.last, last.minVersion == holding.minVersion,
                last.lowestVersion == holding.lowestVersion, let joined = last.arc.joined(with: arc)
            {
                holdings[holdings.count - 1].arc = joined
            } else {
                holdings.append(holding)
            }
        }
        return holdings
    }

    /// Returns true if `owner` is the same node as `former`, restarted with its items intact.
    func isInherited(from former: Member, by owner: Member) -> Bool {
        former.id == owner.id && owner.heirOf != 0 && owner.heirOf == former.bootID
    }

    /// Removes a previous owner once its process has exited, or once all its arcs have changed
    /// owner again or been flushed.
    mutating func prunePreviousOwners() {
        previousOwners.removeAll { former in
            members.contains {
                $0.id == former.id && $0.bootID > former.bootID && $0.heirOf != former.bootID
            }
                || !records.contains { former.isFollowed(in: $0) }
        }
    }

    /// Returns the epoch in which member `id` took over arcs from a removed owner, or nil if it has
    /// no such arcs.
    ///
    /// From that epoch on, the member must record which keys change, in case the removed owner
    /// comes back.
    public func inheritance(of id: NodeID) -> UInt64? {
        guard !previousOwners.isEmpty, let index = memberIndex(of: id) else { return nil }
        return previousOwners.last { former in
            layout.marks.indices.contains { arc in
                layout.owners[arc] == index
                    && former.isFollowed(in: records[records.index(covering: layout.marks[arc])])
            }
        }?.epoch
    }

    /// Returns true if a previous owner may still have valid items at a mark.
    func mayReturn(_ mark: ArcMark, to former: PreviousOwner) -> Bool {
        former.isFollowed(in: records[records.index(covering: mark)])
            && former.holdings.contains { $0.arc.contains(mark) }
    }

    /// Returns the arcs that a hand-off gives back to their previous owner.
    ///
    /// The result is empty once the target has become the owner.
    public func returningArcs(of handOff: HandOff) -> [ReturningArcs] {
        guard handOff.phase == .copying,
            let target = memberIndex(of: handOff.target).map({ members[$0] }),
            let former = previousOwners.first(where: {
                $0.id == target.id
                    && ($0.bootID == handOff.targetBootID || $0.bootID == target.heirOf)
            })
        else { return [] }
        let marks = ArcLayout.union(
            layout.marks, handOff.arcs.flatMap(\.marks).sorted(),
            former.marks.sorted())
        var returning: [ReturningArcs] = []
        for (index, mark) in marks.enumerated() {
            guard handOff.arcs.contains(where: { $0.contains(mark) }),
                former.isFollowed(in: records[records.index(covering: mark)]),
                let holding = former.holdings.first(where: { $0.arc.contains(mark) })
            else { continue }
            let arc = ArcLayout.arc(index, of: marks)
            if let place = returning.firstIndex(where: { $0.minVersion == holding.minVersion }) {
                returning[place].arcs.append(arc)
            } else {
                returning.append(
                    ReturningArcs(
                        arcs: [arc], minVersion: holding.minVersion, bound: former.bound))
            }
        }
        return returning
    }
}

// Protobuf encoding; the schema is PreviousOwner in proto/topology.proto.
extension PreviousOwner: ProtobufMessage {
    package static var blank: Self { Self(epoch: 0, id: NodeID(0), bootID: 0, holdings: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &epoch)
        try fields.id(2, &id)
        try fields.varint(3, &bootID)
        try fields.parts(4, &holdings, limit: Self.holdingLimit)
        try fields.bool(5, &mayReturnQuickly)
        try fields.bool(6, &resumesBackups)
    }
}

extension PreviousOwner.Holding: ProtobufMessage {
    package static var blank: Self { Self(.keys(from: [], to: nil), minVersion: .lowest) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &arc)
        try fields.varint(2, &minVersion.value)
        var backedUp = minBackedUpVersion?.value
        try fields.varint(3, &backedUp)
        minBackedUpVersion = backedUp.map(Version.init(value:))
        try fields.require(1)
    }
}
