// `stats` and its subcommands.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import NodeViews
internal import Primitives
internal import Synchronization

/// The counts at the last `stats reset`.
struct StatisticsBaseline: Sendable {
    var totals = NodeTotals()
    /// The latency histograms, indexed by ``CommandGroup``; empty before the first reset.
    var latencies: [[UInt64]] = []
    var flash: FlashReport?
}

extension ServerAnswer {
    mutating func answerStatistics() {
        let visible = limits?.rights.contains(.stats) == false ? limits?.prefix ?? [] : []
        switch words.first {
        case nil where !visible.isEmpty: appendOwnStatistics(visible)
        case nil: appendGeneralStatistics()
        case "settings": appendSettings()
        case "items": appendItemStatistics()
        case "slabs": appendSlabStatistics()
        case "latency": appendLatencies()
        case "hotkeys":
            if shared.hotKeys.redactsKeys || listableKeys(needsAll: true) != nil { appendHotKeys() }
        case "security": text.append(text: shared.transition.statistics(shared, at: now.second))
        case "cluster" where shared.cluster == nil:
            text.append("STAT cluster_enabled 0\r\nEND\r\n")
        case "cluster": rest = .question(.statistics)
        case "reset": resetStatistics()
        case "detail": answerDetail()
        case "sizes": answerSizes()
        case "sizes_enable": trackSizes(true)
        case "sizes_disable": trackSizes(false)
        case "conns":
            let survey = ConnectionSurvey(asking: client.pointee.number, loop: loop)
            rest = .stream(ConnectionStream(survey))
        case "cachedump": answerCachedump()
        case "extstore": appendRegions()
        default: text.append(ReplyText.error)
        }
    }

    /// Lists the regions of the flash file as extstore's pages; the list is empty without flash.
    private mutating func appendRegions() {
        for (number, region) in (shared.shards.flash?.usage ?? []).enumerated() {
            text.append(
                text: """
                    STAT \(number):version \(region.version)\r
                    STAT \(number):bytes \(region.bytes)\r
                    STAT \(number):bucket 0\r
                    STAT \(number):free_bucket 0\r\n
                    """)
        }
        text.append(ReplyText.end)
    }

    private mutating func resetStatistics() {
        shared.resetStatistics()
        shared.transition.reset()
        text.append(ReplyText.reset)
    }

    private mutating func answerDetail() {
        // Prefixes reveal parts of keys, so refuse them if key dumps are disabled.
        guard !shared.live.clients.current.refusesDumps else {
            isRefused = true
            return text.append(ReplyText.detailNotAllowed)
        }
        switch words.dropFirst().first {
        case "on":
            shared.prefixes.enable(true)
            shared.applyWatching()
            text.append(ReplyText.ok)
        case "off":
            shared.prefixes.enable(false)
            shared.applyWatching()
            text.append(ReplyText.ok)
        case "dump":
            if let keys = listableKeys() { shared.prefixes.dump(into: &text, of: keys) }
        default:
            text.append(ReplyText.statsDetailUsage)
        }
    }

    private mutating func trackSizes(_ on: Bool) {
        shared.crawler.tracksSizes.store(on, ordering: .relaxed)
        // memcached omits END here, and its clients do not expect it.
        text.appendStatistic("sizes_status", text: on ? "enabled" : "disabled")
    }

    private mutating func answerSizes() {
        guard shared.crawler.tracksSizes.load(ordering: .relaxed) else {
            text.appendStatistic("sizes_status", text: "disabled")
            text.append(ReplyText.end)
            return
        }
        guard let ticket = beginDump(listsKeys: false) else { return }
        let limit = shared.configuration.itemSizeLimitBytes
        rest = .stream(SizesStream(ticket, itemSizeLimit: limit))
    }

    /// The maximum size of a `stats cachedump` reply in bytes, as in memcached.
    private static let cachedumpBytes = 2 << 20

