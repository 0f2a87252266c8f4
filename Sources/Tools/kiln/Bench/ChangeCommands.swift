import ArgumentParser
import Console
import LoadGenerator

/// `kiln bench resize`: measures a cluster while a node joins and leaves.
struct ResizeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "resize",
        abstract: "Measure a cluster while a node joins and leaves.",
        discussion: """
            Starts nodes on free ports of 127.0.0.1 and stops them at the end. To test an existing \
            cluster, give --server, --join-command and --leave-command.
            """)

    @OptionGroup var cluster: ChangedCluster

    @Option(
        help: ArgumentHelp(
            "Seconds for each phase: before, joining, joined, leaving, after.",
            valueName: "b,j,w,l,a"))
    var phases = "5,10,5,10,5"

    @Option(help: ArgumentHelp("Shell command that adds a node.", valueName: "command"))
    var joinCommand: String?

    @Option(help: ArgumentHelp("Shell command that removes the added node.", valueName: "command"))
    var leaveCommand: String?

    @OptionGroup var load: LoadOptions

    @OptionGroup var output: BenchOutput

    func run() throws {
        let names = ["before", "joining", "joined", "leaving", "after"]
        let joins = ChangedCluster.Change(
            phase: "joining", command: joinCommand, flag: "--join-command"
        ) { (nodes, next) throws(ConsoleError) in try nodes.launch(next + 1) }
        let leaves = ChangedCluster.Change(
            phase: "leaving", command: leaveCommand, flag: "--leave-command"
        ) { nodes, next in nodes.stop(next + 1) }
        try cluster.run(
            "resize", load, phases: (names, phases), changes: [joins, leaves], output)
    }
}

/// `kiln bench kill-node`: measures a cluster while a node is killed and restarted.
struct KillNodeCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "kill-node",
        abstract: "Measure a cluster while a node is killed and restarted.",
        discussion: """
            Starts nodes on free ports of 127.0.0.1 and stops them at the end. The load goes only \
            to the surviving nodes. To test an existing cluster, give --server, --kill-command and \
            --restart-command.
            """)

    @OptionGroup var cluster: ChangedCluster

    @Option(
        help: ArgumentHelp(
            "Seconds for each phase: before, killed, restarted.",
            valueName: "b,k,r"))
    var phases = "5,10,10"

    @Option(help: ArgumentHelp("Shell command that kills a node.", valueName: "command"))
    var killCommand: String?

    @Option(
        help: ArgumentHelp("Shell command that restarts the killed node.", valueName: "command"))
    var restartCommand: String?

    @OptionGroup var load: LoadOptions

    @OptionGroup var output: BenchOutput

    func run() throws {
        let names = ["before", "killed", "restarted"]
        let kills = ChangedCluster.Change(
            phase: "killed", command: killCommand, flag: "--kill-command"
        ) { nodes, last in nodes.kill(last) }
        let restarts = ChangedCluster.Change(
            phase: "restarted", command: restartCommand, flag: "--restart-command"
        ) { (nodes, last) throws(ConsoleError) in try nodes.launch(last) }
        try cluster.run(
            "kill-node", load, phases: (names, phases), changes: [kills, restarts], output,
            sparesLast: true)
    }
}

/// The cluster that a benchmark changes under load.
///
/// The benchmark either starts its own nodes or runs the user's commands to change an existing
/// cluster.
struct ChangedCluster: ParsableArguments {
    @Option(help: "Number of nodes to start.")
    var nodes = 3

    @Option(help: ArgumentHelp("Memory limit of each started node.", valueName: "MB"))
    var memory = 256

    @Option(
        help: ArgumentHelp(
            "Simulated time to fetch a missed key from the origin before storing it.",
            valueName: "ms"))
    var origin = 5.0

    /// A change to the cluster, such as killing a node, made at the start of a phase.
    struct Change {
        /// The name of the phase that begins with this change.
        var phase: String
        /// The user's shell command that makes the change.
        var command: String?
        /// The name of the option that supplies `command`.
        var flag: String
        /// Applies the change to the cluster that the benchmark started; the second argument is the
        /// initial number of nodes.
        var act: (LocalCluster, Int) throws(ConsoleError) -> Void
    }

    /// Runs the load over all phases and prints the report.
    func run(
        _ scenario: String, _ load: LoadOptions, phases: (names: [String], seconds: String),
        changes: [Change], _ output: BenchOutput, sparesLast: Bool = false
    ) throws {
        try output.check()
        let startsNodes = changes.allSatisfy { $0.command == nil }
        var (settings, seconds) = try reportingLoad { () throws(LoadError) in
            guard startsNodes || changes.allSatisfy({ $0.command != nil }) else {
                let flags = changes.map(\.flag).joined(separator: " and ")
                throw .contradiction("\(flags) must be given together")
            }
            try checkNumbers()
            let expected = "\(phases.names.count) numbers of seconds"
            let seconds = try load.phases(phases.seconds, count: phases.names.count, expected)
            return (try load.settings(), seconds)
        }
        let cluster = try reporting { () throws(ConsoleError) in
            startsNodes ? try LocalCluster(megabytes: memory) : nil
        }
        defer { cluster?.end() }
        if let cluster {
            try reporting { () throws(ConsoleError) in
                for number in 1...nodes { try cluster.start(number) }
                try cluster.awaitRing(of: nodes, asking: 1)
            }
            settings.servers = (1...(sparesLast ? nodes - 1 : nodes)).map(cluster.target)
            settings.preloads = true
        }
        settings.continuesOnError = true
        settings.isOneCluster = true
        settings.originSeconds = origin / 1_000
        let planned = zip(phases.names, seconds).map { (name: $0, seconds: $1) }
        var failure: ConsoleError?
        try output.run { () throws(LoadError) in
            var report = BenchReport(
                scenario: scenario,
                settings: load.described(settings).filter { $0.name != "time" } + [
                    ("phases", planned.map { "\($0.name) \($0.seconds)" }.joined(separator: ",")),
                    ("nodes", startsNodes ? "\(nodes)" : "-"), ("origin", "\(origin)"),
                ])
            let outcome = try LoadRun(settings, phases: planned).run(
                onPhase: { name in
                    for change in changes where change.phase == name {
                        do throws(ConsoleError) {
                            if let command = change.command {
                                try LocalCluster.shell(command)
                            } else if let cluster {
                                try change.act(cluster, nodes)
                            }
                        } catch { failure = failure ?? error }
                    }
                }, onProgress: output.screen.progress())
            report.add(outcome)
            output.screen.endProgress()
            if let failure { printError("kiln bench: \(failure)") }
            return report
        }
        if failure != nil { throw ExitCode(1) }
    }

    private func checkNumbers() throws(LoadError) {
        guard (2...16).contains(nodes) else {
            throw .contradiction("--nodes must be from 2 through 16")
        }
        guard (16...1_048_576).contains(memory) else {
            throw .contradiction("--memory must be from 16 through 1048576")
        }
        guard (0...60_000).contains(origin) else {
            throw .contradiction("--origin must be from 0 through 60000")
        }
    }
}
