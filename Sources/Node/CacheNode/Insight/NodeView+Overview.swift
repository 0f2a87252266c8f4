// The overview that the dashboard polls every second: this node, its view of the cluster, and the
// load of all nodes.
internal import DataPlane
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Storage
internal import Synchronization
internal import ControlPlane

extension NodeView {
    func askForOverview(_ then: @escaping @Sendable (@escaping UnspokenAnswer) -> Void) {
        guard shared.hotKeys.isOn else {
            // Rates are derived from hot-key reports, so they are unavailable with hot keys off.
            return then { .json(overview(nil).description) }
        }
        var question = HotKeyQuestion()
        question.count = 1
        askForReport(.list(question)) { picture in
            guard let picture else { return then { .unavailable(Self.busy) } }
            then { .json(overview(picture).description) }
        }
    }

    private func overview(_ picture: HotKeyReport?) -> JSONText {
        let totals = NodeTotals(publishedBy: shared)
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("time_unix_s", Int(reading.unixSeconds))
        json.add("node", node())
        json.add("cluster", optional: cluster())
        json.add("totals", counts(totals))
        json.add("memory", memory(totals))
        json.add("flash", optional: FlashReport(of: shared)?.overview)
        json.add("latency", latencies())
        json.add("nodes", picture.map { HotKeyStream.nodes(of: $0, shared) } ?? [])
        return json
    }

    private func node() -> JSONText {
        var json = JSONText()
        json.add("name", shared.cluster?.member.name ?? shared.clientName)
        json.add("client", shared.clientName)
        json.add("version", KilnVersion.current)
        json.add("uptime_s", Int(shared.uptimeSeconds(at: reading.instant)))
        json.add("ready", reasonNotReady == nil)
        json.add("not_ready_because", optional: reasonNotReady)
        json.add("hot_keys", shared.hotKeys.mode.rawValue)
        json.add("names_redacted", shared.hotKeys.redactsKeys)
        return json
    }

    /// Describes the cluster; returns nil on a standalone node.
    private func cluster() -> JSONText? {
        guard let cluster = shared.cluster else { return nil }
        let figures = cluster.metrics.withLock { $0 }
        let left = cluster.lease.end.nanoseconds - shared.clock.now.nanoseconds
        var members = JSONText()
        for (state, count) in figures.members { members.add(state, count) }
        var json = JSONText()
        json.add("epoch", Int(clamping: figures.epoch))
        json.add("leader", optional: figures.leader)
        json.add("role", figures.role)
        json.add("term", Int(clamping: figures.term))
        json.add("commit_index", Int(clamping: figures.commitIndex))
        json.add("last_index", Int(clamping: figures.lastIndex))
        json.add("voters", figures.voters.voters)
        json.add("members", members)
        json.add("serve_lease_ms", Int(max(0, left) / 1_000_000))
        json.add("unprotected_because", optional: figures.problems.unprotectedKeys)
        json.add("protected_share", optional: figures.problems.protection?.reportedShare)
        return json
    }

    /// Returns the counters since the node started, from which the caller can compute rates.
    private func counts(_ totals: NodeTotals) -> JSONText {
        let shards = totals.commands
        let answered = totals[.ownerAnswered] &+ totals[.holderAnswered]
        let counts: [(String, UInt64)] = [
            ("reads", shards.cmdGet &+ totals[.copyReads]), ("hits", shards.getHits),
            ("misses", shards.getMisses), ("writes", shards.cmdSet), ("keys", totals[.keys]),
            ("copy_reads", totals[.copyReads]), ("forwards_answered", answered),
            ("forwards_failed", totals.failedForwards), ("bytes_read", totals[.bytesRead]),
            ("bytes_written", totals[.bytesWritten]), ("evictions", totals.store.evictions),
            ("client_keys", totals[.clientKeys]), ("forwarded_keys", totals[.forwardedKeys]),
            ("protocol_errors", totals[.protocolErrors]),
            ("connections_rejected", totals[.rejectedConnections]),
        ]
        var json = JSONText()
        for (name, count) in counts { json.add(name, Int(clamping: count)) }
        return json
    }

    private func memory(_ totals: NodeTotals) -> JSONText {
        let store = totals.store
        var json = JSONText()
        json.add("limit_bytes", shared.shards.pool.limitBytes)
        json.add("items", store.items)
        json.add("items_bytes", store.liveBytes)
        json.add("dead_bytes", store.deadBytes)
        json.add("index_bytes", store.indexBytes)
        json.add("buffer_bytes", Int(clamping: totals[.bufferBytes]))
        return json
    }

    /// Returns the latency histograms since the node started, omitting empty buckets.
    private func latencies() -> [JSONText] {
        CommandPath.allCases.flatMap { path in
            CommandGroup.allCases.compactMap { group in
                let buckets = LatencyCounts(group, path, shared).buckets
                let used = buckets.indices.filter { buckets[$0] > 0 }
                guard !used.isEmpty, group != .indexGrowth else { return nil }
                var json = JSONText()
                json.add("command", "\(group.word)")
                json.add("path", path.word)
                json.add(
                    "buckets_ns",
                    pairs: used.map {
                        (
                            Int(clamping: LoopCounters.upperBound(ofBucket: $0)),
                            Int(clamping: buckets[$0])
                        )
                    })
                return json
            }
        }
    }
}
