// A benchmark as JSON, with all measurements, including the histograms.
import Primitives
import LoadGenerator

/// Encodes a benchmark report as JSON.
///
/// The members are `schema_version`, `kind` ("kiln bench"), `scenario`, `settings`,
/// `started_unix_s`, `machine`, `valid`, `runs` and `balance`. ``report(from:name:)`` reads the
/// JSON back, but ignores `balance`, which is null except for `bench hotspot`. Latencies are in
/// nanoseconds. Each `histogram` lists every distinct latency and its count, so that any percentile
/// can be computed later.
struct BenchJSON: Sendable {
    let report: BenchReport

    /// The value of the JSON member `kind`, which identifies a file as a benchmark report.
    static let kind = "kiln bench"
    /// The percentiles that are written as separate JSON members, in addition to the histogram.
    static let percentiles: [(name: String, percentile: Double)] = [
        ("p50", 50), ("p90", 90), ("p99", 99), ("p99_9", 99.9), ("p99_99", 99.99),
    ]

    /// The whole report.
    var json: JSONText {
        .report(
            kind: Self.kind,
            [
                ("scenario", .string(report.scenario)),
                ("started_unix_s", .integer(report.startedUnixSeconds)),
                ("machine", machine),
                ("settings", .object(report.settings.map { ($0.name, .string($0.value)) })),
                ("valid", .boolean(report.isValid)),
                ("runs", .array(report.runs.map(run))),
                ("balance", report.balance.map(balance) ?? .null),
            ])
    }

    private func balance(_ balance: LoadBalance) -> JSONText {
        let (verdict, seconds): (String, Double?) =
            switch balance.verdict {
            case .balanced(let seconds): ("balanced", seconds)
            case .unbalanced: ("unbalanced", nil)
            case .unknown: ("unknown", nil)
            }
        return .object([
            ("verdict", .string(verdict)),
            ("seconds_to_balance", seconds.map(JSONText.real) ?? .null),
            ("limit", .real(LoadBalance.limit)),
            ("before", balance.before.map(JSONText.real) ?? .null),
            ("during", balance.during.map(JSONText.real) ?? .null),
            ("after", balance.after.map(JSONText.real) ?? .null),
        ])
    }

    private var machine: JSONText {
        .object([
            ("processor", .string(report.machine.processor)),
            ("processors", .integer(report.machine.processors)),
            ("memory_bytes", .integer(report.machine.memoryBytes)),
            ("kernel", .string(report.machine.kernel)),
        ])
    }

    private func run(_ run: RunResult) -> JSONText {
        .object([
            ("phase", .string(run.phase)),
            ("seconds", .real(run.seconds)),
            ("intended_rate", run.intendedRate.map(JSONText.real) ?? .null),
            ("requests", .integer(run.requests)),
            ("errors", .integer(run.errors)),
            ("rate", .real(run.rate)),
            ("hit_ratio", run.total.hitRatio.map(JSONText.real) ?? .null),
            ("misses_per_s", .real(run.missRate)),
            ("unanswered", .integer(run.unanswered)),
            ("unsent", .integer(run.unsent)),
            ("server_cpu_s_per_request", run.serverSecondsPerRequest.map(JSONText.real) ?? .null),
            ("imbalance", .real(run.imbalance)),
            ("operations", .array(run.operations.map(operation))),
            ("per_second", .array(run.samples.map(sample))),
            ("servers", .array(run.servers.map(server))),
            ("generator", generator(run.generator)),
            (
                "verdict",
                .object([
                    ("valid", .boolean(run.verdict.isValid)),
                    ("reasons", .array(run.verdict.reasons.map(JSONText.string))),
                    ("warnings", .array(run.verdict.warnings.map(JSONText.string))),
                ])
            ),
            ("interruption", run.interruption.map(JSONText.string) ?? .null),
        ])
    }

    private func operation(_ operation: OperationResult) -> JSONText {
        .object([
            ("operation", .string(operation.kind.name)),
            ("requests", .integer(operation.requests)),
            ("keys", .integer(operation.keys)),
            ("hits", .integer(operation.hits)),
            ("errors", .integer(operation.errors)),
            ("hit_ratio", operation.hitRatio.map(JSONText.real) ?? .null),
            ("latency_ns", latency(operation.latency)),
            ("latency_from_send_ns", latency(operation.serviceTime)),
        ])
    }

    private func latency(_ latency: LatencyHistogram) -> JSONText {
        var members: [(String, JSONText)] = [("mean", .real(latency.meanNanoseconds))]
        for (name, percentile) in Self.percentiles {
            members.append((name, .integer(latency.nanoseconds(atPercentile: percentile))))
        }
        members.append(("max", .integer(latency.longestNanoseconds)))
        let values = latency.recorded.map { value in
            JSONText.array([.integer(value.nanoseconds), .integer(value.count)])
        }
        members.append(("histogram", .array(values)))
        return .object(members)
    }

    private func sample(_ sample: SecondSample) -> JSONText {
        .object([
            ("second", .integer(sample.second)),
            ("requests", .integer(sample.requests)),
            ("errors", .integer(sample.errors)),
            ("max_ns", .integer(sample.longestNanoseconds)),
            ("p99_ns", .integer(sample.p99Nanoseconds)),
            ("keys_read", .integer(sample.keysRead)),
            ("hits", .integer(sample.hits)),
        ])
    }

    private func server(_ server: ServerShare) -> JSONText {
        .object([
            ("server", .string(server.name)),
            ("requests", .integer(server.requests)),
            ("cpu_s", server.processorSeconds.map(JSONText.real) ?? .null),
            ("busiest_thread_share", server.busiestThreadShare.map(JSONText.real) ?? .null),
        ])
    }

    private func generator(_ use: GeneratorUse) -> JSONText {
        .object([
            ("threads", .integer(use.threads)),
            ("cpu_s", .real(use.processorSeconds)),
            ("busiest_thread_share", .real(use.busiestThreadShare)),
            ("waited_s", .real(use.waitedSeconds)),
            ("lag_p99_ns", .integer(use.lagP99Nanoseconds)),
        ])
    }
}

// MARK: Reading

// Reads an earlier benchmark's report. The user chooses the file, so its content may be invalid.

extension BenchJSON {
    private struct Head: Decodable {
        let kind: String
    }

    private struct Report: Decodable {
        let machine: MachineDescription
        let scenario: String
        let startedUnixS: Int64
        let runs: [RunResult]
    }

    /// Reads a report that ``json`` wrote; `name` is used in errors.
    static func report(from bytes: [UInt8], name: String) throws(ConsoleError) -> BenchReport {
        do throws(JSONProblem) {
            guard try Head(json: bytes).kind == kind else {
                throw JSONProblem("it is not a benchmark report")
            }
            try checkVersion(of: bytes)
            let read = try Report(json: bytes)
            var report = BenchReport(
                scenario: read.scenario, settings: settings(in: bytes),
                startedUnixSeconds: read.startedUnixS, machine: read.machine)
            report.runs = read.runs
            return report
        } catch {
            throw .unreadableReport(file: name, reason: "\(error)")
        }
    }

    /// Returns the settings in file order, which the JSON decoder does not preserve.
    private static func settings(in json: [UInt8]) -> [(name: String, value: String)] {
        let member = jsonParts(of: json[...]).first { part in
            part.drop { $0 <= 0x20 }.starts(with: "\"settings\"".utf8)
        }
        return jsonParts(of: member ?? []).compactMap { setting in
            let pair = try? [String: String](json: Array("{".utf8) + setting + "}".utf8)
            return pair?.first.map { ($0.key, $0.value) }
        }
    }
}
