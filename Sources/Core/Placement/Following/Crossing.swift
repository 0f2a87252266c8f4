// A running cluster changes its position function by a crossing:
//
//     planned ─▶ owners restamp ─▶ begin ─▶ hand-offs ─▶ owners restamp ─▶ end
//
// The beginning and the end give every key a new position, and no key a new owner. Between them,
// ordinary hand-offs move the items.

/// A change of the position function that is planned or has begun.
public final class Crossing: Sendable {
    /// The function that the cluster uses afterwards.
    public let function: PositionFunction
    /// The members at which clients ask for the positions of that function.
    public let homes: ClientHomes
    /// The positions of keys during the crossing; nil while it is only planned.
    let grid: CrossingGrid?

    init(_ function: PositionFunction, _ homes: ClientHomes, grid: CrossingGrid? = nil) {
        self.function = function
        self.homes = function == .xxh3 ? .none : homes
        self.grid = grid
    }

    /// True once the table's positions are those of the crossing, and no longer the old function's.
    public var hasBegun: Bool { grid != nil }
}

extension Crossing: Equatable {
    /// Returns true if both crossings have the same goal and the same positions.
    public static func == (lhs: Crossing, rhs: Crossing) -> Bool {
        lhs.function == rhs.function && lhs.homes == rhs.homes && lhs.grid == rhs.grid
    }
}
