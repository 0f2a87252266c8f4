import ArgumentParser
import Console
import LoadGenerator

/// `kiln bench hotspot`: measures a sudden burst of requests for one key.
struct HotspotCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hotspot",
        abstract: "Measure before, during and after a burst of requests for one key.")

    @Option(
        help: ArgumentHelp(
            "The hot key's share of all requests during the burst.", valueName: "percent")
    )
    var share = 60.0

    @Option(help: ArgumentHelp("Seconds before, during and after the burst.", valueName: "b,d,a"))
    var phases = "5,10,5"

    @OptionGroup var load: LoadOptions

    @OptionGroup var output: BenchOutput

    func run() throws {
        try output.check()
        try output.run { () throws(LoadError) in
            let settings = try load.settings()
            let expected = "three numbers of seconds, as 5,10,5"
            let seconds = try load.phases(phases, count: 3, expected)
            var scenario = HotspotScenario(settings)
            scenario.share = share / 100
            scenario.seconds = (seconds[0], seconds[1], seconds[2])
            var report = BenchReport(
                scenario: "hotspot",
                settings: load.described(settings).filter { $0.name != "time" }
                    + [("share", "\(share)"), ("phases", phases)])
            report.add(try scenario.run(onProgress: output.screen.progress()))
            return report
        }
    }
}

/// `kiln bench stampede`: measures the load on the origin when a key with many readers expires.
struct StampedeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stampede",
        abstract: "Count requests to a slow origin when popular keys expire.")

    /// The strategies for filling a missing key; `both` and `all` run several in turn.
    enum Mode: String, ExpressibleByArgument, CaseIterable {
        case plain
        case locks
        case leases
        case waiting
        case both
        case all

        func contains(_ mode: StampedeScenario.Mode) -> Bool {
            switch self {
            case .all: true
            case .both: mode == .plain || mode == .leases
            default: rawValue == mode.rawValue
            }
        }
    }

    @Option(
        help: """
            How clients fill a missing key. plain: get and set; locks: get and set, with add as a \
            lock; leases: fill leases (the N flag of mg); waiting: leases, and other clients wait \
            for the value (the P flag); both: plain, then leases; all: each in turn.
            """)
    var mode: Mode = .both

    @Option(help: "Number of keys.")
    var keyCount = 1

    @Option(help: ArgumentHelp("Time to live of each key.", valueName: "seconds"))
    var ttl = 1

    @Option(help: ArgumentHelp("Response time of the simulated origin.", valueName: "ms"))
    var origin = 300.0

    @Option(help: ArgumentHelp("Duration of a fill lease (mg N).", valueName: "seconds"))
    var lease = 10

    @Option(help: ArgumentHelp("How long to run each mode.", valueName: "seconds"))
    var time = 10.0

    @OptionGroup var target: TargetOptions

    @OptionGroup var output: ScenarioOutput

    func run() throws {
        try output.run { () throws(LoadError) in
            var scenario = StampedeScenario(try target.settings())
            scenario.keys = keyCount
            scenario.ttlSeconds = ttl
            scenario.originSeconds = origin / 1_000
            scenario.leaseSeconds = lease
            scenario.seconds = time
            var results: [StampedeScenario.Result] = []
            for kind in StampedeScenario.Mode.allCases where mode.contains(kind) {
                results.append(try scenario.run(kind, onProgress: output.progress()))
            }
            return results
        }
    }
}

/// `kiln bench verify`: looks for reads of values older than the last acknowledged write.
struct VerifyCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "verify",
        abstract: "Check that no read returns a stale value.",
        discussion: """
            Clients write numbered values to a few shared keys. A read must not return a value \
            older than the last acknowledged write. A write without a reply may or may not have \
            happened, and a miss is always allowed. A violation is printed with the key's recent \
            events, and the exit code is 1.
            """)

    @Option(help: "Number of keys that the clients share.")
    var keyCount = 100

    @Option(help: ArgumentHelp("How long to check.", valueName: "seconds"))
    var time = 10.0

    @Option(help: ArgumentHelp("Percentage of operations that are sets.", valueName: "percent"))
    var sets = 20.0

    @Option(help: ArgumentHelp("Percentage of operations that are deletes.", valueName: "percent"))
    var deletes = 2.0

    @Option(help: ArgumentHelp("Percentage of operations that are cas.", valueName: "percent"))
    var cas = 5.0

    @Flag(help: "Keep each client on one server; use this for independent servers.")
    var sticky = false

    @OptionGroup var target: TargetOptions

    @OptionGroup var output: ScenarioOutput

    func run() throws {
        try output.run { () throws(LoadError) in
            guard sets >= 0, deletes >= 0, cas >= 0, sets + deletes + cas <= 100 else {
                throw .contradiction(
                    "--sets, --deletes and --cas must add up to 0 through 100 percent")
            }
            var scenario = VerifyScenario(try target.settings())
            scenario.keys = keyCount
            scenario.seconds = time
            scenario.shares = (sets / 100, deletes / 100, cas / 100)
            scenario.usesAnyServer = !sticky
            return try scenario.run(onProgress: output.progress())
        }
    }
}

/// `kiln bench lock`: measures clients that compete for the same locks.
struct LockBenchCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "lock",
        abstract: "Measure latency, contention and fairness of locks.",
        discussion: """
            Exits with 1 if two clients held a lock at once, or a fencing token did not increase.
            """)

    @OptionGroup var target: TargetOptions

    @Option(help: "Number of locks that the clients share.")
    var locks = 1

    @Option(help: ArgumentHelp("How long a client holds a lock.", valueName: "ms"))
    var hold = 0.0

    @Option(help: ArgumentHelp("How long to run.", valueName: "seconds"))
    var time = 10.0

    @OptionGroup var output: ScenarioOutput

    func run() throws {
        try output.run { () throws(LoadError) in
            var scenario = LockScenario(try target.settings())
            scenario.locks = locks
            scenario.holdSeconds = hold / 1_000
            scenario.seconds = time
            return try scenario.run(onProgress: output.progress())
        }
    }
}
