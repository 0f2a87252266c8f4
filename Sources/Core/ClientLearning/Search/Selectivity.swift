// Detects that the clients' list has other servers, such as memcached, besides the cluster's nodes.
//
// The keys that arrive then fill only some of the buckets. So may the keys of any client, if they
// are regular and the hash is weak or linear. The test therefore compares them with look-alikes,
// which mix the bytes of two real keys: these share every regularity, but no client has chosen
// them.
internal import Placement
internal import Primitives

/// Tests whether only the keys of some buckets arrive.
struct Selectivity {
    /// The result of a test.
    struct Finding {
        /// The margin, up to 1, by which real keys lie among real keys more than look-alikes do.
        var contrast = 0.0
        /// The contrast in standard deviations.
        var deviations = 0.0
        /// The look-alikes' mean: for a rule with few buckets, their share in the filled ones.
        var baseline = 0.0
    }

    /// The deviations that identify a rule without other evidence.
    static let conclusive = 5.0
    /// The maximum number of real keys used, which bounds the time of a test.
    private static let keyLimit = 1_024
    /// The maximum number of look-alikes.
    private static let lookAlikeLimit = 1_024
    /// The number of controls for a linear hash, and the highest deviation that chance gives them.
    private static let (controlCount, highestByChance) = (128, 2.5)

    private let keys: [[UInt8]]
    /// The number of members that the keys arrive at.
    private let members: Int
    private lazy var lookAlikes = Self.lookAlikes(of: keys)

    init(_ group: LabeledKeys) {
        keys = Array(group.listedKeys.prefix(Self.keyLimit))
        members = group.listed.count
    }

    /// Returns false if `buckets` of a rule with `count` are about as many as chance would fill.
    static func leavesGaps(_ buckets: some Collection<UInt64>, of count: Int) -> Bool {
        var filled = [Int](repeating: 0, count: count)
        for bucket in buckets { filled[Int(bucket)] += 1 }
        let least = leastCount(filled)
        let expected = Double(count) * (1 - (1 - 1 / Double(count)).raised(to: buckets.count))
        return Double(filled.count { $0 >= least }) <= 0.95 * expected
    }

    /// Tests a rule that is not rendezvous.
    mutating func test(_ rule: ClientRule) -> Finding {
        // If keys are missing, there are many look-alikes that are not real keys.
        guard !keys.isEmpty, lookAlikes.count * 4 >= keys.count else { return Finding() }
        guard !rule.isRingLike else { return testArcs(rule) }
        let buckets = rule.buckets(of: keys)
        var filled = [Int](repeating: 0, count: Int(rule.bucketCount))
        guard Self.leavesGaps(buckets, of: filled.count) else { return Finding() }
        for bucket in buckets { filled[Int(bucket)] += 1 }
        let least = Self.leastCount(filled)
        // Regular keys often leave some buckets empty, but rarely fill just one per member.
        guard filled.count(where: { $0 >= least }) <= members, !mayBeLinear(rule) else {
            return Finding()
        }
        return Self.compare(
            buckets.map { filled[Int($0)] > least ? 1 : 0 },
            rule.buckets(of: lookAlikes).map { filled[Int($0)] >= least ? 1 : 0 })
    }

    /// Returns true if a rule's bucket is a few bits of a CRC that may be constant by coincidence.
    ///
    /// Among keys whose CRCs span d dimensions, k bits are constant with a probability of 2^-kd.
    private func mayBeLinear(_ rule: ClientRule) -> Bool {
        guard rule.hash == .crc32 || rule.hash == .crc15, rule.bucketCount.nonzeroBitCount == 1
        else { return false }
        let hashes = ClientRule(.crc32, .ring, prefix: rule.prefix, skip: rule.skip).buckets(
            of: keys)
        var basis: [UInt64] = []
        for hash in hashes {
            let rest = basis.reduce(hash ^ hashes[0]) { min($0, $0 ^ $1) }
            if rest != 0 { basis.append(rest) }
        }
        return basis.count * rule.bucketCount.trailingZeroBitCount < 16
    }

