// `stats items`, `stats slabs` and `stats settings`.
//
// memcached groups items by size into slab classes made of pages and chunks. Kiln reports a single
// class, number 1, with segments as pages and the mean item size as the chunk size. The values that
// tools derive (fill, pages, age) therefore describe the whole node.
internal import DataPlane
internal import Logging
internal import MemcacheProtocol
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Storage
internal import Synchronization
internal import TLS

extension ServerAnswer {
    mutating func appendItemStatistics() {
        let totals = shared.totals
        let store = totals.store
        guard store.items > 0 else { return text.append(ReplyText.end) }
        let items = UInt64(store.items)
        let values: [(StaticString, UInt64)] = [
            ("number", items), ("number_hot", 0), ("number_warm", 0), ("number_cold", items),
            ("age_hot", 0), ("age_warm", 0), ("age", UInt64(oldestSeconds())),
            ("mem_requested", UInt64(max(0, store.liveBytes))), ("evicted", store.evictions),
            ("evicted_nonzero", store.evictedNonzero),
            ("evicted_time", store.evictedSeconds), ("outofmemory", store.outOfMemory),
            ("tailrepairs", 0), ("reclaimed", store.reclaimed),
            ("expired_unfetched", store.expiredUnfetched),
            ("evicted_unfetched", store.evictedUnfetched),
            ("evicted_active", store.evictedActive), ("crawler_reclaimed", store.reclaimed),
            ("crawler_items_checked", shared.crawler.itemsChecked.load(ordering: .relaxed)),
            ("direct_reclaims", store.merges), ("hits_to_hot", 0), ("hits_to_warm", 0),
            ("hits_to_cold", totals.commands.getHits), ("hits_to_temp", 0),
        ]
        for (name, value) in values {
            text.appendClassStatistic(name, value, group: "items:")
        }
        text.append(ReplyText.end)
    }

    private func oldestSeconds() -> Int {
        var oldest = 0
        let time = now.instant
        for shard in 0..<shared.shards.access.count {
            oldest = max(
                oldest, shared.shards.access.withShard(shard) { $0.store.oldestSeconds(at: time) })
        }
        return oldest
    }

    mutating func appendSlabStatistics() {
        let totals = shared.totals
        let (store, shards) = (totals.store, totals.commands)
        let held = store.heldBytes
        if store.slots > 0 {
            let mean =
                store.items > 0 ? max(1, (store.liveBytes + store.items - 1) / store.items) : 1
            let chunks = max(store.items, held / mean)
            let values: [(StaticString, UInt64)] = [
                ("chunk_size", UInt64(mean)),
                ("chunks_per_page", UInt64(max(1, shared.shards.segmentBytes / mean))),
                ("total_pages", UInt64(shared.shards.segmentCount(store))),
                ("total_chunks", UInt64(chunks)),
                ("used_chunks", UInt64(store.items)), ("free_chunks", UInt64(chunks - store.items)),
                ("free_chunks_end", 0), ("get_hits", shards.getHits), ("cmd_set", shards.cmdSet),
                ("delete_hits", shards.deleteHits), ("incr_hits", shards.incrHits),
                ("decr_hits", shards.decrHits), ("cas_hits", shards.casHits),
                ("cas_badval", shards.casBadval), ("touch_hits", shards.touchHits),
            ]
            for (name, value) in values { text.appendClassStatistic(name, value) }
        }
        text.appendStatistic("active_slabs", store.slots > 0 ? 1 : 0)
        text.appendStatistic("total_malloced", held)
        text.append(ReplyText.end)
    }

    // MARK: Settings

    mutating func appendSettings() {
        appendAddressSettings()
        appendLimitSettings()
        appendSwitches()
        text.append(ReplyText.end)
    }

