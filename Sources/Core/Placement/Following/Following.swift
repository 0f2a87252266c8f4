// The part of a table that exists only in a cluster that follows its clients.
import Primitives

/// The position function and the homes of a cluster that follows its clients.
///
/// This type and its parts are classes, so that computing a position copies none of their arrays.
final class Following: Sendable {
    /// The function in use; during a crossing, the old one.
    let function: PositionFunction
    /// The members at which clients ask for the positions of `function`.
    let homes: ClientHomes
    let crossing: Crossing?

    /// Creates the value, or returns nil if there is nothing to follow.
    init?(_ function: PositionFunction, _ homes: ClientHomes, crossing: Crossing? = nil) {
        guard function != .xxh3 || crossing != nil else { return nil }
        self.function = function
        self.homes = function == .xxh3 ? .none : homes
        self.crossing = crossing
    }

    func position(of key: RawSpan, _ hash: KeyHash) -> UInt64 {
        let position = function.position(of: key, hash)
        guard let crossing, let grid = crossing.grid else { return position }
        return grid.position(old: position, new: crossing.function.position(of: key, hash), hash)
    }
}

extension Following: Hashable {
    static func == (lhs: Following, rhs: Following) -> Bool {
        lhs === rhs
            || lhs.function == rhs.function && lhs.homes == rhs.homes
                && lhs.crossing == rhs.crossing
    }

    func hash(into hasher: inout Hasher) { hasher.combine(function) }
}
