// Reports the cost of a node leaving or joining: lost hits and extra load on the origin.
import LoadGenerator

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
