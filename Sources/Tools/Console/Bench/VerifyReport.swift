public import Primitives
public import LoadGenerator

/// The report of `kiln bench verify`.
extension VerifyScenario.Result: BenchResult {
    /// True if the check found a consistency violation, or ended normally without any read
    /// returning a value.
    public var hasFailed: Bool { !violations.isEmpty || error == nil && hits == 0 }

    /// Returns the operation counts, then each consistency violation with its key's recent
    /// operations.
    public func table(styled: Bool) -> String {
        var table = Table(["CHECKED", ">COUNT"])
        let rows: [(String, UInt64)] = [
            ("reads that found a value", hits),
            ("reads that missed (always allowed)", misses),
            ("writes and deletes acknowledged", writes),
            ("conditional writes done", conditionalWrites),
            ("writes that may have happened", unknownWrites),
            ("connections opened again", reconnects),
        ]
        for (name, count) in rows { table.append([name, "\(count)"]) }
        var text = table.text(styled: styled) + "\n"
        text += stalls("writes took", writeLatency)
        text += stalls("refusals took", refusalLatency)
        for violation in violations {
            for line in violation.description.split(separator: "\n") {
                text += printable(String(line)) + "\n"
            }
            text += "\n"
        }
        let time = "\(decimal(seconds, places: 1)) s"
        if !violations.isEmpty {
            let limit = VerifyScenario.violationLimit
            let more = violations.count >= limit ? " (the check ends at \(limit))" : ""
            text +=
                "FAILED: \(counted(violations.count, "violation"))\(more) in \(time)\n"
        } else if hits == 0 {
            text += "NOTHING CHECKED: no read found a value in \(time)\n"
        } else {
            text += "passed: no value older than the last acknowledged write in \(time)\n"
        }
        return text
    }

    /// Returns a line with latencies in milliseconds; empty if there are none.
    private func stalls(_ what: String, _ latency: LatencyHistogram) -> String {
        guard latency.count > 0 else { return "" }
        func milliseconds(_ percentile: Double) -> String {
            decimal(Double(latency.nanoseconds(atPercentile: percentile)) / 1e6, places: 2)
        }
        return "\(what) \(milliseconds(50)) ms (median), \(milliseconds(99)) (p99),"
            + " \(milliseconds(99.9)) (p99.9), \(milliseconds(100)) (longest)\n"
    }

    private func stalls(_ latency: LatencyHistogram) -> JSONText {
        .object([
            ("count", .integer(latency.count)),
            ("p50_ns", .integer(latency.nanoseconds(atPercentile: 50))),
            ("p99_ns", .integer(latency.nanoseconds(atPercentile: 99))),
            ("p99_9_ns", .integer(latency.nanoseconds(atPercentile: 99.9))),
            ("longest_ns", .integer(latency.longestNanoseconds)),
        ])
    }

    /// The consistency check's outcome, counts, latencies and violations as JSON.
    public var json: JSONText {
        .report(
            kind: "kiln bench verify",
            [
                ("passed", .boolean(violations.isEmpty && hits > 0)),
                ("seconds", .real(seconds)),
                ("hits", .integer(hits)),
                ("misses", .integer(misses)),
                ("writes", .integer(writes)),
                ("conditional_writes", .integer(conditionalWrites)),
                ("unknown_writes", .integer(unknownWrites)),
                ("reconnects", .integer(reconnects)),
                ("write_latency", stalls(writeLatency)),
                ("refusal_latency", stalls(refusalLatency)),
                ("violations", .array(violations.map(violation))),
                ("error", error.map { .string("\($0)") } ?? .null),
            ])
    }

    private func violation(_ violation: VerifyScenario.Violation) -> JSONText {
        .object([
            ("key", .string(violation.key)),
            ("client", .integer(violation.client)),
            ("reason", .string(violation.reason)),
            ("history", .array(violation.history.map(JSONText.string))),
        ])
    }
}
