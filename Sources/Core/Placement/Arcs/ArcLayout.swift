// Computes a topology's arcs once, for use by routing tables, plans and topology changes.
import Primitives

/// The sorted list of a topology's arcs, with their owners and replicas.
///
/// Owners and replicas are indices into the topology's members.
struct ArcLayout: Equatable, Sendable {
    /// The hash ring built from the members.
    let ring: HashRing
    /// The position or key that identifies each arc.
    private(set) var marks: [ArcMark]
    /// The owner of each arc.
    private(set) var owners: [Int]
    /// The members that hold replicas of each arc.
    private(set) var replicas: [[Int]]

    private let settings: RingSettings

    /// Computes the arcs of a topology from its components, which must be sorted.
    ///
    /// The components are not checked for consistency.
    init(
        _ ring: HashRing, _ settings: RingSettings, _ members: [Member], _ overrides: [Override],
        _ records: [ArcRecord]
    ) {
        let indices = Self.indices(of: members)
        let overrides = overrides.filter { item in
            guard let owner = item.owner else { return true }
            return indices[owner].map { members[$0].weight > 0 } ?? false
        }
        let base = Self.baseMarks(ring, settings)
        marks = Self.union(base, overrides.map(\.mark), records.map(\.mark))
        owners = []
        replicas = []
        self.ring = ring
        self.settings = settings
        fill(base: base, overrides, indices)
    }

    /// Returns the member that would own the arc if there were no overrides.
    func baseOwner(_ mark: ArcMark) -> Int {
        ring.member(at: Self.position(of: mark, settings))
    }

    /// Returns ``baseOwner(_:)`` without a search, given the index of the covering base mark.
    func baseOwner(_ mark: ArcMark, baseIndex: Int) -> Int {
        guard case .position = mark else { return baseOwner(mark) }
        return ring.points[baseIndex].member
    }

    /// Returns the index of the arc that contains `mark`.
    func index(covering mark: ArcMark) -> Int { marks.index(covering: mark) }

    /// Returns the indices of the arcs that contain `marks`, which must be sorted.
    func indices(covering marks: [ArcMark]) -> [Int] { self.marks.indices(covering: marks) }

    /// Returns the arc with this index.
    func arc(_ index: Int) -> Arc { Self.arc(index, of: marks) }

    /// Returns the arc at `index`, given the sorted marks of all arcs.
    static func arc(_ index: Int, of marks: [ArcMark]) -> Arc {
        switch marks[index] {
        case .position(let last):
            guard case .position(let before) = marks[index > 0 ? index - 1 : marks.count - 1]
            else { preconditionFailure("a hash ring contains a key range boundary") }
            return .positions(after: before, through: last)
        case .boundary(let first):
            guard index + 1 < marks.count, case .boundary(let end) = marks[index + 1]
            else { return .keys(from: first, to: nil) }
            return .keys(from: first, to: end)
        }
    }

    /// Returns the sorted arc boundaries before any override is applied: the ring points, or the
    /// keys at which ranges start.
    static func baseMarks(_ ring: HashRing, _ settings: RingSettings) -> [ArcMark] {
        guard settings.placement.hasRanges else {
            return ring.points.map { .position($0.position) }
        }
        return [.boundary([])] + settings.splits.map { .boundary($0) }
    }

    /// Returns the position of an arc on the ring; for a range, the hash of its boundary.
    static func position(of mark: ArcMark, _ settings: RingSettings) -> UInt64 {
        switch mark {
        case .position(let position): return position
        case .boundary(let key):
            let next = settings.splits.partitioningIndex { key.lexicographicallyPrecedes($0) }
            let split = next > 0 ? settings.splits[next - 1] : []
            return KeyHash(of: split.span.bytes).value
        }
    }

    /// Merges sorted lists into one sorted list without duplicates; the first must have none.
    static func union(_ lists: [ArcMark]...) -> [ArcMark] {
        lists.dropFirst().reduce(lists.first ?? []) { $1.isEmpty || $0 == $1 ? $0 : merged($0, $1) }
    }

    private static func merged(_ one: [ArcMark], _ other: [ArcMark]) -> [ArcMark] {
        var result: [ArcMark] = []
        result.reserveCapacity(one.count + other.count)
        var (next, place) = (0, 0)
        while next < one.count || place < other.count {
            let mark: ArcMark
            if place == other.count || next < one.count && !(other[place] < one[next]) {
                mark = one[next]
                next += 1
            } else {
                mark = other[place]
                place += 1
            }
            if result.last != mark { result.append(mark) }
        }
        return result
    }
}

extension ArcLayout {
    /// Returns the index of each member.
    static func indices(of members: [Member]) -> [NodeID: Int] {
        var indices: [NodeID: Int] = [:]
        for (index, member) in members.enumerated() { indices[member.id] = index }
        return indices
    }

    /// Sets the owner and the replicas of every arc.
    ///
    /// They come from the arc's own override or ring point. An arc that has neither inherits them
    /// from the arc it was split from.
    private mutating func fill(
        base: [ArcMark], _ overrides: [Override], _ indices: [NodeID: Int]
    ) {
        owners = [Int](repeating: Self.unknown, count: marks.count)
        // For each arc, the index of the override that lists its replicas, or `none`.
        var sources = owners
        var (nextBase, nextOverride) = (0, 0)
        // All three lists are sorted, and `marks` includes every mark of the other two.
        for (place, mark) in marks.enumerated() {
            if nextBase < base.count && base[nextBase] == mark {
                owners[place] = baseOwner(mark, baseIndex: nextBase)
                nextBase += 1
                sources[place] = Self.none
            }
            while nextOverride < overrides.count, overrides[nextOverride].mark == mark {
                sources[place] = nextOverride
                if let owner = overrides[nextOverride].owner.flatMap({ indices[$0] }) {
                    owners[place] = owner
                }
                nextOverride += 1
            }
        }
        inherit(&owners)
        inherit(&sources)
        replicas = [[Int]](repeating: [], count: marks.count)
        for (place, source) in sources.enumerated() where source >= 0 {
            replicas[place] = overrides[source].replicas.compactMap { indices[$0] }
                .filter { $0 != owners[place] }
        }
    }

    private static let (unknown, none) = (-2, -1)

    /// Fills in each unknown value from a neighboring arc.
    ///
    /// The neighbor is the next arc on a hash ring, and the previous arc under range placement.
    private func inherit(_ values: inout [Int]) {
        let isRange = settings.placement.hasRanges
        // The first arc visited may be part of a longer arc that wraps around.
        var value =
            (isRange ? values.last { $0 != Self.unknown } : values.first { $0 != Self.unknown })
            ?? Self.none
        for step in values.indices {
            let place = isRange ? step : values.count - 1 - step
            if values[place] == Self.unknown { values[place] = value }
            value = values[place]
        }
    }
}
