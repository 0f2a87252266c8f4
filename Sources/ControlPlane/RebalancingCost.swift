// Estimates what a rebalancing costs, in bytes and time, from what members say they store.
import Placement
public import Primitives
import SWIM

/// About how much a plan moves, and how long that takes.
///
/// Keys lie evenly on the ring: an arc has the part of its owner's bytes that it has of the owner's
/// arcs.
public struct RebalancingCost: Equatable, Sendable {
    /// One member with its share and its bytes.
    public struct Holding: Equatable, Sendable {
        /// The member.
        public var id: NodeID
        /// Its part of the ring.
        public var share: Double
        /// The part it is to have.
        public var fairShare: Double
        /// The bytes that it stores.
        public var bytes: UInt64

        /// Says what is known of a member.
        public init(_ id: NodeID, share: Double, fairShare: Double, bytes: UInt64) {
            (self.id, self.share, self.fairShare, self.bytes) = (id, share, fairShare, bytes)
        }

        /// Bytes in the whole ring, if all of it were as full as this member's part.
        fileprivate var density: Double { share > 0 ? Double(bytes) / share : 0 }
    }

    /// The cost of one move, or of all.
    public struct Part: Equatable, Sendable {
        /// Bytes that go from one member to another.
        public var bytes: UInt64 = 0
        /// The time that it takes.
        public var seconds = 0.0
    }

    /// For each of the plan's transfers.
    public let transfers: [Part]
    /// Of all of them.
    public let total: Part
    /// The bytes that any plan would have to move to bring all members as near to their fair
    /// shares.
    public let leastBytes: UInt64
    /// The amount by which the hit ratio falls, at most, in the second in which the largest part
    /// moves.
    public let dip: Double

    /// Reckons what `plan` costs.
    public init(_ plan: Rebalancing, _ holdings: [Holding], _ pace: HandOffPace) {
        let transfers = plan.transfers.map { transfer in
            Self.cost(of: transfer.share, from: transfer.from, holdings, pace)
        }
        self.transfers = transfers
        // Each member gives in one hand-off at a time, and takes in one: the busiest ends last.
        func seconds(_ isMeant: (Rebalancing.Transfer) -> Bool) -> Double {
            zip(plan.transfers, transfers).reduce(0) { $0 + (isMeant($1.0) ? $1.1.seconds : 0) }
        }
        let busiest = holdings.map { member in
            max(seconds { $0.from == member.id }, seconds { $0.to == member.id })
        }
        let bytes = transfers.reduce(0) { $0 + $1.bytes }
        total = Part(bytes: bytes, seconds: busiest.max() ?? 0)
        // This plan is one of those; each of its parts was rounded down.
        leastBytes = plan.isDone ? 0 : min(bytes, Self.least(holdings))
        dip = pace.dip(moving: plan.transfers.map(\.share).max() ?? 0)
    }

    /// Estimates the cost of moving a part of the ring from a member.
    public static func cost(
        of share: Double, from source: NodeID, _ holdings: [Holding], _ pace: HandOffPace
    ) -> Part {
        let density = holdings.first { $0.id == source }?.density ?? 0
        let bytes = UInt64(density * share)
        return Part(bytes: bytes, seconds: pace.seconds(moving: bytes, share: share))
    }

    /// Computes the least that has to move: members above their share give the rest away, and those
    /// below are given what they lack, if only by the emptiest of the others.
    private static func least(_ holdings: [Holding]) -> UInt64 {
        let bounds = Rebalancing.trigger
        let (cap, floor) = (Double(bounds.capPercent) / 100, Double(bounds.floorPercent) / 100)
        let given = holdings.reduce(0) {
            $0 + max(0, $1.share - cap * $1.fairShare) * $1.density
        }
        let lacking = holdings.reduce(0) { $0 + max(0, floor * $1.fairShare - $1.share) }
        let emptiest = holdings.filter { $0.share > 0 }.map(\.density).min() ?? 0
        return UInt64(max(given, lacking * emptiest))
    }
}

extension RebalancingCost {
    /// Members say what they store in units of 64 KiB, with every message of membership.
    private static let unitBytes = 64 << 10

    static func units(of bytes: Int) -> UInt32 {
        UInt32(clamping: (bytes + unitBytes - 1) / unitBytes)
    }

    static func bytes(ofUnits units: UInt32) -> UInt64 { UInt64(units) * UInt64(unitBytes) }
}

extension ControlPlaneInstance {
    /// About how many bytes a member stores, as it said last; 0 where it has said nothing.
    public func storedBytes(of id: NodeID) -> UInt64 {
        let units = id == self.id ? swim.myself.stored : swim.member(id)?.stored ?? 0
        return RebalancingCost.bytes(ofUnits: units)
    }
}
