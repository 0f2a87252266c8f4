import ArgumentParser
import Console
import LoadGenerator

/// `kiln bench`: generates load on any memcached server and measures it.
struct BenchCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench",
        abstract: "Load servers that speak the memcached protocol, and measure them.",
        discussion: """
            Exit codes: 0 done, 1 the numbers are invalid or a check failed, 64 the command line \
            is wrong, 69 a server cannot be reached or went away, 75 no answer in time.
            """,
        subcommands: [
            LoadCommand.self, HotspotCommand.self, StampedeCommand.self, VerifyCommand.self,
            LockBenchCommand.self, ResizeCommand.self, KillNodeCommand.self,
        ],
        defaultSubcommand: LoadCommand.self)
}

/// `kiln bench load`, the default subcommand of `kiln bench`.
struct LoadCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "load",
        abstract: "Send one load and measure it (the default).")

    @OptionGroup var load: LoadOptions

    @Option(help: "How often to measure; the median and the spread are shown.")
    var runs = 1

    @Flag(help: "Search the highest --rate that keeps --slo.")
    var findMax = false

    @Option(
        help: ArgumentHelp(
            "The objective of --find-max: a percentile of the latency and its bound.",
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
                throw .contradiction("--runs: 1 through \(Self.runLimit)")
            }
            guard findMax == (slo != nil) else {
                throw .contradiction("--find-max and --slo belong together: give both")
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
