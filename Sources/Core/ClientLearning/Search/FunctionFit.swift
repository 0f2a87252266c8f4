// Applies a position function to the sampled keys.
internal import Placement
internal import Primitives

/// The buckets of sampled keys under a function, and how well these predict the keys' members.
struct FunctionFit {
    /// The keys to which one rule applies.
    struct Part {
        var group: LabeledKeys
        var buckets: [UInt64]
        /// True for each key whose member the other keys predict.
        var isExplained: [Bool]
    }

    let function: PositionFunction
    /// One part for each rule.
    private(set) var parts: [Part] = []
    /// The index of each key's rule, or nil if it has none.
    private(set) var ruleOfKey: [Int?] = []
    /// True for each key that has a rule, and whose member the other keys predict.
    private(set) var isExplained: [Bool]

    init(_ function: PositionFunction, _ keys: [SampledKey]) {
        self.function = function
        isExplained = keys.map { _ in false }
        var indices = function.rules.map { _ in [Int]() }
        var buckets = function.rules.map { _ in [UInt64]() }
        for (index, key) in keys.enumerated() {
            let found = function.bucket(of: key.bytes.span.bytes)
            ruleOfKey.append(found?.rule)
            guard let found else { continue }
            indices[found.rule].append(index)
            buckets[found.rule].append(found.bucket)
        }
        for (number, rule) in function.rules.enumerated() {
            let group = LabeledKeys(indices[number].map { keys[$0] })
            let explained = rule.explains(buckets[number], group)
            for (index, value) in zip(indices[number], explained) { isExplained[index] = value }
            parts.append(Part(group: group, buckets: buckets[number], isExplained: explained))
        }
    }

    /// Returns true if the commonest rule's clients list other servers in place of some of the
    /// `owners`, the number of members that can own keys.
    func showsOtherServers(owners: Int) -> Bool {
        guard let rule = parts.indices.max(by: { parts[$0].group.count < parts[$1].group.count }),
            (1..<max(1, owners)).contains(parts[rule].group.listed.count)
        else { return false }
        return RuleSearch.showsOtherServers(function.rules[rule], parts[rule].group)
    }

    /// True if a rule explains its newest keys clearly better or worse than its older half, as it
    /// does after the clients' list has changed.
    var hasDrifted: Bool {
        parts.contains { part in
            let count = min(512, part.isExplained.count / 4)
            guard count >= 64 else { return false }
            let newest = Array(part.isExplained.prefix(count)).trueShare
            let older = Array(part.isExplained.suffix(part.isExplained.count / 2)).trueShare
            let mean = (newest + older) / 2
            // Neighbors on a ring are right or wrong together, which doubles the variance.
            return abs(newest - older) > 0.02 + 4
                * (3 * mean * (1 - mean) / Double(count)).squareRoot()
        }
    }
}
