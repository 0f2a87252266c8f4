import Testing

@testable import HotKeys

@Suite struct PrefixRuleTests {
    private static func rules(_ list: [(String, PrefixRules.Policy)]) -> PrefixRules {
        PrefixRules(list.map { .init(prefix: Array($0.utf8), policy: $1) })
    }

    @Test("the rule with the longest prefix counts, in whatever order they were given")
    func takesTheLongest() {
        let list: [(String, PrefixRules.Policy)] = [
            ("user:", .never), ("user:vip:", .always), ("user:vip:9", .auto), ("s", .never),
            ("s", .always),
        ]
        for rules in [Self.rules(list), Self.rules(Array(list[..<3].reversed() + list[3...]))] {
            for (key, policy) in [
                ("user:1", PrefixRules.Policy.never), ("user:", .never), ("user:vip:1", .always),
                ("user:vip:9", .auto), ("user:vip:99", .auto), ("s", .never), ("sx", .never),
            ] {
                #expect(rules.rule(for: Array(key.utf8))?.policy == policy, "\(key)")
            }
            #expect(rules.rule(for: Array("user".utf8)) == nil)
            #expect(rules.rule(for: []) == nil)
        }
        #expect(Self.rules([("", .always)]).rule(for: [1])?.policy == .always)
        #expect(PrefixRules().rule(for: [1]) == nil)
    }

    @Test("what is shown can be read again")
    func encodes() {
        let bytes = [UInt8](0...255)
        #expect(percentDecoded(percentEncoded(bytes)) == bytes)
        #expect(percentEncoded(Array("a b%\u{1B}".utf8)) == "a%20b%25%1B")
        for text in ["%", "%4", "%4G", "a%"] { #expect(percentDecoded(text) == nil) }
    }

    /// A policy with a rule for the harness's key, `k0`.
    private static func harness(_ policy: PrefixRules.Policy) -> PolicyHarness {
        var harness = PolicyHarness(nodes: 4)
        harness.policy.rules = rules([("k", policy)])
        return harness
    }

    @Test("a key that must never be copied is not, however hot it is, and says so once")
    func never() {
        var harness = Self.harness(.never)
        harness.show(seconds: 60, share: 0.9)
        #expect(harness.actions == [.holdBack] && harness.state == .never)
        #expect(harness.decisions.last?.copies == 1 && harness.policy.hotKeys.isEmpty)
        let reason = harness.decisions.last?.reason
        #expect(reason?.hasPrefix("never copied, by the policy for k*: heat 360.0 %") == true)
        // The key cools down without any decision, so its copies remain.
        harness.show(seconds: 12, share: 0)
        #expect(harness.actions == [.holdBack] && harness.policy.count == 0)
        // Writes do not matter here.
        harness.show(seconds: 1, share: 0.9, writes: 0.5)
        #expect(harness.actions == [.holdBack, .holdBack] && harness.state == .never)
    }

    @Test("a key that is always to be copied needs its rate, and no share, in one sub-window")
    func always() {
        var harness = Self.harness(.always)
        harness.show(share: 0.0006, total: 300_000)
        #expect(harness.actions.isEmpty, "180 operations a second are not enough")
        harness.show(share: 0.001, total: 300_000)
        #expect(harness.actions == [.promote] && harness.state == .hot)
        #expect(harness.decisions.last?.copies == 2)
        let reason = harness.decisions.last?.reason
        #expect(reason?.hasSuffix(", always copied by the policy for k*") == true)
        for _ in 0..<400 { harness.show(share: 0.0004, total: 300_000) }
        #expect(harness.actions == [.promote], "it stays as long as it has 40 % of the rate")
        for _ in 0..<48 { harness.show(share: 0.0001, total: 300_000) }
        #expect(harness.actions == [.promote, .demote])
    }

    @Test("a key that is always to be copied is held back while it is written too often")
    func alwaysYieldsToWrites() {
        var harness = Self.harness(.always)
        for _ in 0..<8 { harness.show(share: 0.001, total: 300_000, writes: 0.2) }
        #expect(harness.actions == [.holdBack] && harness.state == .writeHot)
        for _ in 0..<64 { harness.show(share: 0.001, total: 300_000) }
        #expect(harness.actions == [.holdBack, .promote] && harness.state == .hot)
    }

    @Test("a key that is judged as if there were no rule", arguments: [0.9, 0.02, 0.001])
    func auto(share: Double) {
        var (harness, plain) = (Self.harness(.auto), PolicyHarness(nodes: 4))
        harness.show(seconds: 5, share: share)
        plain.show(seconds: 5, share: share)
        #expect(harness.decisions == plain.decisions)
    }

    @Test("a pin comes before the rule: it is for that very key")
    func pinsComeFirst() {
        var harness = Self.harness(.never)
        harness.policy.pins = [.init(hash: 7, key: Array("k0".utf8), copies: 1)]
        harness.show(seconds: 3, share: 0.9)
        #expect(harness.actions == [.promote] && harness.decisions.last?.copies == 2)
        harness.policy.pins = []
        harness.show(seconds: 3, share: 0.9)
        #expect(harness.state == .never)
    }
}
