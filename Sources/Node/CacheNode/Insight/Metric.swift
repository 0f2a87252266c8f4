// Named metrics for monitoring systems; the Admin module formats them.

/// One metric of a node, with all its current samples.
public struct Metric: Sendable {
    /// The Prometheus type of a metric.
    public enum Kind: String, Sendable {
        /// A value that only increases until the node restarts.
        case counter
        /// A value that can go up and down.
        case gauge
        /// Cumulative counts of observations by upper bound.
        case histogram
    }

    /// One value of a metric.
    public struct Sample: Sendable {
        /// The name suffix of a histogram sample: `_bucket`, `_sum` or `_count`.
        public var suffix = ""
        /// The labels that distinguish this sample from the metric's others.
        public var labels: [(name: String, value: String)] = []
        /// The value.
        public var value: Double
    }

    /// The Prometheus name, including the unit.
    public let name: String
    /// The help text.
    public let help: String
    /// The metric's type.
    public let kind: Kind
    /// The metric's samples; never empty.
    public internal(set) var samples: [Sample]
}

/// A builder for a list of metrics.
struct MetricList {
    private(set) var metrics: [Metric] = []

    /// Adds the metrics of the table of statistics, each with all its series.
    mutating func addStatistics(_ totals: NodeTotals) {
        var added: Set<String> = []
        for row in Statistic.table {
            guard let export = row.export, added.insert(export.name).inserted else { continue }
            let series = Statistic.table.filter { $0.export?.name == export.name }
            add(
                export.name, export.help, row.kind == .counter ? .counter : .gauge,
                series.map { ($0.export?.labels ?? [], Double(totals[$0])) })
        }
    }

    mutating func gauge(_ name: String, _ help: String, _ value: Double) {
        add(name, help, .gauge, [([], value)])
    }

    mutating func gauge(_ name: String, _ help: String, _ value: some BinaryInteger) {
        gauge(name, help, Double(value))
    }

    mutating func counter(_ name: String, _ help: String, _ value: some BinaryInteger) {
        add(name, help, .counter, [([], Double(value))])
    }

    /// Adds a metric with labelled samples.
    mutating func add(
        _ name: String, _ help: String, _ kind: Metric.Kind,
        _ samples: [(labels: [(name: String, value: String)], value: Double)]
    ) {
        metrics.append(
            Metric(
                name: name, help: help, kind: kind,
                samples: samples.map { Metric.Sample(labels: $0.labels, value: $0.value) }))
    }

    /// Adds a metric whose samples have a single label.
    mutating func add(
        _ name: String, _ help: String, _ kind: Metric.Kind, by label: String,
        _ samples: [(String, some BinaryInteger)]
    ) {
        add(name, help, kind, samples.map { ([(label, $0.0)], Double($0.1)) })
    }

    /// Adds a metric with labelled histograms, unless `histograms` is empty.
    mutating func add(_ name: String, _ help: String, histograms: [[Metric.Sample]]) {
        guard !histograms.isEmpty else { return }
        metrics.append(
            Metric(name: name, help: help, kind: .histogram, samples: Array(histograms.joined())))
    }
}
