public import Primitives
public import LoadGenerator

/// The output formats of a `kiln bench` report.
extension BenchReport: BenchResult {
    /// True if the benchmark ended without an error but its results are invalid.
    public var hasFailed: Bool { error == nil && !isValid }

    /// Returns all tables, with headings in bold if `styled`.
    public func table(styled: Bool) -> String { BenchTable(report: self).text(styled: styled) }

    /// All measurements, including the histograms.
    public var json: JSONText { BenchJSON(report: self).json }

    /// The latency percentiles and per-second results as CSV.
    public var csv: String {
        let tables = BenchCSV(report: self)
        return "\(tables.percentiles)\n\(tables.seconds)"
    }

    /// A named latency distribution in HdrHistogram's format for each kind of operation.
    ///
    /// An open-loop run adds entries such as `get-from-send`. These measure latency from the actual
    /// send time instead of the scheduled time.
    public var distributions: [(name: String, text: String)] {
        guard let run = detailedRun?.run else { return [] }
        var texts: [(name: String, text: String)] = []
        for operation in run.operations where operation.latency.count > 0 {
            let name = operation.kind.name
            texts.append((name, operation.latency.percentileDistribution))
            if run.intendedRate != nil {
                texts.append(("\(name)-from-send", operation.serviceTime.percentileDistribution))
            }
        }
        return texts
    }

    /// The report as an HTML page with plots.
    public var html: String { BenchHTML(report: self).text }

    /// Reads the JSON of an earlier report from a file.
    public init(file: String) throws(ConsoleError) {
        self = try BenchJSON.report(from: ReportFile.read(file), name: file)
    }
}
