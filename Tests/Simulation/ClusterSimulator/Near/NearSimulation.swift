// One run of a near node and its local programs. A run consists of many short episodes, because a
// node that was unresponsive once gets no copies for a while.

/// Runs the near node simulation for one seed.
enum NearSimulation {
    /// The simulated seconds per episode, during which faults occur one after another.
    private static let episodeSeconds = 3

    /// Runs the seed to completion or to the first violation.
    static func run(_ options: SimulationOptions) -> SimulationReport {
        var (digest, ticks, coverage) = (UInt64(0), UInt64(0), Coverage())
        let pool = NearMemory.Pool()
        for episode in 0..<max(1, options.seconds / episodeSeconds) {
            guard var near = try? NearWorld(options, episode: episode, in: pool) else {
                preconditionFailure("three members make no table")
            }
            defer { for program in near.programs { program.unmap() } }
            var violation: Violation?
            do throws(Finding) {
                try near.run(until: Int64(episodeSeconds) * 1_000_000_000)
            } catch {
                violation = Violation(
                    property: error.property, detail: error.detail, tick: near.world.tick,
                    milliseconds: near.world.now / 1_000_000)
            }
            digest = (digest ^ near.world.digest.value) &* 0x9E37_79B9_7F4A_7C15
            ticks += near.world.tick
            coverage.merge(near.world.coverage)
            guard violation == nil, episode + 1 < options.seconds / episodeSeconds else {
                return SimulationReport(
                    seed: options.seed, digest: digest, ticks: ticks, coverage: coverage,
                    violation: violation, journal: near.world.journal.lines)
            }
        }
        return SimulationReport(
            seed: options.seed, digest: digest, ticks: ticks, coverage: coverage, violation: nil,
            journal: [])
    }
}
