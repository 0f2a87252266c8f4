// Finds the names under which rendezvous clients know the members.
//
// A key goes to the server whose name gives it the highest hash. So among N servers, the hashes of
// a member's true name with that member's keys have the density N x^(N-1), and those of any other
// name are uniform. Each member can be tested alone, whatever the other servers are called.
internal import Placement
internal import Primitives

/// Searches for a rendezvous rule that explains a group of keys.
struct NameSearch {
    /// The number of a member's keys with which each of its names is tested.
    private static let keyLimit = 192
    /// The bits that choosing one of a member's names costs.
    private static let bitsPerName = 5.0

    let group: LabeledKeys
    /// The rule without its names: the hash, the prefix and the skip.
    let blank: ClientRule
    let names: [NodeID: [String]]

    /// Returns the rule with the best name of each member, and the rule with the advertised names.
    var candidates: [RuleCandidate] {
        let listed = group.listed
        let found = listed.compactMap { bestName(of: $0, servers: max(2, listed.count)) }
        guard listed.count > 1 else {
            return found.compactMap { name, bits in
                rule([name]).map { RuleCandidate($0, bits: bits - Self.bitsPerName) }
            }
        }
        // With very few keys no single name stands out, but all advertised names together may.
        let advertised = listed.compactMap { names[group.members[$0]]?.first }
        let cost = Self.bitsPerName * Double(found.count)
        return [(advertised, 0), (found.map(\.name), cost)].compactMap { names, cost in
            rule(names).map {
                RuleCandidate($0, bits: $0.evidence($0.buckets(of: group.keys), group) - cost)
            }
        }
    }

    /// Returns true if the keys' winning hashes are higher than the rule's names alone explain.
    static func showsOtherServers(_ rule: ClientRule, _ keys: [[UInt8]]) -> Bool {
        guard case .rendezvous(let names) = rule.reduction, !keys.isEmpty else { return false }
        let keys = keys.prefix(2_048)
        let best = names.map { scores(of: $0, keys, rule) }.reduce([]) {
            $0.isEmpty ? $1 : zip($0, $1).map { max($0, $1) }
        }
        // The highest of n uniform values has a Beta(n, 1) distribution.
        let (count, servers) = (Double(keys.count), Double(names.count))
        let deviation = (servers / (servers + 2) / count).squareRoot() / (servers + 1)
        return best.reduce(0, +) / count > servers / (servers + 1) + 4 * deviation
    }

    private func rule(_ names: [String]) -> ClientRule? {
        var rule = blank
        rule.reduction = .rendezvous(Set(names).sorted())
        return (1...ClientRule.nameLimit).contains(names.count) ? rule : nil
    }

    private func bestName(of label: Int, servers: Int) -> (name: String, bits: Double)? {
        let keys = group.keys.indices.filter { group.labels[$0] == label }.prefix(Self.keyLimit)
            .map { group.keys[$0] }
        let tested = (names[group.members[label]] ?? []).map { name in
            var evidence = Evidence()
            for score in Self.scores(of: name, keys[...], blank) {
                // A tenth of the keys may come from other clients.
                evidence.multiply(by: 0.1 + 0.9 * Double(servers) * score.raised(to: servers - 1))
            }
            return (name: name, bits: evidence.bits)
        }
        return tested.filter { $0.bits >= 2 }.max { $0.bits < $1.bits }
    }

    /// Returns the hash of `name` with each key, scaled to lie between 0 and 1.
    private static func scores(
        of name: String, _ keys: ArraySlice<[UInt8]>, _ rule: ClientRule
    ) -> [Double] {
        let state = MurmurState(rule.hash, name: name)
        return keys.map {
            Double(state.hash(endingWith: $0.span.bytes.extracting(droppingFirst: rule.skip)))
                / 0x1p32
        }
    }
}
