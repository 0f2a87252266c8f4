// Remembers outages and crossings, which the routing table no longer shows once they have ended.
public import Placement
public import Primitives

/// The recent events that keep a cluster from learning or from starting a crossing.
///
/// Every node keeps one, so that a new leader knows of the outage that made it the leader.
public struct ClusterHistory: Sendable {
    /// The maximum number of absent members remembered.
    static let absentLimit = 256

    private let times: FollowTimes
    /// The members of the last table that clients may list.
    private var members: [Member] = []
    private var absent: [(member: Member, since: Instant)] = []
    /// The member that came back last, and the time by which its clients will have noticed.
    private var returned: (member: NodeID, until: Instant)?
    private var function: PositionFunction?
    private var nextCrossing = Instant(nanoseconds: .min)

    /// Creates an empty history.
    public init(_ times: FollowTimes) { self.times = times }

    /// Records a routing table.
    ///
    /// - Parameters:
    ///   - table: The table's members.
    ///   - function: The table's function; during a crossing, the old one.
    ///   - now: The current time.
    public mutating func record(_ table: [Member], _ function: PositionFunction, at now: Instant) {
        if let known = self.function, known != function {
            nextCrossing = now.advanced(by: times.betweenCrossings)
        }
        self.function = function
        for old in members {
            let new = table.first { $0.id == old.id }
            guard new?.bootID != old.bootID, new?.restartedInPlace != true else { continue }
            absent = absent.suffix(Self.absentLimit - 1) + [(old, now)]
        }
        for (old, _) in absent {
            guard let new = table.first(where: { $0.id == old.id || $0.client == old.client })
            else { continue }
            absent.removeAll { $0.member.id == old.id }
            returned = (new.id, now.advanced(by: times.afterReturn))
        }
        // A member that is being drained has no weight, but clients still list it.
        members = table.filter { new in new.weight > 0 || members.contains { $0.id == new.id } }
    }

    /// Ends the pause between crossings, because an operator has asked the cluster to follow.
    public mutating func allowCrossing() { nextCrossing = Instant(nanoseconds: .min) }

    /// Adds the outages and the pause between crossings to a view, whose other fields are set.
    public func complete(_ view: inout ClusterView, at now: Instant) {
        let forgotten = view.forgotten
        let gone = absent.filter { !forgotten.contains($0.member.id) }
        view.outage =
            gone.last { now < $0.since.advanced(by: times.afterLoss) }?.member.id
            ?? returned.flatMap { now < $0.until ? $0.member : nil }
        view.nextCrossing = nextCrossing
    }
}
