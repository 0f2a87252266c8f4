// The leader's part in following the clients: it turns samples into a report, and sometimes into a
// proposal to adopt.
public import Placement
public import Primitives

/// Learns how the clients hash and decides when to follow them, as a state machine without I/O.
///
/// A step can take tens of milliseconds, so it must not run on the control thread. A new leader
/// starts with a new observer.
public struct ClientObserver: Sendable {
    /// A sampled request.
    struct Request {
        var key: SampledKey
        var hash: KeyHash
        /// The number of requests that it stands for.
        var weight: Double
        /// The tag of the connection on which it arrived.
        var connection: UInt8 = 0
    }

    /// The result of a step.
    public struct Outcome: Sendable {
        /// The findings, for every node.
        public var report: ClientReport
        /// The proposal that the cluster should adopt now, if any.
        public var adoption: FollowProposal?
        /// The verdict on how clients connect that the cluster should store now, if any.
        public var routing: ClientRouting?
    }

    /// The maximum number of requests used per step, which bounds its time in a large cluster.
    static let roundLimit = 16_384
    /// The time after which a member that sends no samples counts as idle.
    private static let idleTime: Duration = .seconds(3)
    /// The drop in the score that shows that the clients have changed.
    private static let surprise = 0.08

    private var model: ClientModel
    private var policy: FollowPolicy
    private var routing: RoutingPolicy
    private var repeated = RepeatedKeys()
    private var homeCheck = HomeCheck()
    private var fresh = FreshScore()
    private var bestScore = 0.0
    private var verdict = FollowPolicy.Verdict(state: .noTraffic)
    /// The function and homes of the table at the last step.
    private var table = (function: PositionFunction.xxh3, homes: ClientHomes.none)
    /// The last sample of each member that has sent one lately, without its keys.
    private var latest: [(member: NodeID, sample: ClientSample, time: Instant)] = []
    private var names: [NodeID: [String]] = [:]
    private var random: SeededGenerator

    /// Creates an observer without samples.
    public init(_ times: FollowTimes, seed: UInt64) {
        model = ClientModel(times)
        policy = FollowPolicy(times)
        routing = RoutingPolicy(times)
        random = SeededGenerator(seed: seed)
    }

    /// Processes the samples of about one second, which may be empty.
    public mutating func step(
        _ samples: [(member: NodeID, sample: ClientSample)], _ cluster: ClusterView, at now: Instant
    ) -> Outcome {
        remember(samples, at: now)
        if table != (cluster.function, cluster.homes) {
            table = (cluster.function, cluster.homes)
            homeCheck = HomeCheck()
            restartScores()
        }
        let round = cluster.hasSuspect ? [] : requests(of: samples)
        let homes = round.map {
            cluster.homes.home(at: cluster.function.position(of: $0.key.bytes.span.bytes, $0.hash))
        }
        if let member = cluster.outage {
            // Clients fail over or drop requests now, and did so before the outage was noticed.
            model = ClientModel(policy.times)
            restartScores()
            verdict = FollowPolicy.Verdict(state: .outage, member: member)
            let found = decideRouting(round, homes: homes, cluster, at: now)
            return Outcome(report: report(cluster, at: now), routing: found)
        }
        if !round.isEmpty { learn(from: round, homes: homes, cluster, at: now) }
        if let proposal = model.proposal {
            verdict = policy.decide(proposal, fresh, cluster, at: now)
        } else if model.keys.count > 0 {
            let state: FollowState = model.seesOneMember ? .oneNode : .noRule
            // The last search can be half a minute old, but the rates are current.
            let isKnown = model.hasSearched && !(model.seesOneMember && busyMembers > 1)
            verdict = FollowPolicy.Verdict(state: isKnown ? state : .learning)
        } else {
            verdict = FollowPolicy.Verdict(state: .noTraffic)
        }
        if verdict.state == .following, homeCheck.disagrees { verdict.state = .changing }
        let adoption = verdict.state == .adopting ? model.proposal : nil
        let found = decideRouting(round, homes: homes, cluster, at: now)
        return Outcome(report: report(cluster, at: now), adoption: adoption, routing: found)
    }

