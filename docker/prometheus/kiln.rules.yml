# Alerts on Kiln nodes that Prometheus scrapes under job "kiln". Each says in "runbook" what to do first.
# Checked by `promtool check rules` and `promtool test rules`: kiln.rules.test.yml.
groups:
  - name: kiln-figures
    rules:
      - record: job:kiln_hits:ratio_rate5m
        expr: >-
          sum by (job) (rate(memcached_commands_total{command="get",status="hit"}[5m]))
          / sum by (job) (rate(memcached_commands_total{command="get"}[5m]))
      - record: instance:kiln_forward_failures:ratio_rate5m
        expr: >-
          sum by (job, instance) (rate(kiln_forwards_total{result!="answered"}[5m]))
          / sum by (job, instance) (rate(kiln_forwards_total[5m]))
      - record: instance:kiln_command_duration_seconds:p99_rate5m
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(kiln_command_duration_seconds_bucket[5m])))

  - name: kiln-nodes
    rules:
      - alert: KilnNodeDown
        expr: up{job="kiln"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: >-
            Its keys are served by others within 3 s, after misses. See whether the process runs (its log's last
            lines say why it ended), start it again; where the machine is gone, `kiln forget NAME` takes it out.
      - alert: KilnNodeNotReady
        expr: kiln_ready == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves nothing it owns"
          runbook: >-
            `curl NODE/readyz` says why. Without a serve lease it can't reach a majority of the voters: look at the
            network between nodes, and at `kiln members` on another node.
      - alert: KilnNodeRestarts
        expr: changes(process_start_time_seconds{job="kiln"}[15m]) > 2
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has started {{ $value }} times in 15 minutes"
          runbook: >-
            It ends soon after each start, and its keys are misses each time. The last lines of the log before each start
            say why; "Killed" in the kernel's log, or OOMKilled, means that the machine or the container has less memory
            than -m and some 20 MiB more.
      - alert: KilnLoopBusy
        expr: max by (job, instance) (kiln_loop_busy_ratio) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "An event loop of {{ $labels.instance }} is at its limit"
          runbook: >-
            `kiln top` shows whether one key or one client is behind it. If not, give the node more loops (-t), or
            the cluster another node.
      - alert: KilnConnectionsRefused
        expr: increase(memcached_connections_rejected_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns clients away"
          runbook: >-
            It has all the connections it may have. `stats conns` shows whose they are; raise -c, or let clients
            share connections.
      - alert: KilnEvictsYoungItems
        expr: >-
          rate(memcached_items_evicted_total[5m]) > 1
          and on (job, instance) memcached_slab_items_evicted_time_seconds < 300
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} evicts items used within the last 5 minutes"
          runbook: "The cache is too small for what is in use: raise -m, or add a node."

  - name: kiln-cluster
    rules:
      - alert: KilnNobodyLeads
        expr: max by (job) (kiln_raft_leader_known) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} knows a leader"
          runbook: >-
            More than half of the voters are gone or can't reach each other; nodes stop serving within 2 s. Bring
            voters back with their data directories: `kiln raft` names them.
      - alert: KilnLeaderChangesOften
        expr: max by (job) (increase(kiln_raft_leader_changes_total[10m])) > 6
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.job }} changes all the time"
          runbook: >-
            Voters are starved of processor time, their disks are slow to sync, or the network drops packets:
            compare kiln_gossip_health_multiplier of the nodes; a high one is on a slow machine.
      - alert: KilnMembersMissing
        expr: max by (job) (kiln_members{state=~"suspect|dead"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} do not answer the others"
          runbook: "`kiln members` names them; see KilnNodeDown."
      - alert: KilnTablesDiffer
        expr: max by (job) (kiln_epoch offset 1m) - min by (job) (kiln_epoch) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Nodes of {{ $labels.job }} use different tables"
          runbook: >-
            A node can't follow the leader. The one with the lowest kiln_epoch is it: look at its log and at its
            way to the leader.
      - alert: KilnFewVoters
        expr: >-
          max by (job) (kiln_raft_voters) < 3
          and max by (job) (kiln_members{state="alive"}) >= 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} voters: it may not stand the loss of one"
          runbook: >-
            A node without --data-dir never votes, and one whose disk is full gives up its vote: its log says so. Make
            room and restart it; `kiln raft` names the voters. With --voters 1 this is as you asked.
      - alert: KilnVersionsDiffer
        expr: count by (job) (count by (job, version) (kiln_build_info)) > 1
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: "Nodes of {{ $labels.job }} run {{ $value }} different versions"
          runbook: "An upgrade has stopped half-way: kiln_build_info names the versions. Go on with it, or back."
      - alert: KilnForwardsFail
        expr: instance:kiln_forward_failures:ratio_rate5m > 0.01
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of its requests to other nodes fail"
          runbook: >-
            kiln_forwards_total{result="refused"}: the others are not ready, see KilnNodeNotReady; "unanswered":
            the network, or a node that hangs. The log says which peer is unavailable.
      - alert: KilnHandOffsFail
        expr: max by (job) (increase(kiln_handoff_total{outcome=~"aborted|lost"}[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "Keys of {{ $labels.job }} can't move between its nodes"
          runbook: >-
            `kiln events` names the hand-offs that were aborted, and from whom to whom: the link between these two
            breaks, or one of them restarts. `kiln rebalance pause` until it is mended. See docs/rebalancing.md.
      - alert: KilnForeignDatagrams
        expr: rate(kiln_gossip_refused_total[5m]) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets datagrams that it can't read"
          runbook: >-
            Somebody sends with another cluster key, or with none: a node with an old --cluster-key-file, or a
            stranger.
