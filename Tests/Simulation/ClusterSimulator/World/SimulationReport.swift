// The options and results of a simulation run.

/// The settings of a simulation.
public struct SimulationOptions: Sendable {
    /// The one seed that decides everything else.
    public var seed: UInt64
    /// Nodes at the beginning.
    public var nodes: Int
    /// Simulated seconds of faults before the recovery phase.
    public var seconds: Int
    /// The bug to plant, or none.
    public var bug: PlantedBug?
    /// True if a readable journal is kept.
    public var isTraced: Bool
    /// The kind of function that every simulated cluster follows; nil to let the seed decide.
    public var followedKind: FollowedKind?
    /// True if every simulated cluster has backups; otherwise the seed decides.
    public var hasBackups = false
    /// True if every simulated node has a disk for evicted values.
    public var hasFlash = false
    /// True if every simulated cluster has guests; otherwise the seed decides.
    public var hasGuests = false
    /// True if every simulated cluster is created with the fast failover.
    public var failsOverFast = false
    /// True if near nodes take part during the faults.
    ///
    /// A third of the seeds have them, whichever of two or three cluster sizes a seed gets.
    var usesGuests: Bool { hasGuests || seed % 9 >= 6 }
    /// The number of members and guests.
    var machines: Int { nodes + (usesGuests ? ClusterGuest.count : 0) }

    /// Creates the options for one run.
    public init(
        seed: UInt64, nodes: Int = 5, seconds: Int = 60, bug: PlantedBug? = nil,
        isTraced: Bool = false
    ) {
        self.seed = seed
        self.nodes = nodes
        self.seconds = seconds
        self.bug = bug
        self.isTraced = isTraced
    }
}

/// A property that did not hold.
public struct Violation: Error, Equatable, Sendable {
    /// The property, in words.
    public var property: String
    /// The state that was seen instead.
    public var detail: String
    /// The number of events before the violation.
    public var tick: UInt64
    /// True time of the run, in milliseconds.
    public var milliseconds: Int64
}

extension Violation: CustomStringConvertible {
    /// A one-line description with the time, the property and the details.
    public var description: String {
        "tick \(tick), \(milliseconds) ms: \(property): \(detail)"
    }
}

/// The time that a cluster took to stabilize.
struct Rest: Sendable {
    var property: String
    var milliseconds: Int64
    /// The last condition that was still unmet.
    var last: String?
}

/// The result of one run.
public struct SimulationReport: Sendable {
    /// The seed of the run.
    public var seed: UInt64
    /// A hash of all events in the run.
    public var digest: UInt64
    /// The number of events in the run.
    public var ticks: UInt64
    /// The coverage events that occurred.
    public var coverage: Coverage
    /// The first property that did not hold, if any.
    public var violation: Violation?
    /// The last lines of the journal, if one was kept.
    public var journal: [String]
    /// The stabilization times, one for each wait in the run.
    var rests: [Rest] = []
}

extension Violation {
    /// Returns the violation for two runs of one seed that differ.
    public static func notReplayable(_ first: UInt64, _ second: UInt64) -> Violation {
        Violation(
            property: "a seed can be replayed",
            detail: "digests \(String(first, radix: 16)) and \(String(second, radix: 16))",
            tick: 0, milliseconds: 0)
    }
}
