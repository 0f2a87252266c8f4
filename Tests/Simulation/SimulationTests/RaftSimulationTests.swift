import Testing

@testable import ClusterSimulator

/// Runs a few seeds; `scripts/simulate` runs many, and `scripts/planted-bugs` the planted bugs.
@Suite struct RaftSimulationTests {
    @Test(arguments: [3, 5, 7])
    func everyPropertyHolds(nodes: Int) {
        let seed = UInt64(nodes)
        let report = SimulatedProtocol.raft.run(
            SimulationOptions(seed: seed, nodes: nodes, seconds: 8))
        #expect(report.violation == nil, "seed \(seed), \(nodes) nodes")
        #expect(report.coverage[.commits] > 100)
    }

    @Test func aClusterOfOneServes() {
        let report = SimulatedProtocol.raft.run(
            SimulationOptions(seed: 3, nodes: 1, seconds: 5))
        #expect(report.violation == nil)
        #expect(report.coverage[.writesAnswered] > 100)
    }

    @Test func aSeedGivesTheSameRunTwice() {
        let options = SimulationOptions(seed: 11, nodes: 3, seconds: 2)
        let first = SimulatedProtocol.raft.run(options)
        let second = SimulatedProtocol.raft.run(options)
        #expect(first.digest == second.digest && first.ticks == second.ticks)
        #expect(first.coverage == second.coverage)
    }

    @Test func anotherSeedGivesAnotherRun() {
        let digests = (UInt64(1)...2).map { seed in
            SimulatedProtocol.raft.run(SimulationOptions(seed: seed, nodes: 3, seconds: 1)).digest
        }
        #expect(Set(digests).count == digests.count)
    }

    /// Enabling the journal only adds output.
    @Test func theJournalDoesNotDisturbTheRun() {
        let quiet = SimulatedProtocol.raft.run(SimulationOptions(seed: 5, nodes: 3, seconds: 1))
        let traced = SimulatedProtocol.raft.run(
            SimulationOptions(seed: 5, nodes: 3, seconds: 1, isTraced: true))
        #expect(quiet.digest == traced.digest)
        #expect(quiet.journal.isEmpty && traced.journal.count > 1_000)
        #expect(traced.journal.contains { $0.contains("drill:") })
    }
}
