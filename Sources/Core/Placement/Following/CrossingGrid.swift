// The positions of keys during a crossing. The ring is cut into equal cells:
//
//     |------ row A ------|------ row B ------|
//     |  to A   |  to B   |  to A   |  to B   |
//
// A key's row is its owner when the crossing began, and its column is where the new function sends
// it. So the keys that one member must give to another are one arc.
import Primitives

/// The rows and columns of a crossing, which do not change while it lasts.
final class CrossingGrid: Sendable {
    /// The maximum number of cells, each of which may need an override.
    static let cellLimit = Topology.overrideLimit / 2

    /// The rows, by position under the old function.
    let rows: Lanes
    /// The columns, by position under the new function.
    let columns: Lanes
    /// The number of positions in a cell; the last cell also has the remainder.
    private let width: UInt64

    /// Creates a grid, or returns nil if it would have too many cells.
    init?(rows: Lanes, columns: Lanes) {
        let count = rows.lanes.count * columns.lanes.count
        guard count <= Self.cellLimit else { return nil }
        self.rows = rows
        self.columns = columns
        width = .max / UInt64(count)
    }

    var cellCount: Int { rows.lanes.count * columns.lanes.count }

    /// Returns the position of a key that has these positions under the old and the new function.
    func position(old: UInt64, new: UInt64, _ hash: KeyHash) -> UInt64 {
        let cell = rows.lane(at: old) &* columns.lanes.count &+ columns.lane(at: new)
        return UInt64(truncatingIfNeeded: cell) &* width
            &+ hash.value.multipliedFullWidth(by: width).high
    }

    /// Returns the last position of a cell.
    func end(ofCell cell: Int) -> UInt64 {
        cell == cellCount - 1 ? .max : UInt64(cell + 1) * width - 1
    }

    /// Returns the last position of a row.
    func end(ofRow row: Int) -> UInt64 { end(ofCell: (row + 1) * columns.lanes.count - 1) }

    /// Returns the column of a position in the grid.
    func column(at position: UInt64) -> Int {
        min(Int(position / width), cellCount - 1) % columns.lanes.count
    }

    /// Returns the cells of a column, one from each row.
    func arcs(ofColumn column: Int) -> [Arc] {
        stride(from: column, to: cellCount, by: columns.lanes.count).map { cell in
            .positions(after: UInt64(cell) * width &- 1, through: end(ofCell: cell))
        }
    }
}

extension CrossingGrid: Equatable {
    static func == (lhs: CrossingGrid, rhs: CrossingGrid) -> Bool {
        lhs === rhs
            || lhs.rows.stretches == rhs.rows.stretches
                && lhs.columns.stretches == rhs.columns.stretches
    }
}
