// The metrics of Prometheus' memcached_exporter under the same names, so that its dashboards and
// rules work with Kiln. Metrics for features that Kiln lacks are omitted: the proxy, the segmented
// LRU and extstore's pages.
//
// Two types differ: `memcached_uptime_seconds` and `memcached_slab_items_evicted_time_seconds` are
// gauges, as promtool requires for such names.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Storage
internal import Synchronization

extension MetricList {
    mutating func addMemcached(_ shared: NodeShared, _ totals: NodeTotals) {
        addProcess(shared)
        addConnections(shared, totals)
        addCommands(totals)
        addItems(shared, totals)
        addCrawler(shared, totals)
        addItemClass(shared, totals)
        FlashReport(of: shared)?.addMetrics(to: &self)
    }

    private mutating func addProcess(_ shared: NodeShared) {
        let now = shared.clock.reading
        gauge("memcached_up", "Whether the server is up; always 1.", 1)
        gauge(
            "memcached_uptime_seconds", "Seconds since the server started.",
            shared.uptimeSeconds(at: now.instant))
        gauge(
            "memcached_time_seconds", "The server's time, in seconds since 1970.", now.unixSeconds)
        add(
            "memcached_version", "The version reported to clients.", .gauge, by: "version",
            [("\(KilnVersion.memcached)", 1)])
        var usage = rusage()
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        add(
            "memcached_process_user_cpu_seconds_total", "User CPU time.",
            .counter, [([], usage.ru_utime.seconds)])
        add(
            "memcached_process_system_cpu_seconds_total", "System CPU time.",
            .counter, [([], usage.ru_stime.seconds)])
    }

    private mutating func addConnections(_ shared: NodeShared, _ totals: NodeTotals) {
        gauge(
            "memcached_max_connections", "Client connections allowed at once.",
            shared.connectionLimit)
        gauge(
            "memcached_accepting_connections", "Whether connections are accepted.",
            totals[.acceptsPaused] == 0 ? 1 : 0)
    }

    private mutating func addCommands(_ totals: NodeTotals) {
        let shards = totals.commands
        // `cmd_set` includes compare-and-swap commands.
        let swaps = shards.casHits &+ shards.casMisses &+ shards.casBadval
        let counts: [(command: String, status: String, UInt64)] = [
            ("get", "hit", shards.getHits), ("get", "miss", shards.getMisses),
            ("delete", "hit", shards.deleteHits), ("delete", "miss", shards.deleteMisses),
            ("incr", "hit", shards.incrHits), ("incr", "miss", shards.incrMisses),
            ("decr", "hit", shards.decrHits), ("decr", "miss", shards.decrMisses),
            ("cas", "hit", shards.casHits), ("cas", "miss", shards.casMisses),
            ("cas", "badval", shards.casBadval),
            ("touch", "hit", shards.touchHits), ("touch", "miss", shards.touchMisses),
            ("flush", "hit", totals[.flushCommands]),
            ("set", "hit", shards.cmdSet >= swaps ? shards.cmdSet - swaps : 0),
        ]
        add(
            "memcached_commands_total", "Commands on this node's items, by result.", .counter,
            counts.map { ([("command", $0.command), ("status", $0.status)], Double($0.2)) })
    }

    private mutating func addItems(_ shared: NodeShared, _ totals: NodeTotals) {
        gauge(
            "memcached_limit_bytes", "Bytes this server may use for storage.",
            shared.shards.pool.limitBytes)
        counter(
            "memcached_direct_reclaims_total", "Times a write had to free memory itself.",
            totals.store.merges)
    }

    private mutating func addCrawler(_ shared: NodeShared, _ totals: NodeTotals) {
        let crawler = shared.crawler
        let name = "memcached_lru_crawler_"
        gauge(
            name + "enabled", "Whether keys may be listed by lru_crawler.",
            crawler.isEnabled.load(ordering: .relaxed) ? 1 : 0)
        gauge(
            name + "sleep", "Microseconds to sleep between items.",
            crawler.sleepMicroseconds.load(ordering: .relaxed))
        gauge(
            name + "to_crawl", "Maximum items per crawl; 0 means all.",
            crawler.itemsPerRun.load(ordering: .relaxed))
        counter(
            name + "starts_total", "Key dumps started.",
            crawler.starts.load(ordering: .relaxed))
        counter(
            name + "items_checked_total", "Items scanned by key dumps.",
            crawler.itemsChecked.load(ordering: .relaxed))
        counter(
            name + "reclaimed_total", "Expired items whose memory was reclaimed.",
            totals.store.reclaimed)
    }
}

extension timeval {
    var seconds: Double { Double(tv_sec) + Double(tv_usec) / 1_000_000 }
}
