// The simulator's entry point.

/// The protocol that is simulated.
public enum SimulatedProtocol: String, CaseIterable, Sendable {
    /// Consensus.
    case raft
    /// Membership.
    case swim
    /// Whole nodes: both planes, and clients.
    case cluster
    /// Programs that read a near node's shared memory, and the invalidation of their copies.
    case near
    /// Learning how clients hash, and the decision to follow them.
    case clients
    /// A connection that passes from process to process in restarts in place.
    case handover

    /// Runs one seed to completion or to the first violation.
    public func run(_ options: SimulationOptions) -> SimulationReport {
        switch self {
        case .raft: RaftSimulation.run(options)
        case .swim: SWIMSimulation.run(options)
        case .cluster: ClusterSimulation.run(options)
        case .near: NearSimulation.run(options)
        case .clients: ClientsSimulation.run(options)
        case .handover: HandoverSimulation.run(options)
        }
    }

    /// Measures election, crash detection or recovery times, or near nodes' messages, by size.
    ///
    /// Each line is reported as soon as it is ready, because large clusters are slow.
    public func measure(
        seeds: ClosedRange<UInt64>, sizes: [Int], _ say: (String) -> Void
    ) {
        switch self {
        case .raft: RaftMeasurement.lines(seeds: seeds, sizes: sizes).forEach(say)
        case .swim: SWIMMeasurement.run(seeds: seeds, sizes: sizes, say)
        case .cluster: ClusterMeasurement.run(seeds: seeds, sizes: sizes, say)
        case .near: NearMeasurement.run(seed: seeds.lowerBound, sizes: sizes, say)
        case .clients, .handover: say("there is nothing to measure")
        }
    }

    /// The events that a set of seeds must cover at least once each.
    public var expectedCoverage: [CoverageEvent] {
        switch self {
        case .raft: CoverageEvent.world + CoverageEvent.raft
        case .swim: CoverageEvent.world + CoverageEvent.swim
        case .cluster:
            CoverageEvent.world + CoverageEvent.cluster + CoverageEvent.following
                + CoverageEvent.backups
        case .near: CoverageEvent.near
        case .clients, .handover: []
        }
    }

    /// The bugs that can be planted in this simulation.
    public var bugs: [PlantedBug] {
        PlantedBug.allCases.filter { $0.isIn == self }
    }
}
