// Places keys on the ring so that the keys a client sends to one server are next to each other.
//
//     |------- rule 0 -------|------- rule 1 -------|--- keys without a rule ---|
//     | bucket 0 | bucket 1  |  0  |  1  |  2  | 3  |
//
// XXH3 spreads a bucket's keys over its stretch, so a bucket can be split like any other arc.
public import Primitives

/// The function from a key to its ring position in a cluster that follows its clients.
///
/// The rule with the longest matching prefix applies. All arithmetic is on integers, so every node
/// computes the same position.
public struct PositionFunction: Sendable {
    /// The maximum number of rules; a key is compared with each prefix in turn.
    public static let ruleLimit = 8
    /// The function without rules, under which a key's position is its XXH3 hash.
    public static let xxh3 = PositionFunction(checked: [])

    /// A rule without references, so that the request path counts none.
    private struct Step {
        enum Kind { case ring, modulo, jump, rendezvous }

        var kind: Kind
        var hash: ClientHash
        var skip: Int
        /// The place of the rule's prefix in `prefixes`.
        var prefix: Range<Int>
        /// The index of the rule's first name in `names`.
        var firstName: Int
        var buckets: UInt64
        /// The number of positions in each bucket.
        var width: UInt64
    }

    /// The rules, those with longer prefixes first.
    public let rules: [ClientRule]
    private var steps: [Step] = []
    private var prefixes: [UInt8] = []
    private var names: [MurmurState] = []
    /// The number of positions in each rule's part of the ring.
    let partWidth: UInt64

    /// Creates a function from rules in any order.
    ///
    /// - Throws: ``PlacementError/invalidRule(_:)`` if a rule is invalid, two have the same prefix,
    ///   or there are too many.
    public init(_ rules: [ClientRule]) throws(PlacementError) {
        guard rules.count <= Self.ruleLimit else {
            throw .invalidRule("there are \(rules.count) rules; the limit is \(Self.ruleLimit)")
        }
        for rule in rules { try rule.check() }
        guard Set(rules.map(\.prefix)).count == rules.count else {
            throw .invalidRule("two rules have the same prefix")
        }
        self.init(checked: rules)
    }

    /// Creates a function from rules that are known to be valid.
    package init(checked rules: [ClientRule]) {
        self.rules = rules.sorted {
            $0.prefix.count != $1.prefix.count
                ? $0.prefix.count > $1.prefix.count : $0.prefix.lexicographicallyPrecedes($1.prefix)
        }
        partWidth = .max / UInt64(rules.count + (rules.contains { $0.prefix.isEmpty } ? 0 : 1))
        for rule in self.rules { append(rule) }
    }

    private mutating func append(_ rule: ClientRule) {
        var step = Step(
            kind: .ring, hash: rule.hash, skip: rule.skip,
            prefix: prefixes.count..<prefixes.count + rule.prefix.count, firstName: names.count,
            buckets: rule.bucketCount, width: partWidth / rule.bucketCount)
        switch rule.reduction {
        case .ring: break
        case .modulo: step.kind = .modulo
        case .jump: step.kind = .jump
        case .rendezvous(let list):
            step.kind = .rendezvous
            names += list.map { MurmurState(rule.hash, name: $0) }
        }
        prefixes += rule.prefix
        steps.append(step)
    }

    /// True if some keys match no rule, which is so unless a rule has the empty prefix.
    public var hasUnfollowedKeys: Bool { rules.last?.prefix.isEmpty != true }

    /// Returns the ring position of a key whose XXH3 hash is `hash`, without allocating.
    public func position(of key: RawSpan, _ hash: KeyHash) -> UInt64 {
        let index = ruleIndex(of: key)
        let start = UInt64(truncatingIfNeeded: index) &* partWidth
        guard index < steps.count else {
            if index == 0 { return hash.value }
            return start &+ hash.value.multipliedFullWidth(by: partWidth).high
        }
        let step = steps[index]
        return start &+ bucket(of: key, step) &* step.width
            &+ hash.value.multipliedFullWidth(by: step.width).high
    }

    /// Returns the index of the rule that applies to `key` and the key's bucket, or nil if no rule
    /// applies.
    public func bucket(of key: RawSpan) -> (rule: Int, bucket: UInt64)? {
        let index = ruleIndex(of: key)
        return index < steps.count ? (index, bucket(of: key, steps[index])) : nil
    }

    /// Returns the positions of a rule's keys; for `rules.count`, those of the keys without a rule.
    ///
    /// - Precondition: The part exists (see ``hasUnfollowedKeys``).
    public func part(ofRule index: Int) -> ClosedRange<UInt64> {
        let last = rules.count - (hasUnfollowedKeys ? 0 : 1)
        precondition((0...last).contains(index), "there is no part \(index); the last is \(last)")
        let start = UInt64(index) * partWidth
        return start...(index == last ? .max : start + partWidth - 1)
    }

    /// Returns the positions of a bucket's keys.
    ///
    /// A rule's last bucket also has the few positions that the division of its part leaves over.
    public func stretch(ofRule index: Int, bucket: UInt64) -> ClosedRange<UInt64> {
        let (step, part) = (steps[index], part(ofRule: index))
        precondition(bucket < step.buckets, "there is no bucket \(bucket) among \(step.buckets)")
        let start = part.lowerBound + bucket * step.width
        return start...(bucket == step.buckets - 1 ? part.upperBound : start + step.width - 1)
    }

    /// Returns the index of the rule that applies to `key`, or the number of rules if none does.
    @inline(__always)
    func ruleIndex(of key: RawSpan) -> Int {
        var index = 0
        while index < steps.count, !starts(key, with: steps[index].prefix) { index &+= 1 }
        return index
    }

    @inline(__always)
    private func starts(_ key: RawSpan, with prefix: Range<Int>) -> Bool {
        let count = prefix.upperBound &- prefix.lowerBound
        guard count <= key.byteCount else { return false }
        var offset = 0
        while offset < count, key.byte(at: offset) == prefixes[prefix.lowerBound &+ offset] {
            offset &+= 1
        }
        return offset == count
    }

    @inline(__always)
    private func bucket(of key: RawSpan, _ step: Step) -> UInt64 {
        let hashed = key.extracting(droppingFirst: step.skip)
        switch step.kind {
        case .ring: return step.hash.value(of: hashed)
        case .modulo: return step.hash.value(of: hashed) % step.buckets
        case .jump: return ClientHash.jump(step.hash.value(of: hashed), buckets: step.buckets)
        case .rendezvous:
            // The index is kept in the low bits, so that finding the highest hash needs no branch.
            var (best, index) = (UInt64(0), UInt64(0))
            while index < step.buckets {
                let name = names[step.firstName &+ Int(truncatingIfNeeded: index)]
                best = max(best, UInt64(name.hash(endingWith: hashed)) &<< 32 | index)
                index &+= 1
            }
            return best & 0xFFFF_FFFF
        }
    }
}

extension PositionFunction: Hashable {
    /// Returns true if both functions have the same rules.
    public static func == (lhs: Self, rhs: Self) -> Bool { lhs.rules == rhs.rules }

    /// Hashes the rules, from which everything else is derived.
    public func hash(into hasher: inout Hasher) { hasher.combine(rules) }
}
