import DataPlane
import FoundationEssentials
import Storage
import Testing

@testable import CacheNode

/// The table of statistics, and the manual's page about them.
@Suite struct StatisticTableTests {
    /// Kiln's own names in `stats` that are computed, or that come from the flash file.
    private static let computed: Set = [
        "kiln_version", "kiln_shards", "kiln_segment_bytes", "kiln_segments", "kiln_gap_bytes",
        "kiln_flash_skipped", "kiln_flash_errors", "kiln_flash_moved_bytes",
    ]
    /// The names in `stats cluster` that are computed, or that come from the control plane.
    private static let computedInCluster: Set = [
        "node", "cluster_id", "epoch", "installed_epoch", "settled_epoch", "leader", "term", "role",
        "members", "alive", "voters", "serve_lease_ms", "health_multiplier", "one_hop_percent",
        "soft_answers", "late_answers", "owed_deletes", "owed_deletes_total",
        "owed_delete_overflows",
    ]

    /// Returns the names in the first column of the first table after a line of the manual.
    private func documented(after heading: String) throws -> Set<String> {
        let root = #filePath.split(separator: "/").dropLast(4).joined(separator: "/")
        let page = try String(contentsOfFile: "/\(root)/docs/reference/stats.md", encoding: .utf8)
        let rows = page.split(separator: "\n").drop { $0 != heading }.drop { !$0.hasPrefix("| `") }
            .prefix { $0.hasPrefix("| `") }
        let cells = rows.flatMap { $0.split(separator: "|")[0].split(separator: ",") }
        return Set(cells.map { String($0.filter { $0 != "`" && $0 != " " }) })
    }

    @Test func everyCounterAndEveryWordHasOneRow() {
        #expect(
            Statistic.loopCounters.map(\.counter.rawValue).sorted()
                == LoopCounter.allCases.map(\.rawValue))
        let offsets = Array(stride(from: 0, to: MemoryLayout<ShardStatistics>.size, by: 8))
        #expect(Statistic.shardWords.map(\.offset).sorted() == offsets)
    }

    @Test func theManualListsExactlyKilnsOwnStatistics() throws {
        let own = Statistic.table.compactMap(\.name).drop { !$0.hasPrefix("kiln_") }
        #expect(try documented(after: "Kiln adds these:") == Self.computed.union(own))
        let cluster = Self.computedInCluster.union(Statistic.table.compactMap(\.clusterName))
        #expect(try documented(after: "## `stats cluster`") == cluster)
    }

    @Test func onlyTheMetricsOfCountersEndInTotal() {
        for row in Statistic.table {
            guard let name = row.export?.name else { continue }
            #expect(name.hasSuffix("_total") == (row.kind == .counter), "\(name)")
        }
    }

    @Test func shardsAreSummedAndResetByKind() {
        var shard = ShardStatistics()
        shard.merge(shard) { _, _, _ in 3 }
        var totals = NodeTotals()
        totals.loops = totals.loops.map { _ in 5 }
        totals.shards.add(shard)
        totals.shards.add(shard)
        #expect(totals.commands.getHits == 6 && totals.store.items == 6)
        #expect(totals.store.evictedSeconds == 3)
        let reset = totals.since(totals)
        #expect(reset.commands.getHits == 0 && reset.store.items == 6)
        #expect(reset[.keys] == 0 && reset[.copies] == 5 && reset[.heldReplies] == 5)
    }
}
