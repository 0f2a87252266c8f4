// A benchmark's results for a terminal: settings, metrics and validity warnings.
import LoadGenerator

/// The final tables of a benchmark.
struct BenchTable: Sendable {
    let report: BenchReport

    /// Returns all tables, with headings in bold if `styled`.
    func text(styled: Bool) -> String {
        guard let shown = report.detailedRun else { return "nothing was measured\n" }
        var parts: [String] = []
        if report.runs.count > 1 { parts.append(overview(styled)) }
        let isOfMany = report.runs.count > 1
        let title = isOfMany ? "details of \(report.name(of: shown.index))\n" : ""
        parts.append(title + operations(shown.run, styled))
        parts.append(servers(shown.run, styled))
        parts.append(footer(shown.run) + balance() + verdicts())
        return parts.joined(separator: "\n")
    }

    /// Describes how evenly the servers shared the load before, during and after a traffic spike.
    private func balance() -> String {
        guard let balance = report.balance else { return "" }
        func ratio(_ value: Double?) -> String { value.map { decimal($0, places: 2) } ?? "-" }
        let limit = decimal(LoadBalance.limit, places: 2)
        let verdict =
            switch balance.verdict {
            case .balanced(let seconds):
                "balanced \(decimal(seconds, places: 1)) s after the hot spot began"
            case .unbalanced: "not balanced during the hot spot"
            case .unknown: "balance unknown: a server did not answer in time"
            }
        return "\(verdict) (busiest server at most \(limit) x the mean in \(LoadBalance.windows)"
            + " windows of \(LoadBalance.windowNanoseconds / 1_000_000) ms);"
            + " busiest server / mean: before \(ratio(balance.before)),"
            + " during \(ratio(balance.during)), after \(ratio(balance.after))\n"
    }

    // MARK: All runs

    /// Returns a table with one row per run or phase, followed by summary lines.
    private func overview(_ styled: Bool) -> String {
        let isOpenLoop = report.runs.contains { $0.intendedRate != nil }
        let hasManyServers = report.runs.contains { $0.servers.count > 1 }
        var columns = ["RUN"]
        if isOpenLoop { columns.append(">ASKED") }
        columns += [">RATE", ">P50", ">P99", ">P99.9", ">MAX", ">ERRORS"]
        if report.isOfChange { columns += Self.changeColumns }
        if hasManyServers { columns.append(">IMBALANCE") }
        columns.append("VERDICT")
        var table = Table(columns)
        for (index, run) in report.runs.enumerated() {
            var cells = [report.name(of: index)]
            if isOpenLoop { cells.append(run.intendedRate.map(rateText) ?? "-") }
            cells.append(rateText(run.rate))
            cells += durations(run.total.latency, at: [50, 99, 99.9]) + ["\(run.errors)"]
            if report.isOfChange { cells += Self.changeCells(run) }
            if hasManyServers { cells.append(decimal(run.imbalance, places: 2)) }
            let valid = run.errors + run.unanswered > 0 ? "with errors" : "valid"
            cells.append(run.verdict.isValid ? valid : "INVALID")
            table.append(cells)
        }
        return table.text(styled: styled) + spread() + changes()
    }

    /// Returns a line with the median rate and latencies of repeated runs, and their spread.
    private func spread() -> String {
        guard report.scenario == "load" else { return "" }
        let rates = report.runs.map(\.rate)
        var text = "median of \(report.runs.count) runs: \(rateText(median(rates)))"
        text += " (spread \(spreadText(rates)))"
        for (name, percentile) in [("p50", 50), ("p99", 99), ("p99.9", 99.9)] {
            let values = report.runs.map {
                Double($0.total.latency.nanoseconds(atPercentile: percentile))
            }
            text += ", \(name) \(duration(nanoseconds: median(values))) (\(spreadText(values)))"
        }
        return text + "\n"
    }