    /// Tests whether real keys have more real neighbors on a ring than look-alikes have.
    private mutating func testArcs(_ rule: ClientRule) -> Finding {
        let whole = ClientRule(rule.hash, .ring, prefix: rule.prefix, skip: rule.skip)
        var real = whole.buckets(of: keys).map { UInt32($0) }
        var alike = whole.buckets(of: lookAlikes).map { UInt32($0) }
        let bits = rule.reduction == .ring ? (shift: 21, count: 11) : (shift: 0, count: 10)
        var finding = Self.compareNeighbors(real, alike, bits)
        guard rule.hash == .crc32, finding.deviations >= 3 else { return finding }
        // CRC-32 is linear, so regular keys cluster in some of its bits by coincidence. Other
        // linear functions of the hash show how far such coincidences go for these keys.
        func scrambled(_ value: UInt32) -> UInt32 {
            let first = value ^ value &<< 13
            let second = first ^ first &>> 17
            return second ^ second &<< 5
        }
        var highest = Self.highestByChance
        for _ in 0..<Self.controlCount where highest < finding.deviations {
            real = real.map { scrambled(scrambled($0)) }
            alike = alike.map { scrambled(scrambled($0)) }
            highest = max(highest, Self.compareNeighbors(real, alike, bits).deviations)
        }
        finding.deviations *= Self.highestByChance / highest
        return finding
    }

    /// Compares the numbers of real keys within two cells of each hash; some of its `bits` are the
    /// cell, which is smaller than most arcs.
    private static func compareNeighbors(
        _ real: [UInt32], _ alike: [UInt32], _ bits: (shift: Int, count: Int)
    ) -> Finding {
        let mask = 1 << bits.count - 1
        var near = [Int](repeating: 0, count: mask + 1)
        for hash in real {
            var offset = -2
            while offset <= 2 {
                near[(Int(hash) >> bits.shift + offset) & mask] += 1
                offset += 1
            }
        }
        return compare(
            real.map { near[Int($0) >> bits.shift & mask] - 1 },
            alike.map { near[Int($0) >> bits.shift & mask] })
    }

    /// Compares the means of a measure that is higher among the keys that arrive.
    private static func compare(_ real: [Int], _ alike: [Int]) -> Finding {
        func mean(_ values: [Int]) -> Double { Double(values.reduce(0, +)) / Double(values.count) }
        let (high, low) = (mean(real), mean(alike))
        guard high > 0, low <= 0.9 * high else { return Finding() }
        let all = real + alike
        let spread = mean(all.map { $0 * $0 }) - mean(all).raised(to: 2)
        // Real keys count half, because they are each other's neighbors.
        let variance = spread * (2 / Double(real.count) + 1 / Double(alike.count))
        let difference = high - low
        return Finding(
            contrast: difference / max(1, high),
            deviations: difference / variance.squareRoot(), baseline: low)
    }

    /// Returns the number of keys that makes a bucket count as filled; stray keys stay below it.
    private static func leastCount(_ filled: [Int]) -> Int { max(1, (filled.max() ?? 0) / 12) }

    private static func lookAlikes(of keys: [[UInt8]]) -> [[UInt8]] {
        var byLength: [Int: [Int]] = [:]
        for (index, key) in keys.enumerated() { byLength[key.count, default: []].append(index) }
        var seen = Set(keys.map { KeyHash(of: $0.span.bytes).value })
        var (made, random) = ([[UInt8]](), SeededGenerator(seed: 1))
        for attempt in 0..<8 * keys.count where made.count < lookAlikeLimit {
            var key = keys[attempt % keys.count]
            let other = keys[byLength[key.count]?.randomElement(using: &random) ?? 0]
            let mask = random.next()
            for place in key.indices where mask >> UInt64(place & 63) & 1 == 1 {
                key[place] = other[place]
            }
            if seen.insert(KeyHash(of: key.span.bytes).value).inserted { made.append(key) }
        }
        return made
    }
}
