# Checks that every alert fires on its condition, and that none fires in a healthy cluster.
rule_files: [kiln.rules.yml]
evaluation_interval: 30s
tests:
  - name: KilnNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="kiln",instance="n1"}', values: '0x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnNodeDown",alertstate="firing",instance="n1",job="kiln",severity="critical"}', value: 1}
  - name: KilnNodeNotReady
    interval: 1m
    input_series:
      - {series: 'kiln_ready{job="kiln",instance="n1"}', values: '0x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnNodeNotReady",alertstate="firing",instance="n1",job="kiln",severity="critical"}', value: 1}
  - name: KilnNodeRestarts
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="kiln",instance="n1"}', values: '1000 1060 1060 1180 1240x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnNodeRestarts",alertstate="firing",instance="n1",job="kiln",severity="critical"}', value: 1}
  - name: KilnLoopBusy
    interval: 1m
    input_series:
      - {series: 'kiln_loop_busy_ratio{job="kiln",instance="n1",loop="0"}', values: '0.2x30'}
      - {series: 'kiln_loop_busy_ratio{job="kiln",instance="n1",loop="1"}', values: '0.95x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnLoopBusy",alertstate="firing",instance="n1",job="kiln",severity="warning"}', value: 1}
  - name: KilnConnectionsRefused
    interval: 1m
    input_series:
      - {series: 'kiln_build_info{job="kiln",instance="n1",version="1"}', values: '1x60'}
      - {series: 'memcached_connections_rejected_total{job="kiln",instance="n1"}', values: '0+1x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnConnectionsRefused",alertstate="firing",instance="n1",job="kiln",severity="warning"}', value: 1}
  - name: KilnEvictsYoungItems
    interval: 1m
    input_series:
      - {series: 'kiln_build_info{job="kiln",instance="n1",version="1"}', values: '1x60'}
      - {series: 'memcached_items_evicted_total{job="kiln",instance="n1"}', values: '0+600x30'}
      - {series: 'memcached_slab_items_evicted_time_seconds{job="kiln",instance="n1",slab="1"}', values: '40x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnEvictsYoungItems",alertstate="firing",instance="n1",job="kiln",severity="warning"}', value: 1}
  - name: KilnNobodyLeads
    interval: 1m
    input_series:
      - {series: 'kiln_raft_leader_known{job="kiln",instance="n1"}', values: '0x10'}
      - {series: 'kiln_raft_leader_known{job="kiln",instance="n2"}', values: '0x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnNobodyLeads",alertstate="firing",job="kiln",severity="critical"}', value: 1}
  - name: KilnLeaderChangesOften
    interval: 1m
    input_series:
      - {series: 'kiln_raft_leader_changes_total{job="kiln",instance="n1"}', values: '0+1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnLeaderChangesOften",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnMembersMissing
    interval: 1m
    input_series:
      - {series: 'kiln_members{job="kiln",instance="n1",state="dead"}', values: '1x10'}
      - {series: 'kiln_members{job="kiln",instance="n1",state="alive"}', values: '2x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnMembersMissing",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnTablesDiffer
    interval: 1m
    input_series:
      - {series: 'kiln_epoch{job="kiln",instance="n1"}', values: '7x10'}
      - {series: 'kiln_epoch{job="kiln",instance="n2"}', values: '6x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnTablesDiffer",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnFewVoters
    interval: 1m
    input_series:
      - {series: 'kiln_raft_voters{job="kiln",instance="n1"}', values: '3x5 2x20'}
      - {series: 'kiln_members{job="kiln",instance="n1",state="alive"}', values: '3x30'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnFewVoters",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnVersionsDiffer
    interval: 1m
    input_series:
      - {series: 'kiln_build_info{job="kiln",instance="n1",version="1.0.0"}', values: '1x200'}
      - {series: 'kiln_build_info{job="kiln",instance="n2",version="1.1.0"}', values: '1x200'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 190m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnVersionsDiffer",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnWritesNotStored
    interval: 1m
    input_series:
      - {series: 'kiln_soft_answers_total{job="kiln",instance="n1",kind="early"}', values: '0 0 0 40x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnWritesNotStored",alertstate="firing",instance="n1",job="kiln",severity="warning"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples: []
  - name: KilnDeletesOwed
    interval: 1m
    input_series:
      - {series: 'kiln_owed_deletes{job="kiln",instance="n1"}', values: '7x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnDeletesOwed",alertstate="firing",instance="n1",job="kiln",severity="warning"}', value: 1}
  - name: KilnForwardsFail
    interval: 1m
    input_series:
      - {series: 'kiln_forwards_total{job="kiln",instance="n1",path="owner",result="answered"}', values: '0+90x20'}
      - {series: 'kiln_forwards_total{job="kiln",instance="n1",path="owner",result="unanswered"}', values: '0+10x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnForwardsFail",alertstate="firing",instance="n1",job="kiln",severity="warning"}', value: 1}
  - name: KilnHandOffsFail
    interval: 1m
    input_series:
      - {series: 'kiln_handoff_total{job="kiln",instance="n1",outcome="aborted"}', values: '0+1x20'}
      - {series: 'kiln_handoff_total{job="kiln",instance="n1",outcome="completed"}', values: '0+9x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnHandOffsFail",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnForeignDatagrams
    interval: 1m
    input_series:
      - {series: 'kiln_gossip_refused_total{job="kiln",instance="n1"}', values: '0+60x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnForeignDatagrams",alertstate="firing",instance="n1",job="kiln",severity="warning"}', value: 1}
  - name: healthy
    interval: 1m
    input_series:
      - {series: 'up{job="kiln",instance="n1"}', values: '1x60'}
      - {series: 'kiln_ready{job="kiln",instance="n1"}', values: '1x60'}
      - {series: 'kiln_loop_busy_ratio{job="kiln",instance="n1",loop="0"}', values: '0.4x60'}
      - {series: 'memcached_connections_rejected_total{job="kiln",instance="n1"}', values: '5x60'}
      - {series: 'memcached_items_evicted_total{job="kiln",instance="n1"}', values: '0+6000x60'}
      - {series: 'memcached_slab_items_evicted_time_seconds{job="kiln",instance="n1",slab="1"}', values: '7200x60'}
      - {series: 'kiln_raft_leader_known{job="kiln",instance="n1"}', values: '0x60'}
      - {series: 'kiln_raft_leader_known{job="kiln",instance="n2"}', values: '1x60'}
      - {series: 'kiln_raft_leader_changes_total{job="kiln",instance="n1"}', values: '2x60'}
      - {series: 'process_start_time_seconds{job="kiln",instance="n1"}', values: '1000x30 2800x30'}
      - {series: 'kiln_build_info{job="kiln",instance="n1",version="1.0.0"}', values: '1x60'}
      - {series: 'kiln_raft_voters{job="kiln",instance="n1"}', values: '3x60'}
      - {series: 'kiln_members{job="kiln",instance="n1",state="alive"}', values: '3x60'}
      - {series: 'kiln_members{job="kiln",instance="n1",state="dead"}', values: '0x60'}
      - {series: 'kiln_members{job="kiln",instance="n1",state="left"}', values: '1x60'}
      - {series: 'kiln_epoch{job="kiln",instance="n1"}', values: '7x60'}
      - {series: 'kiln_epoch{job="kiln",instance="n2"}', values: '7x60'}
      - {series: 'kiln_forwards_total{job="kiln",instance="n1",path="owner",result="answered"}', values: '0+9000x60'}
      - {series: 'kiln_forwards_total{job="kiln",instance="n1",path="owner",result="unanswered"}', values: '0+1x60'}
      - {series: 'kiln_gossip_refused_total{job="kiln",instance="n1"}', values: '3x60'}
      - {series: 'kiln_handoff_total{job="kiln",instance="n1",outcome="completed"}', values: '0+9x60'}
      - {series: 'kiln_handoff_total{job="kiln",instance="n1",outcome="aborted"}', values: '2x60'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 50m
        exp_samples: []
  - name: KilnKeysUnprotected
    interval: 1m
    input_series:
      - {series: 'kiln_keys_unprotected{job="kiln",instance="n1"}', values: '1x20'}
      - {series: 'kiln_keys_unprotected{job="kiln",instance="n2"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnKeysUnprotected",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnBackupsIncomplete
    interval: 1m
    input_series:
      - {series: 'kiln_backup_unprotected_ratio{job="kiln",instance="n1"}', values: '0.33x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnBackupsIncomplete",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnServingImpaired
    interval: 1m
    input_series:
      - {series: 'kiln_status_level{job="kiln",instance="n1",topic="serving"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnServingImpaired",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnNearNodesImpaired
    interval: 1m
    input_series:
      - {series: 'kiln_status_level{job="kiln",instance="n1",topic="near-nodes"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnNearNodesImpaired",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnResilienceImpaired
    interval: 1m
    input_series:
      - {series: 'kiln_status_level{job="kiln",instance="n1",topic="resilience"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnResilienceImpaired",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnDuplicateWrites
    interval: 1m
    input_series:
      - {series: 'kiln_duplicate_writes{job="kiln",instance="n1"}', values: '1x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnDuplicateWrites",alertstate="firing",job="kiln",severity="warning"}', value: 1}
  - name: KilnCertificateExpires
    interval: 1m
    input_series:
      - {series: 'kiln_certificate_expiry_timestamp_seconds{job="kiln",instance="n1"}', values: '86400x20'}
      - {series: 'kiln_certificate_expiry_timestamp_seconds{job="kiln",instance="plain"}', values: '0x20'}
      - {series: 'kiln_certificate_expiry_timestamp_seconds{job="kiln",instance="renewed"}', values: '9000000x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnCertificateExpires",alertstate="firing",instance="n1",job="kiln",severity="warning"}', value: 1}
  - name: KilnDiskFull
    interval: 1m
    input_series:
      - {series: 'kiln_disk_full{job="kiln",instance="n1"}', values: '1x10'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnDiskFull",alertstate="firing",instance="n1",job="kiln",severity="critical"}', value: 1}
  - name: KilnFlashLosesValues
    interval: 1m
    input_series:
      - {series: 'kiln_flash_errors_total{job="kiln",instance="failing"}', values: '0+1x20'}
      - {series: 'kiln_flash_misses_total{job="kiln",instance="slow"}', values: '0x20'}
      - {series: 'kiln_flash_skipped_total{job="kiln",instance="slow"}', values: '0+600x20'}
      - {series: 'kiln_flash_misses_total{job="kiln",instance="one-stall"}', values: '0 0 5000x18'}
      - {series: 'kiln_flash_skipped_total{job="kiln",instance="one-stall"}', values: '0x20'}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 13m
        exp_samples:
          - {labels: 'ALERTS{alertname="KilnFlashLosesValues",alertstate="firing",instance="failing",job="kiln",severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="KilnFlashLosesValues",alertstate="firing",instance="slow",job="kiln",severity="warning"}', value: 1}
  - name: a long drain, another namespace's cluster and a real memcached raise no alert
    interval: 1m
    input_series:
      - {series: 'kiln_ready{job="kiln",instance="n1"}', values: '0x30'}
      - {series: 'kiln_stopping{job="kiln",instance="n1"}', values: '1x30'}
      - {series: 'kiln_epoch{namespace="shop",job="kiln",instance="n2"}', values: '40x30'}
      - {series: 'kiln_epoch{namespace="staging",job="kiln",instance="n3"}', values: '7x30'}
      - {series: 'memcached_connections_rejected_total{job="memcached",instance="m1"}', values: '0+5x30'}
      - {series: 'memcached_items_evicted_total{job="memcached",instance="m1"}', values: '0+600x30'}
      - {series: 'memcached_slab_items_evicted_time_seconds{job="memcached",instance="m1"}', values: '10x30'}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 25m
        exp_samples: []
