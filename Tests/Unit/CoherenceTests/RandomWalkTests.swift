// Random walks over an owner and holders: a stale value is served only if a bug is planted.
import Primitives
import Testing

@testable import Coherence

@Suite struct RandomWalkTests {
    private static let steps = 500
    private static let walksPerPart: UInt64 = 250

    @Test(
        "no holder serves a value after a newer one was applied at the owner",
        arguments: UInt64(0)..<12)
    func servesNothingOld(part: UInt64) {
        var counts = WalkCounts()
        for seed in part * Self.walksPerPart..<(part + 1) * Self.walksPerPart {
            var walk = RandomWalk(seed: seed)
            walk.run(steps: Self.steps)
            #expect(walk.violation == nil, "seed \(seed)")
            counts.add(walk.counts)
        }
        // Each batch of walks must reach every case.
        #expect(counts.served > 1_000, "\(counts)")
        #expect(counts.changes > 1_000 && counts.suspensions > 100, "\(counts)")
        #expect(counts.handOffs > 50 && counts.takeovers > 50, "\(counts)")
        #expect(counts.ownerRestarts > 50 && counts.holderRestarts > 50, "\(counts)")
        #expect(counts.uploads > 50 && counts.loans > 0, "\(counts)")
    }

    @Test("a walk with a planted bug finds it", arguments: PlantedBug.allCases)
    func bites(bug: PlantedBug) {
        let found = (UInt64(0)..<3_000).first { seed in
            var walk = RandomWalk(seed: seed, bug: bug)
            walk.run(steps: Self.steps)
            return walk.violation != nil
        }
        #expect(found != nil, "\(bug)")
    }

    @Test("the same seed walks the same way")
    func isDeterministic() {
        for seed in UInt64(0)..<5 {
            var (one, other) = (RandomWalk(seed: seed), RandomWalk(seed: seed))
            one.run(steps: Self.steps)
            other.run(steps: Self.steps)
            #expect(one.time == other.time && one.current == other.current)
            #expect(one.bag.map(\.message) == other.bag.map(\.message))
            #expect(one.random.next() == other.random.next())
        }
    }
}
