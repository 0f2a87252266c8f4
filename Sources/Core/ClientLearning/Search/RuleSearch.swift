// Tries every known way of hashing on one group of keys.
internal import Placement
internal import Primitives

/// A rule, with the evidence for it.
struct RuleCandidate {
    var rule: ClientRule
    var bits: Double

    init(_ rule: ClientRule, bits: Double) { (self.rule, self.bits) = (rule, bits) }
}

/// Searches for the hash and the reduction of keys whose prefix and skip are given.
struct RuleSearch {
    /// The longest server list that is tried for `modulo` and `jump`.
    static let serverLimit = 64
    /// The number of keys on which the roughly 440 rules with few buckets compete.
    private static let screenedKeys = 256
    /// The number of keys that a bucket must expect before their absence counts as evidence.
    private static let leastMissingKeys = 16

    private static let rings: [ClientHash] = [.crc32, .oaat, .md5, .fnv1a32, .fnv1a64]
    private static let counted: [ClientHash] = [
        .crc32, .oaat, .crc15, .md5be31, .xxh64, .java, .javaAbs,
    ]
    /// Hashes that confine regular keys to a few buckets, so that unused buckets prove nothing.
    private static let weak: [ClientHash] = [.java, .javaAbs, .fnv1a32, .fnv1a64]

    let group: LabeledKeys
    let prefix: [UInt8]
    let skip: Int
    let names: [NodeID: [String]]
    /// True if the clients are known to choose a node by key, so that only their rule is in doubt.
    let isByKey: Bool

    /// The rule with the most evidence, however little that is.
    var best: RuleCandidate? {
        var candidates = group.listed.count > 1 ? byMembers : byUnusedBuckets
        for hash in withVariants([.murmur3, .murmur3Bytes]) {
            candidates +=
                NameSearch(group: group, blank: rule(hash, .ring), names: names).candidates
        }
        return candidates.max { $0.bits < $1.bits }
    }

    /// Returns true if the keys of `group` show that the clients also list other servers.
    static func showsOtherServers(_ rule: ClientRule, _ group: LabeledKeys) -> Bool {
        if case .rendezvous = rule.reduction {
            return NameSearch.showsOtherServers(rule, group.listedKeys)
        }
        guard group.listed.count > 1 || !weak.contains(rule.hash.plain) else { return false }
        // Less is needed once the members have confirmed the hash.
        var selectivity = Selectivity(group)
        return selectivity.test(rule).deviations
            >= (group.listed.count > 1 ? 3 : Selectivity.conclusive)
    }

    /// Adds the hashes' variants if enough keys are not ASCII; a plain hash wins a tie.
    private func withVariants(_ hashes: [ClientHash]) -> [ClientHash] {
        guard group.notASCIICount * 200 > group.count else { return hashes }
        return hashes + ClientHash.allCases.filter { $0.isVariant && hashes.contains($0.plain) }
    }

    private func rule(_ hash: ClientHash, _ reduction: ClientRule.Reduction) -> ClientRule {
        ClientRule(hash, reduction, prefix: prefix, skip: skip)
    }

    private func rule(_ hash: ClientHash, buckets: Int) -> ClientRule {
        rule(hash, hash == .xxh64 ? .jump(buckets) : .modulo(buckets))
    }

    private var ringRules: [ClientRule] {
        withVariants(Self.rings).map { rule($0, .ring) } + [
            rule(.crc32, buckets: ClientRule.bucketLimit)
        ]
    }

    private func hashes(_ hash: ClientHash, of keys: [[UInt8]]) -> [UInt64] {
        keys.prefix(Self.screenedKeys).map {
            hash.value(of: $0.span.bytes.extracting(droppingFirst: skip))
        }
    }

    private static func bucket(_ value: UInt64, _ hash: ClientHash, among count: Int) -> UInt64 {
        hash == .xxh64 ? ClientHash.jump(value, buckets: UInt64(count)) : value % UInt64(count)
    }

    // MARK: Several listed members

    /// Candidates whose evidence is that they predict each key's member.
    private var byMembers: [RuleCandidate] {
        var screened: [RuleCandidate] = []
        for hash in withVariants(Self.counted) {
            let values = hashes(hash, of: group.keys)
            let tried = (2...Self.serverLimit).map { count in
                let bits = Evidence.ofBuckets(count, group, count: values.count) {
                    Self.bucket(values[$0], hash, among: count)
                }
                return RuleCandidate(rule(hash, buckets: count), bits: bits)
            }
            if let best = tried.max(by: { $0.bits < $1.bits }), best.bits > 8 {
                screened.append(best)
            }
        }
        // FNV puts keys that differ only in their last bytes next to each other on a ring. They
        // also share a node if they belong to one connection, so only one of them is evidence.
        let unrelated = group.withDifferentStems
        func keys(for rule: ClientRule) -> LabeledKeys {
            rule.reduction == .ring && Self.weak.contains(rule.hash.plain) ? unrelated : group
        }
        let measured = (screened.map(\.rule) + ringRules).map { rule in
            let used = keys(for: rule)
            return RuleCandidate(rule, bits: rule.evidence(rule.buckets(of: used.keys), used))
        }
        guard var best = measured.max(by: { $0.bits < $1.bits }) else { return [] }
        if !isByKey, best.bits > 8 { best.bits -= max(0, Evidence.ofNames(keys(for: best.rule))) }
        if !best.rule.isRingLike { best.rule = withOtherServers(withFewestBuckets(best.rule)) }
        return [best]
    }

