// Measures how well a rule predicts where keys arrive, compared with chance.
//
// The measure is a likelihood ratio, in bits. If the clients do not hash by the rule, the ratio
// reaches b bits with a probability of at most 2^-b, however few keys there are (Ville's
// inequality). One threshold therefore serves 20 keys as well as 20,000.
internal import Placement
internal import Primitives

/// Keys, newest first, with a small number in place of each one's member.
struct LabeledKeys {
    private(set) var keys: [[UInt8]] = []
    /// The index in `members` for each key.
    private(set) var labels: [Int] = []
    private(set) var members: [NodeID] = []
    /// The fraction of the keys that arrived at each member.
    private(set) var shares: [Double] = []
    /// The number of keys that are not ASCII.
    private(set) var notASCIICount = 0

    init(_ sampled: some Sequence<SampledKey>) {
        var known: [UInt64: Int] = [:]
        for key in sampled {
            let label = known[key.member.value] ?? members.count
            if label == members.count {
                known[key.member.value] = label
                members.append(key.member)
                shares.append(0)
            }
            keys.append(key.bytes)
            if key.bytes.contains(where: { $0 > 127 }) { notASCIICount += 1 }
            labels.append(label)
            shares[label] += 1
        }
        let total = Double(keys.count)
        shares = shares.map { $0 / total }
    }

    var count: Int { keys.count }

    /// The labels of the members that clients list, as opposed to those that get a few stray keys.
    var listed: [Int] {
        let highest = shares.max() ?? 0
        return shares.indices.filter { shares[$0] * 20 >= highest }
    }

    /// The keys of the listed members.
    var listedKeys: [[UInt8]] {
        let listed = listed
        return keys.indices.filter { listed.contains(labels[$0]) }.map { keys[$0] }
    }

    /// The newest of each set of keys that differ only in their last two bytes.
    var withDifferentStems: LabeledKeys {
        var stems: Set<ArraySlice<UInt8>> = []
        let kept = keys.indices.filter { stems.insert(keys[$0].dropLast(2)).inserted }
        return LabeledKeys(kept.map { SampledKey(keys[$0], at: members[labels[$0]]) })
    }
}

/// A product of likelihood ratios, which would overflow a `Double`.
struct Evidence {
    private var mantissa = 1.0
    private var exponent = 0

    /// The binary logarithm of the product, to within 0.1.
    var bits: Double { Double(exponent + mantissa.exponent) + mantissa.significand - 1 }

    mutating func multiply(by ratio: Double) {
        mantissa *= ratio
        guard mantissa > 1e100 || mantissa < 1e-100 else { return }
        exponent += mantissa.exponent
        mantissa = mantissa.significand
    }

    /// Returns the evidence that the first `count` keys' buckets decide their members.
    ///
    /// Each key is predicted from the earlier keys of its bucket, so a rule pays for every bucket
    /// that it has to learn. A hopeless rule is abandoned early.
    static func ofBuckets(
        _ buckets: Int, _ group: LabeledKeys, count: Int, _ bucket: (Int) -> UInt64
    ) -> Double {
        let (labels, shares, width) = (group.labels, group.shares, group.members.count + 1)
        // A row for each bucket, with a count for each member and then their sum.
        var counts = [Double](repeating: 0, count: buckets * width)
        var (evidence, index) = (Evidence(), 0)
        while index < count, index & 15 != 0 || evidence.bits > -16 {
            let (row, label) = (Int(bucket(index)) * width, labels[index])
            evidence.multiply(
                by: (counts[row + label] / shares[label] + 0.5) / (counts[row + width - 1] + 0.5))
            counts[row + label] += 1
            counts[row + width - 1] += 1
            index += 1
        }
        return evidence.bits
    }

