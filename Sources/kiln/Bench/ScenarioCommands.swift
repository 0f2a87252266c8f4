import ArgumentParser
import Console
import LoadGenerator

/// `kiln bench hotspot`: measures a sudden burst of requests for one key.
struct HotspotCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hotspot",
        abstract: "A flash crowd on one key: before, during and after.")

    @Option(
        help: ArgumentHelp("What the crowd adds, in percent of all requests.", valueName: "percent")
    )
    var share = 60.0

    @Option(help: ArgumentHelp("Seconds before, during and after.", valueName: "b,d,a"))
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

/// `kiln bench stampede`: measures keys that expire under many readers.
struct StampedeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stampede",
        abstract: "Clients, keys that expire, a slow origin: how often is it asked?")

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
            plain: get and set; locks: the same with add as a lock; leases: mg N; waiting: mg N \
            P; both: plain, then leases; all: one after the other.
            """)
    var mode: Mode = .both

    @Option(help: "Keys that expire.")
    var keyCount = 1

    @Option(help: ArgumentHelp("Seconds a key lives.", valueName: "seconds"))
    var ttl = 1

    @Option(help: ArgumentHelp("Milliseconds the origin takes.", valueName: "ms"))
    var origin = 300.0

    @Option(help: ArgumentHelp("Seconds a filler may take (mg N).", valueName: "seconds"))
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
        abstract: "Check every value read: never older than the last acknowledged write.",
        discussion: """
            Clients write numbered values to a few common keys. A write without an answer counts \
            as one that may have happened, and a miss is always allowed. Exit code 1 when a \
            violation was found; it is printed with the key's last events.
            """)

    @Option(help: "Keys that all clients share.")
    var keyCount = 100

    @Option(help: ArgumentHelp("How long to check.", valueName: "seconds"))
    var time = 10.0

    @Option(help: ArgumentHelp("Sets, in percent of all operations.", valueName: "percent"))
    var sets = 20.0

    @Option(help: ArgumentHelp("Deletes, in percent.", valueName: "percent"))
    var deletes = 2.0

    @Option(help: ArgumentHelp("Conditional writes (cas), in percent.", valueName: "percent"))
    var cas = 5.0

    @Flag(help: "Let each client stay with one server, where the servers share nothing.")
    var sticky = false

    @OptionGroup var target: TargetOptions

    @OptionGroup var output: ScenarioOutput

    func run() throws {
        try output.run { () throws(LoadError) in
            guard sets >= 0, deletes >= 0, cas >= 0, sets + deletes + cas <= 100 else {
                throw .contradiction("--sets, --deletes and --cas: together 0 through 100 percent")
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
        abstract: "Clients that want the same locks: latency, contention, fairness.",
        discussion: """
            Exit code 1 when two clients had a lock at once, or a fencing token did not rise.
            """)

    @OptionGroup var target: TargetOptions

    @Option(help: "Locks that the clients share.")
    var locks = 1

    @Option(help: ArgumentHelp("Milliseconds that a client keeps a lock.", valueName: "ms"))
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
