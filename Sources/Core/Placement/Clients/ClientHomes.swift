// Records at which member the clients ask for each stretch of the ring.
public import Primitives

/// The members at which clients ask for keys, by ring position under a ``PositionFunction``.
///
/// Homes are advice for rebalancing and decide no owner. A stretch has no home if no rule applies
/// to its keys, or if they never arrive because the clients send them to another server.
public struct ClientHomes: Hashable, Sendable {
    /// The end of a stretch that begins after the previous mark, or at position 0.
    public struct Mark: Hashable, Sendable {
        /// The stretch's last position.
        public var last: UInt64
        /// The member that clients ask, or nil if the stretch has no home.
        public var member: NodeID?
        /// The samples on both sides of the mark, or nil if the mark is exact.
        public var gap: Gap?

        /// Creates a mark.
        public init(last: UInt64, member: NodeID?, gap: Gap? = nil) {
            self.last = last
            self.member = member
            self.gap = gap
        }
    }

    /// The two samples between which the clients' own boundary lies.
    public struct Gap: Hashable, Sendable {
        /// The last position that is known to belong to the mark's stretch.
        public var before: UInt64
        /// The first position that is known to belong to the next stretch.
        ///
        /// A client's ring wraps around, so for the last mark of a rule this is near the start of
        /// the same rule's part.
        public var after: UInt64

        /// Creates a gap.
        public init(before: UInt64, after: UInt64) {
            self.before = before
            self.after = after
        }
    }

    /// A bucket and the member at which it was asked for.
    public struct Sample: Hashable, Sendable {
        /// The bucket, which on a ring is the client's hash.
        public var bucket: UInt64
        /// The member that was asked.
        public var member: NodeID

        /// Creates a sample.
        public init(bucket: UInt64, member: NodeID) {
            self.bucket = bucket
            self.member = member
        }
    }

    /// The maximum number of marks, enough for a ring of 100 servers with 160 points each.
    public static let markLimit = 16_384
    /// The value in which no position has a home.
    public static let none = ClientHomes(checked: [Mark(last: .max, member: nil)])

    /// The marks in ascending order; the last is at `UInt64.max`, so no stretch wraps around.
    public let marks: [Mark]

    /// Creates homes from sorted marks.
    ///
    /// - Throws: ``PlacementError/invalidHomes(_:)`` if the marks are too many or out of order, or
    ///   do not cover the ring.
    public init(_ marks: [Mark]) throws(PlacementError) {
        guard marks.count <= Self.markLimit else {
            throw .invalidHomes("there are \(marks.count) marks; the limit is \(Self.markLimit)")
        }
        guard marks.last?.last == .max, marks.adjacentPairs().allSatisfy({ $0.last < $1.last })
        else { throw .invalidHomes("the marks are out of order or do not cover the ring") }
        self.marks = marks
    }

    private init(checked marks: [Mark]) { self.marks = marks }

    /// Creates exact homes from a list for each rule, with the home of each of its buckets.
    ///
    /// A ring is cut into as many equal stretches as its list has elements.
    ///
    /// - Throws: ``PlacementError/invalidHomes(_:)`` if the lists do not fit the rules.
    public init(_ function: PositionFunction, buckets: [[NodeID?]]) throws(PlacementError) {
        let fits = zip(function.rules, buckets).allSatisfy {
            $0.reduction == .ring ? !$1.isEmpty : $0.bucketCount == $1.count
        }
        guard fits, buckets.count == function.rules.count else {
            throw .invalidHomes("the number of homes differs from the number of buckets")
        }
        let marks = buckets.enumerated().flatMap { rule, homes in
            homes.enumerated().map { index, member in
                let end = function.rules[rule].bucketCount * UInt64(index + 1) / UInt64(homes.count)
                let stretch = function.stretch(ofRule: rule, bucket: end - 1)
                return Mark(last: stretch.upperBound, member: member)
            }
        }
        try self.init(marks + (function.hasUnfollowedKeys ? Self.none.marks : []))
    }

