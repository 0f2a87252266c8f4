// Describes an arc by its start and its end.

/// A contiguous part of the key space that has one owner.
///
/// An arc lies between two adjacent marks (``ArcMark``).
public enum Arc: Hashable, Sendable {
    /// The ring positions after `after`, clockwise up to and including `through`; the whole ring if
    /// the two are equal.
    case positions(after: UInt64, through: UInt64)
    /// The keys from `from` up to but not including `to`; if `to` is nil, the range has no upper
    /// bound.
    case keys(from: [UInt8], to: [UInt8]?)

    /// The position or key that identifies the arc: its last ring position, or its first key.
    public var mark: ArcMark {
        switch self {
        case .positions(_, let last): .position(last)
        case .keys(let first, _): .boundary(first)
        }
    }

    /// The ring positions or keys at the two ends of the arc.
    var marks: [ArcMark] {
        switch self {
        case .positions(let before, let last): [.position(before), .position(last)]
        case .keys(let first, let end): [.boundary(first)] + (end.map { [.boundary($0)] } ?? [])
        }
    }

    /// The total size in bytes of the arc's boundary keys.
    public var keyBytes: Int {
        if case .keys(let first, let end) = self { first.count + (end?.count ?? 0) } else { 0 }
    }

    /// Returns true if the position or key `mark` is inside this arc.
    public func contains(_ mark: ArcMark) -> Bool {
        switch (self, mark) {
        case (.positions(let before, let last), .position(let position)):
            // Compare distances from the start, so that an arc that wraps around needs no special
            // case.
            before == last || position &- before &- 1 <= last &- before &- 1
        case (.keys(let first, let end), .boundary(let key)):
            !key.lexicographicallyPrecedes(first)
                && end.map { key.lexicographicallyPrecedes($0) } ?? true
        default: false
        }
    }

    /// Returns true if the arcs overlap.
    public func overlaps(_ other: Arc) -> Bool { contains(other.mark) || other.contains(mark) }

    /// True if the arc is a range of keys rather than of ring positions.
    var isOfRanges: Bool {
        if case .keys = self { true } else { false }
    }
}
