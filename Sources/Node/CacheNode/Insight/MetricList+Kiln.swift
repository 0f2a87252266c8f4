// Kiln's own per-node metrics: data path, memory, hot keys, copies and forwarding.
internal import DataPlane
internal import HotKeys
internal import NodeMemory
internal import NodeTransport
internal import NodeViews
internal import Storage
internal import Synchronization

extension MetricList {
    mutating func addKiln(_ view: NodeView, _ totals: NodeTotals) {
        let shared = view.shared
        add(
            "kiln_build_info", "The version of the build.", .gauge, by: "version",
            [(KilnVersion.current, 1)])
        gauge(
            "kiln_ready", "1 if the node is serving its keys.",
            view.reasonNotReady == nil ? 1 : 0)
        gauge(
            "kiln_stopping", "1 while the node hands off its items and stops.",
            shared.isLeaving.load(ordering: .relaxed) ? 1 : 0)
        addLoops(shared, totals)
        addMemory(totals, gapBytes: shared.shards.pool.gapBytes)
        addHotKeys(shared)
        addCopies(totals)
        addNear(shared, totals)
        addForwards(totals)
        addFills(totals)
        addUsage(shared)
        addLatencies(shared)
    }

    private mutating func addLoops(_ shared: NodeShared, _ totals: NodeTotals) {
        counter("kiln_keys_total", "Keys looked up or changed on this node.", totals[.keys])
        counter("kiln_loop_turns_total", "Iterations of the event loops.", totals[.turns])
        counter(
            "kiln_protocol_errors_total", "Commands rejected with a protocol error.",
            totals[.protocolErrors])
        counter(
            "kiln_idle_connections_closed_total", "Connections closed for being idle.",
            totals[.idleKicks])
        counter(
            "kiln_clients_given_up_total",
            "Connections closed for an unfinished command, unread replies or too many errors.",
            totals[.clientsGivenUp])
        counter(
            "kiln_tls_handshakes_total", "Successful client TLS handshakes.", totals[.handshakes])
        counter(
            "kiln_tls_handshake_errors_total", "Failed client TLS handshakes.",
            totals[.handshakeErrors])
        counter(
            "kiln_logins_total", "Client login attempts.",
            totals[.authCommands])
        counter("kiln_login_errors_total", "Failed client logins.", totals[.authErrors])
        gauge(
            "kiln_blocked_connections", "Connections whose clients do not read their replies.",
            totals[.blockedConnections])
        let busy = shared.hotKeys.current.latest.loops
        guard !busy.isEmpty else { return }
        add(
            "kiln_loop_busy_ratio",
            "Fraction of a CPU that an event loop used in the last second.",
            .gauge, busy.enumerated().map { ([("loop", "\($0.offset)")], $0.element) })
    }

    private mutating func addMemory(_ totals: NodeTotals, gapBytes: Int) {
        let store = totals.store
        add(
            "kiln_memory_bytes", "Memory that counts against the limit, by use.", .gauge,
            by: "kind",
            [
                ("items", store.liveBytes), ("dead", store.deadBytes), ("index", store.indexBytes),
                ("uploads", store.pendingBytes), ("buffers", Int(clamping: totals[.bufferBytes])),
                ("slack", store.slackBytes), ("gaps", gapBytes),
            ])
        counter("kiln_merges_total", "Segment merges to free memory.", store.merges)
        counter(
            "kiln_compactions_total", "Merges that evicted no live items.", store.compactions)
    }

    private mutating func addHotKeys(_ shared: NodeShared) {
        guard shared.hotKeys.isOn else { return }
        let state = shared.hotKeys.current
        gauge(
            "kiln_hot_keys", "Hot keys that this node owns and has copied to other nodes.",
            state.policy.hotKeys.count)
        let actions: [PromotionPolicy.Decision.Action] = [.promote, .demote, .holdBack]
        add(
            "kiln_hot_key_decisions_total", "Hot-key decisions about this node's keys.", .counter,
            by: "decision", actions.map { ($0.rawValue, state.decisionCounts[$0] ?? 0) })
        gauge(
            "kiln_hot_key_sampling_period", "One in this many requests is sampled for hot keys.",
            state.latest.samplingPeriod)
    }

    private mutating func addCopies(_ totals: NodeTotals) {
        gauge("kiln_copies", "Copies of other nodes' keys held by this node.", totals[.copies])
        gauge(
            "kiln_copied_keys", "This node's keys that have copies on other nodes.",
            totals[.heldKeys])
        counter(
            "kiln_copy_reads_total", "Reads served from this node's copies.", totals[.copyReads])
        counter(
            "kiln_lock_free_reads_total",
            "Reads that threads served from their own copies of hot keys.",
            totals[.lockFreeReads])
        counter(
            "kiln_near_reads_total",
            "Reads that local programs served from memory shared with the node.",
            totals[.nearReads])
        counter(
            "kiln_copy_rounds_total", "Times a key's copies were invalidated before a write.",
            totals[.copyRounds])
        counter(
            "kiln_copy_rounds_suspended_total",
            "Invalidation rounds that waited for a read lease to expire.",
            totals[.copyRoundsSuspended])
    }

    private mutating func addFills(_ totals: NodeTotals) {
        let fills = totals.fills
        counter(
            "kiln_fill_leases_total", "Fill leases granted for missing keys.",
            fills.granted)
        add(
            "kiln_fill_leases_lost_total",
            "Fill leases that timed out or lost their connection before a value was stored.",
            .counter, by: "reason", [("timeout", fills.timedOut), ("closed", fills.released)])
        counter(
            "kiln_fills_shielded_total",
            "Misses delayed to protect the origin because too many fills were in flight.",
            fills.shielded)
    }

    private mutating func addForwards(_ totals: NodeTotals) {
        let counts: [(path: CommandPath, result: String, counter: LoopCounter)] = [
            (.owner, "answered", .ownerAnswered), (.owner, "refused", .ownerRefused),
            (.owner, "unanswered", .ownerSilent), (.holder, "answered", .holderAnswered),
            (.holder, "refused", .holderRefused), (.holder, "unanswered", .holderSilent),
        ]
        add(
            "kiln_forwards_total",
            "Client requests forwarded to other nodes, by destination (the key's owner or a node"
                + " with a copy) and result.", .counter,
            counts.map {
                ([("path", $0.path.word), ("result", $0.result)], Double(totals[$0.counter]))
            })
        counter(
            "kiln_client_keys_total", "Keys that clients of this cluster node asked for.",
            totals[.clientKeys])
        counter(
            "kiln_forwarded_keys_total",
            "Client keys that were sent to another node. The rest took one hop.",
            totals[.forwardedKeys])
        counter(
            "kiln_forwards_resent_total", "Requests resent after a routing table change.",
            totals[.resentRequests])
        add(
            "kiln_backup_items_total", "States of keys that were sent or stored as backups.",
            .counter, by: "side",
            [("sent", totals[.backupsSent]), ("stored", totals[.backupsStored])])
        counter(
            "kiln_backup_reads_total", "Reads that came to this node in place of a lost owner.",
            totals[.backupReads])
        gauge(
            "kiln_backup_held_replies", "Replies that wait for the backup node's confirmation.",
            totals[.heldReplies])
        counter(
            "kiln_handoff_bytes_total", "Bytes sent to hand-off targets, including items.",
            totals[.handOffBytes])
        counter(
            "kiln_handoff_kept_items_total",
            "Items still usable when this node regained ownership of their keys.",
            totals.keptItems)
    }
}