    private mutating func answerCachedump() {
        guard !shared.live.clients.current.refusesDumps else {
            return text.append(ReplyText.dumpNotAllowed)
        }
        guard words.count >= 3 else { return text.append(ReplyText.badLine) }
        guard let itemClass = UInt32(words[1]), let limit = UInt32(words[2]) else {
            return text.append(ReplyText.badFormat)
        }
        guard itemClass < ItemClass.limit else { return text.append(ReplyText.illegalSlab) }
        guard itemClass == ItemClass.only else { return text.append(ReplyText.end) }
        guard let keys = listableKeys(), let ticket = beginDump() else { return }
        rest = .stream(
            DumpStream(
                .cachedump, ticket, of: keys, limit: limit == 0 ? .max : Int(limit),
                bytes: Self.cachedumpBytes))
    }

    /// Appends the `stats` reply for a prefix-restricted account, counting only that account's
    /// keys.
    mutating func appendOwnStatistics(_ prefix: [UInt8]) {
        let stored = shared.usage.total(under: prefix, at: now.instant)
        let counts = shared.usage.named.first { $0.prefix == prefix }
        let (hits, misses) = (counts?[.hit] ?? 0, counts?[.miss] ?? 0)
        text.appendStatistic("uptime", Int(shared.uptimeSeconds(at: now.instant)))
        text.appendStatistic("time", Int(now.unixSeconds))
        text.append("STAT version ")
        text.append(KilnVersion.memcached)
        text.append(ReplyText.lineEnd)
        guard shared.hotKeys.isOn else {
            // Sampling is off. Omit the counts, since zeros would suggest an empty cache.
            text.appendStatistic("limit_maxbytes", shared.shards.pool.limitBytes)
            return text.append(ReplyText.end)
        }
        text.appendStatistic("cmd_get", hits &+ misses)
        text.appendStatistic("get_hits", hits)
        text.appendStatistic("get_misses", misses)
        text.appendStatistic("limit_maxbytes", shared.shards.pool.limitBytes)
        text.appendStatistic("bytes", Int(stored.bytes.rounded()))
        text.appendStatistic("curr_items", Int(stored.items.rounded()))
        text.appendStatistic("evictions", counts?[.eviction] ?? 0)
        text.append(ReplyText.end)
    }

    // MARK: Latencies

    /// Appends `latency:<group>:<name>` lines: counts, and quantiles rounded up to microseconds.
    private mutating func appendLatencies() {
        let base = shared.baseline.withLock { $0.latencies }
        for group in CommandGroup.allCases {
            let summary = LatencySummary(
                of: group, in: shared, since: base.isEmpty ? [] : base[group.rawValue])
            guard summary.count > 0 else { continue }
            appendLatency(group, "count", summary.count)
            for (name, thousandths) in Self.quantiles {
                appendLatency(
                    group, name, (summary.quantile(thousandths: thousandths) + 999) / 1000)
            }
        }
        text.append(ReplyText.end)
    }

    private static let quantiles: [(StaticString, UInt64)] = [
        ("p50_us", 500), ("p99_us", 990), ("p999_us", 999), ("max_us", 1000),
    ]

    private mutating func appendLatency(
        _ group: CommandGroup, _ name: StaticString, _ value: UInt64
    ) {
        text.append("STAT latency:")
        text.append(group.word)
        text.append(":")
        text.append(name)
        text.append(" ")
        text.append(decimal: value)
        text.append(ReplyText.lineEnd)
    }
}

extension CommandGroup {
    /// The group's name in `stats latency`.
    var word: StaticString {
        switch self {
        case .get: "get"
        case .set: "set"
        case .touch: "touch"
        case .delete: "delete"
        case .arithmetic: "arithmetic"
        case .metaGet: "mg"
        case .metaSet: "ms"
        case .metaDelete: "md"
        case .metaArithmetic: "ma"
        case .other: "other"
        case .indexGrowth: "index_growth"
        }
    }
}

extension NodeShared {
    /// Resets all counters; gauges keep their values.
    func resetStatistics() {
        let totals = NodeTotals(of: self)
        let latencies = CommandGroup.allCases.map {
            LatencySummary(of: $0, in: self, since: []).counts
        }
        let reset = StatisticsBaseline(
            totals: totals, latencies: latencies, flash: FlashReport(of: self))
        baseline.withLock { $0 = reset }
        watchers.resetCounts()
        crawler.resetCounts()
        prefixes.removeAll()
        for box in inboxes { box.post(.resetMaxima) }
    }

    /// The node's statistics since the last `stats reset`.
    var totals: NodeTotals {
        NodeTotals(of: self).since(baseline.withLock { $0.totals })
    }
}
