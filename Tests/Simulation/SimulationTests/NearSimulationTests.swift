import Testing

@testable import ClusterSimulator

/// Runs a few seeds; a release build of `kiln-simulate` runs many.
@Suite struct NearSimulationTests {
    @Test(arguments: 1...3 as ClosedRange<UInt64>)
    func noProgramReadsAnOldValue(seed: UInt64) {
        let report = SimulatedProtocol.near.run(SimulationOptions(seed: seed, seconds: 6))
        #expect(report.violation == nil)
        #expect(report.coverage[.copyReads] > 200)
    }

    @Test func aSeedGivesTheSameRunTwice() {
        let options = SimulationOptions(seed: 11, seconds: 6)
        let first = SimulatedProtocol.near.run(options)
        let second = SimulatedProtocol.near.run(options)
        #expect(first.digest == second.digest && first.coverage == second.coverage)
    }

    @Test(arguments: SimulatedProtocol.near.bugs)
    func plantedBugsAreFound(_ bug: PlantedBug) {
        let found = (UInt64(1)...300).contains { seed in
            let options = SimulationOptions(seed: seed, seconds: 12, bug: bug)
            return SimulatedProtocol.near.run(options).violation != nil
        }
        #expect(found)
    }
}
