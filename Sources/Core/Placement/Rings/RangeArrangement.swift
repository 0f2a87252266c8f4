// Adapts key ranges to their contents: decides which ranges to split, at which keys, and who owns
// the parts.
//
// Each owner counts the items in its ranges and samples their keys, and the coordinator combines
// the reports. A range is split so that no part exceeds the item limit. If the cluster uses
// hand-offs, the parts stay with their owner until a hand-off moves them. Otherwise ranges move
// from the fullest member to the emptiest in the same step, and start empty on their new owner. For
// that reason a young cluster splits its few ranges early, while there is little to lose. After
// that, nothing moves until a range grows too large.
package import Primitives

/// An owner's report of the number of items in one of its key ranges, and of where to split it.
public struct RangeCount: Equatable, Sendable {
    /// The first key of the range.
    public var mark: ArcMark
    /// The estimated number of items in the range.
    public var items: UInt64
    /// The sorted keys at which to split the range; empty if it needs no split.
    public var cuts: [[UInt8]]

    /// The maximum number of keys at which one range is split in one step.
    public static let cutLimit = 63
    /// The number of items above which a range is split.
    public static let itemLimit: UInt64 = 10_000
    /// The number of items above which a range is split while the cluster has few ranges (see
    /// `youngRanges`).
    public static let youngItemLimit: UInt64 = 256
    /// The number of ranges per owner below which `youngItemLimit` applies.
    public static let youngRanges = 4

    /// Creates a report.
    public init(_ mark: ArcMark, items: UInt64, cuts: [[UInt8]] = []) {
        self.mark = mark
        self.items = items
        self.cuts = cuts
    }

    /// Creates a report, choosing the split points from a sample of the range's keys.
    ///
    /// The range is halved repeatedly at the medians until no part is too large, so the number of
    /// parts is a power of two. Each boundary is the shortest key that separates the keys before it
    /// from the keys after it.
    ///
    /// - Parameters:
    ///   - mark: The mark of the range.
    ///   - items: The number of items in the range.
    ///   - sample: A sorted, uniform sample of the range's keys.
    ///   - ranges: The number of ranges in the cluster.
    ///   - owners: The number of members that own ranges.
    public init(
        _ mark: ArcMark, items: UInt64, sample: [[UInt8]], ranges: Int, owners: Int
    ) {
        self.init(mark, items: items)
        func isTooLarge(_ parts: Int) -> Bool {
            let isYoung = ranges - 1 + parts < Self.youngRanges * owners
            return items > UInt64(parts) * (isYoung ? Self.youngItemLimit : Self.itemLimit)
        }
        var parts = 1
        while 2 * parts <= Self.cutLimit + 1, isTooLarge(parts) { parts *= 2 }
        guard parts > 1, sample.count >= 2 * parts else { return }
        for part in 1..<parts {
            let place = part * sample.count / parts
            let (before, after) = (sample[place - 1], sample[place])
            let common = zip(before, after).prefix { $0 == $1 }.count
            guard common < after.count else { continue }
            let cut = Array(after[...common])
            if .boundary(cut) > mark, cuts.last.map({ $0.lexicographicallyPrecedes(cut) }) ?? true {
                cuts.append(cut)
            }
        }
    }
}

/// A proposal to split and reassign key ranges, valid for one epoch.
public struct RangeArrangement: Equatable, Sendable {
    /// The epoch of the routing table that the change was computed from.
    ///
    /// The change cannot be applied in any other epoch.
    public var epoch: UInt64
    /// The keys at which ranges are split.
    public var cuts: [[UInt8]]
    /// All overrides after the change.
    public var overrides: [Override]

    /// The maximum number of ranges that a cluster creates automatically; only an operator can
    /// split further.
    public static let rangeLimit = 4_096
    /// The maximum number of new range boundaries in one change.
    static let cutLimit = 1_024
    /// The allowed load of a member: 75 % to 125 % of its fair share.
    ///
    /// A member may stay outside these bounds, because only whole ranges can move.
    public static let bounds = LoadBounds(capPercent: 125, floorPercent: 75)

