// Simulates the nodes' range reports, so that ranges are split and moved while clients write.

import ControlPlane
import Placement
import Primitives

extension WholeCluster {
    /// The number of items reported per key, inflated so that a few keys trigger a split.
    private static let itemsPerKey: UInt64 = 300

    /// Reports a node's range contents by its newest table, as if every key were stored.
    mutating func countRanges(on index: Int) throws(Finding) {
        guard ring.placement.hasRanges, let process = nodes[index].process,
            let table = process.loops.first?.gate?.table
        else { return }
        var contents = [[[UInt8]]](repeating: [], count: table.arcCount)
        for key in keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            let word = key.span.bytes
            contents[Int(table.route(word, KeyHash(of: word)).arc)].append(key)
        }
        let samples = contents.indices.filter { table.isOwn(arc: $0) }.map { arc in
            RangeSample(
                table.arc(arc).mark, items: UInt64(contents[arc].count) * Self.itemsPerKey,
                keys: contents[arc])
        }
        try step(.rangesCounted(samples, epoch: table.epoch), on: index)
    }
}
