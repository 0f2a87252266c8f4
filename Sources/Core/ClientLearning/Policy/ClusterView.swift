// The facts about the cluster on which learning and following depend.
public import Placement
public import Primitives

/// The state of the cluster, as the leader's learner needs it.
public struct ClusterView: Equatable, Sendable {
    /// A member that can own keys.
    public struct Owner: Equatable, Sendable {
        /// The member.
        public var id: NodeID
        /// The member's weight, which is above 0.
        public var weight: Int

        /// Creates an owner.
        public init(_ id: NodeID, weight: Int = 1) { (self.id, self.weight) = (id, weight) }
    }

    /// The function that the table uses, or that it is crossing to.
    public var function = PositionFunction.xxh3
    /// The homes that belong to ``function``.
    public var homes = ClientHomes.none
    /// The members that have a weight and are not draining.
    public var owners: [Owner]
    /// The members that an operator has removed for good.
    public var forgotten: [NodeID] = []
    /// The member whose outage may distort the traffic now, if any.
    public var outage: NodeID?
    /// True while a member is suspected, so that an outage may have begun.
    public var hasSuspect = false
    /// The reason why the cluster would refuse any proposal now, if any.
    public var obstacle: FollowState?
    /// The cluster's verdict on how its clients connect.
    public var routing = ClientRouting.unknown
    /// The earliest time for the next crossing.
    public var nextCrossing = Instant(nanoseconds: .min)

    /// Creates the view of a healthy cluster that follows nothing.
    public init(owners: [Owner]) { self.owners = owners }

    /// Returns the fraction of the keys that a member owns if they are placed by weight.
    func share(of member: NodeID) -> Double {
        guard let owner = owners.first(where: { $0.id == member }) else { return 0 }
        return Double(owner.weight) / Double(owners.reduce(0) { $0 + $1.weight })
    }
}
