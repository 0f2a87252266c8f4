/// Simulates a burst of requests for one hot key, with a steady load before and after it.
public struct HotspotScenario: Sendable {
    /// The settings of the steady background load.
    public var settings: LoadSettings
    /// The share of requests that go to the hot key, above 0 and below 1.
    public var share = 0.6
    /// The durations in seconds of the phases before, during and after the burst.
    public var seconds = (before: 5.0, during: 10.0, after: 5.0)

    /// Creates a scenario that adds a hot-key burst to the load in `settings`.
    public init(_ settings: LoadSettings) {
        self.settings = settings
    }

    /// Runs the phases before, during and after the hot-key burst, on the same connections.
    ///
    /// Returns one result per phase. With several servers, it also reports how evenly they were
    /// loaded.
    public func run(
        onProgress: (ProgressSnapshot) -> Void
    ) throws(LoadError) -> LoadRun.Outcome {
        guard share > 0, share < 1 else {
            throw .contradiction("--share must be above 0 and below 100 %")
        }
        var crowded = settings
        crowded.crowdShare = share
        let phases = [
            ("before", settings, seconds.before), ("during", crowded, seconds.during),
            ("after", settings, seconds.after),
        ].map { LoadPhase(name: $0, settings: $1, length: .seconds($2)) }
        let run = try LoadRun(settings, phases: phases)
        guard run.servers.count > 1 else { return try run.run(onProgress: onProgress) }
        let watch = BalanceWatch(run.servers)
        let thread = try watch.start()
        defer {
            watch.end()
            thread.join()
        }
        var outcome = try run.run(onProgress: onProgress)
        if let crowd = outcome.phases.first(where: { $0.name == "during" }) {
            outcome.balance = LoadBalance(watch.counts, crowd: crowd.time)
        }
        return outcome
    }
}
