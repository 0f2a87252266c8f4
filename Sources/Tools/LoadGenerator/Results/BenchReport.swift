import Glibc

/// The machine on which a benchmark ran.
public struct MachineDescription: Decodable, Equatable, Sendable {
    /// The processor's name, as the kernel gives it.
    public var processor = ""
    /// The number of processors available to the generator.
    public var processors = 0
    /// Memory in bytes.
    public var memoryBytes: UInt64 = 0
    /// Kernel name and release.
    public var kernel = ""
}

/// The results of one call of `kiln bench`.
public struct BenchReport: Sendable {
    /// The scenario's name, such as `load` or `hotspot`.
    public var scenario: String
    /// The settings needed to repeat the benchmark, keyed by option name.
    public var settings: [(name: String, value: String)]
    /// The benchmark's start time, in seconds since 1970.
    public var startedUnixSeconds: Int64
    /// The machine on which the load generator ran.
    public var machine: MachineDescription
    /// The results of the repeated runs, in order.
    ///
    /// If the scenario has phases, there is one entry per phase instead.
    public var runs: [RunResult] = []
    /// The balance of load across the servers before, during and after a hot-key burst; nil if not
    /// measured.
    public var balance: LoadBalance?
    /// The error that ended the last run early; nil if there was none.
    public var error: LoadError?

    /// Creates a report without runs; by default it starts now, on this machine.
    public init(
        scenario: String, settings: [(name: String, value: String)],
        startedUnixSeconds: Int64? = nil, machine: MachineDescription? = nil
    ) {
        self.scenario = scenario
        self.settings = settings
        self.startedUnixSeconds = startedUnixSeconds ?? Int64(time(nil))
        self.machine = machine ?? .current()
    }

    /// Adds a run's results to the report.
    public mutating func add(_ outcome: LoadRun.Outcome) {
        runs += outcome.results
        (balance, error) = (outcome.balance, outcome.error)
    }

    /// True if the measurements of every run can be trusted.
    public var isValid: Bool { runs.allSatisfy(\.verdict.isValid) }
}
