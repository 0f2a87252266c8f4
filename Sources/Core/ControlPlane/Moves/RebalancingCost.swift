// Estimates the bytes and time that a rebalancing costs, from the members' reported sizes.
import Placement
public import Primitives
import SWIM

/// The estimated bytes that a plan moves, and its duration.
///
/// Keys are spread evenly over the ring, so an arc's bytes are proportional to its length.
public struct RebalancingCost: Equatable, Sendable {
    /// One member with its share and its bytes.
    public struct Holding: Equatable, Sendable {
        /// The member.
        public var id: NodeID
        /// The member's current share of the ring.
        public var share: Double
        /// The member's target share.
        public var fairShare: Double
        /// The bytes that it stores.
        public var bytes: UInt64

        /// Creates a member's entry.
        public init(_ id: NodeID, share: Double, fairShare: Double, bytes: UInt64) {
            (self.id, self.share, self.fairShare, self.bytes) = (id, share, fairShare, bytes)
        }

        /// The bytes that the whole ring would hold if it were as full as this member's share.
        fileprivate var density: Double { share > 0 ? Double(bytes) / share : 0 }
    }

    /// The cost of one transfer or of a whole plan.
    public struct Part: Equatable, Sendable {
        /// Bytes that go from one member to another.
        public var bytes: UInt64 = 0
        /// The estimated duration, in seconds.
        public var seconds = 0.0
    }

    /// The cost of each of the plan's transfers.
    public let transfers: [Part]
    /// The cost of the whole plan.
    public let total: Part
    /// A lower bound on the bytes that any plan must move to reach the same balance.
    public let leastBytes: UInt64
    /// The worst one-second drop in hit ratio, during the largest transfer.
    public let dip: Double

    /// Estimates the cost of `plan`.
    public init(_ plan: Rebalancing, _ holdings: [Holding], _ pace: HandOffPace) {
        let transfers = plan.transfers.map { transfer in
            Self.cost(of: transfer.share, from: transfer.from, holdings, pace)
        }
        self.transfers = transfers
        // A member sends one hand-off and receives one at a time, so the busiest member determines
        // the total duration.
        func seconds(_ isMeant: (Rebalancing.Transfer) -> Bool) -> Double {
            zip(plan.transfers, transfers).reduce(0) { $0 + (isMeant($1.0) ? $1.1.seconds : 0) }
        }
        let busiest = holdings.map { member in
            max(seconds { $0.from == member.id }, seconds { $0.to == member.id })
        }
        let bytes = transfers.reduce(0) { $0 + $1.bytes }
        total = Part(bytes: bytes, seconds: busiest.max() ?? 0)
        // Cap the lower bound at this plan's total, which may be smaller because of rounding.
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

    /// Returns the minimum bytes that any plan must move.
    ///
    /// Members above their fair share must give up the excess. Members below it must receive the
    /// shortfall, which costs the fewest bytes if it comes from the emptiest member.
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
    /// The unit, 64 KiB, in which members report their stored bytes in every SWIM message.
    private static let unitBytes = 64 << 10

    static func units(of bytes: Int) -> UInt32 {
        UInt32(clamping: (bytes + unitBytes - 1) / unitBytes)
    }

    static func bytes(ofUnits units: UInt32) -> UInt64 { UInt64(units) * UInt64(unitBytes) }
}

extension ControlPlaneInstance {
    /// Returns the approximate bytes that a member last reported storing; 0 if unknown.
    public func storedBytes(of id: NodeID) -> UInt64 {
        let units = id == self.id ? swim.myself.stored : swim.member(id)?.stored ?? 0
        return RebalancingCost.bytes(ofUnits: units)
    }
}
