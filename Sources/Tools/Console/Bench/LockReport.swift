public import Primitives
public import LoadGenerator

/// The report of `kiln bench lock`.
extension LockScenario.Result: BenchResult {
    /// True if two clients held a lock at once, or a fencing token did not increase.
    public var hasFailed: Bool { error == nil && violations > 0 }

    private var rate: Double { seconds > 0 ? Double(total) / seconds : 0 }

    /// Returns a table of acquire and release latencies, followed by totals and any failures.
    public func table(styled: Bool) -> String {
        var table = Table(["STEP", ">P50", ">P99", ">MAX"])
        for (name, latency) in [("acquire", acquiring), ("release", releasing)] {
            table.append([name] + durations(latency, at: [50, 99]))
        }
        var text = table.text(styled: styled)
        text += "\(total) locks acquired, \(Int(rate.rounded())) per second; fairness"
        text += " \(decimal(fairness, places: 3)) (1 means that all clients had equal turns)\n"
        if timeouts > 0 { text += "\(timeouts) lock requests timed out\n" }
        if violations > 0 {
            text +=
                "VIOLATED \(timesText(violations)): a lock had two holders, or its fencing token"
                + " did not increase\n"
        }
        if failedClients > 0 {
            text += "\(counted(failedClients, "client")) stopped with an error\n"
        }
        return text
    }

    /// The lock benchmark's counts and latency percentiles as JSON.
    public var json: JSONText {
        .report(
            kind: "kiln bench lock",
            [
                ("seconds", .real(seconds)),
                ("locks", .integer(total)),
                ("fairness", .real(fairness)),
                ("timeouts", .integer(timeouts)),
                ("violations", .integer(violations)),
                ("failed_clients", .integer(failedClients)),
                ("acquire_p50_ns", .integer(acquiring.nanoseconds(atPercentile: 50))),
                ("acquire_p99_ns", .integer(acquiring.nanoseconds(atPercentile: 99))),
                ("release_p50_ns", .integer(releasing.nanoseconds(atPercentile: 50))),
                ("release_p99_ns", .integer(releasing.nanoseconds(atPercentile: 99))),
            ])
    }
}
