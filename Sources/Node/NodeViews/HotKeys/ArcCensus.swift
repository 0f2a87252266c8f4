// Averages the load on a node's arcs over two seconds, for reporting to the leader.
package import ControlPlane
internal import HotKeys
internal import Placement

/// Accumulates quarter-second load measurements until there are enough for a report.
package struct ArcCensus: Sendable {
    /// A node's load in operations per second.
    package struct Count: Equatable, Sendable {
        package var operations: UInt64
        /// The busiest arcs that the node owns, busiest first.
        package var arcs: [HeatReport.Arc]
    }

    /// The number of quarter-second measurements per report, enough to collect a few thousand
    /// samples.
    private static let windows = 8

    private var sums: [ArcMark: (operations: Double, largest: Double)] = [:]
    private var total = 0.0
    private var count = 0

    /// Adds one quarter-second measurement, and returns the report if it is now complete.
    mutating func add(_ loads: [ArcLoad<ArcMark>], _ own: [ArcHeat.Report]) -> Count? {
        for report in own {
            total += report.counts.total.operations * report.perSecond
        }
        for load in loads {
            // Reads served by replicas do not count as this node's load.
            let operations = load.reads - load.copiedReads + load.writes
            sums[load.mark, default: (0, 0)].operations += operations
            sums[load.mark, default: (0, 0)].largest += load.largestKey
        }
        count += 1
        guard count == Self.windows else { return nil }
        defer { self = ArcCensus() }
        let heaviest = sums.sorted { one, other in
            (one.value.operations, one.key) > (other.value.operations, other.key)
        }.prefix(HeatReport.arcLimit)
        func mean(_ sum: Double) -> UInt64 { UInt64(max(0, sum) / Double(Self.windows)) }
        return Count(
            operations: mean(total),
            arcs: heaviest.map { mark, sums in
                HeatReport.Arc(
                    mark, operations: mean(sums.operations), largestKey: mean(sums.largest))
            })
    }
}
