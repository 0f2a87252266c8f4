// Per-second plots of misses, origin load, latency and errors while the cluster changes.
import LoadGenerator

extension BenchHTML {
    /// The HTML plots specific to `bench resize` and `bench kill-node`; empty for other scenarios.
    var changePlots: String {
        guard report.isOfChange else { return "" }
        // Plot misses, not hits: a small drop in hits is invisible on a scale from 0 to 100 %.
        return wholeSeconds(
            "Miss ratio over time", "percent",
            "The percentage of lookups that missed in each second."
        ) { $0.hitRatio.map { (1 - $0) * 100 } }
            + wholeSeconds(
                "Origin load over time", "misses per second",
                "Misses per second; each one causes an origin request."
            ) { Double($0.misses) }
            + wholeSeconds(
                "p99 over time", "milliseconds", "The 99th percentile of latency in each second."
            ) { Double($0.p99Nanoseconds) / 1e6 }
            + wholeSeconds(
                "Errors over time", "errors per second",
                "Operations that were refused, or lost their connection."
            ) { Double($0.errors) }
    }

    private func wholeSeconds(
        _ title: String, _ unit: String, _ explanation: String, _ value: (SecondSample) -> Double?
    ) -> String {
        section(
            overTime(title, unit) { sample, length in length > 0.9 ? value(sample) : nil },
            explanation)
    }
}
