public import Primitives
public import LoadGenerator

/// The report of `kiln bench stampede`, with one row per strategy for refilling expired keys.
extension Array: Report, BenchResult where Element == StampedeScenario.Result {
    /// The first error that stopped a client.
    public var error: LoadError? { lazy.compactMap(\.error).first }

    /// Always false, because this benchmark has no check that could fail.
    public var hasFailed: Bool { false }

    /// Returns a table with one row per refill strategy, followed by a legend.
    public func table(styled: Bool) -> String {
        var table = Table([
            "MODE", ">READS", ">ORIGIN ASKED", ">PER EXPIRY", ">CONCURRENTLY", ">NEEDLESSLY",
            ">REFUSED", ">PEAK", ">STALE READS", ">P50", ">P99", ">MAX",
        ])
        for result in self {
            table.append(
                [
                    result.mode.rawValue, "\(result.reads)", "\(result.fills)",
                    result.fillsPerExpiry.map { decimal($0, places: 1) } ?? "-",
                    "\(result.concurrentFills)", "\(result.duplicateFills)",
                    "\(result.refusedFills)", "\(result.peakOriginLoad)", "\(result.staleReads)",
                ] + durations(result.latency, at: [50, 99]))
        }
        var text = table.text(styled: styled)
        text += "PER EXPIRY: origin requests for each expiry, without those for a first miss\n"
        text += "CONCURRENTLY: origin requests for a key that was already being fetched\n"
        text += "NEEDLESSLY: concurrent requests, plus those for a value that was still valid\n"
        text += "PEAK: the highest number of simultaneous origin requests\n"
        for result in self where result.failedClients > 0 {
            let clients = counted(result.failedClients, "client")
            text += "\(result.mode.rawValue): \(clients) stopped with an error\n"
        }
        return text
    }

    /// The stampede results as JSON, with one entry in `modes` per refill strategy.
    public var json: JSONText {
        .report(kind: "kiln bench stampede", [("modes", .array(map(mode)))])
    }

    private func mode(_ result: StampedeScenario.Result) -> JSONText {
        .object([
            ("mode", .string(result.mode.rawValue)),
            ("seconds", .real(result.seconds)),
            ("reads", .integer(result.reads)),
            ("fills", .integer(result.fills)),
            ("fills_per_expiry", result.fillsPerExpiry.map { .real($0) } ?? .null),
            ("concurrent_fills", .integer(result.concurrentFills)),
            ("duplicate_fills", .integer(result.duplicateFills)),
            ("refused_fills", .integer(result.refusedFills)),
            ("peak_origin_load", .integer(result.peakOriginLoad)),
            ("stale_reads", .integer(result.staleReads)),
            ("failed_clients", .integer(result.failedClients)),
            ("p50_ns", .integer(result.latency.nanoseconds(atPercentile: 50))),
            ("p99_ns", .integer(result.latency.nanoseconds(atPercentile: 99))),
            ("max_ns", .integer(result.latency.longestNanoseconds)),
        ])
    }
}
