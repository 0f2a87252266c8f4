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

    /// More near nodes than one entry of a directory can list.
    @Test func aLargeFleetReadsNoOldValue() throws {
        let result = try NearFleet.run(
            machines: 64, operations: 120, .sameKeys, permille: 3, seed: 1)
        #expect(result.localReads > 200 && result.waits.count > 1)
    }

    @Test(arguments: [(NearFleet.Writes.otherKeys, 50, 0.5), (.sameKeys, 500, 0.0)])
    func copiesAddFewMessages(writes: NearFleet.Writes, permille: Int, localShare: Double) throws {
        let result = try NearFleet.run(
            machines: 3, operations: 2_000, writes, permille: permille, seed: 1)
        #expect(result.localShare > localShare && result.messagesPerOperation <= 2.1)
    }

    @Test func aSeedGivesTheSameRunTwice() {
        let options = SimulationOptions(seed: 11, seconds: 6)
        let first = SimulatedProtocol.near.run(options)
        let second = SimulatedProtocol.near.run(options)
        #expect(first.digest == second.digest && first.coverage == second.coverage)
    }
}
