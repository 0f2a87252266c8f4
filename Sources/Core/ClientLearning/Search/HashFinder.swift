// Finds the rules by which clients choose a node, from keys and the nodes they were asked at.
//
// Libraries with different hashes cannot share keys, so in a mixed fleet they have different
// prefixes. The learner takes the rule with the most evidence among the common prefixes, and
// repeats with the keys that remain unexplained.
public import Placement
public import Primitives

/// A search for the clients' position function.
public struct HashFinder {
    /// The maximum number of keys searched, which bounds the time of a search.
    public static let keyLimit = 4_096
    /// The evidence that a rule needs: chance gives one of 500 rules this much once in 8,000 tries.
    private static let leastBits = 22.0
    /// The further evidence that a prefix or a skip needs, as many of them are tried.
    private static let prefixBits = 6.0
    /// The minimum number of keys behind a rule, so that no prefix is a single key's name.
    static let leastKeys = 12
    /// The maximum numbers of prefixes tried per rule, and of delimiters in a prefix.
    private static let (prefixLimit, depthLimit) = (8, 5)

    private let keys: [SampledKey]
    private let names: [NodeID: [String]]
    private var isByKey = false
    private var rules: [ClientRule] = []
    /// The result for each prefix, and the number of keys that it is for.
    private var tried: [[UInt8]: (keys: Int, found: (RuleCandidate, accuracy: Double)?)] = [:]

    /// Returns the function that explains where the keys arrived; `xxh3` if no rule does.
    ///
    /// - Parameters:
    ///   - keys: Different keys, newest first.
    ///   - names: The ways in which clients may spell each member, the likeliest first.
    ///   - isByKey: True if the clients are already known to have a server list.
    /// - Returns: The function.
    public static func function(
        explaining keys: [SampledKey], names: [NodeID: [String]], isByKey: Bool = false
    ) -> PositionFunction {
        var learner = HashFinder(keys: Array(keys.prefix(keyLimit)), names: names)
        learner.isByKey = isByKey
        var fit = FunctionFit(.xxh3, learner.keys)
        while learner.rules.count < PositionFunction.ruleLimit, let rule = learner.next(after: fit)
        {
            learner.rules.append(rule)
            fit = FunctionFit(PositionFunction(checked: learner.rules), learner.keys)
        }
        return widened(fit)
    }

    private init(keys: [SampledKey], names: [NodeID: [String]]) {
        (self.keys, self.names) = (keys, names)
    }

    /// Gives the commonest rule the empty prefix if hardly any key contradicts that, so that it
    /// also covers prefixes that have not been sampled.
    private static func widened(_ fit: FunctionFit) -> PositionFunction {
        var rules = fit.function.rules
        let plain = rules.indices.filter { rules[$0].skip == 0 }
        guard fit.function.hasUnfollowedKeys,
            let commonest = plain.max(by: { fit.parts[$0].group.count < fit.parts[$1].group.count }
            ),
            fit.ruleOfKey.count(where: { $0 == nil }) * 20 <= fit.parts[commonest].group.count
        else { return fit.function }
        rules[commonest].prefix = []
        return PositionFunction(checked: rules)
    }

    /// Returns the rule that adds the most evidence to those found so far.
    private mutating func next(after fit: FunctionFit) -> ClientRule? {
        let unexplained = keys.indices.filter { !fit.isExplained[$0] }.prefix(512)
        var best: RuleCandidate?
        for prefix in [[]] + Self.commonPrefixes(of: unexplained.map { keys[$0].bytes }) {
            let captured = keys.indices.filter { index in
                let current = fit.ruleOfKey[index].map { fit.function.rules[$0].prefix.count }
                return current ?? -1 < prefix.count && keys[index].bytes.starts(with: prefix)
            }
            let needed = captured.map { fit.isExplained[$0] }.trueShare + 0.1
            // A prefix that all keys have gives the same result as the empty one.
            guard captured.count >= Self.leastKeys, needed <= 1,
                prefix.isEmpty || captured.count < keys.count || !rules.isEmpty
            else { continue }
            if tried[prefix]?.keys != captured.count {
                tried[prefix] = (captured.count, search(captured.map { keys[$0] }, prefix))
            }
            guard let (found, accuracy) = tried[prefix]?.found, accuracy >= needed,
                found.bits > best?.bits ?? 0,
                !rules.contains(where: { $0.prefix == found.rule.prefix })
            else { continue }
            best = found
        }
        return best?.rule
    }

    /// Returns the best rule for keys that all have `prefix`, if it has enough evidence.
    private func search(
        _ keys: [SampledKey], _ prefix: [UInt8]
    ) -> (RuleCandidate, accuracy: Double)? {
        let group = LabeledKeys(keys)
        var stem: ArraySlice<UInt8> = group.keys[0].prefix(ClientRule.prefixBytesLimit)
        for key in group.keys {
            while !key.starts(with: stem) { stem.removeLast() }
        }
        var best: (RuleCandidate, accuracy: Double)?
        for skip in Set([0, stem.count] + Self.delimiterEnds(in: stem)).sorted() {
            let prefix = skip > prefix.count ? Array(stem.prefix(skip)) : prefix
            let search = RuleSearch(
                group: group, prefix: prefix, skip: skip, names: names, isByKey: isByKey)
            guard var found = search.best else { continue }
            // Some hashes fit keys of one length with any skip, so the plainer rule must win a tie.
            if !prefix.isEmpty { found.bits = 0.98 * found.bits - Self.prefixBits }
            guard found.bits >= max(Self.leastBits, 1.02 * (best?.0.bits ?? 0)) else { continue }
            let accuracy = found.rule.explains(found.rule.buckets(of: group.keys), group).trueShare
            best = (found, accuracy)
            if accuracy >= 0.99, group.listed.count > 1 { break }
        }
        return best
    }

    /// Returns the commonest prefixes that end at a delimiter; of those with the same keys, the
    /// shortest.
    private static func commonPrefixes(of keys: [[UInt8]]) -> [[UInt8]] {
        var counts: [[UInt8]: Int] = [[]: keys.count]
        var found: [(prefix: [UInt8], parent: [UInt8])] = []
        for key in keys {
            var parent: [UInt8] = []
            for end in delimiterEnds(in: key.prefix(ClientRule.prefixBytesLimit)) {
                let prefix = Array(key[..<end])
                if counts[prefix] == nil { found.append((prefix, parent)) }
                counts[prefix, default: 0] += 1
                parent = prefix
            }
        }
        // A prefix that all these keys share still counts, because the empty prefix also covers
        // other keys.
        let distinct = found.filter { $0.parent.isEmpty || counts[$0.prefix] != counts[$0.parent] }
        let counted = distinct.map { (prefix: $0.prefix, count: counts[$0.prefix] ?? 0) }
        let ranked = counted.filter { $0.count >= leastKeys / 2 }.sorted { $0.count > $1.count }
        return ranked.prefix(prefixLimit).map(\.prefix)
    }

    private static func delimiterEnds(in key: ArraySlice<UInt8>) -> [Int] {
        let ends = key.indices.filter { index in
            switch UnicodeScalar(key[index]) {
            case ":", ".", "_", "-", "/", "|": true
            default: false
            }
        }
        return ends.prefix(depthLimit).map { $0 + 1 }
    }
}
