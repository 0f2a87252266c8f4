// Decides whether a new run differs from an old one, or the difference is noise.
public import Primitives
public import LoadGenerator

/// Compares two benchmark reports, giving a ratio and a confidence interval for each metric.
///
/// Each metric is the median over a report's runs. Its uncertainty is estimated by resampling with
/// replacement (Efron, "Bootstrap Methods", Annals of Statistics 7(1), 1979). The runs are
/// resampled first. Then each run's per-second counts (for the rate) or latencies (for a
/// percentile) are resampled. If a report has only one run, the interval ignores run-to-run
/// variation, and the table says so.
public struct BenchComparison: Report {
    /// One compared metric.
    struct Figure: Equatable, Sendable {
        /// The metric's name.
        var name: String
        /// The metric's median over the earlier report's runs, in nanoseconds if it is a latency.
        var old: Double
        /// The metric's median over the new report's runs.
        var new: Double
        /// ``new`` divided by ``old``.
        var ratio: Double
        /// The 95 % confidence interval of the ratio; nil if there is nothing to resample.
        var interval: ClosedRange<Double>?
        /// True if a higher value is better.
        var isBetterHigh: Bool
    }

    private let oldName: String
    private let differences: [String]
    private let hasSingleRun: Bool
    /// The compared metrics.
    let figures: [Figure]

    /// The number of bootstrap resamples, chosen so that 50 fall in each tail outside the 95 %
    /// confidence interval.
    private static let draws = 2_000
    /// A fixed random seed, so that the same reports always give the same interval.
    private static let seed: UInt64 = 0x6B69_6C6E

    /// Compares `new` with `old`, which was read from the file `oldName`.
    public init(old: BenchReport, oldName: String, new: BenchReport) {
        self.oldName = oldName
        differences = Self.differences(old, new)
        let (left, right) = (Self.compared(old), Self.compared(new))
        hasSingleRun = left.count < 2 || right.count < 2
        var random = BootstrapResampler(seed: Self.seed)
        var figures: [Figure] = []
        for kind in MetricKind.all {
            let (before, after) = (left.map(kind.sample), right.map(kind.sample))
            guard !before.isEmpty, !after.isEmpty, !before.contains(where: \.isEmpty),
                !after.contains(where: \.isEmpty)
            else { continue }
            let (oldValue, newValue) = (median(before.map(\.value)), median(after.map(\.value)))
            guard oldValue > 0 else { continue }
            let canDraw =
                kind.drawsWithinRuns || (before.count > 1 && after.count > 1)
            figures.append(
                Figure(
                    name: kind.name, old: oldValue, new: newValue, ratio: newValue / oldValue,
                    interval: canDraw ? Self.interval(before, after, &random) : nil,
                    isBetterHigh: kind.isBetterHigh))
        }
        self.figures = figures
    }

    /// Returns the runs to compare: all runs for the `load` scenario, otherwise only the report's
    /// `detailedRun`.
    private static func compared(_ report: BenchReport) -> [RunResult] {
        report.scenario == "load" ? report.runs : report.detailedRun.map { [$0.run] } ?? []
    }

    private static func interval(
        _ old: [MetricSample], _ new: [MetricSample], _ random: inout BootstrapResampler
    ) -> ClosedRange<Double>? {
        var ratios: [Double] = []
        for _ in 0..<draws {
            let before = random.median(of: old)
            let after = random.median(of: new)
            if before > 0 { ratios.append(after / before) }
        }
        guard ratios.count == draws else { return nil }
        ratios.sort()
        return ratios[draws / 40]...ratios[draws - 1 - draws / 40]
    }

    /// Describes how the two reports differ in scenario, settings and machine.
    private static func differences(_ old: BenchReport, _ new: BenchReport) -> [String] {
        var list: [String] = []
        if old.scenario != new.scenario {
            list.append("scenario: \(old.scenario), now \(new.scenario)")
        }
        // Ignore `--server`, because different addresses do not change the workload.
        let ignored = ["server"]
        for (name, value) in new.settings where !ignored.contains(name) {
            let before = old.settings.first { $0.name == name }?.value
            if before != value { list.append("--\(name): \(before ?? "not set"), now \(value)") }
        }
        for (name, value) in old.settings
        where !ignored.contains(name) && !new.settings.contains(where: { $0.name == name }) {
            list.append("--\(name): \(value), now not set")
        }
        if old.machine != new.machine {
            list.append("machine: \(old.machine.processor), \(old.machine.processors) processors")
        }
        return list
    }

    // MARK: Output

    /// Returns a table with one row per metric.
    public func table(styled: Bool) -> String {
        var table = Table(["COMPARED", ">BEFORE", ">NOW", ">RATIO", ">95 % INTERVAL", ""])
        for figure in figures {
            let range = figure.interval.map {
                "\(decimal($0.lowerBound, places: 3)) .. \(decimal($0.upperBound, places: 3))"
            }
            table.append([
                figure.name, Self.spelled(figure, figure.old), Self.spelled(figure, figure.new),
                decimal(figure.ratio, places: 3), range ?? "-", Self.judgement(figure),
            ])
        }
        var text = "compared with \(printable(oldName))\n" + table.text(styled: styled)
        for difference in differences { text += "differs: \(printable(difference))\n" }
        if hasSingleRun {
            text +=
                "a report has only one run, so the intervals omit run-to-run noise; use --runs\n"
        }
        return text
    }

    /// The comparison as JSON, with one entry in `figures` per metric.
    public var json: JSONText {
        .report(
            kind: "kiln bench comparison",
            [
                ("compared_with", .string(oldName)),
                ("figures", .array(figures.map(Self.element))),
                ("differences", .array(differences.map(JSONText.string))),
            ])
    }

    private static func element(_ figure: Figure) -> JSONText {
        let interval = figure.interval.map {
            JSONText.array([.real($0.lowerBound), .real($0.upperBound)])
        }
        return .object([
            ("name", .string(figure.name)),
            ("old", .real(figure.old)),
            ("new", .real(figure.new)),
            ("ratio", .real(figure.ratio)),
            ("interval", interval ?? .null),
            ("judgement", .string(judgement(figure))),
        ])
    }

    private static func spelled(_ figure: Figure, _ value: Double) -> String {
        figure.isBetterHigh ? rateText(value) : duration(nanoseconds: value)
    }

    /// Returns the verdict, which is "better" or "worse" only if the confidence interval excludes
    /// 1.
    static func judgement(_ figure: Figure) -> String {
        guard let interval = figure.interval else { return "" }
        if interval.contains(1) { return "no clear difference" }
        return (interval.lowerBound > 1) == figure.isBetterHigh ? "better" : "worse"
    }
}
