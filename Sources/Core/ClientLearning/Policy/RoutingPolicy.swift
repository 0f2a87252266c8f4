// Decides how clients connect, which the cluster must know before an outage.
//
// A wrong "by key" costs a balancer's clients as many items as memcached loses. A wrong "any node"
// lets clients with a server list read stale values. So the first is the harder to withdraw.
internal import Placement
internal import Primitives

/// The leader's conditions for a verdict on the clients' routing.
struct RoutingPolicy: Sendable {
    /// The evidence besides the repeated keys.
    struct Hints {
        /// The share of different keys that the best rule predicts, among those it applies to.
        var score = 0.0
        /// The share of the keys that the rule applies to.
        var coverage = 0.0
        /// Returns how often the member changes from one sampled key to the next in sorted order.
        var alternations: () -> Int = { 0 }
    }

    /// The number of repeated keys below which they prove nothing.
    static let leastKeys = 12

    let times: FollowTimes
    /// The latest finding, and the time since which it has held.
    private(set) var latest = (routing: ClientRouting.unknown, since: Instant(nanoseconds: 0))

    init(_ times: FollowTimes) { self.times = times }

    /// Returns the verdict that should replace `stored` now, if any.
    mutating func decide(
        _ keys: RepeatedKeys, _ hints: Hints, stored: ClientRouting, at now: Instant
    ) -> ClientRouting? {
        let (all, unfollowed) = keys.tallies(at: now)
        var found = Self.routing(all, hints)
        // The homes protect the followed keys, so an application behind a balancer may join them.
        if found == .mixed, Self.routing(unfollowed, Hints()) == .anyNode { found = .anyNode }
        if found != latest.routing { latest = (found, now) }
        guard found != stored, found != .unknown else { return nil }
        guard stored != .byKey else {
            let isOver =
                found == .anyNode && now >= latest.since.advanced(by: times.confirmsAnyNode)
            return isOver ? found : nil
        }
        let isProven = found == .byKey && hints.score >= FollowPolicy.leastScore
        return isProven || now >= latest.since.advanced(by: times.confirmsHomes) ? found : nil
    }

    private static func routing(_ keys: RepeatedKeys.Tally, _ hints: Hints) -> ClientRouting {
        let (repeated, predicted) = (keys.steady + keys.moved, hints.score * hints.coverage)
        if predicted >= 0.95 { return .byKey }
        // A few keys may be read from every server, as WordPress reads its flush number.
        guard keys.moved <= 3 + repeated / 20 else {
            guard repeated >= leastKeys else { return .unknown }
            let steadyShare = Double(keys.steady) / Double(repeated)
            return steadyShare <= min(0.8, keys.chance + 0.15) ? .anyNode : .mixed
        }
        if predicted >= FollowPolicy.leastScore { return .byKey }
        guard keys.steady >= leastKeys, keys.elsewhere >= max(4, keys.steady / 20) else {
            return .unknown
        }
        guard keys.shared < 4 else { return .byKey }
        // Behind a balancer, too, a key that only one connection asks for keeps to its node. But
        // a lone client with a list has one connection for each node, and spreads similar keys.
        let (members, connections) = keys.spread
        return connections <= 2 * members && hints.alternations() >= 2 * connections
            ? .byKey : .unknown
    }
}
