// Metrics for membership, consensus and the process.
internal import CLinux
internal import Glibc
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Raft
internal import Routing
internal import Synchronization
internal import ControlPlane
internal import Platform

extension MetricList {
    mutating func addCluster(_ shared: NodeShared) {
        guard let cluster = shared.cluster else { return }
        let figures = cluster.metrics.withLock { $0 }
        let left = cluster.lease.end.nanoseconds - shared.clock.now.nanoseconds
        gauge(
            "kiln_serve_lease_seconds", "Time left on the serve lease; 0 if there is none.",
            Double(max(0, left)) / 1e9)
        counter(
            "kiln_serve_leases_lost_total", "Times the node lost its serve lease.",
            figures.counters.leasesLost)
        gauge("kiln_epoch", "Epoch of this node's newest routing table.", figures.epoch)
        guard cluster.guest == nil else { return addOutages(cluster) }
        add(
            "kiln_members",
            "Cluster members in each state, including this node."
                + " Near nodes (kiln near) are not counted.",
            .gauge, by: "state", figures.members.map { ($0.state, $0.count) })
        gauge("kiln_locks", "Locks that are held in the cluster.", figures.locks)
        gauge("kiln_lock_waiters", "Clients waiting for a lock.", figures.lockWaiters)
        gauge(
            "kiln_keys_unprotected",
            "1 if clients may read stale values after an outage; kiln clients says why.",
            figures.problems.unprotectedKeys == nil ? 0 : 1)
        addOutages(cluster)
        addHandOffs(figures)
        addRaft(figures)
        addGossip(figures)
    }

    private mutating func addOutages(_ cluster: ClusterShared) {
        let (early, late, owed, total, overflows) = cluster.outages.use {
            ($0.earlyAnswers, $0.lateAnswers, $0.count, $0.total, $0.overflows)
        }
        add(
            "kiln_soft_answers_total",
            "Writes answered without an error although their key had no owner; kind=late means"
                + " that the write had been sent to the lost owner.",
            .counter, by: "kind", [("early", early), ("late", late)])
        gauge("kiln_owed_deletes", "Deletes that wait for their key's next owner.", owed)
        counter("kiln_owed_deletes_recorded_total", "Deletes that have been owed.", total)
        counter(
            "kiln_owed_delete_overflows_total",
            "Deletes that did not fit into the ledger, so that a flush was owed.", overflows)
    }

    private mutating func addHandOffs(_ figures: ClusterMetrics) {
        gauge(
            "kiln_backup_unprotected_ratio",
            "Share of the backed-up keys that the loss of one machine would lose.",
            1 - (figures.problems.protection?.share ?? 1))
        let counts = figures.counters
        add(
            "kiln_handoffs", "Arc hand-offs in progress in the cluster.", .gauge, by: "phase",
            [("copying", figures.handOffsCopying), ("switched", figures.handOffsSwitched)])
        add(
            "kiln_handoff_total",
            "Finished hand-offs in the cluster; outcome=lost means items were lost.", .counter,
            by: "outcome",
            [
                ("completed", counts.handOffsCompleted), ("aborted", counts.handOffsAborted),
                ("lost", counts.handOffsLost),
            ])
        gauge(
            "kiln_handoff_paused", "1 if rebalancing is paused.",
            figures.isRebalancingPaused ? 1 : 0)
        gauge("kiln_handoff_draining", "Members drained or being drained.", figures.draining)
    }

    private mutating func addRaft(_ figures: ClusterMetrics) {
        gauge("kiln_raft_term", "The current Raft term.", figures.term)
        let roles: [RaftInstance.Role.Kind] = [.follower, .preCandidate, .candidate, .leader]
        add(
            "kiln_raft_role", "1 for this node's current Raft role.", .gauge, by: "role",
            roles.map { ($0.rawValue, $0.rawValue == figures.role ? 1 : 0) })
        gauge(
            "kiln_raft_leader_known", "1 if the node knows the leader.",
            figures.leader == nil ? 0 : 1)
        counter(
            "kiln_raft_leader_changes_total", "Leader changes, including losses of the leader.",
            figures.counters.leaderChanges)
        gauge("kiln_raft_voters", "Voting members.", figures.voters.voters)
        gauge(
            "kiln_disk_full", "1 if the node cannot vote because the disk of --data-dir is full.",
            figures.problems.isDiskFull ? 1 : 0)
        gauge("kiln_raft_commit_index", "Last committed Raft log index.", figures.commitIndex)
        gauge("kiln_raft_last_index", "Last index in this node's Raft log.", figures.lastIndex)
        gauge(
            "kiln_raft_snapshot_index", "Last Raft log index that the snapshot covers.",
            figures.snapshotIndex)
    }

    private mutating func addGossip(_ figures: ClusterMetrics) {
        let counts = figures.counters
        add(
            "kiln_gossip_datagrams_total", "Gossip datagrams.", .counter, by: "direction",
            [("in", counts.datagramsReceived), ("out", counts.datagramsSent)])
        add(
            "kiln_gossip_bytes_total", "Bytes of gossip datagrams.", .counter,
            by: "direction",
            [("in", counts.datagramBytesReceived), ("out", counts.datagramBytesSent)])
        counter(
            "kiln_gossip_refused_total",
            "Unreadable gossip datagrams. One cause is a wrong or missing cluster key.",
            counts.datagramsRefused)
        gauge(
            "kiln_gossip_health_multiplier",
            "Multiplier for this node's probe timeouts; above 1 if the node itself is slow.",
            figures.healthMultiplier)
        gauge("kiln_gossip_rumours", "Membership updates waiting to be gossiped.", figures.rumours)
    }

    /// Adds the standard process metrics that Prometheus client libraries export.
    mutating func addStandardProcess(_ shared: NodeShared) {
        gauge(
            "process_start_time_seconds", "When the process started, in seconds since 1970.",
            shared.startedUnixSeconds)
        var usage = rusage()
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        add(
            "process_cpu_seconds_total", "CPU time used.", .counter,
            [([], usage.ru_utime.seconds + usage.ru_stime.seconds)])
        guard let pages = Self.residentPages else { return }
        gauge(
            "process_resident_memory_bytes", "Resident memory of the process.",
            pages * sysconf(Int32(_SC_PAGESIZE)))
    }

    private static var residentPages: Int? {
        let words = readSmallFile("/proc/self/statm")?.split(separator: " ") ?? []
        return words.count > 1 ? Int(words[1]) : nil
    }
}

extension NodeView {
    /// All metrics, counted since the node started and unaffected by `stats reset`.
    public var metrics: [Metric] {
        let totals = NodeTotals(publishedBy: shared)
        var list = MetricList()
        list.addStatistics(totals)
        list.addMemcached(shared, totals)
        list.addKiln(self, totals)
        list.addCluster(shared)
        list.addStatus(shared)
        list.addStandardProcess(shared)
        return list.metrics
    }
}
