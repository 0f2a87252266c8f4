import Testing

@testable import HotKeys

@Suite struct PinnedKeyTests {
    private static func pin(_ copies: Int, hash: UInt64 = 7) -> PromotionPolicy.Pin {
        PromotionPolicy.Pin(hash: hash, key: Array("k0".utf8), copies: copies)
    }

    private static func harness(nodes: Int = 5, copies: Int = 2) -> PolicyHarness {
        var harness = PolicyHarness(nodes: nodes)
        harness.policy.pins = [pin(copies)]
        return harness
    }

    @Test(
        "a pinned key has its copies at once, whatever its traffic is",
        arguments: [(0, 5, 2, 3), (0.0001, 5, 2, 3), (0.4, 5, 2, 3), (0, 2, 9, 2), (0, 1, 3, 1)])
    func hasCopies(share: Double, nodes: Int, copies: Int, serving: Int) {
        var harness = Self.harness(nodes: nodes, copies: copies)
        harness.show(share: share)
        #expect(harness.state == .hot)
        #expect(harness.decisions.map(\.copies) == [serving])
        #expect(harness.decisions.map(\.reason) == ["pinned, copies \(copies)"])
        harness.show(seconds: 300, share: share)
        #expect(harness.actions == [.promote], "and keeps them")
        #expect(harness.policy.hotKeys.map(\.copies) == (serving > 1 ? [serving] : []))
        #expect(harness.policy.state(of: 7)?.pinned == copies)
    }

    @Test("more copies, or fewer, when the pin says so; more nodes when there are")
    func followsThePin() {
        var harness = Self.harness(nodes: 3, copies: 3)
        harness.show(share: 0)
        harness.policy.pins = [Self.pin(1)]
        harness.show(share: 0.5)
        harness.policy.pins = [Self.pin(3)]
        harness.show(share: 0.5)
        harness.policy.settings.nodes = 9
        harness.show(share: 0.5)
        #expect(harness.decisions.map(\.copies) == [3, 2, 3, 4])
    }

    @Test("a pinned key that is written too often has none, and says so; then it has them again")
    func holdsWritesBack() {
        var harness = Self.harness()
        harness.show(share: 0.1)
        harness.show(share: 0.1, writes: 0.2)
        #expect(harness.actions == [.promote, .holdBack] && harness.state == .writeHot)
        harness.show(seconds: 60, share: 0.1, writes: 0.2)
        #expect(harness.actions == [.promote, .holdBack])
        harness.show(seconds: 9.5, share: 0.1)
        #expect(harness.state == .writeHot)
        harness.show(seconds: 3, share: 0.1)
        harness.show(seconds: 1, share: 0)
        #expect(harness.actions == [.promote, .holdBack, .promote])
        #expect(harness.decisions.last?.copies == 3)
    }

    @Test("a few writes that make nothing hot do not end a pinned key's copies")
    func bearsFewWrites() {
        var harness = Self.harness()
        for _ in 0..<40 { harness.show(share: 0.001, total: 100_000, writes: 1) }
        #expect(harness.actions == [.promote])
    }

    @Test("an end of the pin ends the copies of a cold key, at once")
    func endsWithThePin() {
        var harness = Self.harness()
        harness.show(seconds: 2, share: 0)
        harness.policy.pins = []
        harness.show(share: 0)
        #expect(harness.actions == [.promote, .demote])
        #expect(harness.decisions.last?.reason == "no longer pinned")
        #expect(harness.policy.hotKeys.isEmpty)
        harness.show(share: 0)
        #expect(harness.policy.count == 0)
    }

    @Test("a key that is hot by itself keeps copies when its pin ends: as many as its heat needs")
    func staysHot() {
        var harness = Self.harness(nodes: 8, copies: 5)
        harness.show(seconds: 2, share: 0.02)
        harness.policy.pins = []
        harness.show(share: 0.02)
        #expect(harness.decisions.map(\.copies) == [6, 2])
        #expect(harness.actions == [.promote, .promote] && harness.state == .hot)
    }

    @Test("a pin ends while the key is written too often: it cools like any other")
    func endsWhileHeldBack() {
        var harness = Self.harness()
        harness.show(share: 0.1, writes: 0.2)
        harness.policy.pins = []
        harness.show(seconds: 12, share: 0)
        #expect(harness.actions == [.holdBack, .demote])
    }

    @Test("pinned keys are followed however many others there are")
    func findsRoom() {
        var harness = PolicyHarness(nodes: 4, tracked: 10)
        for _ in 0..<2 { harness.show(share: 0.06, keys: 10, first: 1_000) }
        harness.policy.pins = (0..<256).map { Self.pin(2, hash: UInt64($0)) }
        harness.show(share: 0.06, keys: 10, first: 1_000)
        #expect(harness.policy.count == 266)
        #expect(harness.policy.hotKeys.count == 266)
    }

    @Test("keys of another owner are forgotten without a word")
    func forgetsOthersKeys() {
        var harness = Self.harness()
        harness.show(share: 0)
        harness.policy.pins = []
        harness.policy.stopTracking { $0 == Array("k0".utf8) }
        harness.show(share: 0)
        #expect(harness.actions == [.promote] && harness.policy.count == 0)
    }
}
