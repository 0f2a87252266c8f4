import ArgumentParser
import Console
import LoadGenerator

/// `kiln bench`: generates load on any memcached server and measures it.
struct BenchCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench",
        abstract: "Benchmark any server that speaks the memcached protocol.",
        discussion: """
            Exit codes: 0 success, 1 invalid results or a failed check, 64 invalid command line, \
            69 a server is unreachable or disconnected, 75 timeout.
            """,
        subcommands: [
            LoadCommand.self, HotspotCommand.self, StampedeCommand.self, VerifyCommand.self,
            LockBenchCommand.self, ResizeCommand.self, KillNodeCommand.self, NearBenchCommand.self,
        ],
        defaultSubcommand: LoadCommand.self)
}

/// `kiln bench load`, the default subcommand of `kiln bench`.
struct LoadCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "load",
        abstract: "Measure throughput and latency (the default).")

    @OptionGroup var load: LoadOptions

    @Option(help: "Number of runs; the median and the spread are shown.")
    var runs = 1

    @Flag(help: "Find the highest --rate that meets --slo.")
    var findMax = false

    @Option(
        help: ArgumentHelp(
            "The latency target for --find-max: a percentile and its limit.",
            valueName: "p99<1ms"))
    var slo: String?

    @OptionGroup var output: BenchOutput

    /// The maximum value of `--runs`.
    private static let runLimit = 100

    func run() throws {
        try output.check()
        try output.run { () throws(LoadError) in
            var settings = try load.settings()
            guard (1...Self.runLimit).contains(runs) else {
                throw .contradiction("--runs must be 1 through \(Self.runLimit)")
            }
            guard findMax == (slo != nil) else {
                throw .contradiction("--find-max and --slo must be given together")
            }
            var report = BenchReport(
                scenario: findMax ? "find-max" : "load", settings: load.described(settings))
            if let slo {
                let objective = try Objective(slo)
                report.settings.append(("slo", "\(objective)"))
                let search = MaximumSearch(settings: settings, objective: objective)
                report.add(try search.run { output.screen.progress($0.description) })
                return report
            }
            for number in 1...runs {
                let prefix = runs > 1 ? "run \(number)/\(runs)" : ""
                let outcome = try LoadRun(settings).run(onProgress: output.screen.progress(prefix))
                report.add(outcome)
                if outcome.error != nil || outcome.wasInterrupted { break }
                settings.preloads = false
            }
            return report
        }
    }
}
