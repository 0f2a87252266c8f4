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
        let totals = shared.totals
        appendProcess()
        appendConnections(totals)
        appendCommands(totals.shards, totals)
        appendNode(totals)
        appendCrawlerAndLog(totals)
        appendItems(totals.store)
        let reset = shared.baseline.withLock { $0.flash }
        for (name, value) in FlashReport(of: shared)?.statistics(since: reset) ?? [] {
            text.appendStatistic(name, value)
        }
        appendOwn(totals)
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

    private mutating func appendConnections(_ totals: NodeTotals) {
        text.appendStatistic("max_connections", shared.connectionLimit)
        text.appendStatistic("curr_connections", totals[.currentConnections])
        text.appendStatistic("total_connections", totals[.totalConnections])
        text.appendStatistic("rejected_connections", totals[.rejectedConnections])
        text.appendStatistic("connection_structures", totals[.currentConnections])
        text.appendStatistic(
            "reserved_fds", CacheNodeMain.reservedDescriptors(shared.configuration))
    }

    private mutating func appendCommands(_ shards: ShardCounters, _ totals: NodeTotals) {
        let counts: [(StaticString, UInt64)] = [
            ("cmd_get", shards.cmdGet), ("cmd_set", shards.cmdSet),
            ("cmd_flush", totals[.flushCommands]), ("cmd_touch", shards.cmdTouch),
            ("cmd_meta", shards.cmdMeta), ("get_hits", shards.getHits),
            ("get_misses", shards.getMisses), ("get_expired", shards.getExpired),
            ("get_flushed", shards.getFlushed), ("delete_misses", shards.deleteMisses),
            ("delete_hits", shards.deleteHits), ("incr_misses", shards.incrMisses),
            ("incr_hits", shards.incrHits), ("decr_misses", shards.decrMisses),
            ("decr_hits", shards.decrHits), ("cas_misses", shards.casMisses),
            ("cas_hits", shards.casHits), ("cas_badval", shards.casBadval),
            ("touch_hits", shards.touchHits), ("touch_misses", shards.touchMisses),
            ("store_too_large", shards.storeTooLarge), ("store_no_memory", shards.storeNoMemory),
            ("auth_cmds", totals[.authCommands]), ("auth_errors", totals[.authErrors]),
        ]
        for (name, value) in counts { text.appendStatistic(name, value) }
    }

    private mutating func appendNode(_ totals: NodeTotals) {
        if shared.live.idleTimeoutSeconds.load(ordering: .relaxed) > 0 {
            text.appendStatistic("idle_kicks", totals[.idleKicks])
        }
        if let tls = shared.tls {
            text.appendStatistic("ssl_handshake_errors", totals[.handshakeErrors])
            let age = now.instant.nanoseconds - tls.since.nanoseconds
            text.appendStatistic(
                "time_since_server_cert_refresh", UInt64(max(0, age) / 1_000_000_000))
        }
        text.appendStatistic("bytes_read", totals[.bytesRead])
        text.appendStatistic("bytes_written", totals[.bytesWritten])
        text.appendStatistic("limit_maxbytes", shared.shards.pool.limitBytes)
        text.appendStatistic("accepting_conns", totals[.acceptsPaused] == 0 ? 1 : 0)
        text.appendStatistic("listen_disabled_num", totals[.acceptPauses])
        text.appendStatistic("time_in_listen_disabled_us", totals[.acceptPausedMicroseconds])
        text.appendStatistic("threads", shared.configuration.threads)
        text.appendStatistic("conn_yields", totals[.connectionYields])
        let buckets = max(1, totals.indexBuckets)
        text.appendStatistic(
            "hash_power_level", Int.bitWidth - 1 - buckets.leadingZeroBitCount)
        text.appendStatistic("hash_bytes", totals.store.indexBytes)
        // Indexes grow one bucket at a time, so there is no expansion phase.
        text.appendStatistic("hash_is_expanding", 0)
    }

    private mutating func appendCrawlerAndLog(_ totals: NodeTotals) {
        text.appendStatistic("lru_crawler_running", shared.crawler.runningCount > 0 ? 1 : 0)
        text.appendStatistic(
            "lru_crawler_starts", shared.crawler.starts.load(ordering: .relaxed))
        let watchers = shared.watchers
        let dropped = watchers.dropped.load(ordering: .relaxed) &+ totals.eventsDropped
        text.appendStatistic("log_worker_dropped", dropped)
        text.appendStatistic("log_worker_written", watchers.written.load(ordering: .relaxed))
        text.appendStatistic(
            "log_watcher_skipped", watchers.skipped.load(ordering: .relaxed))
        text.appendStatistic("log_watcher_sent", watchers.sent.load(ordering: .relaxed))
        text.appendStatistic("log_watchers", watchers.count)
    }

    private mutating func appendItems(_ store: StoreStatistics) {
        text.appendStatistic("bytes", store.liveBytes)
        text.appendStatistic("curr_items", store.items)
        let counts: [(StaticString, UInt64)] = [
            ("total_items", store.totalItems), ("expired_unfetched", store.expiredUnfetched),
            ("evicted_unfetched", store.evictedUnfetched), ("evicted_active", store.evictedActive),
            ("evictions", store.evictions), ("reclaimed", store.reclaimed),
            ("crawler_reclaimed", store.reclaimed),
            ("crawler_items_checked", shared.crawler.itemsChecked.load(ordering: .relaxed)),
            ("direct_reclaims", store.merges),
        ]
        for (name, value) in counts { text.appendStatistic(name, value) }
    }

    private mutating func appendOwn(_ totals: NodeTotals) {
        let store = totals.store
        text.appendStatistic("kiln_version", text: KilnVersion.current)
        let sizes: [(StaticString, Int)] = [
            ("kiln_shards", shared.shards.access.count),
            ("kiln_segment_bytes", shared.shards.segmentBytes),
            ("kiln_segments", shared.shards.segmentCount(store)),
            ("kiln_dead_bytes", store.deadBytes), ("kiln_slack_bytes", store.slackBytes),
            ("kiln_gap_bytes", shared.shards.pool.gapBytes),
            ("kiln_pending_bytes", store.pendingBytes),
        ]
        for (name, value) in sizes { text.appendStatistic(name, value) }
        let counts: [(StaticString, UInt64)] = [
            ("kiln_buffer_bytes", totals[.bufferBytes]), ("kiln_merges", store.merges),
            ("kiln_compactions", store.compactions),
            ("kiln_segments_expired", store.segmentsExpired),
            ("kiln_chain_evictions", store.chainEvictions),
            ("kiln_protocol_errors", totals[.protocolErrors]),
            ("kiln_blocked_connections", totals[.blockedConnections]),
            ("kiln_turns", totals[.turns]), ("kiln_keys", totals[.keys]),
            ("kiln_lock_free_reads", totals[.lockFreeReads]),
            ("kiln_longest_turn_us", (totals[.longestTurn] + 999) / 1000),
            // No `kiln_` prefix: scripts that measure index growth look for this exact name.
            ("index_growth_pause_max_us", (totals[.indexGrowthPause] + 999) / 1000),
        ]
        for (name, value) in counts { text.appendStatistic(name, value) }
    }
}
