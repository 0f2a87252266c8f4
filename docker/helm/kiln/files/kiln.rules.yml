# Alerts on Kiln nodes that Prometheus scrapes under job "kiln". Each says in "runbook" what to do first.
# A cluster is one job in one namespace. Near nodes need a job of their own, so that they may vanish without an alert.
# Checked by `promtool check rules` and `promtool test rules`: kiln.rules.test.yml.
groups:
  - name: kiln-figures
    rules:
      - record: job:kiln_hits:ratio_rate5m
        expr: >-
          sum by (namespace, job) (rate(memcached_commands_total{command="get",status="hit"}[5m]))
          / sum by (namespace, job) (rate(memcached_commands_total{command="get"}[5m]))
          and on (namespace, job) kiln_build_info
      - record: instance:kiln_forward_failures:ratio_rate5m
        expr: >-
          sum by (namespace, job, instance) (rate(kiln_forwards_total{result!="answered"}[5m]))
          / sum by (namespace, job, instance) (rate(kiln_forwards_total[5m]))
      - record: instance:kiln_command_duration_seconds:p99_rate5m
        expr: >-
          histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(kiln_command_duration_seconds_bucket[5m])))

  - name: kiln-nodes
    rules:
      - alert: KilnNodeDown
        expr: up{job="kiln"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: >-
            Other nodes take over its keys within 3 s, after misses. Check that the process is running (the end of its
            log says why it exited) and restart it. If the machine is gone, remove the node with `kiln forget NAME`.
      - alert: KilnNodeNotReady
        expr: kiln_ready == 0 unless on (namespace, job, instance) kiln_stopping == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not serving its keys"
          runbook: >-
            `curl NODE/readyz` gives the reason. A node without a serve lease cannot reach a majority of the voters:
            check the network between nodes, and run `kiln members` on another node.
      - alert: KilnNodeRestarts
        expr: changes(process_start_time_seconds{job="kiln"}[15m]) > 2
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in 15 minutes"
          runbook: >-
            The node exits soon after each start, and its keys miss each time. Check the last log lines before each
            start. "Killed" in the kernel log, or OOMKilled, means that the machine or container has less memory than
            -m plus at most 16 MiB.
      - alert: KilnLoopBusy
        expr: max by (namespace, job, instance) (kiln_loop_busy_ratio) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An event loop of {{ $labels.instance }} is at its limit"
          runbook: >-
            `kiln top` shows whether one key or one client is behind it. If not, give the node more loops (-t), or
            the cluster another node.
      - alert: KilnConnectionsRefused
        expr: >-
          increase(memcached_connections_rejected_total[5m]) > 0
          and on (namespace, job, instance) kiln_build_info
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is rejecting connections"
          runbook: >-
            The node is at its connection limit. `stats conns` lists the clients. Raise -c, or have clients share
            connections.
      - alert: KilnEvictsYoungItems
        expr: >-
          rate(memcached_items_evicted_total[5m]) > 1
          and on (namespace, job, instance) memcached_slab_items_evicted_time_seconds < 300
          and on (namespace, job, instance) kiln_build_info
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} evicts items used within the last 5 minutes"
          runbook: "The cache is too small for the working set: raise -m, or add a node."
      - alert: KilnDiskFull
        expr: kiln_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, so the node cannot vote"
          runbook: >-
            Free space under --data-dir and restart the node. Until then the cluster may be down to one voter, and
            stops if that one fails; `kiln raft` lists the voters.
      - alert: KilnCertificateExpires
        expr: (kiln_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within 14 days"
          runbook: "New TLS connections fail from then on. Replace the certificate's file, and send the node SIGHUP."
      - alert: KilnFlashLosesValues
        expr: >-
          rate(kiln_flash_errors_total[5m]) > 0
          or rate(kiln_flash_misses_total[5m]) + rate(kiln_flash_skipped_total[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The flash device of {{ $labels.instance }} is failing or too slow"
          runbook: >-
            Values on it become misses, and the node's log names the cause. Replace the device, or raise -m so that
            the node uses it less. See docs/operating/flash.md.

  - name: kiln-cluster
    rules:
      - alert: KilnServingImpaired
        expr: max by (namespace, job) (kiln_status_level{topic="serving"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} fails requests, or lacks a node or a link"
          runbook: "Run `kiln status` on any node. It names the nodes, the cause and what to do."
      - alert: KilnNearNodesImpaired
        expr: max by (namespace, job) (kiln_status_level{topic="near-nodes"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A near node of {{ $labels.job }} is refused, fails requests, or needs attention"
          runbook: "Run `kiln status` on any cache node. It names the machines, the cause and what to do."
      - alert: KilnResilienceImpaired
        expr: max by (namespace, job) (kiln_status_level{topic="resilience"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The loss of one machine would cost {{ $labels.job }} more than it should"
          runbook: "Run `kiln status` on any node. It checks the voters, their disks and machines, and the backups."
      - alert: KilnDuplicateWrites
        expr: max by (namespace, job) (kiln_duplicate_writes) == 1
        labels: {severity: warning}
        annotations:
          summary: "A client of {{ $labels.job }} sends each write to several nodes, and can lose updates"
          runbook: "Turn off its replication, such as memcache.session_redundancy in PHP. See docs/using/clients.md."
      - alert: KilnKeysUnprotected
        expr: max by (namespace, job) (kiln_keys_unprotected) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.job }} may read stale values after a node was down"
          runbook: "Run `kiln after-outage auto`, unless the values under a key never change."
      - alert: KilnBackupsIncomplete
        expr: max by (namespace, job) (kiln_backup_unprotected_ratio) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} would lose backed-up keys with one machine"
          runbook: >-
            `kiln backup` shows each owner's backup node and progress. Backups need two nodes that own keys, and keys
            are unprotected while they move (`kiln ring`). See docs/operating/backups.md.
      - alert: KilnNobodyLeads
        expr: max by (namespace, job) (kiln_raft_leader_known) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} knows a leader"
          runbook: >-
            More than half of the voters are gone or can't reach each other; nodes stop serving within 2 s. Bring
            voters back with their data directories: `kiln raft` names them.
      - alert: KilnLeaderChangesOften
        expr: max by (namespace, job) (increase(kiln_raft_leader_changes_total[10m])) > 6
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} changes frequently"
          runbook: >-
            Voters are short of CPU, their disks are slow to sync, or the network drops packets. Compare
            kiln_gossip_health_multiplier across nodes: a high value indicates a slow machine.
      - alert: KilnMembersMissing
        expr: max by (namespace, job) (kiln_members{state=~"suspect|dead"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} do not answer the others"
          runbook: "`kiln members` names them; see KilnNodeDown."
      - alert: KilnTablesDiffer
        expr: max by (namespace, job) (kiln_epoch offset 1m) - min by (namespace, job) (kiln_epoch) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Nodes of {{ $labels.job }} use different tables"
          runbook: >-
            The node with the lowest kiln_epoch cannot keep up with the leader. Check its log and its network path to
            the leader.
      - alert: KilnFewVoters
        expr: >-
          max by (namespace, job) (kiln_raft_voters) < 3
          and max by (namespace, job) (kiln_members{state="alive"}) >= 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} voters and may not survive the loss of one"
          runbook: >-
            A node without --data-dir never votes, and a node with a full disk gives up its vote and logs that. Free
            disk space and restart it; `kiln raft` lists the voters. With --voters 1 this alert is expected.
      - alert: KilnVersionsDiffer
        expr: count by (namespace, job) (count by (namespace, job, version) (kiln_build_info)) > 1
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: "Nodes of {{ $labels.job }} run {{ $value }} different versions"
          runbook: "An upgrade is incomplete; kiln_build_info shows the versions. Finish it or roll it back."
      - alert: KilnForwardsFail
        expr: instance:kiln_forward_failures:ratio_rate5m > 0.01
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of its requests to other nodes fail"
          runbook: >-
            Check kiln_forwards_total. result="refused" means that other nodes are not ready (see KilnNodeNotReady);
            "unanswered" means a network fault or a hung node. The log names the unavailable peer.
      - alert: KilnWritesNotStored
        expr: sum by (namespace, job, instance) (increase(kiln_soft_answers_total[5m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has answered writes without storing them"
          runbook: >-
            Some keys had no owner, and clients got NOT_STORED or NOT_FOUND and no error. A few seconds of this are
            normal after a node fails; `kiln events` names the node. If it continues, check the network between nodes.
      - alert: KilnDeletesOwed
        expr: kiln_owed_deletes > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot deliver {{ $value }} deletes"
          runbook: >-
            The node cannot reach the owners of keys whose writes it did not store, so other nodes may serve their old
            values. Its log names the unavailable peer. If you must stop the node first, send flush_all afterwards.
      - alert: KilnHandOffsFail
        expr: max by (namespace, job) (increase(kiln_handoff_total{outcome=~"aborted|lost"}[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Keys of {{ $labels.job }} can't move between its nodes"
          runbook: >-
            `kiln events` lists the aborted hand-offs with source and target. Either their link is failing or one of
            them is restarting. Run `kiln rebalance pause` until that is fixed. See docs/operating/rebalancing.md.
      - alert: KilnForeignDatagrams
        expr: rate(kiln_gossip_refused_total[5m]) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets datagrams that it can't read"
          runbook: >-
            A sender uses a different cluster key, or none: either a node with an old --cluster-key-file, or a host
            outside the cluster.
