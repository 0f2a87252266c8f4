import ArgumentParser
import Console
import Glibc
import LoadGenerator

/// The output options of a benchmark: the result's format and the progress line.
struct ScenarioOutput: ParsableArguments {
    @Option(name: [.customShort("o"), .customLong("output")], help: "Output format.")
    var output: OutputFormat = .table

    @Flag(help: "Hide the progress line.")
    var quiet = false

    /// True if a progress line is shown, which requires a terminal.
    private var showsProgress: Bool { !quiet && isatty(STDERR_FILENO) == 1 }

    /// Returns a function that updates the progress line, with `prefix` before the phase name.
    func progress(_ prefix: String = "") -> (ProgressSnapshot) -> Void {
        guard showsProgress else { return { _ in } }
        return { snapshot in
            var snapshot = snapshot
            if !prefix.isEmpty {
                snapshot.phase = snapshot.phase.isEmpty ? prefix : "\(prefix), \(snapshot.phase)"
            }
            printError(ProgressLine.overwriting(snapshot), end: "")
        }
    }

    /// Erases the progress line.
    func endProgress() {
        if showsProgress { printError(ProgressLine.erased, end: "") }
    }

    /// Runs a scenario, and shows its result.
    ///
    /// Ends with exit code 1 if a check has failed, or with the code of the error that ended the
    /// scenario early.
    func run<Result: BenchResult>(
        _ scenario: () throws(LoadError) -> Result,
        show: ((Result) throws(ConsoleError) -> Void)? = nil
    ) throws {
        if let warning = Build.warning { printError("kiln: \(warning)") }
        let result = try reportingLoad(scenario)
        endProgress()
        try reporting { () throws(ConsoleError) in
            if let show { try show(result) } else { try output.show(result) }
        }
        if let error = result.error { printError(error.message) }
        if result.hasFailed { throw ExitCode(1) }
        if let error = result.error { throw ExitCode(error.exitCode) }
    }
}

/// The output options of a load benchmark, including its report files.
struct BenchOutput: ParsableArguments {
    @OptionGroup var screen: ScenarioOutput

    @Option(help: ArgumentHelp("Write the full report as JSON.", valueName: "file"))
    var json: String?

    @Option(
        help: ArgumentHelp("Write percentiles and per-second results as CSV.", valueName: "file"))
    var csv: String?

    @Option(
        help: ArgumentHelp(
            "Write HdrHistogram percentile distributions, one file per kind of operation.",
            valueName: "file"))
    var hgrm: String?

    @Option(help: ArgumentHelp("Write an HTML page with plots.", valueName: "file"))
    var html: String?

    @Option(
        help: ArgumentHelp(
            "Compare with the JSON file of an earlier run.", valueName: "file"))
    var compare: String?

    /// Reads the `--compare` file, so that an invalid file is reported before the run.
    func check() throws {
        _ = try reporting { () throws(ConsoleError) in try earlier() }
    }

    private func earlier() throws(ConsoleError) -> BenchReport? {
        if let compare { try BenchReport(file: compare) } else { nil }
    }

    /// Runs a benchmark, prints its report, and writes the requested files.
    func run(_ load: () throws(LoadError) -> BenchReport) throws {
        try screen.run(load, show: show)
    }

    private func show(_ report: BenchReport) throws(ConsoleError) {
        if report.runs.isEmpty { return }
        // Read the earlier report first, because this run may overwrite the same file.
        let old = try earlier()
        try screen.output.show(report)
        if let json { try ReportFile.write("\(report.json)\n", to: json) }
        if let csv { try ReportFile.write(report.csv, to: csv) }
        if let hgrm { try writeDistributions(report, hgrm) }
        if let html { try ReportFile.write(report.html, to: html) }
        if let compare, let old {
            if screen.output == .table { try Terminal.write("\n") }
            try screen.output.show(BenchComparison(old: old, oldName: compare, new: report))
        }
    }

    /// Writes the latency distributions, one file for each kind of operation.
    ///
    /// If there are several kinds, each file name includes the kind, as in `name.get.hgrm`.
    private func writeDistributions(
        _ report: BenchReport, _ path: String
    ) throws(ConsoleError) {
        let texts = report.distributions
        for (name, text) in texts {
            let stem = path.hasSuffix(".hgrm") ? String(path.dropLast(5)) : path
            try ReportFile.write(text, to: texts.count == 1 ? path : "\(stem).\(name).hgrm")
        }
    }
}

/// Runs `body`, and converts a `LoadError` to a line on standard error and an exit code.
func reportingLoad<Result>(_ body: () throws(LoadError) -> Result) throws -> Result {
    do throws(LoadError) {
        return try body()
    } catch {
        if isatty(STDERR_FILENO) == 1 { printError(ProgressLine.erased, end: "") }
        printError(error.message)
        throw ExitCode(error.exitCode)
    }
}
