internal import Primitives
// Converts the loops' fine-grained latency histograms into coarser Prometheus histograms.

/// The latency histogram of one command group, summed over all event loops since startup.
struct LatencyCounts {
    let buckets: [UInt64]

    init(buckets: [UInt64]) {
        self.buckets = buckets
    }

    init(_ group: CommandGroup, _ path: CommandPath, _ shared: NodeShared) {
        var sum = [UInt64](repeating: 0, count: LoopCounters.histogramWords)
        for loop in shared.counters {
            for (bucket, count) in loop.histogram(group, path).enumerated() {
                sum[bucket] &+= count
            }
        }
        buckets = sum
    }

    var isEmpty: Bool { buckets.allSatisfy { $0 == 0 } }

    /// The exponents of the exported bucket bounds: 2^10 through 2^30 ns, about 1 us through 1 s.
    private static let boundBits = 10...30

    /// Returns a Prometheus histogram in which each bucket counts the values below its bound.
    func samples(labels: [(name: String, value: String)]) -> [Metric.Sample] {
        var samples: [Metric.Sample] = []
        var (total, seconds, next) = (UInt64(0), 0.0, 0)
        func add(upTo end: Int) {
            for bucket in next..<end where buckets[bucket] > 0 {
                total += buckets[bucket]
                let highest = Double(LoopCounters.upperBound(ofBucket: bucket))
                let lowest =
                    bucket == 0 ? 0 : Double(LoopCounters.upperBound(ofBucket: bucket - 1) + 1)
                seconds += Double(buckets[bucket]) * (lowest + highest) / 2e9
            }
            next = end
        }
        for bits in Self.boundBits {
            // Each power of two from 16 ns upward has `subBuckets` source buckets.
            add(upTo: (bits - 3) * LoopCounters.subBuckets)
            let bound = Self.seconds(nanoseconds: 1 << bits)
            samples.append(
                Metric.Sample(
                    suffix: "_bucket", labels: labels + [("le", bound)], value: Double(total)))
        }
        add(upTo: buckets.count)
        samples.append(
            Metric.Sample(
                suffix: "_bucket", labels: labels + [("le", "+Inf")], value: Double(total)))
        samples.append(Metric.Sample(suffix: "_sum", labels: labels, value: seconds))
        samples.append(Metric.Sample(suffix: "_count", labels: labels, value: Double(total)))
        return samples
    }

    /// Formats nanoseconds as exact decimal seconds.
    private static func seconds(nanoseconds: Int) -> String {
        let digits = String(nanoseconds % 1_000_000_000)
        let fraction = String(repeating: "0", count: 9 - digits.count) + digits
        return "\(nanoseconds / 1_000_000_000).\(fraction)"
    }
}

extension MetricList {
    mutating func addLatencies(_ shared: NodeShared) {
        let commands = CommandGroup.allCases.filter { $0 != .indexGrowth }
        add(
            "kiln_command_duration_seconds",
            "Command latency on this node, from a loop iteration's last receive to its last"
                + " send. A forwarded command counts only until it is sent on.",
            histograms: commands.map { group in
                LatencyCounts(group, .here, shared).samples(labels: [("command", "\(group.word)")])
            })
        let paths: [CommandPath] = [.owner, .holder]
        let forwards = paths.flatMap { path in commands.map { (path, $0) } }
        add(
            "kiln_forward_duration_seconds",
            "Latency of forwarded commands, from their arrival until"
                + " the other node replies.",
            histograms: forwards.compactMap { path, group in
                let counts = LatencyCounts(group, path, shared)
                let labels = [("command", "\(group.word)"), ("path", path.word)]
                return counts.isEmpty ? nil : counts.samples(labels: labels)
            })
    }
}

extension CommandPath {
    /// The path's label value in metrics.
    var word: String {
        switch self {
        case .here: "here"
        case .owner: "owner"
        case .holder: "copy"
        }
    }
}
