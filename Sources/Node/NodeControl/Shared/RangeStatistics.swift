// Collects and sums the event loops' per-range item counts.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

/// One event loop's item count for one key range.
package struct RangeTally: Sendable {
    /// The estimated number of items.
    package var items = 0.0
    /// The number of items sampled.
    package var met = 0
    /// Some of the sampled keys.
    package var keys: [[UInt8]] = []

    package init() {}
}

/// One event loop's counts under the routing table of one epoch.
package struct LoopTallies: Sendable {
    package let epoch: UInt64
    /// Counts by range index in that table.
    package var byRange: [Int: RangeTally] = [:]

    package init(epoch: UInt64) { self.epoch = epoch }
}

/// The event loops' latest item counts for this node's key ranges.
package final class RangeStatistics: Sendable {
    private let counts: Mutex<[LoopTallies?]>

    init(loops: Int) {
        counts = Mutex(Array(repeating: nil, count: loops))
    }

    /// Stores an event loop's counts.
    package func put(_ tallies: LoopTallies, loop number: Int) {
        counts.withLock { $0[number] = tallies }
    }

    /// Sums the counts for each range this node owns; nil until all loops have new counts for
    /// `table`.
    func take(_ table: RoutingTable) -> [RangeSample]? {
        let parts = counts.withLock { counts -> [LoopTallies]? in
            let parts = counts.compactMap { $0 }
            guard parts.count == counts.count else { return nil }
            counts = Array(repeating: nil, count: counts.count)
            return parts
        }
        guard let parts, parts.allSatisfy({ $0.epoch == table.epoch }) else { return nil }
        return (0..<table.arcCount).compactMap { arc in
            guard table.owner(ofArc: arc) == table.ownIndex else { return nil }
            let tallies = parts.compactMap { $0.byRange[arc] }
            let items = tallies.reduce(0) { $0 + $1.items }
            // Event loops hold equal shares of the keys, so their samples have equal weight.
            let keys = tallies.flatMap(\.keys).sorted { $0.lexicographicallyPrecedes($1) }
            return RangeSample(table.arc(arc).mark, items: UInt64(items), keys: keys)
        }
    }
}
