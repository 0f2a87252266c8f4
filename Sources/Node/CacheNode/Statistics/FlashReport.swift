// The flash tier's figures, under the names of memcached's extstore and of its Prometheus exporter.
internal import DataPlane
internal import NodeMemory
internal import Primitives
internal import Storage

/// The state of a node's flash tier.
struct FlashReport {
    private let counts: FlashStatistics
    private var (items, promotions): (UInt64, UInt64) = (0, 0)

    /// Collects the figures; nil if the node has no flash.
    init?(of shared: NodeShared) {
        guard let flash = shared.shards.flash else { return nil }
        counts = flash.statistics
        for number in 0..<shared.shards.count {
            let (stored, returned) = shared.shards.withShard(number) {
                ($0.store.referenceCount, $0.store.promotionCount)
            }
            (items, promotions) = (items + UInt64(stored), promotions + returned)
        }
    }

    /// The counters of clients' reads, which `stats reset` resets as in memcached.
    var readCounters: [(name: StaticString, count: UInt64)] {
        [
            ("get_extstore", counts.readValues + counts.lostValues),
            ("get_aborted_extstore", counts.refusedReads), ("get_oom_extstore", 0),
            ("recache_from_extstore", promotions), ("miss_from_extstore", counts.lostValues),
            ("badcrc_from_extstore", counts.damagedValues),
        ]
    }

    /// Returns the lines that `stats` prints, given the report at the last `stats reset`.
    ///
    /// Those that are always 0 are there for tools that require them.
    func statistics(since reset: FlashReport?) -> [(StaticString, UInt64)] {
        let before = reset?.readCounters
        let reads: [(StaticString, UInt64)] = readCounters.enumerated().map { index, counter in
            (counter.name, counter.count &- (before?[index].count ?? 0))
        }
        return reads + fileStatistics
    }

    private var fileStatistics: [(StaticString, UInt64)] {
        [
            ("extstore_compact_lost", counts.lostMoves),
            ("extstore_compact_rescues", counts.movedValues),
            ("extstore_compact_skipped", counts.failedMoves),
            ("extstore_page_allocs", 0), ("extstore_page_evictions", 0),
            ("extstore_page_reclaims", 0),
            ("extstore_pages_free", pages(counts.limitBytes) - pages(counts.usedBytes)),
            ("extstore_pages_used", pages(counts.usedBytes)), ("extstore_objects_evicted", 0),
            ("extstore_objects_read", counts.readValues),
            ("extstore_objects_written", counts.writtenValues), ("extstore_objects_used", items),
            ("extstore_bytes_evicted", 0), ("extstore_bytes_written", counts.writtenBytes),
            ("extstore_bytes_read", counts.readBytes), ("extstore_bytes_used", counts.usedBytes),
            ("extstore_bytes_fragmented", 0), ("extstore_limit_maxbytes", counts.limitBytes),
            ("extstore_io_queue", UInt64(counts.queuedReads)),
            ("kiln_flash_skipped", counts.skippedValues), ("kiln_flash_errors", counts.errors),
            ("kiln_flash_moved_bytes", counts.movedBytes),
        ]
    }

    /// Returns a size in extstore's default pages of 64 MiB.
    private func pages(_ bytes: UInt64) -> UInt64 { (bytes + 64 << 20 - 1) >> 26 }

    /// The figures for the dashboard.
    var overview: JSONText {
        let figures: [(String, UInt64)] = [
            ("limit_bytes", counts.limitBytes), ("used_bytes", counts.usedBytes), ("items", items),
            ("hits", counts.readValues), ("misses", counts.lostValues),
            ("bytes_written", counts.writtenBytes),
        ]
        var json = JSONText()
        for (name, figure) in figures { json.add(name, Int(clamping: figure)) }
        return json
    }

    func addMetrics(to list: inout MetricList) {
        let gauges = [
            ("objects_used", "Items whose values are on flash.", items),
            ("bytes_used", "Bytes of the flash file that have been written.", counts.usedBytes),
            ("bytes_limit", "Bytes of the flash file for values.", counts.limitBytes),
            ("io_queue_depth", "Reads that wait for the device.", UInt64(counts.queuedReads)),
        ]
        for (name, help, value) in gauges { list.gauge("memcached_extstore_" + name, help, value) }
        let counters = [
            ("memcached_extstore_objects_read", "Values read from flash.", counts.readValues),
            ("memcached_extstore_objects_written", "Values sent to flash.", counts.writtenValues),
            ("memcached_extstore_bytes_read", "Bytes of values read from flash.", counts.readBytes),
            ("memcached_extstore_bytes_written", "Bytes written to flash.", counts.writtenBytes),
            ("kiln_flash_misses", "Reads from flash that found no value.", counts.lostValues),
            (
                "kiln_flash_skipped", "Values evicted because flash was behind.",
                counts.skippedValues
            ),
            ("kiln_flash_errors", "Failed reads and writes of the flash file.", counts.errors),
            ("kiln_flash_moved_bytes", "Bytes of values written by compaction.", counts.movedBytes),
        ]
        for (name, help, value) in counters { list.counter(name + "_total", help, value) }
    }
}
