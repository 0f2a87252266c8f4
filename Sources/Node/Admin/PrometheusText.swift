// Prometheus' text format, version 0.0.4.
internal import CacheNode

/// Encodes metrics for Prometheus.
enum PrometheusText {
    /// The content type of the format.
    static let contentType = "text/plain; version=0.0.4; charset=utf-8"

    /// Encodes `metrics`, each with its HELP and TYPE lines.
    static func text(of metrics: [Metric]) -> String {
        var text = ""
        text.reserveCapacity(64 << 10)
        for metric in metrics {
            text += "# HELP \(metric.name) \(escaped(metric.help, quotes: false))\n"
            text += "# TYPE \(metric.name) \(metric.kind.rawValue)\n"
            for sample in metric.samples {
                text += metric.name
                text += sample.suffix
                append(sample.labels, to: &text)
                text += " "
                text += number(sample.value)
                text += "\n"
            }
        }
        return text
    }

    private static func append(_ labels: [(name: String, value: String)], to text: inout String) {
        guard !labels.isEmpty else { return }
        text += "{"
        for (index, label) in labels.enumerated() {
            if index > 0 { text += "," }
            text += "\(label.name)=\"\(escaped(label.value, quotes: true))\""
        }
        text += "}"
    }

    /// Formats a value, omitting the decimal point for integers that a `Double` represents exactly.
    private static func number(_ value: Double) -> String {
        guard let whole = Int(exactly: value), whole.magnitude < 1 << 53 else {
            return value.isNaN
                ? "NaN" : value.isInfinite ? (value > 0 ? "+Inf" : "-Inf") : "\(value)"
        }
        return "\(whole)"
    }

    private static func escaped(_ text: String, quotes: Bool) -> String {
        guard text.utf8.contains(where: { $0 == 0x5C || $0 == 0x0A || $0 == 0x22 }) else {
            return text
        }
        var result = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\\": result += "\\\\"
            case "\n": result += "\\n"
            case "\"" where quotes: result += "\\\""
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result
    }
}
