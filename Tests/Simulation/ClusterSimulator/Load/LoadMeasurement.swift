// Prints a table of how evenly load is spread over nodes.

/// Prints the busiest node's load over the mean for clusters of several sizes.
public enum LoadMeasurement {
    private static let exponents = [0.9, 0.99, 1.2]
    private static let rules: [(name: String, copies: LoadModel.Copies)] = [
        ("none", .none), ("fixed 3", .fixed(3)), ("adaptive", .adaptive),
    ]

    /// Prints a row for each size, exponent and kind of ring: the mean over `rings` rings.
    public static func run(sizes: [Int], rings: Int, _ say: (String) -> Void) {
        say("| nodes | ring | Zipf | none | fixed 3 | adaptive | hot keys | uniform keys |")
        say("|---:|---|---:|---:|---:|---:|---:|---:|")
        for size in sizes {
            for isBalanced in [false, true] {
                for exponent in exponents {
                    say(row(size, isBalanced, exponent, rings: rings))
                }
            }
        }
    }

    private static func row(
        _ size: Int, _ isBalanced: Bool, _ exponent: Double, rings: Int
    ) -> String {
        var sums = [Double](repeating: 0, count: rules.count)
        var (hot, uniform) = (0, 0.0)
        for ring in 0..<rings {
            // Skip sizes for which no ring can be built.
            guard let model = try? LoadModel(nodes: size, ring: ring, isBalanced: isBalanced)
            else { return "" }
            for (index, rule) in rules.enumerated() {
                let (loads, count) = model.loads(exponent: exponent, rule.copies)
                sums[index] += loads.max() ?? 0
                if rule.copies == .adaptive { hot += count }
            }
            uniform += model.loads(exponent: 0, .none).loads.max() ?? 0
        }
        let cells = sums.map { decimal($0 / Double(rings)) }
        let kind = isBalanced ? "evened out" : "as it is"
        return "| \(size) | \(kind) | \(exponent) | " + cells.joined(separator: " | ")
            + " | \(hot / rings) | \(decimal(uniform / Double(rings))) |"
    }

    private static func decimal(_ value: Double) -> String {
        let hundredths = Int((value * 100).rounded())
        let digits = hundredths % 100
        return "\(hundredths / 100).\(digits < 10 ? "0" : "")\(digits)"
    }
}
