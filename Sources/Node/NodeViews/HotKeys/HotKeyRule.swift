// The operator's hot key rules for key prefixes.
internal import HotKeys
package import NodeTransport

/// A rule that controls whether keys with a prefix are copied (`--hot-keys-policy PREFIX=POLICY`).
public struct HotKeyRule: Equatable, Sendable {
    /// The condition for copying the keys that match a rule.
    public enum Policy: String, CaseIterable, Sendable {
        /// Never copy the keys, however hot they are.
        case never
        /// Copy a key once its request rate is high enough, even if it is a small share of all
        /// traffic.
        case always
        /// Copy a key if it is hot by the usual criteria, as if there were no rule.
        case auto
    }

    /// The key prefix; an empty prefix matches all keys.
    public var prefix: [UInt8]
    /// The policy for matching keys.
    public var policy: Policy

    /// Creates a rule.
    public init(prefix: [UInt8], policy: Policy) {
        self.prefix = prefix
        self.policy = policy
    }

    /// Parses `PREFIX=POLICY` as described in ``PrefixedArgument``, or returns nil if it is
    /// invalid.
    public init?(argument: String) {
        guard let argument = PrefixedArgument(argument),
            let policy = Policy(rawValue: String(argument.value))
        else { return nil }
        self.init(prefix: argument.prefix, policy: policy)
    }

    /// The prefix, percent-encoded for display.
    package var shownPrefix: String { percentEncoded(prefix) }
}

extension [HotKeyRule] {
    /// Throws if there are too many rules or two rules have the same prefix.
    package func validate() throws(NodeError) {
        guard count <= PrefixRules.limit else {
            throw .tooManyHotKeyRules(count: count, limit: PrefixRules.limit)
        }
        for (index, rule) in enumerated() {
            for other in self[..<index] where other.prefix == rule.prefix {
                throw .twoHotKeyRules(prefix: rule.shownPrefix)
            }
        }
    }

    /// The rules in the form that the promotion policy uses.
    var prefixRules: PrefixRules {
        PrefixRules(
            map { rule in
                let policy: PrefixRules.Policy =
                    switch rule.policy {
                    case .never: .never
                    case .always: .always
                    case .auto: .auto
                    }
                return PrefixRules.Rule(prefix: rule.prefix, policy: policy)
            })
    }
}