    /// The number of members that now get more than a twentieth of the busiest one's requests.
    private var busyMembers: Int {
        let highest = latest.map { $0.sample.keyRate }.max() ?? 0
        return latest.count { $0.sample.keyRate > highest / 20 }
    }

    /// Notes where a round's keys have arrived, and returns a new verdict on the clients' routing.
    private mutating func decideRouting(
        _ round: [Request], homes: [NodeID?], _ cluster: ClusterView, at now: Instant
    ) -> ClientRouting? {
        guard !round.isEmpty else { return nil }
        for (request, home) in zip(round, homes) {
            repeated.add(request, isFollowed: home != nil, at: now)
        }
        let coverage = fresh.samples < FollowPolicy.leastSamples ? nil : model.proposal?.coverage
        return routing.decide(repeated, predicted: fresh.score * (coverage ?? 0), cluster, at: now)
    }

    private mutating func learn(
        from round: [Request], homes: [NodeID?], _ cluster: ClusterView, at now: Instant
    ) {
        let agreed = !homeCheck.disagrees
        homeCheck.add(round, homes: homes)
        if agreed && homeCheck.disagrees { model.alert(at: now) }
        let before = model.proposal
        if let before { fresh.add(round, before, cluster) }
        if fresh.keys >= 200 { bestScore = max(bestScore, fresh.score) }
        if bestScore >= 0.8, fresh.score < bestScore - Self.surprise {
            bestScore = 0
            model.alert(at: now)
        }
        model.add(round, names, cluster, at: now)
        if model.proposal?.function != before?.function { restartScores() }
    }

    private mutating func restartScores() {
        (fresh, bestScore) = (FreshScore(), 0)
        policy.restart()
    }

    private mutating func remember(
        _ samples: [(member: NodeID, sample: ClientSample)], at now: Instant
    ) {
        if names.count > ClientReport.memberLimit { names = [:] }
        latest.removeAll { now >= $0.time.advanced(by: Self.idleTime) }
        for (member, var sample) in samples {
            names[member] = sample.names
            (sample.keys, sample.connections, sample.names) = ([], [], [])
            latest.removeAll { $0.member == member }
            if latest.count < ClientReport.memberLimit { latest.append((member, sample, now)) }
        }
    }

    /// Returns the sampled requests in random order, so that any part of them has all members.
    private mutating func requests(of samples: [(member: NodeID, sample: ClientSample)])
        -> [Request]
    {
        let most = max(1, Self.roundLimit / max(1, samples.count))
        let round = samples.flatMap { member, sample in
            let keys = sample.keys.prefix(most)
            let weight = Double(max(sample.keyRate, keys.count)) / Double(max(1, keys.count))
            return keys.enumerated().map { index, key in
                Request(
                    key: SampledKey(key, at: member), hash: KeyHash(of: key.span.bytes),
                    weight: weight, connection: sample.connections.dropFirst(index).first ?? 0)
            }
        }
        return round.shuffled(using: &random)
    }

    private func report(_ cluster: ClusterView, at now: Instant) -> ClientReport {
        func perMille(_ share: Double) -> Int { min(1_000, Int((share * 1_000).rounded())) }
        var report = ClientReport()
        report.quota = cluster.outage == nil ? model.quota(cluster, at: now) : ClientModel.trickle
        (report.state, report.member) = (verdict.state, verdict.member)
        let wait = verdict.until.map { now.duration(to: $0).wholeNanoseconds } ?? 0
        report.waitSeconds = Int(max(0, wait + 999_999_999) / 1_000_000_000)
        report.function = model.proposal?.function ?? .xxh3
        report.sampledKeys = model.keys.count
        report.scorePerMille = fresh.keys > 0 ? perMille(fresh.score) : nil
        report.expectedPerMille = fresh.samples > 0 ? perMille(fresh.expected) : nil
        report.listsOtherServers = model.proposal?.listsOtherServers ?? false
        report.hidesRule =
            verdict.state == .oneNode
            || routing.latest.routing == .byKey && [.noRule, .lowScore].contains(verdict.state)
        report.traffic = latest.sorted { $0.member < $1.member }.map { member, sample, _ in
            ClientReport.Traffic(
                member: member, keyRate: sample.keyRate, forwardedRate: sample.forwardedRate,
                homePerMille: perMille(model.proposal?.shares[member] ?? 0))
        }
        return report
    }
}
