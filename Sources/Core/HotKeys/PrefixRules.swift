// Operator-defined hot-key rules for key prefixes.

/// The rules that decide, by key prefix, whether a key may be copied.
public struct PrefixRules: Equatable, Sendable {
    /// The copying policy for the keys that match a rule.
    public enum Policy: String, CaseIterable, Sendable {
        /// Never copy the key, however hot it is.
        case never
        /// Copy the key if it is among the most requested keys and reaches the minimum request
        /// rate, however small its share of the traffic.
        ///
        /// A key that is written too often is still not copied.
        case always
        /// Copy the key if it is hot, as if there were no rule.
        case auto
    }

    /// A key prefix and the copying policy for the keys that start with it.
    public struct Rule: Equatable, Sendable {
        /// The prefix of the keys; empty for all keys.
        public var prefix: [UInt8]
        /// The copying policy for the matching keys.
        public var policy: Policy

        /// Creates a rule.
        public init(prefix: [UInt8], policy: Policy) {
            self.prefix = prefix
            self.policy = policy
        }

        /// The prefix in printable form.
        public var shownPrefix: String { percentEncoded(prefix) }
    }

    /// The maximum number of rules, since every top key is compared with all rules four times a
    /// second.
    public static let limit = 64

    /// The rules, longest prefix first.
    public let rules: [Rule]

    /// Creates a set from rules in any order; if two rules have the same prefix, the first one
    /// wins.
    public init(_ rules: [Rule] = []) {
        self.rules = rules.indices.sorted { left, right in
            let (one, other) = (rules[left].prefix.count, rules[right].prefix.count)
            return one != other ? one > other : left < right
        }.map { rules[$0] }
    }

    /// Returns the rule with the longest prefix that matches `key`, or nil if no rule matches.
    public func rule(for key: [UInt8]) -> Rule? {
        rules.first { key.starts(with: $0.prefix) }
    }
}
