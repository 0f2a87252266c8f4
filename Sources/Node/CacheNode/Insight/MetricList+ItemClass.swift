// memcached_exporter's slab class metrics. As in `stats items` and `stats slabs`, Kiln reports a
// single class, number 1, with segments as pages and the mean item size as the chunk size.
internal import DataPlane
internal import Storage

extension MetricList {
    mutating func addItemClass(_ shared: NodeShared, _ totals: NodeTotals) {
        addItemQueue(shared, totals)
        addPages(shared, totals.store)
        let shards = totals.commands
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
            "memcached_slab_lru_hits_total", "Read hits, by LRU queue.", .counter,
            [([("slab", "1"), ("lru", "cold")], Double(shards.getHits))])
    }

    private mutating func addItemQueue(_ shared: NodeShared, _ totals: NodeTotals) {
        let store = totals.store
        let oldest = shared.summaries.map(\.value.oldestSeconds).max() ?? 0
        gauges([
            ("current_items", "Items stored now.", store.items),
            ("cold_items", "Items in the cold queue, which is all items.", store.items),
            ("items_age_seconds", "Seconds since the oldest item was used.", oldest),
            (
                "items_evicted_time_seconds",
                "Idle time of the most recently evicted item, in seconds.",
                Int(store.evictedSeconds)
            ),
        ])
        let counts: [(String, String, UInt64)] = [
            ("evicted_total", "Unexpired items evicted to free memory.", store.evictions),
            (
                "evicted_nonzero_total", "Evicted items that had an expiry time.",
                store.evictedNonzero
            ),
            (
                "evicted_unfetched_total", "Evicted items that were never read.",
                store.evictedUnfetched
            ),
            (
                "expired_unfetched_total", "Items that expired without being read.",
                store.expiredUnfetched
            ),
            ("outofmemory_total", "Requests refused for lack of memory.", store.outOfMemory),
            ("reclaimed_total", "Expired items whose memory was reclaimed.", store.reclaimed),
            (
                "crawler_reclaimed_total", "Expired items whose memory was reclaimed.",
                store.reclaimed
            ),
        ]
        for (name, help, value) in counts {
            add("memcached_slab_items_" + name, help, .counter, by: "slab", [("1", value)])
        }
    }

    private mutating func addPages(_ shared: NodeShared, _ store: StoreStatistics) {
        let held = store.heldBytes
        let mean = store.items > 0 ? max(1, (store.liveBytes + store.items - 1) / store.items) : 1
        let chunks = store.slots > 0 ? max(store.items, held / mean) : 0
        gauges([
            ("chunk_size_bytes", "Bytes of an item, on average.", mean),
            ("chunks_per_page", "Items that a segment holds.", shared.shards.segmentBytes / mean),
            ("current_pages", "Allocated segments.", shared.shards.segmentCount(store)),
            ("current_chunks", "Items that fit in the allocated segments.", chunks),
            ("chunks_used", "Items stored now.", store.items),
            (
                "chunks_free", "Additional items that would fit in the allocated segments.",
                chunks - store.items
            ),
            ("mem_requested_bytes", "Bytes of the items stored now.", store.liveBytes),
        ])
    }

    private mutating func gauges(_ values: [(name: String, help: String, value: Int)]) {
        for (name, help, value) in values {
            add("memcached_slab_" + name, help, .gauge, by: "slab", [("1", value)])
        }
    }
}
