// The beginning and the end of a crossing. Both give every key a new position, by these rules:
//
// 1. No key changes its owner, so no hand-off may be in the table, and no member loses an arc.
// 2. An owner's records merge into one, with the highest minimum version and the newest epoch.
// 3. Previous owners and replicas are dropped, because their arcs mean nothing afterwards.
import Primitives

/// The derivation of a table in which all keys have new positions and keep their owners.
public struct Relabelling {
    private let table: Topology

    /// Prepares the next step of the crossing in `table`.
    public init(_ table: Topology) { self.table = table }

    /// The restamping that each member must complete before the crossing's next step, in member
    /// order.
    ///
    /// All are nil while that step has to wait for hand-offs.
    public var restampings: [Restamping?] {
        isNext ? recordsByOwner.map(Restamping.init) : table.members.map { _ in nil }
    }

    /// True if the table has a crossing whose next step waits for no hand-off.
    var isNext: Bool {
        guard let crossing = table.crossing, table.handOffs.isEmpty else { return false }
        return crossing.grid.map { owners(ofColumnsIn: $0) != nil } ?? true
    }

    /// Returns the topology in which the planned crossing has begun.
    ///
    /// Returns nil if none is planned, a hand-off is in the table, or a record has changed after
    /// the epoch `restamped`, under which the owners have restamped their items.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded or epochs are exhausted.
    public func beginning(asOf restamped: UInt64) throws(PlacementError) -> Topology? {
        guard let crossing = table.crossing, !crossing.hasBegun, mayRelabel(asOf: restamped),
            let rows = rows(), let columns = columns(crossing.homes),
            let grid = CrossingGrid(rows: rows, columns: columns)
        else { return nil }
        let begun = Crossing(crossing.function, crossing.homes, grid: grid)
        let stretches = rows.lanes.enumerated().compactMap { row, lane in
            table.memberIndex(of: lane.member).map { (last: grid.end(ofRow: row), owner: $0) }
        }
        return try relabelled(Following(table.function, table.homes, crossing: begun), stretches)
    }

    /// Returns the topology that uses the crossing's new function alone.
    ///
    /// Returns nil unless each column has one owner, and in the cases that
    /// ``beginning(asOf:)`` names.
    ///
    /// - Throws: ``PlacementError`` if a limit is exceeded or epochs are exhausted.
    public func ending(asOf restamped: UInt64) throws(PlacementError) -> Topology? {
        guard let crossing = table.crossing, let grid = crossing.grid, mayRelabel(asOf: restamped),
            let owners = owners(ofColumnsIn: grid)
        else { return nil }
        let stretches = grid.columns.stretches.map {
            (last: $0.last, owner: owners[grid.columns.lane(at: $0.last)])
        }
        return try relabelled(Following(crossing.function, crossing.homes), stretches)
    }

    private func mayRelabel(asOf restamped: UInt64) -> Bool {
        table.handOffs.isEmpty && table.records.allSatisfy { $0.lastChange <= restamped }
            && table.mayMergeBackups
    }

    /// Returns the current owner of every position.
    private func rows() -> Lanes? {
        let stretches = ArcLayout.union(table.layout.marks, [.position(.max)]).map { mark in
            let owner = table.members[table.layout.owners[table.layout.index(covering: mark)]]
            return Lanes.Stretch(
                last: ArcLayout.position(of: mark, table.ring), lane: Lanes.Lane(member: owner.id))
        }
        return Lanes(stretches)
    }

    /// Returns the member that each position of the new function goes to: its home or, if it has
    /// none, its owner on the ring.
    private func columns(_ homes: ClientHomes) -> Lanes? {
        let marks = ArcLayout.union(
            ArcLayout.baseMarks(table.layout.ring, table.ring),
            homes.marks.map { .position($0.last) })
        let stretches = marks.map { mark in
            let last = ArcLayout.position(of: mark, table.ring)
            let lane =
                homes.home(at: last).map { Lanes.Lane(member: $0, isHome: true) }
                ?? Lanes.Lane(member: table.members[table.layout.baseOwner(mark)].id)
            return Lanes.Stretch(last: last, lane: lane)
        }
        return Lanes(stretches)
    }

    /// Returns the index of each column's owner, or nil if a column has more than one.
    private func owners(ofColumnsIn grid: CrossingGrid) -> [Int]? {
        var result: [Int] = []
        for column in grid.columns.lanes.indices {
            let owners = grid.arcs(ofColumn: column).flatMap { table.layout.indices(in: $0) }
                .map { table.layout.owners[$0] }
            guard owners.allSatisfy({ $0 == owners[0] }) else { return nil }
            result.append(owners[0])
        }
        return result
    }

    /// The records of each member's arcs, in member order.
    private var recordsByOwner: [[ArcRecord]] {
        var result = table.members.map { _ in [ArcRecord]() }
        for (arc, record) in table.records.indices(covering: table.layout.marks).enumerated() {
            result[table.layout.owners[arc]].append(table.records[record])
        }
        return result
    }

    /// Returns the next topology, with other positions and these owners for them.
    ///
    /// `stretches` has the last position and the owner of each stretch, in ascending order.
    private func relabelled(
        _ following: Following?, _ stretches: [(last: UInt64, owner: Int)]
    ) throws(PlacementError) -> Topology {
        var ring = table.ring
        ring.following = following
        let merged = recordsByOwner.map(ArcRecord.merging)
        let updated = stretches.map { last, owner in
            var record = merged[owner] ?? ArcRecord(.position(last), startingAt: table.epoch + 1)
            record.mark = .position(last)
            return record
        }
        let bare = try Topology(
            epoch: table.epoch + 1, ring: ring, members: table.members, overrides: [],
            records: updated, after: table)
        var plan = try OverridePlan(bare)
        for (piece, stretch) in updated.indices(covering: plan.pieces.map(\.mark)).enumerated() {
            plan.pieces[piece].owner = stretches[stretch].owner
        }
        var next = try Topology(
            epoch: table.epoch + 1, ring: ring, members: table.members, overrides: plan.overrides,
            records: ArcRecord.compact(updated, limit: Topology.recordLimit), after: bare)
        next.previousOwners = []
        return next
    }
}
