// Decides whether and when the leader makes the cluster adopt a proposal.
internal import Placement
internal import Primitives

/// The leader's conditions for following the clients.
struct FollowPolicy: Sendable {
    /// The outcome of a decision.
    struct Verdict: Equatable {
        var state: FollowState
        /// The member that the state is about, if any.
        var member: NodeID?
        /// The time at which the state will end, if that is known.
        var until: Instant?
    }

    /// The minimum gain in the one-hop share that is worth moving keys.
    static let leastGain = 0.01
    /// The minimum score; a wrong rule scores about 1/N, and two lists in equal use at most 2/3.
    static let leastScore = 0.7
    /// The most keys that a member may get, as a multiple of its share by weight.
    static let shareLimit = 1.5
    /// The number of fresh samples below which the averages mean little.
    static let leastSamples = 30.0

    let times: FollowTimes
    /// The time since which the proposal has met all conditions on the traffic.
    private var betterSince: Instant?

    init(_ times: FollowTimes) { self.times = times }

    /// Starts the confirmation again, because the proposal or the table has changed.
    mutating func restart() { betterSince = nil }

    /// Returns the state ``FollowState/adopting`` if the proposal is to be adopted now, and
    /// otherwise the reason why not.
    mutating func decide(
        _ proposal: FollowProposal, _ fresh: FreshScore, _ cluster: ClusterView, at now: Instant
    ) -> Verdict {
        if let objection = objection(to: proposal, fresh, cluster) {
            betterSince = nil
            return objection
        }
        let since = betterSince ?? now
        betterSince = since
        if let obstacle = cluster.obstacle { return Verdict(state: obstacle) }
        if let member = unlisted(by: proposal, cluster) {
            let isRunning = cluster.owners.contains { $0.id == member }
            let end = since.advanced(by: isRunning ? times.afterLoss : times.keepsAbsentHomes)
            if now < end {
                return Verdict(state: isRunning ? .unlisted : .absent, member: member, until: end)
            }
        }
        let crosses = proposal.function != cluster.function
        if crosses, now < cluster.nextCrossing {
            return Verdict(state: .recentCrossing, until: cluster.nextCrossing)
        }
        let end = since.advanced(by: crosses ? times.confirmsFunction : times.confirmsHomes)
        guard now >= end, !cluster.hasSuspect else {
            return Verdict(state: .confirming, until: end)
        }
        betterSince = nil
        return Verdict(state: .adopting)
    }

    private func objection(
        to proposal: FollowProposal, _ fresh: FreshScore, _ cluster: ClusterView
    ) -> Verdict? {
        let isCrossing = cluster.obstacle == .crossing
        guard fresh.samples >= Self.leastSamples else {
            let isAdopted = proposal.function == cluster.function && cluster.homes != .none
            return Verdict(state: isCrossing ? .crossing : isAdopted ? .following : .learning)
        }
        guard fresh.score >= Self.leastScore else { return Verdict(state: .lowScore) }
        guard fresh.gain >= Self.leastGain || refines(proposal, fresh, cluster) else {
            let isFollowed = !cluster.function.rules.isEmpty
            return Verdict(state: isCrossing ? .crossing : isFollowed ? .following : .noGain)
        }
        return overloaded(by: proposal, cluster).map { Verdict(state: .unbalanced, member: $0) }
    }

    /// Returns true if the proposal knows the current function's homes much more precisely.
    ///
    /// That saves few hops, but after an outage it decides which items are discarded.
    private func refines(
        _ proposal: FollowProposal, _ fresh: FreshScore, _ cluster: ClusterView
    ) -> Bool {
        guard proposal.function == cluster.function, fresh.gain > -Self.leastGain else {
            return false
        }
        let before = cluster.homes.uncertainty(under: cluster.function)
        return before > 0.02
            && proposal.homes.uncertainty(under: proposal.function) <= 0.75 * before
    }

    /// Returns a member that would get too many keys.
    ///
    /// While a pool is being replaced, only the members that the clients list share the keys.
    private func overloaded(by proposal: FollowProposal, _ cluster: ClusterView) -> NodeID? {
        let shares = cluster.owners.map { proposal.shares[$0.id] ?? 0 }
        let highest = shares.max() ?? 0
        let listed = zip(cluster.owners, shares).filter { $1 * 20 >= highest }.map(\.0)
        if listed.count == 1, cluster.owners.count > 1, !proposal.listsOtherServers,
            highest > 0.5
        {
            return listed[0].id
        }
        let sharing = proposal.listsOtherServers ? listed : cluster.owners
        let weights = Double(sharing.reduce(0) { $0 + $1.weight })
        let rest = max(0, 1 - shares.reduce(0, +))
        // The shares of a client's ring vary by about a tenth, whichever servers it lists.
        let slack = proposal.function.rules.contains(where: \.isRingLike) ? 1.1 : 1.001
        return sharing.first { owner in
            let share = (proposal.shares[owner.id] ?? 0) + rest * cluster.share(of: owner.id)
            return share > slack * Self.shareLimit * Double(owner.weight) / weights
        }?.id
    }

    /// Returns a member that would lose all its homes, if that could be the effect of an outage.
    ///
    /// Clients of a ring or of rendezvous treat a dead server like one that is not in their list.
    /// If it lost its homes, nothing would be discarded when it comes back.
    private func unlisted(by proposal: FollowProposal, _ cluster: ClusterView) -> NodeID? {
        let (old, new) = (cluster.homes.members, proposal.homes.members)
        func unnamed(_ function: PositionFunction) -> [ClientRule] {
            function.rules.map { rule in
                var rule = rule
                if case .rendezvous = rule.reduction { rule.reduction = .rendezvous([]) }
                return rule
            }
        }
        guard unnamed(proposal.function) == unnamed(cluster.function),
            new.allSatisfy(old.contains)
        else { return nil }
        return old.first { !new.contains($0) && !cluster.forgotten.contains($0) }
    }
}
