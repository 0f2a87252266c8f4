// Tests whether a key belongs to a set of arcs. During a hand-off, this runs for every key that is
// changed or scanned.
public import Primitives

/// The set of all keys in a list of arcs.
///
/// A lookup is a binary search over the arcs (a hand-off has a few dozen) and does not allocate.
public struct ArcSet: Equatable, Sendable {
    /// An inclusive range of ring positions.
    private struct Stretch: Equatable {
        var first: UInt64
        var last: UInt64
    }

    /// The keys from `first` up to but not including `end`.
    private struct Run: Equatable {
        var first: [UInt8]
        var end: [UInt8]?
    }

    /// The placement that the arcs belong to, kept because a purge can outlive its table.
    private let placement: KeyPlacement
    /// True if a key's hash is enough to tell whether the key is in the set.
    public let isByHash: Bool
    /// `stretches` and `runs` are both sorted, and their elements do not overlap.
    private let stretches: [Stretch]
    private let runs: [Run]

    /// Creates the set of `arcs`, which belong to a table with the given placement.
    public init(_ arcs: [Arc], on placement: KeyPlacement) {
        self.placement = placement
        isByHash = placement.isByHash
        var stretches: [Stretch] = []
        var runs: [Run] = []
        for arc in arcs {
            switch arc {
            case .positions(let before, let last):
                // Store an arc that wraps around the end of the ring as two position ranges.
                if before < last {
                    stretches.append(Stretch(first: before + 1, last: last))
                } else {
                    stretches.append(Stretch(first: 0, last: last))
                    if before < .max { stretches.append(Stretch(first: before + 1, last: .max)) }
                }
            case .keys(let first, let end): runs.append(Run(first: first, end: end))
            }
        }
        self.stretches = stretches.sorted { $0.first < $1.first }
        self.runs = runs.sorted { $0.first.lexicographicallyPrecedes($1.first) }
    }

    /// Returns true if a key is in the set.
    public func contains(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        guard let position = isByHash ? hash.value : placement.position(of: key, hash) else {
            return key.withUnsafeBytes { contains($0) }
        }
        return contains(position: position)
    }

    /// Returns true if the position or key `mark` is in the set.
    func contains(_ mark: ArcMark) -> Bool {
        switch mark {
        case .position(let position): contains(position: position)
        case .boundary(let key): key.withUnsafeBytes { contains($0) }
        }
    }

    /// Returns true if one of the set's key ranges contains `key`.
    private func contains(_ key: UnsafeRawBufferPointer) -> Bool {
        let next = runs.partitioningIndex { key.lexicographicallyPrecedes($0.first) }
        guard next > 0 else { return false }
        return runs[next - 1].end.map { key.lexicographicallyPrecedes($0) } ?? true
    }

    /// Returns true if the two sets may have keys in common.
    ///
    /// Sets of different placements cannot be compared, so they always count as overlapping.
    public func overlaps(_ other: ArcSet) -> Bool {
        guard placement == other.placement else { return true }
        return stretches.contains { one in
            other.contains(position: one.first) || other.contains(position: one.last)
                || other.stretches.contains { one.first <= $0.first && $0.first <= one.last }
        }
            || runs.contains { one in
                other.runs.contains { run in
                    Self.begins(one, before: run.end) && Self.begins(run, before: one.end)
                }
            }
    }

    private static func begins(_ run: Run, before end: [UInt8]?) -> Bool {
        end.map { run.first.lexicographicallyPrecedes($0) } ?? true
    }

    /// Returns true if the set contains the ring position; always false under range placement.
    public func contains(position: UInt64) -> Bool {
        let place = stretches.partitioningIndex { $0.last >= position }
        return stretches[place...].first.map { $0.first <= position } ?? false
    }
}
