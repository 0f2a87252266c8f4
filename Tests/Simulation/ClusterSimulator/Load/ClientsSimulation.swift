// One run of the learner and the leader's policy with generated clients.
import HashingClients

/// Runs the scenario that a seed selects.
enum ClientsSimulation {
    /// Runs the seed to completion or to the first violation.
    static func run(_ options: SimulationOptions) -> SimulationReport {
        let scenarios = LearningScenario.allCases
        let scenario = scenarios[Int(options.seed % UInt64(scenarios.count))]
        var report = SimulationReport(
            seed: options.seed, digest: 0, ticks: 0, coverage: Coverage(), violation: nil,
            journal: [])
        do throws(LearningScenario.Failure) {
            report.digest = try scenario.run(nodes: options.nodes, seed: options.seed)
        } catch {
            report.violation = Violation(
                property: error.property, detail: "\(scenario): \(error.detail)",
                tick: UInt64(error.seconds), milliseconds: Int64(error.seconds) * 1_000)
        }
        return report
    }
}
