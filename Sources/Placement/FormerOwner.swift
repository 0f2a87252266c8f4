// Members that were removed from the table and may still run, because they were only cut off. The
// new owners of their arcs started without items. If such a member returns, its items are worth
// keeping, except those that were changed meanwhile.
public import Primitives

/// The arcs of a member that was removed without having left.
public struct FormerOwner: Hashable, Sendable {
    /// An arc that the member owned.
    public struct Holding: Hashable, Sendable {
        /// The arc.
        public var arc: Arc
        /// The lowest version that was served there.
        public var minVersion: Version

        /// Creates a holding.
        public init(_ arc: Arc, minVersion: Version) {
            self.arc = arc
            self.minVersion = minVersion
        }
    }

    /// The maximum number of former owners; the oldest are forgotten.
    public static let limit = 4
    /// The maximum number of arcs of a former owner; one with more is not remembered.
    public static let holdingLimit = 4_096

    /// The epoch of the first table without it.
    public var epoch: UInt64
    /// The member's ID.
    public var id: NodeID
    /// The number of the process that has the items; a later one may be its heir.
    public var life: UInt64
    /// The arcs that it owned, in order.
    public var holdings: [Holding]

    /// Creates a former owner.
    public init(epoch: UInt64, id: NodeID, life: UInt64, holdings: [Holding]) {
        (self.epoch, self.id, self.life, self.holdings) = (epoch, id, life, holdings)
    }

    /// The lowest version in arcs whose new owner started without items when this one was removed.
    fileprivate var bound: Version { Version(epoch: epoch, counter: 0) }

    /// Returns true if the arc has had that new owner ever since, without a flush.
    fileprivate func isFollowed(in record: ArcRecord) -> Bool {
        record.epoch == epoch && record.minVersion == bound
    }
}

/// Arcs that return to a process which owned them before and may still have their items.
public struct ReturningArcs: Equatable, Sendable {
    /// The arcs, in order.
    public var arcs: [Arc]
    /// The lowest version that was served when the process was removed.
    public var minVersion: Version
    /// The version that its kept items get; all of them had lower ones.
    public var bound: Version

    /// Creates a set of returning arcs.
    public init(arcs: [Arc], minVersion: Version, bound: Version) {
        (self.arcs, self.minVersion, self.bound) = (arcs, minVersion, bound)
    }

    /// The epoch since which the arcs have had their present owner.
    public var epoch: UInt64 { bound.value >> Version.counterBits }
}

extension Topology {
    /// Returns the topology without a member that may still run, and return with its items.
    ///
    /// - Throws: ``PlacementError`` if the other members make no valid table, or after the last
    ///   epoch.
    public func losing(_ id: NodeID) throws(PlacementError) -> Topology {
        var next = try changing(members: members.filter { $0.id != id })
        guard let index = memberIndex(of: id) else { return next }
        let holdings = holdings(of: index)
        if (1...FormerOwner.holdingLimit).contains(holdings.count) {
            let life = members[index].incarnation
            let others = next.formerOwners.filter { $0.id != id }.suffix(FormerOwner.limit - 1)
            next.formerOwners =
                others + [FormerOwner(epoch: next.epoch, id: id, life: life, holdings: holdings)]
        }
        return next
    }

    private func holdings(of owner: Int) -> [FormerOwner.Holding] {
        // If a hand-off to this member is under way, it may lack the last changes.
        let coming = handOffs.filter { $0.target == members[owner].id }.flatMap(\.arcs)
        var holdings: [FormerOwner.Holding] = []
        for index in layout.marks.indices where layout.owners[index] == owner {
            let arc = layout.arc(index)
            guard !coming.contains(where: { $0.overlaps(arc) }) else { continue }
            let minVersion = records[records.index(covering: layout.marks[index])].minVersion
            if let last = holdings.last, last.minVersion == minVersion,
                let joined = last.arc.joined(with: arc)
            {
                holdings[holdings.count - 1].arc = joined
            } else {
                holdings.append(FormerOwner.Holding(arc, minVersion: minVersion))
            }
        }
        return holdings
    }

    /// Returns true if an arc keeps its items although its owner was started anew: the new process
    /// has those of the one before.
    func isInherited(from former: Member, by owner: Member) -> Bool {
        former.id == owner.id && owner.heirOf != 0 && owner.heirOf == former.incarnation
    }

    /// Removes former owners whose process has ended, and those whose arcs have all changed owners
    /// since.
    mutating func forgetFormerOwners() {
        formerOwners.removeAll { former in
            members.contains {
                $0.id == former.id && $0.incarnation > former.life && $0.heirOf != former.life
            }
                || !records.contains { former.isFollowed(in: $0) }
        }
    }

    /// Returns the epoch since which a member owns arcs of a former owner; nil if it owns none.
    ///
    /// From then on the member has to record changes, in case the former owner returns.
    public func inheritance(of id: NodeID) -> UInt64? {
        guard !formerOwners.isEmpty, let index = memberIndex(of: id) else { return nil }
        return formerOwners.last { former in
            layout.marks.indices.contains { arc in
                layout.owners[arc] == index
                    && former.isFollowed(in: records[records.index(covering: layout.marks[arc])])
            }
        }?.epoch
    }

    /// Returns the arcs of a hand-off that its target owned before the source took them over; none
    /// after the switch.
    public func returningArcs(of handOff: HandOff) -> [ReturningArcs] {
        guard handOff.phase == .copying,
            let target = memberIndex(of: handOff.target).map({ members[$0] }),
            let former = formerOwners.first(where: {
                $0.id == target.id && ($0.life == handOff.targetLife || $0.life == target.heirOf)
            })
        else { return [] }
        let marks = ArcLayout.union(
            layout.marks, handOff.arcs.flatMap(\.marks).sorted(),
            former.holdings.flatMap(\.arc.marks).sorted())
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

// In Protobuf's wire format; the schema is FormerOwner in proto/topology.proto.
extension FormerOwner: ProtobufMessage {
    package static var blank: Self { Self(epoch: 0, id: NodeID(0), life: 0, holdings: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &epoch)
        try fields.id(2, &id)
        try fields.varint(3, &life)
        try fields.parts(4, &holdings, limit: Self.holdingLimit)
    }
}

extension FormerOwner.Holding: ProtobufMessage {
    package static var blank: Self { Self(.keys(from: [], to: nil), minVersion: .lowest) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &arc)
        try fields.varint(2, &minVersion.value)
        try fields.require(1)
    }
}
