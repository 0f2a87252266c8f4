// One run of a near node and the programs beside it: many short episodes, as a node that was silent
// once gets no copies for a while.

/// Runs a seed of a near node.
enum NearSimulation {
    /// Simulated seconds of an episode, whose troubles come one after the other.
    private static let episodeSeconds = 3

    /// Runs the seed to its end, or to the first property that does not hold.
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
