import ArgumentParser
import Console
import LoadGenerator

/// `kiln bench near`: measures what near nodes save reads, and what they cost writes.
struct NearBenchCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "near",
        abstract: "Measure how many reads near nodes answer, and what writes pay for it.",
        discussion: """
            Starts a cluster and its near nodes on this machine, and stops them at the end. Runs \
            five mixes of reads and writes and then a sudden rise of writes, and counts the local \
            reads and the messages between nodes. Exits with 1 if a read is stale or a figure \
            misses its limit.
            """)

    @Option(help: "Number of keys.")
    var keys = 1_000_000

    @Option(help: ArgumentHelp("Skew of the keys' popularity.", valueName: "exponent"))
    var zipf = 0.99

    @Option(help: "Number of near nodes, each with one client.")
    var machines = 5

    @Option(
        help: ArgumentHelp(
            "Operations of each machine that fill the near nodes. (default: --keys)",
            valueName: "operations"))
    var warmup: Int?

    @Option(
        help: """
            Measured operations of each machine in each mix, or timed writes of each kind. \
            (default: 10000, or 200 with --writes)
            """)
    var operations: Int?

    @Option(
        help: ArgumentHelp(
            "Share of reads that must be local while other keys are written.",
            valueName: "percent"))
    var minLocal = 70.0

    @Flag(help: "Instead, time writes of keys that no, one or eight near nodes hold.")
    var writes = false

    @OptionGroup var output: ScenarioOutput

    private static let ownerCount = 3
    /// The keys per MiB of each owner's memory, which leaves room for all items and holders.
    private static let keysPerMebibyte = 4_000

    func validate() throws {
        let counts = [
            ("--keys", keys, 2...100_000_000), ("--machines", machines, 1...64),
            ("--warmup", warmup ?? 0, 0...1_000_000_000),
            ("--operations", operations ?? 1, 1...100_000_000),
        ]
        for (name, count, range) in counts where !range.contains(count) {
            throw ValidationError(
                "\(name) must be from \(range.lowerBound) through \(range.upperBound)")
        }
        guard zipf > 0, zipf <= 10 else {
            throw ValidationError("--zipf must be above 0, and at most 10")
        }
        guard (0...100).contains(minLocal) else {
            throw ValidationError("--min-local must be from 0 through 100")
        }
    }

    func run() throws {
        let cluster = try reporting { () throws(ConsoleError) in
            try LocalCluster(megabytes: writes ? 64 : max(64, keys / Self.keysPerMebibyte))
        }
        defer { cluster.end() }
        if writes { try measureWrites(cluster) } else { try measureReads(cluster) }
    }

    private func measureReads(_ cluster: LocalCluster) throws {
        let paths = try start(cluster, owners: Self.ownerCount, near: machines, mebibytes: 64)
        var scenario = NearReadScenario(
            owners: (1...Self.ownerCount).map(cluster.target), paths: paths)
        scenario.keys = keys
        scenario.exponent = zipf
        scenario.warmUpOperations = warmup ?? keys
        scenario.operations = operations ?? scenario.operations
        scenario.leastLocalShare = minLocal / 100
        try output.run { () throws(LoadError) in try scenario.run(onProgress: output.progress()) }
    }

    private func measureWrites(_ cluster: LocalCluster) throws {
        let paths = try start(cluster, owners: 1, near: NearWriteScenario.machines, mebibytes: 8)
        var scenario = NearWriteScenario(owner: cluster.target(1), paths: paths)
        scenario.samples = operations ?? scenario.samples
        try output.run { () throws(LoadError) in
            try scenario.run { cluster.setNearStopped($0 + 1, $1) }
        }
    }

    /// Starts the nodes, and returns the paths of the near nodes' sockets.
    private func start(
        _ cluster: LocalCluster, owners: Int, near: Int, mebibytes: Int
    ) throws -> [String] {
        try reporting { () throws(ConsoleError) in
            for number in 1...owners { try cluster.start(number) }
            try cluster.awaitRing(of: owners, asking: 1)
            for number in 1...near { try cluster.startNear(number, mebibytes: mebibytes) }
            try cluster.awaitBalance(asking: 1)
            return (1...near).map(cluster.nearPath)
        }
    }
}
