// Tests a proposal on requests that it has not learned from.
internal import Placement
internal import Primitives

/// The recent one-hop shares of a proposal and of the table, measured on the same fresh requests.
struct FreshScore: Sendable {
    /// The number of samples that the averages cover; their error is then about one point.
    private static let window = 1_000.0

    /// The number of samples behind the averages.
    private(set) var samples = 0.0
    /// The share of requests that would take one hop under the proposal, and under the table.
    private(set) var (expected, current) = (0.0, 0.0)
    /// The number of different keys behind the score.
    private(set) var keys = 0.0
    /// The fraction of different keys with a rule that arrived at their proposed home.
    ///
    /// It counts keys and not requests, so that a hot key that is sent to any node cannot hide the
    /// rule of all the others.
    private(set) var score = 0.0

    /// The share of requests for which the proposal would save a hop.
    var gain: Double { expected - current }

    /// Adds a second's samples.
    mutating func add(
        _ round: [ClientObserver.Request], _ proposal: FollowProposal, _ cluster: ClusterView
    ) {
        var (weight, proposed, present) = (0.0, 0.0, 0.0)
        var (seen, right) = (Set<UInt64>(), 0.0)
        var shares: [NodeID: Double] = [:]
        for owner in cluster.owners { shares[owner.id] = cluster.share(of: owner.id) }
        for request in round {
            let (key, asked) = (request.key.bytes, request.key.member)
            func hit(_ home: NodeID?) -> Double {
                guard let share = shares[asked] else { return 0 }
                // A key whose home is unknown or owns nothing is placed by weight.
                return home == asked ? 1 : home.flatMap { shares[$0] } == nil ? share : 0
            }
            let position = proposal.function.position(of: key.span.bytes, request.hash)
            let home = proposal.homes.home(at: position)
            let old = cluster.function.position(of: key.span.bytes, request.hash)
            weight += request.weight
            proposed += request.weight * hit(home)
            present += request.weight * hit(cluster.homes.home(at: old))
            guard proposal.function.covers(position), seen.insert(request.hash.value).inserted
            else { continue }
            if home == asked { right += 1 }
        }
        guard weight > 0 else { return }
        let part = Self.advance(&samples, by: round.count)
        expected += part * (proposed / weight - expected)
        current += part * (present / weight - current)
        guard !seen.isEmpty else { return }
        score += Self.advance(&keys, by: seen.count) * (right / Double(seen.count) - score)
    }

    /// Adds to the count behind a moving average, and returns the weight of the addition.
    private static func advance(_ count: inout Double, by added: Int) -> Double {
        count = min(window, count + Double(added))
        // With little traffic, average over about five seconds, but at least 50 samples.
        return min(1, Double(added) / min(count, Double(max(50, 5 * added))))
    }
}

extension PositionFunction {
    /// Returns true if a position belongs to the keys of a rule.
    fileprivate func covers(_ position: UInt64) -> Bool {
        !hasUnfollowedKeys || position < part(ofRule: rules.count).lowerBound
    }
}
