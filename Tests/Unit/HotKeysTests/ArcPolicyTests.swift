import Testing

@testable import HotKeys

/// Feeds one arc's load to a policy, one sub-window at a time, and applies its decisions.
private struct ArcHarness {
    var policy = ArcPolicy<Int>()
    var decisions: [ArcPolicy<Int>.Decision] = []
    var copies = 1
    private(set) var now: Int64 = 1_000_000_000

    /// One sub-window in which the arc, a twentieth of all keys, has `share` of all operations, and
    /// the rest of the owner `rest`.
    mutating func show(
        share: Double, rest: Double = 0.25, writes: Double = 0, copied: Double = 0,
        largest: Double = 0.01, total: Double = 100_000, nodes: Int = 4, hits: Double = 0.5
    ) {
        now += 250_000_000
        let operations = share * total
        let arc = ArcLoad(
            mark: 7, reads: operations * (1 - writes),
            copiedReads: copies > 1 ? operations * hits : 0, writes: operations * writes,
            keyShare: 0.05,
            copiedOperations: copied * total, largestKey: largest * total, copies: copies)
        let other = ArcLoad(mark: 8, reads: rest * total, writes: 0, keyShare: 0.25)
        guard let decision = policy.step([arc, other], total: total, nodes: nodes, at: now) else {
            return
        }
        decisions.append(decision)
        if decision.mark == 7 { copies = decision.copies }
    }

    mutating func show(seconds: Double, share: Double, writes: Double = 0) {
        for _ in 0..<Int(seconds * 4) { show(share: share, writes: writes) }
    }
}

struct ArcPolicyTests {
    @Test("an arc above its share in two of three sub-windows is replicated, by its excess")
    func replicates() {
        var harness = ArcHarness()
        harness.show(share: 0.1)
        #expect(harness.decisions.isEmpty)
        harness.show(share: 0.06)
        #expect(harness.decisions.isEmpty)
        harness.show(share: 0.1)
        // The heat is 0.4 and the fair share 0.2: one copy covers the excess, and one the
        // forwarding.
        #expect(harness.decisions.map(\.copies) == [3])
        let reason = "exceeds its fair share by 20 % of a node's load, 10000 ops/s, writes 0 %"
        #expect(harness.decisions[0].reason == reason)
        harness.show(seconds: 5, share: 0.1)
        #expect(harness.decisions.count == 1)
    }

    @Test("an urgent one needs one sub-window, and no more copies than there are nodes")
    func isUrgent() {
        var harness = ArcHarness()
        harness.show(share: 0.5)
        #expect(harness.decisions.map(\.copies) == [4])
    }

    @Test(
        "nothing is replicated that would not help",
        arguments: [
            // Its owner has room.
            (rest: 0.0, writes: 0.0, copied: 0.0, largest: 0.0, total: 100_000.0, nodes: 4),
            // It is written too often.
            (0.25, 0.06, 0, 0, 100_000, 4),
            // Copies of single keys carry it already.
            (0.25, 0, 0.1, 0, 100_000, 4),
            // A single key causes the load, so that key is copied instead.
            (0.25, 0, 0, 0.06, 100_000, 4),
            // The load is too low.
            (0.25, 0, 0, 0, 5_000, 4),
            // There is no other node.
            (0.25, 0, 0, 0, 100_000, 1),
        ])
    func holdsBack(
        rest: Double, writes: Double, copied: Double, largest: Double, total: Double, nodes: Int
    ) {
        var harness = ArcHarness()
        for _ in 0..<20 {
            harness.show(
                share: 0.15, rest: rest, writes: writes, copied: copied, largest: largest,
                total: total, nodes: nodes)
        }
        #expect(harness.decisions.isEmpty)
    }

    @Test("a cool arc loses its replicas after 10 s, not before it has had them for 30 s")
    func cools() {
        var harness = ArcHarness()
        harness.show(share: 0.5)
        harness.show(seconds: 29, share: 0.05)
        #expect(harness.copies == 4)
        harness.show(seconds: 2, share: 0.05)
        #expect(harness.decisions.map(\.copies) == [4, 1])
        // An arc that has been replicated for a long time gets ten seconds.
        harness = ArcHarness()
        harness.show(seconds: 60, share: 0.5)
        harness.show(seconds: 9, share: 0.05)
        #expect(harness.copies == 4)
        harness.show(seconds: 2, share: 0.05)
        #expect(harness.copies == 1)
    }

    @Test("an arc that is written too often loses them as well")
    func coolsByWrites() {
        var harness = ArcHarness()
        harness.show(seconds: 60, share: 0.5)
        harness.show(seconds: 12, share: 0.5, writes: 0.07)
        #expect(harness.copies == 4)
        harness.show(seconds: 12, share: 0.5, writes: 0.08)
        #expect(harness.copies == 1)
    }

    @Test("replicas that answer hardly anything go, and do not come back for ten minutes")
    func bansWhatIsOfNoUse() {
        var harness = ArcHarness()
        for _ in 0..<4 * 29 { harness.show(share: 0.5, hits: 0.09) }
        #expect(harness.copies == 4)
        for _ in 0..<4 * 2 { harness.show(share: 0.5, hits: 0.09) }
        #expect(harness.decisions.map(\.copies) == [4, 1])
        for _ in 0..<4 * 598 { harness.show(share: 0.5, hits: 0.09) }
        #expect(harness.copies == 1)
        for _ in 0..<4 * 4 { harness.show(share: 0.5, hits: 0.2) }
        #expect(harness.copies == 4)
        harness.show(seconds: 120, share: 0.5)
        #expect(harness.decisions.count == 3)
    }

    @Test(
        "a crowd that comes and goes changes replicas ever more seldom", arguments: [1.0, 15, 40])
    func flaps(period: Double) {
        var harness = ArcHarness()
        // Ten minutes.
        for _ in 0..<Int(600 / (2 * period)) {
            harness.show(seconds: period, share: 0.5)
            harness.show(seconds: period, share: 0.05)
        }
        #expect((1...12).contains(harness.decisions.count), "\(harness.decisions.count)")
        #expect(harness.policy.settings.longestResidencyNanoseconds == 480_000_000_000)
    }

    @Test("another owner's replicas, found after a change of owners, are judged like its own")
    func takesOver() {
        var harness = ArcHarness()
        harness.copies = 3
        harness.show(seconds: 9, share: 0.05)
        #expect(harness.copies == 3)
        harness.show(seconds: 2, share: 0.05)
        #expect(harness.copies == 1)
    }

    @Test("one decision at a time, two seconds apart, sixteen arcs at once, the hottest first")
    func isBounded() {
        var policy = ArcPolicy<Int>()
        var copies = [Int: Int]()
        var order: [Int] = []
        for turn in 1...400 {
            let arcs = (0..<20).map { number in
                ArcLoad(
                    mark: number, reads: 10_000 + Double(number), copiedReads: 5_000, writes: 0,
                    keyShare: 0,
                    copies: copies[number] ?? 1)
            }
            let now = Int64(turn) * 250_000_000
            guard let decision = policy.step(arcs, total: 200_000, nodes: 4, at: now) else {
                continue
            }
            order.append(decision.mark)
            copies[decision.mark] = decision.copies
            #expect(turn >= 2 + 8 * (order.count - 1))
        }
        #expect(order == Array((4..<20).reversed()))
    }
}