    /// Creates homes from a list of samples for each rule, in any order.
    ///
    /// A bucket's home is the member that was asked most often. On a ring, a mark goes halfway
    /// between neighbors with different homes. Elsewhere a bucket without samples has no home.
    ///
    /// - Throws: ``PlacementError/invalidHomes(_:)`` if the samples do not fit the rules, or need
    ///   too many marks.
    public init(_ function: PositionFunction, samples: [[Sample]]) throws(PlacementError) {
        let fits = zip(function.rules, samples).allSatisfy { rule, samples in
            let count = rule.bucketCount
            return samples.allSatisfy { $0.bucket < count }
        }
        guard fits, samples.count == function.rules.count else {
            throw .invalidHomes("the samples do not fit the rules")
        }
        let marks = samples.indices.flatMap { rule in
            function.rules[rule].isRingLike
                ? Self.ringMarks(Self.winners(of: samples[rule]), function, rule)
                : Self.bucketMarks(Self.winners(of: samples[rule]), function, rule)
        }
        try self.init(marks + (function.hasUnfollowedKeys ? Self.none.marks : []))
    }

    /// Returns the home of a ring position.
    public func home(at position: UInt64) -> NodeID? {
        marks[marks.partitioningIndex { $0.last >= position }].member
    }

    /// The stretches in ascending order, which together cover the ring.
    public var stretches: [(positions: ClosedRange<UInt64>, member: NodeID?)] {
        marks.indices.map { (start(of: $0)...marks[$0].last, marks[$0].member) }
    }

    /// The members that are the home of a stretch, sorted.
    public var members: [NodeID] { Set(marks.compactMap(\.member)).sorted() }

    /// Returns the positions that clients may ask `member` for, as sorted, separate ranges.
    ///
    /// These are its stretches, each extended on both sides up to the nearest sample of another
    /// member.
    public func reach(of member: NodeID, under function: PositionFunction) -> [ClosedRange<UInt64>]
    {
        let parts = function.rules.indices.map(function.part(ofRule:))
        var ranges: [ClosedRange<UInt64>] = []
        for (index, mark) in marks.enumerated() {
            if mark.member == member { ranges.append(start(of: index)...mark.last) }
            guard let gap = mark.gap else { continue }
            let next = parts.first { $0.upperBound == mark.last }?.lowerBound ?? mark.last &+ 1
            if mark.member == member, next < gap.after { ranges.append(next...gap.after - 1) }
            if gap.before < mark.last, home(at: next) == member {
                ranges.append(gap.before + 1...mark.last)
            }
        }
        return Self.merged(ranges)
    }
}

extension ClientHomes {
    private func start(of index: Int) -> UInt64 { index == 0 ? 0 : marks[index - 1].last + 1 }

    private static func merged(_ ranges: [ClosedRange<UInt64>]) -> [ClosedRange<UInt64>] {
        var merged: [ClosedRange<UInt64>] = []
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = merged.last, max(range.lowerBound, 1) - 1 <= last.upperBound {
                merged[merged.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                merged.append(range)
            }
        }
        return merged
    }

    /// Returns one sample for each bucket, in ascending order, with the member asked most often.
    private static func winners(of samples: [Sample]) -> [Sample] {
        let sorted = samples.sorted {
            $0.bucket != $1.bucket ? $0.bucket < $1.bucket : $0.member.value < $1.member.value
        }
        var winners: [Sample] = []
        var (run, best) = (0, 0)
        for (index, sample) in sorted.enumerated() {
            run = index > 0 && sorted[index - 1] == sample ? run + 1 : 1
            if winners.last?.bucket != sample.bucket {
                winners.append(sample)
                best = run
            } else if run > best {
                winners[winners.count - 1] = sample
                best = run
            }
        }
        return winners
    }

    private static func bucketMarks(
        _ winners: [Sample], _ function: PositionFunction, _ rule: Int
    ) -> [Mark] {
        var marks = (0..<function.rules[rule].bucketCount).map {
            Mark(last: function.stretch(ofRule: rule, bucket: $0).upperBound, member: nil)
        }
        for winner in winners { marks[Int(winner.bucket)].member = winner.member }
        return marks
    }

    private static func ringMarks(
        _ winners: [Sample], _ function: PositionFunction, _ rule: Int
    ) -> [Mark] {
        let end = function.part(ofRule: rule).upperBound
        guard let first = winners.first, let last = winners.last else {
            return [Mark(last: end, member: nil)]
        }
        func gap(_ before: Sample, _ after: Sample) -> Gap {
            Gap(
                before: function.stretch(ofRule: rule, bucket: before.bucket).upperBound,
                after: function.stretch(ofRule: rule, bucket: after.bucket).lowerBound)
        }
        let inner = winners.adjacentPairs().filter { $0.member != $1.member }.map { before, after in
            let middle = function.stretch(ofRule: rule, bucket: (before.bucket + after.bucket) / 2)
            return Mark(last: middle.upperBound, member: before.member, gap: gap(before, after))
        }
        return inner + [Mark(last: end, member: last.member, gap: gap(last, first))]
    }
}
