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
    }

    /// The deviations that identify a rule without other evidence.
    static let conclusive = 5.0
    /// The maximum number of real keys used, which bounds the time of a test.
    private static let keyLimit = 2_048
    /// The maximum number of look-alikes.
    private static let lookAlikeLimit = 1_024
    /// The number of leading bits that divide a ring into cells, each smaller than most arcs.
    private static let ringCellBits: UInt64 = 11

    private let keys: [[UInt8]]
    private lazy var lookAlikes = Self.lookAlikes(of: keys)

    init(_ keys: [[UInt8]]) { self.keys = Array(keys.prefix(Self.keyLimit)) }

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
        let shift = rule.reduction == .ring ? 32 - Self.ringCellBits : 0
        let cells = rule.buckets(of: keys).map { $0 >> shift }
        var filled = [Int](repeating: 0, count: Int(rule.bucketCount >> shift))
        let isPossible =
            rule.isRingLike
            ? 1 << Self.rank(of: cells) == filled.count : Self.leavesGaps(cells, of: filled.count)
        // If keys are missing, there are many look-alikes that are not real keys.
        guard isPossible, lookAlikes.count * 4 >= keys.count else { return Finding() }
        for cell in cells { filled[Int(cell)] += 1 }
        let alike = rule.buckets(of: lookAlikes).map { $0 >> shift }
        guard rule.isRingLike else {
            let least = Self.leastCount(filled)
            return Self.compare(
                cells.map { filled[Int($0)] > least ? 1 : 0 },
                alike.map { filled[Int($0)] >= least ? 1 : 0 })
        }
        return Self.testArcs(cells, alike, filled)
    }

    /// Tests whether real keys have more real neighbors on a ring than look-alikes have.
    private static func testArcs(_ real: [UInt64], _ alike: [UInt64], _ filled: [Int]) -> Finding {
        func compare(at offsets: [Int]) -> Finding {
            func neighbors(_ cell: UInt64) -> Int {
                offsets.reduce(0) { $0 + filled[(Int(cell) + $1) & (filled.count - 1)] }
            }
            let own = offsets.contains(0) ? 1 : 0
            return Self.compare(real.map { neighbors($0) - own }, alike.map(neighbors))
        }
        var finding = compare(at: [-2, -1, 0, 1, 2])
        // CRC-32 can pair regular keys at one distance by coincidence, but hardly at two.
        let distances = [[0], [-1, 1], [-2, 2]].count { compare(at: $0).deviations >= 2.5 }
        if distances < 2 { finding.deviations = min(finding.deviations, Self.conclusive - 1) }
        return finding
    }

    /// Compares the means of a measure that is higher among the keys that arrive.
    private static func compare(_ real: [Int], _ alike: [Int]) -> Finding {
        func mean(_ values: [Int]) -> Double { Double(values.reduce(0, +)) / Double(values.count) }
        guard mean(real) > 0, mean(alike) <= 0.9 * mean(real) else { return Finding() }
        let all = real + alike
        let spread = mean(all.map { $0 * $0 }) - mean(all) * mean(all)
        // Real keys count half, because they are each other's neighbors.
        let variance = spread * (2 / Double(real.count) + 1 / Double(alike.count))
        let difference = mean(real) - mean(alike)
        return Finding(
            contrast: difference / max(1, mean(real)),
            deviations: difference / variance.squareRoot())
    }

    /// Returns the number of keys from which a bucket counts as filled, which strays don't reach.
    private static func leastCount(_ filled: [Int]) -> Int { max(1, (filled.max() ?? 0) / 12) }

    /// Returns the dimension of the affine space that `cells` span over GF(2).
    ///
    /// CRC-32 is linear, so regular keys can be confined to a subspace. The arcs of a ring are not.
    private static func rank(of cells: [UInt64]) -> Int {
        var basis: [UInt64] = []
        for cell in cells where basis.count < ringCellBits {
            let rest = basis.reduce(cell ^ cells[0]) { min($0, $0 ^ $1) }
            if rest != 0 { basis.append(rest) }
        }
        return basis.count
    }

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