    /// Creates a change.
    public init(epoch: UInt64, cuts: [[UInt8]], overrides: [Override]) {
        self.epoch = epoch
        self.cuts = cuts
        self.overrides = overrides
    }
}

extension Topology {
    /// Converts the owners' item counts to a load for each key range.
    ///
    /// Returns nil if the counts do not match this topology's ranges. Each load is the item count
    /// plus one, so that the ranges of an empty cluster are spread out too.
    public func loads(of counts: [RangeCount]) -> [UInt64]? {
        guard placement.hasRanges, counts.count == layout.marks.count else { return nil }
        var loads = [UInt64](repeating: 0, count: counts.count)
        for count in counts {
            guard let index = layout.marks.index(of: count.mark) else { return nil }
            loads[index] = count.items + 1
        }
        return loads
    }

    /// Returns the change that splits ranges as their owners propose and balances the members by
    /// item count, or nil if there is nothing to split.
    ///
    /// - Parameters:
    ///   - counts: The owners' reports; a range without a report counts as empty.
    ///   - moves: True if ranges may also change owner in the same step, without their items.
    /// - Returns: The change, and the expected number of items in each range once the moved ranges
    ///   have refilled.
    /// - Throws: ``PlacementError`` if the change does not produce a valid table.
    public func arrangement(
        _ counts: [RangeCount], moves: Bool = true
    ) throws(PlacementError) -> (change: RangeArrangement, expected: [RangeCount])? {
        guard placement.hasRanges else { return nil }
        var loads = [UInt64](repeating: 0, count: layout.marks.count)
        var cuts: [[UInt8]] = []
        var room = min(
            RangeArrangement.rangeLimit - layout.marks.count, RangeArrangement.cutLimit)
        for count in counts {
            guard let index = layout.marks.index(of: count.mark) else { continue }
            loads[index] = count.items
            for cut in count.cuts.prefix(RangeCount.cutLimit) where room > 0 {
                let mark = ArcMark.boundary(cut)
                guard layout.arc(index).contains(mark), layout.marks.index(of: mark) == nil,
                    !cut.isEmpty, !cuts.contains(cut)
                else { continue }
                cuts.append(cut)
                room -= 1
            }
        }
        guard !cuts.isEmpty else { return nil }
        var plan = try OverridePlan(self, splits: merged(cuts), loads: loads)
        if moves { plan.balance(RangeArrangement.bounds) }
        return (
            RangeArrangement(epoch: epoch, cuts: cuts, overrides: plan.overrides),
            plan.pieces.map { RangeCount($0.mark, items: $0.load) }
        )
    }

    /// Returns the topology after applying `change`, or nil if the change is based on another
    /// epoch.
    ///
    /// - Throws: ``PlacementError`` if the change does not produce a valid table.
    public func arranged(_ change: RangeArrangement) throws(PlacementError) -> Topology? {
        guard change.epoch == epoch, placement.hasRanges else { return nil }
        return try changing(overrides: change.overrides, splits: merged(change.cuts))
    }

    /// Returns the existing range boundaries merged with the new ones in `cuts`, sorted.
    private func merged(_ cuts: [[UInt8]]) -> [[UInt8]] {
        (ring.splits + cuts).sorted { $0.lexicographicallyPrecedes($1) }
    }
}

// Protobuf encoding; the schema is RangeArrangement in proto/topology.proto. A decoded change is
// validated when a topology is built from it.
extension RangeArrangement: ProtobufMessage {
    package static var blank: Self { Self(epoch: 0, cuts: [], overrides: []) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &epoch)
        try fields.bytes(2, &cuts, limit: Self.cutLimit, length: RangeMap.splitBytesLimit)
        try fields.parts(3, &overrides, limit: Topology.overrideLimit)
    }
}

extension RangeCount: ProtobufMessage {
    package static var blank: Self { Self(.position(0), items: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &mark)
        try fields.varint(2, &items)
        // Clamp the count so that sums cannot overflow.
        items = min(items, OverridePlan.loadLimit)
        try fields.bytes(3, &cuts, limit: Self.cutLimit, length: RangeMap.splitBytesLimit)
        try fields.require(1)
    }
}