    /// Returns the rule with the smallest modulus that predicts as well.
    ///
    /// While lists of 4 and 5 servers are both in use, modulo 20 fits best, but only for a while.
    private func withFewestBuckets(_ best: ClientRule) -> ClientRule {
        guard case .modulo(let count) = best.reduction else { return best }
        func accuracy(_ rule: ClientRule) -> Double {
            rule.explains(rule.buckets(of: group.keys), group).trueShare
        }
        let needed = accuracy(best) - 0.01
        let smaller = (2..<count).filter(count.isMultiple(of:)).map { rule(best.hash, buckets: $0) }
        return smaller.first { accuracy($0) >= needed } ?? best
    }

    /// Returns the rule for the whole server list, if that is longer than the members show.
    ///
    /// Modulo 2 explains two members at the start of a list of four, but not the third to join
    /// them.
    private func withOtherServers(_ best: ClientRule) -> ClientRule {
        let count = Int(best.bucketCount)
        let longer = stride(
            from: count, through: Self.serverLimit, by: best.hash == .xxh64 ? 1 : count)
        var selectivity = Selectivity(group)
        return mostSelective(withGaps(best.hash, Array(longer)), &selectivity)?.rule ?? best
    }

    // MARK: One listed member

    /// Candidates whose evidence is that only some of their buckets arrive.
    private var byUnusedBuckets: [RuleCandidate] {
        let counted = withVariants(Self.counted).filter { !Self.weak.contains($0.plain) }
            .flatMap { withGaps($0, Array(2...Self.serverLimit)) }
        let rings = ringRules.filter { !Self.weak.contains($0.hash.plain) }
        var selectivity = Selectivity(group)
        return mostSelective(counted + rings, &selectivity).map { [$0] } ?? []
    }

    /// Returns the rules with these numbers of buckets that the newest keys do not fill.
    private func withGaps(_ hash: ClientHash, _ counts: [Int]) -> [ClientRule] {
        let values = hashes(hash, of: group.listedKeys)
        return counts.filter { count in
            Selectivity.leavesGaps(values.map { Self.bucket($0, hash, among: count) }, of: count)
        }.map { rule(hash, buckets: $0) }
    }

    /// Returns the rule that best separates real keys from look-alikes.
    private func mostSelective(
        _ rules: [ClientRule], _ selectivity: inout Selectivity
    ) -> RuleCandidate? {
        let tested = rules.map { (rule: $0, finding: selectivity.test($0)) }
            .filter { $0.finding.deviations >= Selectivity.conclusive }
        // With few keys, a multiple of the true number of buckets can look better by chance.
        let needed =
            tested.map { $0.finding.contrast * (1 - 1.5 / $0.finding.deviations) }.max() ?? 0
        guard var best = tested.first(where: { $0.finding.contrast >= needed - 0.02 }) else {
            return nil
        }
        // A divisor of a long list's length is within that margin, but fits twice the look-alikes.
        for other in tested where other.rule.hash == best.rule.hash && !other.rule.isRingLike {
            guard case .modulo(let count) = best.rule.reduction,
                Int(other.rule.bucketCount).isMultiple(of: count),
                other.finding.baseline < 0.75 * best.finding.baseline
            else { continue }
            best = other
        }
        // A normal deviation of z has a likelihood ratio of e^(z^2 / 2).
        let bits = 0.72 * best.finding.deviations * best.finding.deviations
        return RuleCandidate(withTrailingServers(best.rule), bits: bits)
    }

    /// Adds the other servers at the end of the list to a jump rule.
    ///
    /// Bucket n takes 1/n of every earlier bucket's keys. If hardly any of those arrive, the
    /// clients send them to another server.
    private func withTrailingServers(_ best: ClientRule) -> ClientRule {
        guard case .jump(var count) = best.reduction else { return best }
        let keys = group.listedKeys
        while count < Self.serverLimit {
            let expected = keys.count / (count + 1)
            let arrived = rule(best.hash, buckets: count + 1).buckets(of: keys).count {
                $0 == count
            }
            guard expected >= Self.leastMissingKeys, arrived * 4 < expected else { break }
            count += 1
        }
        return rule(best.hash, buckets: count)
    }
}
