// Every number that event loops and shards count, with its kind and its names.
//
// The node's totals, `stats reset`, `stats`, `stats cluster` and `/metrics` all read this table.
// The two replies list its rows in this order, and memcached's names must keep memcached's
// order. A row without names is used only by computed values, which are code.
internal import DataPlane
internal import Routing
internal import Storage

extension Statistic {
    /// One row for each ``LoopCounter``, and for each word of ``ShardStatistics``.
    static let table = listed + CommandOutcome.allCases.map(\.statistic)

    private static let listed: [Statistic] = [
        // Connections
        Statistic(
            .loop(.currentConnections), .gauge, stats: "curr_connections",
            .metric("memcached_current_connections", "Client connections open now.")),
        Statistic(
            .loop(.totalConnections), .counter, stats: "total_connections",
            .metric("memcached_connections_total", "Client connections ever opened.")),
        Statistic(
            .loop(.rejectedConnections), .counter, stats: "rejected_connections",
            .metric("memcached_connections_rejected_total", "Connections refused at the limit.")),

        // Commands
        Statistic(.shard(\.commands.cmdGet), .counter, stats: "cmd_get"),
        Statistic(.shard(\.commands.cmdSet), .counter, stats: "cmd_set"),
        Statistic(.loop(.flushCommands), .counter, stats: "cmd_flush"),
        Statistic(.shard(\.commands.cmdTouch), .counter, stats: "cmd_touch"),
        Statistic(.shard(\.commands.cmdMeta), .counter, stats: "cmd_meta"),
        Statistic(.shard(\.commands.getHits), .counter, stats: "get_hits"),
        Statistic(.shard(\.commands.getMisses), .counter, stats: "get_misses"),
        Statistic(.shard(\.commands.getExpired), .counter, stats: "get_expired"),
        Statistic(.shard(\.commands.getFlushed), .counter, stats: "get_flushed"),
        Statistic(.shard(\.commands.deleteMisses), .counter, stats: "delete_misses"),
        Statistic(.shard(\.commands.deleteHits), .counter, stats: "delete_hits"),
        Statistic(.shard(\.commands.incrMisses), .counter, stats: "incr_misses"),
        Statistic(.shard(\.commands.incrHits), .counter, stats: "incr_hits"),
        Statistic(.shard(\.commands.decrMisses), .counter, stats: "decr_misses"),
        Statistic(.shard(\.commands.decrHits), .counter, stats: "decr_hits"),
        Statistic(.shard(\.commands.casMisses), .counter, stats: "cas_misses"),
        Statistic(.shard(\.commands.casHits), .counter, stats: "cas_hits"),
        Statistic(.shard(\.commands.casBadval), .counter, stats: "cas_badval"),
        Statistic(.shard(\.commands.touchHits), .counter, stats: "touch_hits"),
        Statistic(.shard(\.commands.touchMisses), .counter, stats: "touch_misses"),
        Statistic(
            .shard(\.commands.storeTooLarge), .counter, stats: "store_too_large",
            .metric("memcached_item_too_large_total", "Values refused because of their size.")),
        Statistic(
            .shard(\.commands.storeNoMemory), .counter, stats: "store_no_memory",
            .metric("memcached_item_no_memory_total", "Values refused for lack of memory.")),

        // Clients
        Statistic(
            .loop(.authCommands), .counter, stats: "auth_cmds",
            .metric("kiln_logins_total", "Client login attempts.")),
        Statistic(
            .loop(.authErrors), .counter, stats: "auth_errors",
            .metric("kiln_login_errors_total", "Failed client logins.")),
        Statistic(
            .loop(.idleKicks), .counter, stats: "idle_kicks",
            .metric("kiln_idle_connections_closed_total", "Connections closed for being idle.")),
        Statistic(
            .loop(.clientsGivenUp), .counter,
            .metric(
                "kiln_clients_given_up_total",
                "Connections closed for an unfinished command, unread replies or too many"
                    + " errors.")),
        Statistic(
            .loop(.handshakes), .counter,
            .metric("kiln_tls_handshakes_total", "Successful client TLS handshakes.")),
        Statistic(
            .loop(.handshakeErrors), .counter, stats: "ssl_handshake_errors",
            .metric("kiln_tls_handshake_errors_total", "Failed client TLS handshakes.")),
        Statistic(.loop(.encryptedWriters), .gauge),
        Statistic(
            .loop(.bytesRead), .counter, stats: "bytes_read",
            .metric("memcached_read_bytes_total", "Bytes from clients.")),
        Statistic(
            .loop(.bytesWritten), .counter, stats: "bytes_written",
            .metric("memcached_written_bytes_total", "Bytes to clients.")),
        Statistic(.loop(.acceptsPaused), .gauge),
        Statistic(
            .loop(.acceptPauses), .counter, stats: "listen_disabled_num",
            .metric(
                "memcached_connections_listener_disabled_total",
                "Times the server ran out of file descriptors and stopped accepting connections.")),
        Statistic(.loop(.acceptPausedMicroseconds), .counter, stats: "time_in_listen_disabled_us"),
        Statistic(
            .loop(.connectionYields), .counter, stats: "conn_yields",
            .metric(
                "memcached_connections_yielded_total",
                "Times a connection yielded so that others could run.")),
        Statistic(.shard(\.eventsDropped), .counter),

        // Items
        Statistic(.shard(\.indexBuckets), .gauge),
        Statistic(.shard(\.store.indexBytes), .gauge, stats: "hash_bytes"),
        Statistic(
            .shard(\.store.liveBytes), .gauge, stats: "bytes",
            .metric("memcached_current_bytes", "Bytes of the items stored now.")),
        Statistic(
            .shard(\.store.items), .gauge, stats: "curr_items",
            .metric("memcached_current_items", "Items stored now.")),
        Statistic(
            .shard(\.store.totalItems), .counter, stats: "total_items",
            .metric("memcached_items_total", "Items ever stored.")),
        Statistic(.shard(\.store.expiredUnfetched), .counter, stats: "expired_unfetched"),
        Statistic(.shard(\.store.evictedUnfetched), .counter, stats: "evicted_unfetched"),
        Statistic(.shard(\.store.evictedActive), .counter, stats: "evicted_active"),
        Statistic(.shard(\.store.evictedNonzero), .counter),
        Statistic(.shard(\.store.evictedSeconds), .maximum),
        Statistic(
            .shard(\.store.evictions), .counter, stats: "evictions",
            .metric("memcached_items_evicted_total", "Unexpired items evicted to free memory.")),
        Statistic(
            .shard(\.store.reclaimed), .counter, stats: "reclaimed",
            .metric(
                "memcached_items_reclaimed_total",
                "Expired items whose memory was reclaimed.")),
        Statistic(.shard(\.store.outOfMemory), .counter),

        // Memory
        Statistic(.shard(\.store.slots), .gauge),
        Statistic(
            .shard(\.store.heldBytes), .gauge,
            .metric("memcached_malloced_bytes", "Bytes of allocated segments.")),
        Statistic(.shard(\.store.deadBytes), .gauge, stats: "kiln_dead_bytes"),
        Statistic(.shard(\.store.slackBytes), .gauge, stats: "kiln_slack_bytes"),
        Statistic(.shard(\.store.pendingBytes), .gauge, stats: "kiln_pending_bytes"),
        Statistic(.loop(.bufferBytes), .gauge, stats: "kiln_buffer_bytes"),
        Statistic(
            .shard(\.store.merges), .counter, stats: "kiln_merges",
            .metric("kiln_merges_total", "Segment merges to free memory.")),
        Statistic(
            .shard(\.store.compactions), .counter, stats: "kiln_compactions",
            .metric("kiln_compactions_total", "Merges that evicted no live items.")),
        Statistic(.shard(\.store.copiedBytes), .counter),
        Statistic(.shard(\.store.segmentsExpired), .counter, stats: "kiln_segments_expired"),
        Statistic(.shard(\.store.chainEvictions), .counter, stats: "kiln_chain_evictions"),

        // Event loops
        Statistic(
            .loop(.protocolErrors), .counter, stats: "kiln_protocol_errors",
            .metric("kiln_protocol_errors_total", "Commands rejected with a protocol error.")),
        Statistic(
            .loop(.blockedConnections), .gauge, stats: "kiln_blocked_connections",
            .metric(
                "kiln_blocked_connections",
                "Connections whose clients do not read their replies.")),
        Statistic(
            .loop(.turns), .counter, stats: "kiln_turns",
            .metric("kiln_loop_turns_total", "Iterations of the event loops.")),
        Statistic(
            .loop(.keys), .counter, stats: "kiln_keys",
            .metric("kiln_keys_total", "Keys looked up or changed on this node.")),
        Statistic(
            .loop(.lockFreeReads), .counter, stats: "kiln_lock_free_reads",
            .metric(
                "kiln_lock_free_reads_total",
                "Reads that threads served from their own copies of hot keys.")),
        Statistic(.loop(.lastTurn), .gauge),
        Statistic(
            .loop(.longestTurn), .maximum, stats: "kiln_longest_turn_us", isNanoseconds: true),
        // No `kiln_` prefix: scripts that measure index growth look for this exact name.
        Statistic(
            .loop(.indexGrowthPause), .maximum, stats: "index_growth_pause_max_us",
            isNanoseconds: true),

        // Forwarding and hand-offs
        Statistic(.loop(.forwardedRequests), .counter, cluster: "forwarded_requests"),
        Statistic(
            .loop(.ownerAnswered), .counter,
            forwards.series(["path": CommandPath.owner.word, "result": "answered"])),
        Statistic(
            .loop(.ownerRefused), .counter,
            forwards.series(["path": CommandPath.owner.word, "result": "refused"])),
        Statistic(
            .loop(.ownerSilent), .counter,
            forwards.series(["path": CommandPath.owner.word, "result": "unanswered"])),
        Statistic(
            .loop(.holderAnswered), .counter,
            forwards.series(["path": CommandPath.holder.word, "result": "answered"])),
        Statistic(
            .loop(.holderRefused), .counter,
            forwards.series(["path": CommandPath.holder.word, "result": "refused"])),
        Statistic(
            .loop(.holderSilent), .counter,
            forwards.series(["path": CommandPath.holder.word, "result": "unanswered"])),
        Statistic(
            .loop(.clientKeys), .counter, cluster: "client_keys",
            .metric("kiln_client_keys_total", "Keys that clients of this cluster node asked for.")),
        Statistic(
            .loop(.forwardedKeys), .counter, cluster: "forwarded_keys",
            .metric(
                "kiln_forwarded_keys_total",
                "Client keys that were sent to another node. The rest took one hop.")),
        Statistic(.loop(.ownerlessKeys), .counter),
        Statistic(.loop(.refusedKeys), .counter),
        Statistic(.loop(.unansweredKeys), .counter),
        Statistic(.loop(.clientKeyRate), .gauge),
        Statistic(.loop(.forwardedKeyRate), .gauge),
        Statistic(
            .loop(.resentRequests), .counter, cluster: "resent_requests",
            .metric("kiln_forwards_resent_total", "Requests resent after a routing table change.")),
        Statistic(
            .loop(.longestResent), .maximum, cluster: "longest_resent_us", isNanoseconds: true),
        Statistic(
            .loop(.handOffBytes), .counter, cluster: "hand_off_bytes",
            .metric(
                "kiln_handoff_bytes_total",
                "Bytes sent to hand-off targets, including items.")),
        Statistic(
            .shard(\.keptItems), .counter,
            .metric(
                "kiln_handoff_kept_items_total",
                "Items still usable when this node regained ownership of their keys.")),

        // Copies
        Statistic(
            .loop(.copyReads), .counter, cluster: "copy_reads",
            .metric("kiln_copy_reads_total", "Reads served from this node's copies.")),
        Statistic(
            .loop(.sharedReads), .counter, cluster: "shared_reads",
            .metric(
                "kiln_shared_reads_total", "Reads served from a fetch that several could share.")),
        Statistic(
            .loop(.copies), .gauge, cluster: "copies",
            .metric("kiln_copies", "Copies of other nodes' keys held by this node.")),
        Statistic(
            .loop(.nearReads), .counter, cluster: "near_reads",
            .metric(
                "kiln_near_reads_total",
                "Reads that local programs served from memory shared with the node.")),
        Statistic(
            .loop(.heldKeys), .gauge, cluster: "held_keys",
            .metric("kiln_copied_keys", "This node's keys that have copies on other nodes.")),
        Statistic(
            .loop(.copyRounds), .counter, cluster: "copy_rounds",
            .metric(
                "kiln_copy_rounds_total", "Times a key's copies were invalidated before a write.")),
        Statistic(
            .loop(.copyRoundsSuspended), .counter, cluster: "copy_rounds_suspended",
            .metric(
                "kiln_copy_rounds_suspended_total",
                "Invalidation rounds that waited for a read lease to expire.")),

        // Backups
        Statistic(
            .loop(.backupsSent), .counter, cluster: "backups_sent",
            backupItems.series(["side": "sent"])),
        Statistic(
            .loop(.backupsStored), .counter, cluster: "backups_stored",
            backupItems.series(["side": "stored"])),
        Statistic(
            .loop(.backupReads), .counter, cluster: "backup_reads",
            .metric(
                "kiln_backup_reads_total", "Reads that came to this node in place of a lost owner.")
        ),
        Statistic(
            .loop(.heldReplies), .gauge, cluster: "held_replies",
            .metric(
                "kiln_backup_held_replies", "Replies that wait for the backup node's confirmation.")
        ),
        Statistic(
            .shard(\.reserve.bytes), .gauge, cluster: "backup_bytes",
            .metric("kiln_backup_bytes", "Bytes of backed-up items, own or held for others.")),
        Statistic(.shard(\.reserve.flashBytes), .gauge),
        Statistic(
            .shard(\.reserve.evictions), .counter, cluster: "backup_evictions",
            .metric("kiln_backup_evictions_total", "Backed-up items that were evicted.")),

        // Near nodes
        Statistic(
            .loop(.forwardedReads), .counter, cluster: "forwarded_reads",
            .metric(
                "kiln_forwarded_reads_total", "Keys that this node's clients read from other nodes."
            )),
        Statistic(
            .loop(.savedBytes), .counter, cluster: "saved_bytes",
            .metric(
                "kiln_copy_saved_bytes_total",
                "Bytes of keys and values that copies on this node kept off the network.")),
        Statistic(.loop(.regionHits), .counter),
        Statistic(.loop(.regionMisses), .counter),
        Statistic(
            .loop(.nearFetches), .counter,
            .metric(
                "kiln_near_fetches_total",
                "Reads with which this near node asked for a copy.")),
        Statistic(
            .loop(.nearFetchesRefused), .counter,
            .metric(
                "kiln_near_fetches_refused_total", "Requests for a copy that the owner refused.")),
        Statistic(
            .loop(.nearInvalidations), .counter, nearCopiesEnded.series(["cause": "invalidated"])),
        Statistic(.loop(.nearReleases), .counter, nearCopiesEnded.series(["cause": "released"])),
        Statistic(
            .loop(.nearHeldKeys), .gauge,
            .metric("kiln_near_directory_keys", "This node's keys that near nodes hold.")),
        Statistic(
            .loop(.directoryBytes), .gauge,
            .metric("kiln_near_directory_bytes", "Memory used to track the copies on near nodes.")),
        Statistic(
            .loop(.copiesUnprofitable), .counter, nearRefusals.series(["reason": "unprofitable"])),
        Statistic(
            .loop(.copiesWithoutRoom), .counter, nearRefusals.series(["reason": "directory_full"])),

        // Peers
        Statistic(.loop(.peerMessages), .counter, cluster: "peer_messages"),
        Statistic(.loop(.peerReports), .counter, cluster: "peer_reports"),

        // Fill leases
        Statistic(
            .shard(\.fills.granted), .counter, stats: "kiln_fill_leases",
            .metric("kiln_fill_leases_total", "Fill leases granted for missing keys.")),
        Statistic(
            .loop(.fillWaits), .counter, stats: "kiln_fill_waits",
            .metric("kiln_fill_waits_total", "Reads that waited for another client's fill.")),
        Statistic(
            .loop(.fillWaitsUnfilled), .counter, stats: "kiln_fill_waits_unfilled",
            .metric("kiln_fill_waits_unfilled_total", "Waits that ended before their fill did.")),
        Statistic(
            .shard(\.fills.refreshes), .counter, stats: "kiln_fill_refreshes",
            .metric(
                "kiln_fill_refreshes_total",
                "Reads that got a miss before their item expired, to start a slow fill early.")),
        Statistic(
            .shard(\.fills.overtaken), .counter, stats: "kiln_fills_overtaken",
            .metric(
                "kiln_fills_overtaken_total",
                "Fills that were not kept, because a delete or flush came after their miss.")),
        Statistic(
            .shard(\.fills.timedOut), .counter, fillLeasesLost.series(["reason": "timeout"])),
        Statistic(
            .shard(\.fills.released), .counter, fillLeasesLost.series(["reason": "closed"])),
        Statistic(
            .shard(\.fills.shielded), .counter,
            .metric(
                "kiln_fills_shielded_total",
                "Misses delayed to protect the origin because too many fills were in flight.")),
    ]

    // MARK: Metrics with several series

    private static let forwards = Export.metric(
        "kiln_forwards_total",
        "Client requests forwarded to other nodes, by destination (the key's owner or a node"
            + " with a copy) and result.")
    private static let backupItems = Export.metric(
        "kiln_backup_items_total", "States of keys that were sent or stored as backups.")
    private static let nearCopiesEnded = Export.metric(
        "kiln_near_copies_ended_total",
        "Copies on this near node that an owner invalidated, or that the node released.")
    private static let nearRefusals = Export.metric(
        "kiln_near_refusals_total", "Copies that this node refused to near nodes.")
    private static let fillLeasesLost = Export.metric(
        "kiln_fill_leases_lost_total",
        "Fill leases that timed out or lost their connection before a value was stored.")
}
