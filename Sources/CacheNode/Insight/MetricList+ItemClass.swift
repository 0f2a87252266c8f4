// memcached_exporter's slab class metrics. As in `stats items` and `stats slabs`, Kiln reports a
// single class, number 1, with segments as pages and the mean item size as the chunk size.
internal import DataPlane
internal import Storage

extension MetricList {
    mutating func addItemClass(_ shared: NodeShared, _ totals: NodeTotals) {
        addItemQueue(shared, totals)
        addPages(shared, totals.store)
        let shards = totals.shards
        let hits: [(String, String, UInt64)] = [
            ("get", "hit", shards.getHits), ("delete", "hit", shards.deleteHits),
            ("incr", "hit", shards.incrHits), ("decr", "hit", shards.decrHits),
            ("cas", "hit", shards.casHits), ("cas", "badval", shards.casBadval),
            ("touch", "hit", shards.touchHits),
            ("set", "hit", shards.cmdSet &- min(shards.cmdSet, shards.casHits &+ shards.casBadval)),
        ]
        add(
            "memcached_slab_commands_total", "Commands on the items of a class, by result.",
            .counter,
            hits.map { ([("slab", "1"), ("command", $0.0), ("status", $0.1)], Double($0.2)) })
        add(
            "memcached_slab_lru_hits_total", "Reads that found an item, by its queue.", .counter,
            [([("slab", "1"), ("lru", "cold")], Double(shards.getHits))])
    }

    private mutating func addItemQueue(_ shared: NodeShared, _ totals: NodeTotals) {
        let store = totals.store
        let oldest = shared.summaries.map(\.value.oldestSeconds).max() ?? 0
        gauges([
            ("current_items", "Items stored now.", store.items),
            ("cold_items", "Items in the one queue there is.", store.items),
            ("items_age_seconds", "Seconds since the oldest item was used.", oldest),
            (
                "items_evicted_time_seconds",
                "Seconds that the item evicted last had not been used for.",
                Int(store.evictedSeconds)
            ),
        ])
        let counts: [(String, String, UInt64)] = [
            ("evicted_total", "Items removed before their end, to make room.", store.evictions),
            (
                "evicted_nonzero_total", "Of the evicted items, those that had an end.",
                store.evictedNonzero
            ),
            (
                "evicted_unfetched_total", "Of the evicted items, those never read.",
                store.evictedUnfetched
            ),
            (
                "expired_unfetched_total", "Items that came to their end and were never read.",
                store.expiredUnfetched
            ),
            ("outofmemory_total", "Requests refused for want of memory.", store.outOfMemory),
            ("reclaimed_total", "Items whose memory came back after their end.", store.reclaimed),
            (
                "crawler_reclaimed_total", "Items whose memory came back after their end.",
                store.reclaimed
            ),
        ]
        for (name, help, value) in counts {
            add("memcached_slab_items_" + name, help, .counter, by: "slab", [("1", value)])
        }
    }

    private mutating func addPages(_ shared: NodeShared, _ store: StoreStatistics) {
        let held = store.slots * shared.shards.segmentBytes
        let mean = store.items > 0 ? max(1, (store.liveBytes + store.items - 1) / store.items) : 1
        let chunks = store.slots > 0 ? max(store.items, held / mean) : 0
        gauges([
            ("chunk_size_bytes", "Bytes of an item, on average.", mean),
            ("chunks_per_page", "Items that a segment holds.", shared.shards.segmentBytes / mean),
            ("current_pages", "Segments held now.", store.slots),
            ("current_chunks", "Items that the held segments have room for.", chunks),
            ("chunks_used", "Items stored now.", store.items),
            ("chunks_free", "Items there is still room for.", chunks - store.items),
            ("mem_requested_bytes", "Bytes of the items stored now.", store.liveBytes),
        ])
    }

    private mutating func gauges(_ values: [(name: String, help: String, value: Int)]) {
        for (name, help, value) in values {
            add("memcached_slab_" + name, help, .gauge, by: "slab", [("1", value)])
        }
    }
}