    /// Returns the evidence that keys with close 32-bit `positions` go to the same member.
    ///
    /// Clients give each server about 160 points, so the chance that no point separates two
    /// neighbors falls exponentially with their distance.
    static func ofRing(_ positions: [UInt64], _ group: LabeledKeys) -> Double {
        let sorted = positions.indices.map { positions[$0] << 32 | UInt64(group.labels[$0]) }
            .sorted()
        let pointsPerPosition = 160 * Double(group.listed.count) / 0x1p32
        var evidence = Evidence()
        for (before, after) in zip(sorted, sorted.dropFirst()) {
            let points = Double(after >> 32 - before >> 32) * pointsPerPosition
            // The first terms of e^-points, less a tenth for keys of other clients.
            let together = 0.9 / (1 + points * (1 + points * (0.5 + points / 6)))
            let label = Int(after & 0xFFFF_FFFF)
            let isSame = label == Int(before & 0xFFFF_FFFF)
            evidence.multiply(by: 1 - together + (isSame ? together / group.shares[label] : 0))
        }
        return evidence.bits
    }

    /// Returns the evidence that keys with similar names go to the same member.
    ///
    /// They do if each client asks one node for keys of its own. A weak hash can separate such
    /// sets of keys by coincidence, so a rule has to beat this explanation as well as chance.
    static func ofNames(_ group: LabeledKeys) -> Double {
        let labels = group.keys.indices
            .sorted { group.keys[$0].lexicographicallyPrecedes(group.keys[$1]) }
            .map { group.labels[$0] }
        var (evidence, pairs, same) = (Evidence(), 0.0, 0.0)
        for (before, after) in zip(labels, labels.dropFirst()) {
            let chance = group.shares[before]
            let together = max(chance, (same + 0.5) / (pairs + 1))
            evidence.multiply(
                by: before == after ? together / chance : (1 - together) / (1 - chance))
            pairs += 1
            if before == after { same += 1 }
        }
        return evidence.bits
    }
}

extension Double {
    /// Returns the value raised to a power that is not negative.
    func raised(to power: Int) -> Double {
        guard power > 0 else { return 1 }
        return (self * self).raised(to: power / 2) * (power % 2 == 1 ? self : 1)
    }
}

extension ClientRule {
    /// Returns the bucket of each key, all of which have the rule's prefix.
    func buckets(of keys: [[UInt8]]) -> [UInt64] {
        let function = PositionFunction(checked: [self])
        return keys.map { function.bucket(of: $0.span.bytes)?.bucket ?? 0 }
    }

    /// Returns the evidence for the rule, given the bucket of each key of `group`.
    func evidence(_ buckets: [UInt64], _ group: LabeledKeys) -> Double {
        guard isRingLike else {
            return Evidence.ofBuckets(Int(bucketCount), group, count: group.count) { buckets[$0] }
        }
        let scale = (1 << 32) / bucketCount
        return Evidence.ofRing(buckets.map { $0 * scale }, group)
    }

    /// Returns, for each key, true if the other keys predict its member.
    func explains(_ buckets: [UInt64], _ group: LabeledKeys) -> [Bool] {
        let (labels, width) = (group.labels, group.members.count)
        guard isRingLike else {
            var counts = [Int](repeating: 0, count: Int(bucketCount) * width)
            for (bucket, label) in zip(buckets, labels) { counts[Int(bucket) * width + label] += 1 }
            func winner(inRowAt start: Int) -> Int? {
                let row = counts[start..<start + width]
                guard let most = row.max(), most > 1 else { return nil }
                return row.firstIndex(of: most).map { $0 - start }
            }
            let winners = stride(from: 0, to: counts.count, by: max(1, width)).map(winner)
            return zip(buckets, labels).map { winners[Int($0)] == $1 }
        }
        let sorted = buckets.indices.map { buckets[$0] << 32 | UInt64($0) }.sorted()
        var explained = [Bool](repeating: false, count: sorted.count)
        for place in sorted.indices where sorted.count > 1 {
            let own = sorted[place]
            let before = sorted[(place + sorted.count - 1) % sorted.count]
            let after = sorted[(place + 1) % sorted.count]
            let nearest = own &- before <= after &- own ? before : after
            let index = Int(own & 0xFFFF_FFFF)
            explained[index] = labels[index] == labels[Int(nearest & 0xFFFF_FFFF)]
        }
        return explained
    }
}

extension [Bool] {
    /// The fraction of the elements that are true; 0 if there are none.
    var trueShare: Double { Double(count { $0 }) / Double(Swift.max(1, count)) }
}
