// What a table says about its clients, and the changes to that which move no key.
public import Primitives

extension Topology {
    /// The maximum number of owners of a cluster that starts to follow another function.
    public static let followedOwnerLimit = 64

    /// The way in which keys get their positions in this table.
    public var placement: KeyPlacement { ring.placement }

    /// The cluster's setting; a cluster that an older release created observes.
    public var followMode: FollowMode { placement.mayFollow ? ring.followMode ?? .observe : .off }

    /// The position function; during a crossing, the old one.
    public var function: PositionFunction { ring.following?.function ?? .xxh3 }

    /// The members at which clients ask for the positions of ``function``.
    public var homes: ClientHomes { ring.following?.homes ?? .none }

    /// The change of the function that is planned or has begun, if any.
    public var crossing: Crossing? { ring.following?.crossing }

    /// True if a rule of ``function`` or of the ``crossing`` has a prefix, which is part of a key.
    public var hasKeyPrefixes: Bool {
        (function.rules + (crossing?.function.rules ?? [])).contains { !$0.prefix.isEmpty }
    }

    /// Returns the arcs of this table whose keys clients ask `member` for, even if it is absent.
    ///
    /// Once a crossing has begun, these are the cells of the member's column.
    public func homeArcs(of member: NodeID) -> [Arc] {
        guard let grid = crossing?.grid else {
            return homes.stretches.filter { $0.member == member }.map {
                .positions(after: $0.positions.lowerBound &- 1, through: $0.positions.upperBound)
            }
        }
        let column = grid.columns.lanes.firstIndex(of: Lanes.Lane(member: member, isHome: true))
        return column.map(grid.arcs(ofColumn:)) ?? []
    }

    /// Returns the same topology with the next epoch and another follow mode.
    ///
    /// No other change of the table may depend on the mode, because older releases drop it from
    /// their snapshots.
    public func setting(_ mode: FollowMode) throws(PlacementError) -> Topology {
        var ring = ring
        ring.followMode = mode
        return try inNextEpoch(ring: ring)
    }

    /// Returns the topology that follows clients with this function and these homes.
    ///
    /// For the function in use, only the homes change. For another one, a crossing is planned.
    /// Returns nil if nothing would change, or if a crossing has begun, which must end first.
    ///
    /// - Throws: ``PlacementError`` if the table would become too large, or epochs are exhausted.
    public func following(
        _ function: PositionFunction, _ homes: ClientHomes
    ) throws(PlacementError) -> Topology? {
        guard placement.mayFollow, crossing?.hasBegun != true else { return nil }
        var ring = ring
        ring.following =
            function == self.function
            ? Following(function, homes)
            : Following(self.function, self.homes, crossing: Crossing(function, homes))
        guard ring != self.ring else { return nil }
        if function != .xxh3 { try checkRoom(for: homes, isCrossing: function != self.function) }
        return try inNextEpoch(ring: ring)
    }

    private func checkRoom(for homes: ClientHomes, isCrossing: Bool) throws(PlacementError) {
        let owners = members.count { $0.weight > 0 }
        guard !isCrossing || owners <= Self.followedOwnerLimit else {
            throw .tooManyServers(count: owners, limit: Self.followedOwnerLimit)
        }
        // Nearly every ring point and every mark will need an override.
        let count = layout.ring.points.count + homes.marks.count
        guard count <= Self.overrideLimit / 2 else {
            throw .tooManyOverrides(count: count, limit: Self.overrideLimit / 2)
        }
    }

    private func inNextEpoch(ring: RingSettings) throws(PlacementError) -> Topology {
        try Topology(
            epoch: epoch + 1, ring: ring, members: members, overrides: overrides, records: records,
            handOffs: handOffs, after: self)
    }
}