    /// Returns the difference between the highest and the lowest value, in percent of the median.
    private func spreadText(_ values: [Double]) -> String {
        let middle = median(values)
        guard let low = values.min(), let high = values.max(), middle > 0 else { return "-" }
        return percentage((high - low) / middle)
    }

    // MARK: One run

    /// Returns a latency table with one row per kind of operation.
    ///
    /// An open-loop run gets a second row per kind, with latency measured from the actual send time
    /// instead of the scheduled time.
    private func operations(_ run: RunResult, _ styled: Bool) -> String {
        let isOpenLoop = run.intendedRate != nil
        var columns = ["OPERATION", ">COUNT", ">RATE", ">HITS", ">ERRORS"]
        if isOpenLoop { columns.append("LATENCY FROM") }
        columns += [">P50", ">P90", ">P99", ">P99.9", ">MAX"]
        var table = Table(columns)
        var rows = run.operations.map { ($0.kind.name, $0) }
        if rows.count > 1 { rows.append(("all", run.total)) }
        for (name, operation) in rows {
            let rate = run.seconds > 0 ? Double(operation.requests) / run.seconds : 0
            var cells = [
                name, "\(operation.requests)", rateText(rate), percentage(operation.hitRatio),
                "\(operation.errors)",
            ]
            if isOpenLoop { cells.append("intended time") }
            table.append(cells + percentiles(operation.latency))
            if isOpenLoop {
                table.append(["", "", "", "", "", "send"] + percentiles(operation.serviceTime))
            }
        }
        return table.text(styled: styled)
    }

    private func percentiles(_ latency: LatencyHistogram) -> [String] {
        latency.count == 0
            ? Array(repeating: "-", count: 5) : durations(latency, at: [50, 90, 99, 99.9])
    }

    private func servers(_ run: RunResult, _ styled: Bool) -> String {
        let all = run.servers.reduce(0) { $0 + $1.requests }
        let isKnown = run.servers.contains { $0.processorSeconds != nil }
        var columns = ["SERVER", ">COMMANDS", ">SHARE"]
        if isKnown { columns += [">CPU", ">CPU/COMMAND"] }
        var table = Table(columns)
        for server in run.servers {
            let share = all == 0 ? nil : Double(server.requests) / Double(all)
            var cells = [server.name, "\(server.requests)", percentage(share)]
            if isKnown {
                let used = server.processorSeconds
                cells.append(used.map { percentage($0 / max(run.seconds, 1e-9)) } ?? "-")
                let each = used.map { $0 * 1e9 / Double(max(server.requests, 1)) }
                cells.append(each.map { duration(nanoseconds: $0) } ?? "-")
            }
            table.append(cells)
        }
        var text = table.text(styled: styled)
        if run.servers.count > 1 {
            text += "imbalance \(decimal(run.imbalance, places: 2)): the busiest server's commands"
            text += " divided by the mean\n"
        }
        return text
    }

    // MARK: Validity

    private func footer(_ run: RunResult) -> String {
        let use = run.generator
        let each = run.requests == 0 ? 0 : use.processorSeconds * 1e9 / Double(run.requests)
        var text = "generator: \(counted(use.threads, "thread")),"
        text += " \(duration(nanoseconds: each)) of CPU per request, busiest thread"
        text += " \(percentage(use.busiestThreadShare)) busy"
        if run.intendedRate != nil {
            text += ", sent \(duration(use.lagP99Nanoseconds)) late (p99)"
        }
        return text + "\n"
    }

    private func verdicts() -> String {
        var text = ""
        for (index, run) in report.runs.enumerated() {
            let name = report.runs.count > 1 ? "\(report.name(of: index)): " : ""
            if let interruption = run.interruption {
                text += "ended early: \(name)\(printable(interruption))\n"
            }
            for warning in run.verdict.warnings { text += "note: \(name)\(printable(warning))\n" }
            for reason in run.verdict.reasons { text += "INVALID: \(name)\(printable(reason))\n" }
        }
        return text + (report.isValid ? report.validVerdict + "\n" : "")
    }
}

