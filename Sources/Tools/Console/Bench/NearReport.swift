// The reports of `kiln bench near`.
public import Primitives
public import LoadGenerator

/// A measured value, and whether it meets its limit.
private struct Target {
    var name: String
    var isMet: Bool
    var text: String
}

extension [Target] {
    fileprivate var lines: String {
        map { "\($0.isMet ? "ok    " : "MISSED")  \($0.text)\n" }.joined()
    }

    fileprivate var json: JSONText { .object(map { ($0.name, .boolean($0.isMet)) }) }
}

/// The report of `kiln bench near`.
extension NearReadScenario.Result: BenchResult {
    /// Always nil, because an error ends this benchmark without a result.
    public var error: LoadError? { nil }
    /// True if a figure misses its limit.
    public var hasFailed: Bool { !targets.allSatisfy(\.isMet) }

    private var targets: [Target] {
        let local = rows.first { !$0.mix.hasSameKeys }?.localShare ?? 0
        let messages = rows.filter { $0.mix.phase != .rise }.map(\.messagesPerOperation).max() ?? 0
        let rise = rows.first { $0.mix.phase == .rise }?.messagesPerOperation ?? 0
        return [
            Target(
                name: "local_share", isMet: local >= leastLocalShare,
                text: "\(percentage(local)) of the reads are local while other keys are written"
                    + " (at least \(percentage(leastLocalShare)))"),
            Target(
                name: "messages_per_operation", isMet: messages <= Self.messageLimit,
                text:
                    "\(decimal(messages, places: 2)) messages per operation in the worst steady mix"
                    + " (at most \(Self.messageLimit); forwarding alone takes 2)"),
            Target(
                name: "messages_during_rise", isMet: rise <= Self.messageLimit,
                text: "\(decimal(rise, places: 2)) messages per operation just after writes rise"
                    + " on full near nodes (at most \(Self.messageLimit))"),
            Target(
                name: "stale_reads", isMet: staleReads == 0,
                text: counted(staleReads, "stale read")),
        ]
    }

    /// Returns a table with a row for each mix, followed by the limits.
    public func table(styled: Bool) -> String {
        let headings = [
            ">WRITES", "ON", "PHASE", ">LOCAL READS", ">FROM SHARED MEMORY", ">MESSAGES/OP",
        ]
        let table = Table(headings, of: rows) { row in
            [
                percentage(row.mix.writeShare), row.mix.hasSameKeys ? "same keys" : "other keys",
                row.mix.phase == .afterRise ? "after the rise" : row.mix.phase.rawValue,
                percentage(row.localShare),
                percentage(Double(row.memoryReads) / Double(max(1, row.reads))),
                decimal(row.messagesPerOperation, places: 2),
            ]
        }
        let missed = misses > 0 ? "\(counted(misses, "read")) found no item\n" : ""
        return table.text(styled: styled) + missed + "\n" + targets.lines
    }

    /// The counts of each mix, and whether each limit is met.
    public var json: JSONText {
        let mixes = rows.map { row in
            JSONText.object([
                ("write_share", .real(row.mix.writeShare)),
                ("same_keys", .boolean(row.mix.hasSameKeys)),
                ("phase", .string(row.mix.phase.rawValue)),
                ("operations", .integer(row.operations)), ("reads", .integer(row.reads)),
                ("shared_memory_reads", .integer(row.memoryReads)),
                ("local_share", .real(row.localShare)),
                ("messages_per_operation", .real(row.messagesPerOperation)),
            ])
        }
        return .report(
            kind: "kiln bench near",
            [
                ("mixes", .array(mixes)), ("stale_reads", .integer(staleReads)),
                ("misses", .integer(misses)), ("met", targets.json),
            ])
    }
}

/// The report of `kiln bench near --writes`.
extension NearWriteScenario.Result: BenchResult {
    /// Always nil, because an error ends this benchmark without a result.
    public var error: LoadError? { nil }
    /// True if a figure misses its limit.
    public var hasFailed: Bool { !targets.allSatisfy(\.isMet) }

    private var kinds: [(name: String, title: String, latency: LatencyHistogram)] {
        [
            ("unheld", "no near node", unheld), ("one_holder", "one near node", one),
            ("all_holders", "\(NearWriteScenario.machines) near nodes", all),
            ("stopped_holder", "a stopped near node", stopped),
            ("meanwhile", "no near node, during the stop", meanwhile),
        ]
    }

    private var targets: [Target] {
        let longest = stopped.nanoseconds(atPercentile: 100)
        let other = meanwhile.nanoseconds(atPercentile: 100)
        return [
            ratio("one_holder", one, "one holder", limit: Self.oneHolderLimit),
            ratio(
                "all_holders", all, "\(NearWriteScenario.machines) holders",
                limit: Self.allHoldersLimit),
            Target(
                name: "stopped_holder", isMet: longest <= Self.stoppedLimit,
                text: "\(duration(longest)) with a stopped holder"
                    + " (at most \(duration(Self.stoppedLimit)))"),
            Target(
                name: "meanwhile", isMet: meanwhile.count > 0 && other < longest / 2,
                text: "\(duration(other)) for the slowest write of another key meanwhile"
                    + " (under half of that wait)"),
        ]
    }

    private func ratio(
        _ name: String, _ latency: LatencyHistogram, _ holders: String, limit: Double
    ) -> Target {
        let usual = max(1, unheld.nanoseconds(atPercentile: 50))
        let ratio = Double(latency.nanoseconds(atPercentile: 50)) / Double(usual)
        return Target(
            name: name, isMet: ratio <= limit,
            text: "\(decimal(ratio, places: 1)) times the usual median with \(holders)"
                + " (at most \(decimal(limit, places: 1)))")
    }

    /// Returns a table of write latencies, followed by the limits.
    public func table(styled: Bool) -> String {
        let table = Table(["KEY HELD BY", ">WRITES", ">P50", ">P99", ">MAX"], of: kinds) {
            [$0.title, "\($0.latency.count)"] + durations($0.latency, at: [50, 99])
        }
        return table.text(styled: styled) + "\n" + targets.lines
    }

    /// The latencies of each kind of write, and whether each limit is met.
    public var json: JSONText {
        let latencies = kinds.map { name, _, latency in
            let members: [(String, JSONText)] = [
                ("writes", .integer(latency.count)),
                ("p50_ns", .integer(latency.nanoseconds(atPercentile: 50))),
                ("max_ns", .integer(latency.nanoseconds(atPercentile: 100))),
            ]
            return (name, JSONText.object(members))
        }
        return .report(kind: "kiln bench near --writes", latencies + [("met", targets.json)])
    }
}
