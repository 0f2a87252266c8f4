// `stats`: memcached's statistics in memcached's order, then Kiln's own. docs/reference/stats.md
// defines each one and lists those that Kiln omits.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Storage
internal import Synchronization

extension ServerAnswer {
    mutating func appendGeneralStatistics() {
        let totals = shared.totals.withForwardedCommands
        var lines = StatisticLines(totals, named: \.name)
        appendProcess()
        appendClients(totals, &lines)
        appendNode(totals, &lines)
        appendCrawlerAndLog(totals)
        appendItems(totals.store, &lines)
        let reset = shared.baseline.withLock { $0.flash }
        for (name, value) in FlashReport(of: shared)?.statistics(since: reset) ?? [] {
            text.appendStatistic(name, value)
        }
        appendOwn(totals.store, &lines)
        text.append(ReplyText.end)
    }

    private mutating func appendProcess() {
        text.appendStatistic("pid", Int(shared.processIdentifier))
        text.appendStatistic("uptime", Int(shared.uptimeSeconds(at: now.instant)))
        text.appendStatistic("time", Int(now.unixSeconds))
        text.append("STAT version ")
        text.append(KilnVersion.memcached)
        text.append(ReplyText.lineEnd)
        text.appendStatistic("pointer_size", MemoryLayout<UnsafeRawPointer>.size * 8)
        var usage = rusage()
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        text.appendStatistic(
            "rusage_user", seconds: Int(usage.ru_utime.tv_sec),
            microseconds: Int(usage.ru_utime.tv_usec))
        text.appendStatistic(
            "rusage_system", seconds: Int(usage.ru_stime.tv_sec),
            microseconds: Int(usage.ru_stime.tv_usec))
    }

    private mutating func appendClients(_ totals: NodeTotals, _ lines: inout StatisticLines) {
        text.appendStatistic("max_connections", shared.connectionLimit)
        text.appendStatistics(lines.take(through: "rejected_connections"))
        text.appendStatistic("connection_structures", totals[.currentConnections])
        text.appendStatistic(
            "reserved_fds", CacheNodeMain.reservedDescriptors(shared.configuration))
        text.appendStatistics(lines.take(through: "auth_errors"))
        let idleKicks = lines.take(through: "idle_kicks")
        if shared.live.idleTimeoutSeconds > 0 {
            text.appendStatistics(idleKicks)
        }
        let handshakeErrors = lines.take(through: "ssl_handshake_errors")
        guard let tls = shared.tls else { return }
        text.appendStatistics(handshakeErrors)
        let age = now.instant - tls.since
        text.appendStatistic("time_since_server_cert_refresh", Int(age.wholeSeconds))
    }

    private mutating func appendNode(_ totals: NodeTotals, _ lines: inout StatisticLines) {
        text.appendStatistics(lines.take(through: "bytes_written"))
        text.appendStatistic("limit_maxbytes", shared.shards.pool.limitBytes)
        text.appendStatistic("accepting_conns", totals[.acceptsPaused] == 0 ? 1 : 0)
        text.appendStatistics(lines.take(through: "time_in_listen_disabled_us"))
        text.appendStatistic("threads", shared.configuration.threads)
        text.appendStatistics(lines.take(through: "conn_yields"))
        let buckets = max(1, totals.shards.indexBuckets)
        text.appendStatistic(
            "hash_power_level", Int.bitWidth - 1 - buckets.leadingZeroBitCount)
        text.appendStatistics(lines.take(through: "hash_bytes"))
        // Indexes grow one bucket at a time, so there is no expansion phase.
        text.appendStatistic("hash_is_expanding", 0)
    }

    private mutating func appendCrawlerAndLog(_ totals: NodeTotals) {
        text.appendStatistic("lru_crawler_running", shared.crawler.runningCount > 0 ? 1 : 0)
        text.appendStatistic(
            "lru_crawler_starts", shared.crawler.starts.load(ordering: .relaxed))
        let watchers = shared.watchers
        let dropped = watchers.dropped.load(ordering: .relaxed) &+ totals.shards.eventsDropped
        text.appendStatistic("log_worker_dropped", dropped)
        text.appendStatistic("log_worker_written", watchers.written.load(ordering: .relaxed))
        text.appendStatistic(
            "log_watcher_skipped", watchers.skipped.load(ordering: .relaxed))
        text.appendStatistic("log_watcher_sent", watchers.sent.load(ordering: .relaxed))
        text.appendStatistic("log_watchers", watchers.count)
    }

    private mutating func appendItems(_ store: StoreStatistics, _ lines: inout StatisticLines) {
        text.appendStatistics(lines.take(through: "reclaimed"))
        text.appendStatistic("crawler_reclaimed", store.reclaimed)
        text.appendStatistic(
            "crawler_items_checked", shared.crawler.itemsChecked.load(ordering: .relaxed))
        text.appendStatistic("direct_reclaims", store.merges)
    }

    private mutating func appendOwn(_ store: StoreStatistics, _ lines: inout StatisticLines) {
        text.appendStatistic("kiln_version", text: KilnVersion.current)
        text.appendStatistic("kiln_shards", shared.shards.access.count)
        text.appendStatistic("kiln_segment_bytes", shared.shards.segmentBytes)
        text.appendStatistic("kiln_segments", shared.shards.segmentCount(store))
        text.appendStatistics(lines.take(through: "kiln_slack_bytes"))
        text.appendStatistic("kiln_gap_bytes", shared.shards.pool.gapBytes)
        text.appendStatistics(lines.rest)
    }
}