    private mutating func appendAddressSettings() {
        let settings = shared.configuration
        text.appendStatistic("maxbytes", shared.shards.pool.limitBytes)
        text.appendStatistic("maxconns", shared.connectionLimit)
        let port = shared.listeners.first { !$0.isUnix }?.port ?? 0
        text.appendStatistic("tcpport", port)
        text.appendStatistic("udpport", 0)
        let hosts = port == 0 ? "" : settings.listen.map(\.host).joined(separator: ",")
        text.appendStatistic("inter", text: hosts.isEmpty ? "NULL" : hosts)
        text.appendStatistic("verbosity", shared.verbosity.value)
        // memcached reports the cutoff of its last flush here; Kiln has no such value.
        text.appendStatistic("oldest", 0)
        text.appendStatistic("evictions", text: settings.evicts ? "on" : "off")
        text.appendStatistic("domain_socket", text: settings.unixSocketPath ?? "NULL")
        text.appendStatistic("memory_file", text: settings.memoryFile ?? "(null)")
        if shared.shards.flash != nil, let flash = settings.flash {
            text.appendStatistic("ext_item_size", flash.minValueBytes)
            text.appendStatistic("kiln_flash", text: flash.path)
        }
        text.appendStatistic("kiln_save_to", text: settings.saveFile ?? "NULL")
        text.appendStatistic("umask", text: String(settings.unixSocketMask, radix: 8))
        text.appendStatistic(
            "shutdown_command", flag: shared.live.allowsShutdown.load(ordering: .relaxed))
    }

    private mutating func appendLimitSettings() {
        let settings = shared.configuration
        text.appendStatistic("num_threads", settings.threads)
        let delimiter = Character(Unicode.Scalar(shared.prefixes.delimiter))
        text.appendStatistic("stat_key_prefix", text: String(delimiter))
        text.appendStatistic("detail_enabled", flag: shared.prefixes.isEnabled)
        text.appendStatistic("reqs_per_event", settings.requestsPerEvent)
        text.appendStatistic("cas_enabled", flag: true)
        text.appendStatistic("tcp_backlog", settings.backlog)
        text.appendStatistic("binding_protocol", text: settings.clientProtocol.settingText)
        text.appendStatistic(
            "auth_enabled_sasl",
            flag: settings.authFile != nil && settings.clientProtocol != .ascii)
        text.appendStatistic("auth_enabled_ascii", text: settings.authFile ?? "no")
        text.appendStatistic("item_size_max", shared.itemSizeLimit)
        // Kiln always rejects a connection over the limit at once, like `maxconns_fast`.
        text.appendStatistic("maxconns_fast", flag: true)
        text.appendStatistic("hashpower_init", 0)
        let crawler = shared.crawler
        text.appendStatistic("lru_crawler", flag: crawler.isEnabled.load(ordering: .relaxed))
        text.appendStatistic(
            "lru_crawler_sleep", crawler.sleepMicroseconds.load(ordering: .relaxed))
        text.appendStatistic(
            "lru_crawler_tocrawl", crawler.itemsPerRun.load(ordering: .relaxed))
    }

    private mutating func appendSwitches() {
        let settings = shared.live.clients.current
        text.appendStatistic("flush_enabled", flag: !settings.refusesFlushes)
        text.appendStatistic("dump_enabled", flag: !settings.refusesDumps)
        text.appendStatistic("hash_algorithm", text: "xxh3")
        text.appendStatistic("idle_timeout", settings.idleTimeoutSeconds ?? 0)
        text.appendStatistic("watcher_logbuf_size", WatchHub.queueBytes)
        text.appendStatistic("worker_logbuf_size", WatchTap.limitBytes)
        text.appendStatistic(
            "track_sizes", flag: shared.crawler.tracksSizes.load(ordering: .relaxed))
        text.appendStatistic("inline_ascii_response", flag: false)
        text.appendStatistic("ssl_enabled", flag: shared.tls != nil)
        if let tls = shared.tls?.settings {
            text.appendStatistic("ssl_chain_cert", text: tls.certificate ?? "")
            text.appendStatistic("ssl_key", text: tls.key ?? "NULL")
            text.appendStatistic("ssl_verify_mode", Self.number(of: tls.clientCheck))
            text.appendStatistic("ssl_ciphers", text: tls.ciphers ?? "NULL")
            text.appendStatistic("ssl_ca_cert", text: tls.authorities ?? "NULL")
            text.appendStatistic("ssl_min_version", text: "tlsv\(tls.minimum.rawValue)")
        }
        text.appendStatistic("kiln_watch_enabled", flag: !settings.refusesWatching)
    }

    /// Returns OpenSSL's verify mode for `check`, as memcached reports it.
    private static func number(of check: TLSSettings.ClientCheck) -> Int {
        switch check {
        case .none: 0
        case .request: 1
        case .require: 3
        }
    }
}
