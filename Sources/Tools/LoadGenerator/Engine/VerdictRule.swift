/// Decides whether a run's numbers were limited by the generator instead of the servers.
struct VerdictRule {
    /// True if operations were sent on a fixed schedule, without waiting for replies.
    let isOpenLoop: Bool

    /// The CPU utilization at which a thread counts as saturated.
    static let fullThread = 0.95
    /// An open-loop run is invalid if its p99 send delay exceeds this many nanoseconds and also
    /// exceeds the fraction ``lagShare`` of its p99 latency.
    static let lagNanoseconds: UInt64 = 1_000_000
    static let lagShare = 0.1
    /// A warning is given if threads spend more than this fraction of their time waiting for a CPU.
    static let waitedShare = 0.1

    /// Decides whether a run's measurements can be trusted, and collects warnings about them.
    ///
    /// `firstError` is the first error line that a server sent.
    func verdict(on result: RunResult, firstError: String?) -> Verdict {
        var verdict = Verdict()
        checkReplies(result, firstError, &verdict)
        // Skip the remaining checks for a run of zero duration, because it has no rates.
        guard result.seconds > 0 else { return verdict }
        checkCPU(result, &verdict)
        checkLag(result, &verdict)
        if result.generator.waitedSeconds
            > Self.waitedShare * result.seconds * Double(max(result.generator.threads, 1))
        {
            verdict.warnings.append(
                "the generator waited for a CPU for"
                    + " \(percent(result.generator.waitedSeconds / result.seconds))"
                    + " of the time, which inflates the latencies; give it dedicated CPUs")
        }
        return verdict
    }

    /// Reports a saturated generator thread as the bottleneck, unless a server thread is saturated
    /// too.
    private func checkCPU(_ result: RunResult, _ verdict: inout Verdict) {
        guard result.generator.busiestThreadShare >= Self.fullThread else { return }
        let share = percent(result.generator.busiestThreadShare)
        let busiest = result.servers.compactMap(\.busiestThreadShare).max()
        if let busiest, busiest >= Self.fullThread {
            verdict.warnings.append(
                "the generator and the server were both saturated: their busiest threads used"
                    + " \(share) and \(percent(busiest)) of a CPU")
            return
        }
        let known = busiest.map { ", the busiest server thread \(percent($0))" } ?? ""
        verdict.reasons.append(
            "a generator thread was saturated (\(share) of a CPU\(known)): raise --threads, use"
                + " more machines, or lower the load")
    }

    private func checkLag(_ result: RunResult, _ verdict: inout Verdict) {
        guard isOpenLoop else { return }
        let lag = result.generator.lagP99Nanoseconds
        let latency = result.total.latency.nanoseconds(atPercentile: 99)
        if lag > Self.lagNanoseconds && Double(lag) > Self.lagShare * Double(latency) {
            verdict.reasons.append(
                "the generator sent late (\(lag / 1_000) us behind schedule at p99):"
                    + " raise --threads, lower --rate, or give it dedicated CPUs")
        }
        if result.unsent > 0 {
            verdict.warnings.append(
                "\(result.unsent) scheduled operations were never sent: the servers cannot keep"
                    + " up with --rate, or --clients times --pipeline is too small")
        }
    }

    private func checkReplies(
        _ result: RunResult, _ firstError: String?, _ verdict: inout Verdict
    ) {
        if result.requests == 0 {
            verdict.reasons.append("nothing was answered\(firstError.map { ": \($0)" } ?? "")")
        } else if result.errors > 0 {
            let first = firstError.map { ", the first one: \($0)" } ?? ""
            verdict.warnings.append("\(result.errors) operations failed\(first)")
        }
        if result.unanswered > 0 {
            verdict.warnings.append("\(result.unanswered) operations were never answered")
        }
    }

    private func percent(_ share: Double) -> String {
        "\(Int((share * 100).rounded())) %"
    }
}
