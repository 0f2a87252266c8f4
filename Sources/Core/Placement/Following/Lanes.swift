// The rows or the columns of a crossing.
import Primitives

/// A fixed division of the ring's positions among members, with a number for each part.
struct Lanes: Sendable {
    /// A row or a column.
    struct Lane: Hashable, Sendable {
        var member: NodeID
        /// True for a column whose keys clients ask `member` for.
        ///
        /// Keys without a home have columns of their own, so that an outage of the member's
        /// address does not concern them.
        var isHome = false
    }

    /// The positions after the previous stretch, or from 0, through `last`.
    struct Stretch: Equatable, Sendable {
        var last: UInt64
        var lane: Lane
    }

    /// The maximum number of stretches, which is more than a ring and its overrides have marks.
    static let stretchLimit = 2 * HashRing.pointLimit

    /// The stretches in ascending order; the last ends at `UInt64.max`.
    let stretches: [Stretch]
    /// The distinct lanes, in the order in which the stretches name them.
    let lanes: [Lane]
    /// The index in `lanes` of each stretch's lane.
    private let numbers: [Int32]
    private let index: PointIndex

    /// Creates lanes, or returns nil if the stretches are out of order or do not cover the ring.
    init?(_ all: [Stretch]) {
        guard all.last?.last == .max, all.adjacentPairs().allSatisfy({ $0.last < $1.last }) else {
            return nil
        }
        stretches = all.indices.filter { $0 == all.count - 1 || all[$0].lane != all[$0 + 1].lane }
            .map { all[$0] }
        lanes = stretches.map(\.lane).uniqued()
        let places = Dictionary(uniqueKeysWithValues: zip(lanes, Int32(0)...))
        numbers = stretches.compactMap { places[$0.lane] }
        index = PointIndex(stretches.map(\.last))
    }

    /// Returns the index of the lane that has a position, without allocating.
    @inline(__always)
    func lane(at position: UInt64) -> Int {
        var place = index.start(position)
        while stretches[place].last < position { place &+= 1 }
        return Int(numbers[place])
    }
}
