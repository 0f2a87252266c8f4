// The metrics of a comparison, and the data for resampling them.
import Primitives
import LoadGenerator

/// A metric by which two reports are compared.
struct MetricKind {
    var name: String
    var isBetterHigh: Bool
    /// True if the metric can be resampled from the data within a single run.
    var drawsWithinRuns: Bool
    /// Extracts the metric from a run.
    var sample: (RunResult) -> MetricSample

    /// All metrics, in table order.
    static var all: [MetricKind] {
        var kinds = [
            MetricKind(name: "rate", isBetterHigh: true, drawsWithinRuns: true) {
                MetricSample(rateOf: $0)
            }
        ]
        for percentile in [50, 90, 99, 99.9] {
            let digits = percentile == percentile.rounded() ? "\(Int(percentile))" : "\(percentile)"
            kinds.append(
                MetricKind(name: "p\(digits)", isBetterHigh: false, drawsWithinRuns: true) {
                    MetricSample(percentile: percentile, of: $0.total.latency)
                })
        }
        kinds.append(
            MetricKind(name: "server CPU/request", isBetterHigh: false, drawsWithinRuns: false) {
                MetricSample(constant: $0.serverSecondsPerRequest.map { $0 * 1e9 })
            })
        return kinds
    }
}

/// One run's value of a metric, with the data for resampling it.
struct MetricSample {
    private enum Source {
        case nothing
        case constant
        /// The number of operations completed in each full second of the run.
        case seconds([Double])
        /// The cumulative distribution: each distinct latency, with the fraction at or below it.
        case latencies([(nanoseconds: Double, share: Double)], count: UInt64, quantile: Double)
    }

    /// The measured value.
    let value: Double
    private let source: Source

    /// True if the run has no value for the metric.
    var isEmpty: Bool {
        if case .nothing = source { return true }
        return false
    }

    /// Creates a sample that resampling leaves unchanged, or an empty sample if `value` is nil.
    init(constant value: Double?) {
        self.value = value ?? 0
        source = value == nil ? .nothing : .constant
    }

    /// Creates a sample of a run's request rate.
    ///
    /// An incomplete last second is left out of the resampling data.
    init(rateOf run: RunResult) {
        value = run.rate
        let whole = run.samples.filter { Double($0.second + 1) <= run.seconds }
        source =
            run.requests == 0
            ? .nothing
            : whole.count < 2 ? .constant : .seconds(whole.map { Double($0.requests) })
    }

    /// Creates a sample of a percentile of `latency`.
    init(percentile: Double, of latency: LatencyHistogram) {
        value = Double(latency.nanoseconds(atPercentile: percentile))
        guard latency.count > 0 else {
            source = .nothing
            return
        }
        var sum: UInt64 = 0
        let steps = latency.recorded.map { value in
            sum += value.count
            return (
                nanoseconds: Double(value.nanoseconds),
                share: Double(sum) / Double(latency.count)
            )
        }
        source = .latencies(steps, count: latency.count, quantile: percentile / 100)
    }

    /// Returns the metric's value for one random resample of the run's data.
    func drawn(_ random: inout BootstrapResampler) -> Double {
        switch source {
        case .nothing, .constant: return value
        case .seconds(let counts):
            var sum = 0.0
            for _ in counts { sum += counts[random.index(below: counts.count)] }
            let mean = counts.reduce(0, +)
            return mean == 0 ? value : value * sum / mean
        case .latencies(let steps, let count, let quantile):
            // The k-th smallest of n uniform random numbers follows Beta(k, n - k + 1). One Beta
            // draw therefore gives the percentile's position, without resampling all n latencies.
            let rank = max(1, (Double(count) * quantile).rounded(.up))
            let share = random.beta(rank, Double(count) - rank + 1)
            return steps[steps.dropLast().partitioningIndex { $0.share >= share }].nanoseconds
        }
    }
}
