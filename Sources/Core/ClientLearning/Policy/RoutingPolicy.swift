// Decides how clients connect, which the cluster must know before an outage.
//
// A wrong "by key" costs a balancer's clients as many items as memcached loses. A wrong "any node"
// lets clients with a server list read stale values. So the first is the harder to withdraw.
internal import Placement
internal import Primitives

/// The leader's conditions for a verdict on the clients' routing.
struct RoutingPolicy: Sendable {
    /// The number of repeated keys below which they prove nothing.
    static let leastKeys = 12
    /// The share of the keys that a rule must predict to make the repeated keys irrelevant.
    private static let certainShare = 0.95

    let times: FollowTimes
    /// The latest finding, and the time since which it has held.
    private(set) var latest = (routing: ClientRouting.unknown, since: Instant(nanoseconds: 0))

    init(_ times: FollowTimes) { self.times = times }

    /// Returns the verdict that should be stored now, if any.
    ///
    /// `predicted` is the share of all different keys whose member the best rule predicts.
    mutating func decide(
        _ keys: RepeatedKeys, predicted: Double, _ cluster: ClusterView, at now: Instant
    ) -> ClientRouting? {
        let isCertain = predicted >= Self.certainShare
        let repeated = isCertain ? [] : keys.repeated(at: now)
        var found = isCertain ? .byKey : Self.routing(repeated, predicted: predicted)
        // The homes protect the followed keys, so an application behind a balancer may join them.
        if found == .mixed, Self.routing(repeated.filter { !$0.isFollowed }) == .anyNode {
            found = .anyNode
        }
        // Keys move while clients fail over.
        if cluster.outage != nil, found != .byKey { found = .unknown }
        if found != latest.routing { latest = (found, now) }
        guard found != cluster.routing, found != .unknown else { return nil }
        let held = latest.since.duration(to: now)
        guard cluster.routing != .byKey else {
            return found == .anyNode && held >= times.confirmsAnyNode ? found : nil
        }
        let isProven = found == .byKey && predicted >= FollowPolicy.leastScore
        return isProven || held >= times.confirmsHomes ? found : nil
    }

    private static func routing(_ keys: [RepeatedKeys.Slot], predicted: Double = 0) -> ClientRouting
    {
        let steady = keys.filter(\.isSteady)
        // A few keys may be read from every server, as WordPress reads its flush number.
        guard keys.count - steady.count <= 3 + keys.count / 20 else {
            guard keys.count >= leastKeys else { return .unknown }
            let isChance =
                Double(steady.count) / Double(keys.count) <= min(0.8, keys.chance + 0.15)
                && steady.count(where: \.isFirm) < max(leastKeys, keys.count / 50)
            return isChance ? .anyNode : .mixed
        }
        if predicted >= FollowPolicy.leastScore { return .byKey }
        guard steady.count >= leastKeys, steady.elsewhere >= max(4, steady.count / 20) else {
            return .unknown
        }
        // Behind a balancer, too, a key that only one connection asks for keeps to its node.
        let (shared, own) = (steady.filter(\.isShared), steady.filter { !$0.isShared })
        return shared.elsewhere >= 4 || own.areSpreadByClients ? .byKey : .unknown
    }
}
