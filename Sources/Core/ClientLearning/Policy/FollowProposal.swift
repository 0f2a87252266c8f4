// A function and homes that the cluster could adopt.
public import Placement
internal import Primitives

/// The placement that would answer the sampled keys in one hop.
public struct FollowProposal: Equatable, Sendable {
    /// The clients' function.
    public let function: PositionFunction
    /// The members that clients ask.
    public let homes: ClientHomes
    /// True if the clients list servers that are not members, in place of some members.
    public let listsOtherServers: Bool
    /// The fraction of the arriving keys that each member would be the home of.
    ///
    /// The sum is less than 1 if some keys have no rule.
    let shares: [NodeID: Double]

    /// The fraction of the arriving keys that have a rule.
    let coverage: Double

    /// Creates the proposal to follow `function`, for different keys with the newest first.
    public init(_ function: PositionFunction, _ keys: [SampledKey], _ cluster: ClusterView) {
        self.init(FunctionFit(function, keys), cluster)
    }

    init(_ fit: FunctionFit, _ cluster: ClusterView) {
        let function = fit.function
        var samples = fit.parts.indices.map { Self.samples(ofRule: $0, fit, cluster) }
        var homes = try? ClientHomes(function, samples: samples)
        while homes == nil, samples.contains(where: { !$0.isEmpty }) {
            // Too many marks were needed, so use only the newest keys.
            samples = samples.map { Array($0.prefix($0.count / 2)) }
            homes = try? ClientHomes(function, samples: samples)
        }
        self.function = function
        self.homes = homes ?? .none
        listsOtherServers = fit.showsOtherServers(owners: cluster.owners.count)
        shares = Self.shares(self.homes, fit)
        coverage = fit.ruleOfKey.map { $0 != nil }.trueShare
    }

    /// Returns a rule's samples, with what the table knows about keys that have not been sampled.
    private static func samples(
        ofRule rule: Int, _ fit: FunctionFit, _ cluster: ClusterView
    ) -> [ClientHomes.Sample] {
        let part = fit.parts[rule]
        // Only a bucket's newest keys vote, so that it can change its home soon.
        let votes = fit.function.rules[rule].isRingLike ? 3 : 255
        var counts: [UInt64: Int] = [:]
        let own = zip(part.buckets, part.group.labels).compactMap {
            bucket, label -> ClientHomes.Sample? in
            counts[bucket, default: 0] += 1
            guard counts[bucket, default: 0] <= votes else { return nil }
            return ClientHomes.Sample(bucket: bucket, member: part.group.members[label])
        }
        guard let old = cluster.function.rules.firstIndex(of: fit.function.rules[rule]) else {
            return own
        }
        let contradicted = own.count { sample in
            let position = cluster.function.stretch(ofRule: old, bucket: sample.bucket).lowerBound
            return cluster.homes.home(at: position) ?? sample.member != sample.member
        }
        guard contradicted * 50 <= own.count else { return own }
        return own
            + cluster.homes.samples(ofRule: old, under: cluster.function).filter {
                counts[$0.bucket] == nil && !cluster.forgotten.contains($0.member)
            }
    }

    /// Measures shares by the length of the stretches, because every node sends equally many
    /// samples, whatever its traffic.
    private static func shares(_ homes: ClientHomes, _ fit: FunctionFit) -> [NodeID: Double] {
        var shares: [NodeID: Double] = [:]
        let stretches = homes.stretches
        for (rule, part) in fit.parts.enumerated() {
            let range = fit.function.part(ofRule: rule)
            let homed = stretches.filter { range.contains($0.positions.lowerBound) }.compactMap {
                stretch in
                let length = Double(stretch.positions.upperBound - stretch.positions.lowerBound)
                return stretch.member.map { (member: $0, length: length) }
            }
            let total = homed.reduce(0) { $0 + $1.length }
            let weight = Double(part.group.count) / Double(max(1, fit.ruleOfKey.count))
            for stretch in homed {
                shares[stretch.member, default: 0] += weight * stretch.length / total
            }
        }
        return shares
    }
}

extension ClientHomes {
    /// Returns the samples that reproduce a rule's homes: one per bucket, or those beside each
    /// mark.
    fileprivate func samples(ofRule rule: Int, under function: PositionFunction) -> [Sample] {
        let (part, first) = (function.part(ofRule: rule), function.stretch(ofRule: rule, bucket: 0))
        let width = max(1, first.upperBound - first.lowerBound &+ 1)
        let last = function.rules[rule].bucketCount - 1
        let positions = marks.filter { part.contains($0.last) }.flatMap { mark in
            mark.gap.map { [$0.before, $0.after] } ?? [mark.last]
        }
        return positions.filter(part.contains).compactMap { position in
            let bucket = min(last, (position - part.lowerBound) / width)
            return home(at: position).map { Sample(bucket: bucket, member: $0) }
        }
    }

    /// Returns the fraction of the rules' positions whose home is a guess or unknown.
    func uncertainty(under function: PositionFunction) -> Double {
        let rules = function.rules.indices.map(function.part(ofRule:))
        guard let end = rules.last?.upperBound else { return 0 }
        var (start, unknown) = (UInt64(0), 0.0)
        for mark in marks {
            if mark.member == nil, start < end {
                unknown += Double(min(mark.last, end) - start)
            } else if let gap = mark.gap, gap.before < gap.after {
                unknown += Double(gap.after - gap.before)
            }
            start = mark.last &+ 1
        }
        return unknown / Double(end)
    }
}