extension BenchReport {
    /// The last line of a valid report, which begins with the failures so as not to read as a pass.
    var validVerdict: String {
        let failed = runs.reduce(0) { $0 + $1.errors + $1.unanswered }
        guard failed > 0 else { return "valid: the generator was not the bottleneck" }
        return "\(counted(Int(clamping: failed), "operation")) FAILED or got no answer;"
            + " the measurement itself is valid"
    }

    /// The run that the report shows in detail; nil if there are no runs.
    ///
    /// Depending on the scenario, this is the median run, the hot-spot phase, the first cluster
    /// change, or the run at the highest rate that met the objective.
    var detailedRun: (index: Int, run: RunResult)? {
        guard let last = runs.indices.last else { return nil }
        var index = last
        if scenario == "hotspot" {
            index = runs.firstIndex { $0.phase == "during" } ?? last
        } else if isOfChange {
            index = min(1, last)
        } else if scenario == "load" {
            let ordered = runs.indices.sorted { runs[$0].rate < runs[$1].rate }
            index = ordered[(ordered.count - 1) / 2]
        }
        return (index, runs[index])
    }

    /// Returns a name that distinguishes run `index` from the others.
    func name(of index: Int) -> String {
        runs[index].phase.isEmpty ? "run \(index + 1)" : runs[index].phase
    }
}

/// Returns the median of `values` (the mean of the middle two for an even count), or 0 if empty.
func median(_ values: [Double]) -> Double {
    let ordered = values.sorted()
    guard !ordered.isEmpty else { return 0 }
    let middle = ordered.count / 2
    return ordered.count % 2 == 1 ? ordered[middle] : (ordered[middle - 1] + ordered[middle]) / 2
}

// MARK: Changes of membership

// Reports the cost of a node leaving or joining: lost hits and extra load on the origin.

extension BenchReport {
    /// True if the scenario adds, removes or kills a node under load.
    var isOfChange: Bool { scenario == "resize" || scenario == "kill-node" }
}

extension BenchTable {
    /// The headings for the hit ratio and miss rate cells that ``changeCells(_:)`` returns.
    static let changeColumns = [">HITS", ">WORST SECOND", ">ORIGIN/S", ">MOST"]

    /// Returns the hit ratio and the miss rate, each overall and in the worst second.
    static func changeCells(_ run: RunResult) -> [String] {
        let seconds = run.wholeSeconds
        let most = seconds.map(\.misses).max()
        return [
            percentage(run.total.hitRatio), percentage(seconds.compactMap(\.hitRatio).min()),
            rateText(run.missRate), most.map { rateText(Double($0)) } ?? "-",
        ]
    }

    /// Returns one line per later phase, comparing its hit ratio and p99 latency with the first
    /// phase.
    func changes() -> String {
        guard report.isOfChange, let first = report.runs.first, report.runs.count > 1,
            let ratio = first.total.hitRatio
        else { return "" }
        let usual = Double(max(first.total.latency.nanoseconds(atPercentile: 99), 1))
        var text = ""
        for (index, run) in report.runs.enumerated().dropFirst() {
            guard let own = run.total.hitRatio else { continue }
            let p99 = Double(run.total.latency.nanoseconds(atPercentile: 99)) / usual
            text += "\(report.name(of: index)) vs. \(report.name(of: 0)): hit ratio down"
            text += " \(decimal(max(ratio - own, 0) * 100, places: 2)) points,"
            text += " p99 \(decimal(p99, places: 2)) x;"
            text += " \(counted(Int(run.errors), "error"))\n"
        }
        return text
    }
}

extension RunResult {
    /// The per-second samples, except for an incomplete last second.
    var wholeSeconds: [SecondSample] {
        samples.filter { seconds - Double($0.second) > 0.9 }
    }
}
