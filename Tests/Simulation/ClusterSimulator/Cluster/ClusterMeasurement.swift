// Measures how fast clusters stabilize after founding, after faults and after drills.

import Primitives

/// Measures the time from the end of a fault until the cluster is healthy.
enum ClusterMeasurement {
    /// The number of slowest runs to list.
    private static let named = 5

    /// Prints the results for each cluster size as they become available.
    static func run(seeds: ClosedRange<UInt64>, sizes: [Int], _ say: (String) -> Void) {
        for size in sizes {
            var rests: [(seed: UInt64, rest: Rest)] = []
            for seed in seeds {
                let report = ClusterSimulation.run(SimulationOptions(seed: seed, nodes: size))
                for rest in report.rests { rests.append((seed, rest)) }
                if let violation = report.violation { say("seed \(seed) FAILED at \(violation)") }
            }
            tell(rests, size, say)
        }
    }

    private static func tell(
        _ rests: [(seed: UInt64, rest: Rest)], _ size: Int, _ say: (String) -> Void
    ) {
        var properties: [String] = []
        for (_, rest) in rests where !properties.contains(rest.property) {
            properties.append(rest.property)
        }
        for property in properties {
            let all = rests.filter { $0.rest.property == property }
            var times = Quantiles()
            for (_, rest) in all { times.add(rest.milliseconds) }
            say("\(size) nodes, \(all.count) runs, \(property): \(times.summary)")
            let slowest = all.sorted { $0.rest.milliseconds > $1.rest.milliseconds }
            for (seed, rest) in slowest.prefix(named) {
                say("  seed \(seed): \(rest.milliseconds) ms, last for: \(rest.last ?? "nothing")")
            }
        }
    }
}
