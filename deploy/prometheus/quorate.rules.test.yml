# Unit tests of quorate.rules.yml for promtool: each alert is quiet at first, waits for its duration, fires only for the
# broken node, and resolves. n1 breaks at minute 10; n2 stays healthy.
rule_files:
  - quorate.rules.yml

evaluation_interval: 1m

tests:
  - name: QuorateNodeDown
    interval: 15s
    input_series:
      - series: 'up{job="quorate", instance="n1"}'
        values: '1x39 0x43 1x59'
      - series: 'up{job="quorate", instance="n2"}'
        values: '1x144'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNodeDown", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNodeDown", alertstate="firing"})'
        eval_time: 10m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNodeDown", alertstate="firing"})'
        eval_time: 20m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNodeDown", alertstate="firing"})'
        eval_time: 35m30s
        exp_samples: []
  - name: QuorateNodeDeclaredDown
    interval: 15s
    input_series:
      - series: 'quorate_cluster_nodes{job="quorate", instance="n1", state="down"}'
        values: '0x39 1x59 0x59'
      - series: 'quorate_cluster_nodes{job="quorate", instance="n2", state="down"}'
        values: '0x39 1x59 0x59'
      - series: 'quorate_cluster_nodes{job="quorate", instance="n1", state="live"}'
        values: '3x160'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateNodeDeclaredDown", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateNodeDeclaredDown", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateNodeDeclaredDown", alertstate="firing"})'
        eval_time: 24m30s
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateNodeDeclaredDown", alertstate="firing"})'
        eval_time: 39m30s
        exp_samples: []
  - name: QuorateRestarting
    interval: 15s
    input_series:
      - series: 'process_start_time_seconds{job="quorate", instance="n1"}'
        values: '5x39 100+100x159 9000000x179'
      - series: 'process_start_time_seconds{job="quorate", instance="n2"}'
        values: '7x380'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRestarting", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRestarting", alertstate="firing"})'
        eval_time: 49m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRestarting", alertstate="firing"})'
        eval_time: 1h34m30s
        exp_samples: []
  - name: QuorateWorkerStuck
    interval: 15s
    input_series:
      - series: 'quorate_worker_answers{job="quorate", instance="n1"}'
        values: '1x39 0x43 1x59'
      - series: 'quorate_worker_answers{job="quorate", instance="n2"}'
        values: '1x144'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateWorkerStuck", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateWorkerStuck", alertstate="firing"})'
        eval_time: 10m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateWorkerStuck", alertstate="firing"})'
        eval_time: 20m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateWorkerStuck", alertstate="firing"})'
        eval_time: 35m30s
        exp_samples: []
  - name: QuorateNotReady
    interval: 15s
    input_series:
      - series: 'quorate_ready{job="quorate", instance="n1"}'
        values: '1x39 0x47 1x59'
      - series: 'quorate_ready{job="quorate", instance="n2"}'
        values: '1x148'
      - series: 'quorate_draining{job="quorate", instance="n1"}'
        values: '0x148'
      - series: 'quorate_draining{job="quorate", instance="n2"}'
        values: '0x148'
      - series: 'quorate_ready{job="quorate", instance="n3"}'
        values: '1x39 0x47 1x59'
      - series: 'quorate_draining{job="quorate", instance="n3"}'
        values: '0x39 1x47 0x59'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNotReady", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNotReady", alertstate="firing"})'
        eval_time: 11m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNotReady", alertstate="firing"})'
        eval_time: 21m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNotReady", alertstate="firing"})'
        eval_time: 36m30s
        exp_samples: []
  - name: QuorateDrainingTooLong
    interval: 5m
    input_series:
      - series: 'quorate_draining{job="quorate", instance="n1"}'
        values: '0x1 1x13 0x3'
      - series: 'quorate_draining{job="quorate", instance="n2"}'
        values: '0x20'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDrainingTooLong", alertstate="firing"})'
        eval_time: 5m
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDrainingTooLong", alertstate="firing"})'
        eval_time: 1h5m
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDrainingTooLong", alertstate="firing"})'
        eval_time: 1h10m
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDrainingTooLong", alertstate="firing"})'
        eval_time: 1h30m
        exp_samples: []
  - name: QuorateVersionsMixed
    interval: 5m
    input_series:
      - series: 'quorate_build_info{job="quorate", instance="n1", version="0.1.0"}'
        values: '1x296'
      - series: 'quorate_build_info{job="quorate", instance="n2", version="0.1.0"}'
        values: '1x1 stale _x289 1x3'
      - series: 'quorate_build_info{job="quorate", instance="n2", version="0.3.0"}'
        values: '_x2 1x289 stale'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateVersionsMixed", alertstate="firing"})'
        eval_time: 5m
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateVersionsMixed", alertstate="firing"})'
        eval_time: 24h5m
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateVersionsMixed", alertstate="firing"})'
        eval_time: 24h10m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateVersionsMixed", alertstate="firing"})'
        eval_time: 24h30m
        exp_samples: []
  - name: QuorateClockOff
    interval: 15s
    input_series:
      - series: 'quorate_wall_time_seconds{job="quorate", instance="n1"}'
        values: '0+15x39 605+15x59 1500+15x60'
      - series: 'quorate_wall_time_seconds{job="quorate", instance="n2"}'
        values: '0+15x39 600+15x59 1500+15x60'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateClockOff", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateClockOff", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateClockOff", alertstate="firing"})'
        eval_time: 24m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateClockOff", alertstate="firing"})'
        eval_time: 39m30s
        exp_samples: []
  - name: QuorateNoQuorum
    interval: 15s
    input_series:
      - series: 'quorate_lease_fenced{job="quorate", instance="n1"}'
        values: '0x39 1x40 0x59'
      - series: 'quorate_lease_fenced{job="quorate", instance="n2"}'
        values: '0x39 1x40 0x59'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateNoQuorum", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateNoQuorum", alertstate="firing"})'
        eval_time: 10m
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateNoQuorum", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateNoQuorum", alertstate="firing"})'
        eval_time: 34m45s
        exp_samples: []
  - name: QuorateNodeFenced
    interval: 15s
    input_series:
      - series: 'quorate_lease_fenced{job="quorate", instance="n1"}'
        values: '0x39 1x41 0x59'
      - series: 'quorate_lease_fenced{job="quorate", instance="n2"}'
        values: '0x142'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNodeFenced", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNodeFenced", alertstate="firing"})'
        eval_time: 10m15s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNodeFenced", alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNodeFenced", alertstate="firing"})'
        eval_time: 35m
        exp_samples: []
  - name: QuorateGroupWithoutLeader
    interval: 15s
    input_series:
      - series: 'quorate_group_leader{job="quorate", instance="n1", group="1"}'
        values: '1x39 0x41 1x59'
      - series: 'quorate_group_leader{job="quorate", instance="n2", group="1"}'
        values: '0x142'
      - series: 'quorate_group_leader{job="quorate", instance="n1", group="2"}'
        values: '1x39 0x41 1x59'
      - series: 'quorate_group_leader{job="quorate", instance="n2", group="2"}'
        values: '0x39 1x41 0x59'
    promql_expr_test:
      - expr: 'count by (group) (ALERTS{alertname="QuorateGroupWithoutLeader", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (group) (ALERTS{alertname="QuorateGroupWithoutLeader", alertstate="firing"})'
        eval_time: 10m15s
        exp_samples: []
      - expr: 'count by (group) (ALERTS{alertname="QuorateGroupWithoutLeader", alertstate="firing"})'
        eval_time: 20m
        exp_samples:
          - labels: '{group="1"}'
            value: 1
      - expr: 'count by (group) (ALERTS{alertname="QuorateGroupWithoutLeader", alertstate="firing"})'
        eval_time: 35m
        exp_samples: []
  - name: QuorateLeaseFlapping
    interval: 15s
    input_series:
      - series: 'quorate_lease_lapses_total{job="quorate", instance="n1"}'
        values: '0x39 1+1x79 80x99'
      - series: 'quorate_lease_lapses_total{job="quorate", instance="n2"}'
        values: '2x220'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLeaseFlapping", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLeaseFlapping", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLeaseFlapping", alertstate="firing"})'
        eval_time: 54m30s
        exp_samples: []
  - name: QuoratePeerLinkDown
    interval: 15s
    input_series:
      - series: 'quorate_peers_up{job="quorate", instance="n1"}'
        values: '2x39 1x47 2x59'
      - series: 'quorate_peers_up{job="quorate", instance="n2"}'
        values: '2x148'
      - series: 'up{job="quorate", instance="n1"}'
        values: '1x148'
      - series: 'up{job="quorate", instance="n2"}'
        values: '1x148'
      - series: 'up{job="quorate", instance="n3"}'
        values: '1x148'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePeerLinkDown", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePeerLinkDown", alertstate="firing"})'
        eval_time: 11m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePeerLinkDown", alertstate="firing"})'
        eval_time: 21m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePeerLinkDown", alertstate="firing"})'
        eval_time: 36m30s
        exp_samples: []
  - name: QuorateReplicaLagging
    interval: 15s
    input_series:
      - series: 'quorate_group_replication_lag_entries{job="quorate", instance="n1", group="3"}'
        values: '30x39 20000x59 30x59'
      - series: 'quorate_group_replication_lag_entries{job="quorate", instance="n2", group="3"}'
        values: '30x160'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateReplicaLagging", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateReplicaLagging", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateReplicaLagging", alertstate="firing"})'
        eval_time: 24m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateReplicaLagging", alertstate="firing"})'
        eval_time: 39m30s
        exp_samples: []
  - name: QuoratePlacementViolated
    interval: 15s
    input_series:
      - series: 'quorate_placement_violations{job="quorate", instance="n1"}'
        values: '0x39 2x99 0x59'
      - series: 'quorate_placement_violations{job="quorate", instance="n2"}'
        values: '0x200'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuoratePlacementViolated", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuoratePlacementViolated", alertstate="firing"})'
        eval_time: 24m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuoratePlacementViolated", alertstate="firing"})'
        eval_time: 34m30s
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuoratePlacementViolated", alertstate="firing"})'
        eval_time: 49m30s
        exp_samples: []
  - name: QuorateLogWaitsForSpace
    interval: 15s
    input_series:
      - series: 'quorate_log_waits_for_space{job="quorate", instance="n1"}'
        values: '0x39 1x39 0x59'
      - series: 'quorate_log_waits_for_space{job="quorate", instance="n2"}'
        values: '0x140'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLogWaitsForSpace", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLogWaitsForSpace", alertstate="firing"})'
        eval_time: 10m
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLogWaitsForSpace", alertstate="firing"})'
        eval_time: 19m40s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLogWaitsForSpace", alertstate="firing"})'
        eval_time: 34m30s
        exp_samples: []
  - name: QuorateDiskLow
    interval: 15s
    input_series:
      - series: 'quorate_disk_free_bytes{job="quorate", instance="n1"}'
        values: '90000000000.0x39 10000000000.0x79 90000000000.0x59'
      - series: 'quorate_disk_free_bytes{job="quorate", instance="n2"}'
        values: '90000000000.0x180'
      - series: 'quorate_disk_size_bytes{job="quorate", instance="n1"}'
        values: '100000000000.0x180'
      - series: 'quorate_disk_size_bytes{job="quorate", instance="n2"}'
        values: '100000000000.0x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDiskLow", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDiskLow", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDiskLow", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDiskLow", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateDiskNearlyFull
    interval: 15s
    input_series:
      - series: 'quorate_disk_low{job="quorate", instance="n1"}'
        values: '0x39 1x79 0x59'
      - series: 'quorate_disk_low{job="quorate", instance="n2"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDiskNearlyFull", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDiskNearlyFull", alertstate="firing"})'
        eval_time: 10m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDiskNearlyFull", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateDiskNearlyFull", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateFsyncSlow
    interval: 15s
    input_series:
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n1", le="0.005"}'
        values: '0+150x39 5850+0x79 6000+150x79'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n1", le="0.05"}'
        values: '0+150x39 5850+0x79 6000+150x79'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n1", le="0.1"}'
        values: '0+150x39 5850+0x79 6000+150x79'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n1", le="0.25"}'
        values: '0+150x39 6000+150x79 18000+150x79'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n1", le="+Inf"}'
        values: '0+150x39 6000+150x79 18000+150x79'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n2", le="0.005"}'
        values: '0+150x200'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n2", le="0.05"}'
        values: '0+150x200'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n2", le="0.1"}'
        values: '0+150x200'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n2", le="0.25"}'
        values: '0+150x200'
      - series: 'quorate_log_fsync_seconds_bucket{job="quorate", instance="n2", le="+Inf"}'
        values: '0+150x200'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateFsyncSlow", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateFsyncSlow", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateFsyncSlow", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateFsyncSlow", alertstate="firing"})'
        eval_time: 49m30s
        exp_samples: []
  - name: QuoratePublishSlow
    interval: 15s
    input_series:
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n1", le="0.01"}'
        values: '0+150x39 5850+0x79 6000+150x79'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n1", le="0.1"}'
        values: '0+150x39 5850+0x79 6000+150x79'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n1", le="0.5"}'
        values: '0+150x39 5850+0x79 6000+150x79'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n1", le="2"}'
        values: '0+150x39 6000+150x79 18000+150x79'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n1", le="+Inf"}'
        values: '0+150x39 6000+150x79 18000+150x79'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n2", le="0.01"}'
        values: '0+150x200'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n2", le="0.1"}'
        values: '0+150x200'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n2", le="0.5"}'
        values: '0+150x200'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n2", le="2"}'
        values: '0+150x200'
      - series: 'quorate_publish_seconds_bucket{job="quorate", instance="n2", le="+Inf"}'
        values: '0+150x200'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePublishSlow", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePublishSlow", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePublishSlow", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePublishSlow", alertstate="firing"})'
        eval_time: 49m30s
        exp_samples: []
  - name: QuorateMessagesDropped
    interval: 15s
    input_series:
      - series: 'quorate_messages_dropped_total{job="quorate", instance="n1", reason="queue_bytes"}'
        values: '0x39 3+3x79 240x79'
      - series: 'quorate_messages_dropped_total{job="quorate", instance="n2", reason="message_expired"}'
        values: '0+50x200'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMessagesDropped", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMessagesDropped", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMessagesDropped", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMessagesDropped", alertstate="firing"})'
        eval_time: 49m30s
        exp_samples: []
  - name: QuorateConnectionsRefused
    interval: 15s
    input_series:
      - series: 'quorate_connections_refused_total{job="quorate", instance="n1", reason="connect_rate"}'
        values: '0x39 60+60x99 6000x79'
      - series: 'quorate_connects_refused_total{job="quorate", instance="n1", reason="not_authorized"}'
        values: '0x220'
      - series: 'quorate_connections_refused_total{job="quorate", instance="n2", reason="connect_rate"}'
        values: '0+1x220'
      - series: 'quorate_connects_refused_total{job="quorate", instance="n2", reason="not_authorized"}'
        values: '0+1x220'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateConnectionsRefused", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateConnectionsRefused", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateConnectionsRefused", alertstate="firing"})'
        eval_time: 34m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateConnectionsRefused", alertstate="firing"})'
        eval_time: 54m30s
        exp_samples: []
  - name: QuorateCertificateExpiresSoon
    interval: 15s
    input_series:
      - series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="n1", listener="tls"}'
        values: '34560000x39 864000x79 34560000x59'
      - series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="n2", listener="tls"}'
        values: '34560000x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateCertificateExpiresSoon", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateCertificateExpiresSoon", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateCertificateExpiresSoon", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateCertificateExpiresSoon", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuoratePeerCertificateExpiresSoon
    interval: 15s
    input_series:
      - series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="n1", listener="peer"}'
        values: '34560000x39 2160000x79 34560000x59'
      - series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="n2", listener="peer"}'
        values: '34560000x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePeerCertificateExpiresSoon", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePeerCertificateExpiresSoon", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePeerCertificateExpiresSoon", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuoratePeerCertificateExpiresSoon", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateCertificateUnusable
    interval: 15s
    input_series:
      - series: 'quorate_certificate_reloads_total{job="quorate", instance="n1", result="kept"}'
        values: '0x39 1+1x279 280x299'
      - series: 'quorate_certificate_reloads_total{job="quorate", instance="n2", result="replaced"}'
        values: '0+1x620'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateCertificateUnusable", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateCertificateUnusable", alertstate="firing"})'
        eval_time: 1h19m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateCertificateUnusable", alertstate="firing"})'
        eval_time: 2h34m30s
        exp_samples: []
  - name: QuorateTokenSecretDiffers
    interval: 15s
    input_series:
      - series: 'quorate_token_secrets_differing{job="quorate", instance="n1"}'
        values: '0x39 1x79 0x59'
      - series: 'quorate_token_secrets_differing{job="quorate", instance="n2"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateTokenSecretDiffers", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateTokenSecretDiffers", alertstate="firing"})'
        eval_time: 10m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateTokenSecretDiffers", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateTokenSecretDiffers", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateJwksFailing
    interval: 15s
    input_series:
      - series: 'quorate_jwks_fetches_failing{job="quorate", instance="n1"}'
        values: '0x39 1x79 0x59'
      - series: 'quorate_jwks_fetches_failing{job="quorate", instance="n2"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateJwksFailing", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateJwksFailing", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateJwksFailing", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateJwksFailing", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateRevocationListBroken
    interval: 15s
    input_series:
      - series: 'quorate_revocation_list_broken{job="quorate", instance="n1", listener="tls"}'
        values: '0x39 1x79 0x59'
      - series: 'quorate_revocation_list_broken{job="quorate", instance="n2", listener="tls"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRevocationListBroken", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRevocationListBroken", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRevocationListBroken", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRevocationListBroken", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateRevocationListExpired
    interval: 15s
    input_series:
      - series: 'quorate_revocation_list_expired{job="quorate", instance="n1", listener="tls"}'
        values: '0x39 1x79 0x59'
      - series: 'quorate_revocation_list_expired{job="quorate", instance="n2", listener="tls"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRevocationListExpired", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRevocationListExpired", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRevocationListExpired", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateRevocationListExpired", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateLoginsRefused
    interval: 15s
    input_series:
      - series: 'quorate_logins_total{job="quorate", instance="n1", method="password", result="failed"}'
        values: '0x39 0+150x79 11850x59'
      - series: 'quorate_logins_total{job="quorate", instance="n2", method="password", result="failed"}'
        values: '0+5x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLoginsRefused", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLoginsRefused", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLoginsRefused", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateLoginsRefused", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  # The trouble of flow a passes from n1 to n2, which does not restart the wait.
  - name: QuorateFlowStopped
    interval: 15s
    input_series:
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="a", state="stopped"}'
        values: '0x39 1x9 stale'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n2", flow="a", state="stopped"}'
        values: '_x48 1x71 0x59'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="moved", state="stopped"}'
        values: '1x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n2", flow="moved", state="running"}'
        values: '1x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="paused", state="stopped"}'
        values: '1x180'
      - series: 'quorate_flow_paused{job="quorate", instance="n2", flow="paused"}'
        values: '1x180'
      - series: 'quorate_flow_paused{job="quorate", instance="n2", flow="a"}'
        values: '0x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="other", state="retrying"}'
        values: '1x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="other", state="stopped"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowStopped", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowStopped", alertstate="firing"})'
        eval_time: 11m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowStopped", alertstate="firing"})'
        eval_time: 13m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowStopped", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowStopped", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateFlowWithoutWorker
    interval: 15s
    input_series:
      - series: 'quorate_flow_has_worker{job="quorate", instance="n1", flow="a"}'
        values: '1x39 0x79 1x59'
      - series: 'quorate_flow_has_worker{job="quorate", instance="n1", flow="well"}'
        values: '1x180'
      - series: 'quorate_flow_has_worker{job="quorate", instance="n1", flow="paused"}'
        values: '0x180'
      - series: 'quorate_flow_paused{job="quorate", instance="n1", flow="paused"}'
        values: '1x180'
      - series: 'quorate_flow_paused{job="quorate", instance="n1", flow="a"}'
        values: '0x180'
      - series: 'quorate_flow_has_worker{job="quorate", instance="n1", flow="stopped"}'
        values: '0x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n2", flow="stopped", state="stopped"}'
        values: '1x180'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowWithoutWorker", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowWithoutWorker", alertstate="firing"})'
        eval_time: 11m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowWithoutWorker", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowWithoutWorker", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateFlowRetrying
    interval: 15s
    input_series:
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="a", state="retrying"}'
        values: '0x39 1x9 stale'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n2", flow="a", state="retrying"}'
        values: '_x48 1x71 0x59'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="moved", state="retrying"}'
        values: '1x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n2", flow="moved", state="running"}'
        values: '1x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="paused", state="retrying"}'
        values: '1x180'
      - series: 'quorate_flow_paused{job="quorate", instance="n2", flow="paused"}'
        values: '1x180'
      - series: 'quorate_flow_paused{job="quorate", instance="n2", flow="a"}'
        values: '0x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="other", state="stopped"}'
        values: '1x180'
      - series: 'quorate_flow_worker_state{job="quorate", instance="n1", flow="other", state="retrying"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowRetrying", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowRetrying", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowRetrying", alertstate="firing"})'
        eval_time: 16m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowRetrying", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowRetrying", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateFlowBacklogHigh
    interval: 15s
    input_series:
      - series: 'quorate_flow_backlog_ratio{job="quorate", instance="n1", flow="a"}'
        values: '0x39 0.5x79 0.1x59'
      - series: 'quorate_flow_backlog_ratio{job="quorate", instance="n2", flow="well"}'
        values: '0.49x180'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowBacklogHigh", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowBacklogHigh", alertstate="firing"})'
        eval_time: 10m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowBacklogHigh", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowBacklogHigh", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateFlowBacklogNearlyFull
    interval: 15s
    input_series:
      - series: 'quorate_flow_backlog_ratio{job="quorate", instance="n1", flow="a"}'
        values: '0.5x39 0.8x79 0.5x59'
      - series: 'quorate_flow_backlog_ratio{job="quorate", instance="n2", flow="well"}'
        values: '0.79x180'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowBacklogNearlyFull", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowBacklogNearlyFull", alertstate="firing"})'
        eval_time: 10m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowBacklogNearlyFull", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  # A new leader shows the old total, which is not a new drop.
  - name: QuorateFlowDropping
    interval: 15s
    input_series:
      - series: 'quorate_flow_dropped_total{job="quorate", instance="n1", flow="a"}'
        values: '0x39 5+5x39 200x99'
      - series: 'quorate_flow_dropped_total{job="quorate", instance="n1", flow="moved"}'
        values: '70x49 stale'
      - series: 'quorate_flow_dropped_total{job="quorate", instance="n2", flow="moved"}'
        values: '_x50 70x129'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowDropping", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowDropping", alertstate="firing"})'
        eval_time: 14m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowDropping", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateFlowRefusing
    interval: 15s
    input_series:
      - series: 'quorate_flow_refused_total{job="quorate", instance="n1", flow="a"}'
        values: '0x39 5+5x39 200x99'
      - series: 'quorate_flow_refused_total{job="quorate", instance="n1", flow="moved"}'
        values: '70x49 stale'
      - series: 'quorate_flow_refused_total{job="quorate", instance="n2", flow="moved"}'
        values: '_x50 70x129'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowRefusing", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowRefusing", alertstate="firing"})'
        eval_time: 14m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowRefusing", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  # The counter of the flow "born" is 1 at its first scrape.
  - name: QuorateFlowDeadLetters
    interval: 15s
    input_series:
      - series: 'quorate_flow_messages_total{job="quorate", instance="n1", flow="a", outcome="dead"}'
        values: '0x39 1x299'
      - series: 'quorate_flow_messages_total{job="quorate", instance="n2", flow="a", outcome="dead"}'
        values: '0x339'
      - series: 'quorate_flow_messages_total{job="quorate", instance="n2", flow="born", outcome="dead"}'
        values: '_x40 1x299'
      - series: 'quorate_flow_messages_total{job="quorate", instance="n1", flow="well", outcome="dead"}'
        values: '0x339'
      - series: 'quorate_flow_messages_total{job="quorate", instance="n1", flow="well", outcome="row"}'
        values: '0+9x339'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowDeadLetters", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowDeadLetters", alertstate="firing"})'
        eval_time: 10m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
          - labels: '{flow="born"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowDeadLetters", alertstate="firing"})'
        eval_time: 1h5m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
          - labels: '{flow="born"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowDeadLetters", alertstate="firing"})'
        eval_time: 1h15m
        exp_samples: []
  - name: QuorateFlowGap
    interval: 15s
    input_series:
      - series: 'quorate_flow_gaps_total{job="quorate", instance="n1", flow="a"}'
        values: '0x39 1x299'
      - series: 'quorate_flow_gaps_total{job="quorate", instance="n2", flow="a"}'
        values: '0x339'
      - series: 'quorate_flow_gaps_total{job="quorate", instance="n2", flow="born"}'
        values: '_x40 1x299'
      - series: 'quorate_flow_gaps_total{job="quorate", instance="n1", flow="well"}'
        values: '0x339'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowGap", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowGap", alertstate="firing"})'
        eval_time: 10m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
          - labels: '{flow="born"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowGap", alertstate="firing"})'
        eval_time: 1h5m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
          - labels: '{flow="born"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowGap", alertstate="firing"})'
        eval_time: 1h15m
        exp_samples: []
  - name: QuorateFlowReplicaDiffers
    interval: 15s
    input_series:
      - series: 'quorate_flow_replica_differences{job="quorate", instance="n1", flow="a"}'
        values: '0x39 2x79 0x59'
      - series: 'quorate_flow_replica_differences{job="quorate", instance="n2", flow="well"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowReplicaDiffers", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowReplicaDiffers", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowReplicaDiffers", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuorateFlowReplicaDiffers", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateOnceNearlyFull
    interval: 15s
    input_series:
      - series: 'quorate_once_identifiers{job="quorate", instance="n1"}'
        values: '50x39 80x79 50x59'
      - series: 'quorate_once_identifiers{job="quorate", instance="n2"}'
        values: '79x180'
      - series: 'quorate_once_identifiers_max{job="quorate", instance="n1"}'
        values: '100x180'
      - series: 'quorate_once_identifiers_max{job="quorate", instance="n2"}'
        values: '100x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateOnceNearlyFull", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateOnceNearlyFull", alertstate="firing"})'
        eval_time: 10m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateOnceNearlyFull", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateConfigurationBroken
    interval: 15s
    input_series:
      - series: 'quorate_configuration_broken{job="quorate", instance="n1"}'
        values: '0x39 1x79 0x59'
      - series: 'quorate_configuration_broken{job="quorate", instance="n2"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateConfigurationBroken", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateConfigurationBroken", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateConfigurationBroken", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateBackupOld
    interval: 4m
    input_series:
      - series: 'quorate_backup_last_timestamp_seconds{job="quorate", instance="n1"}'
        values: '0x899 216000x300'
      - series: 'quorate_backup_last_timestamp_seconds{job="quorate", instance="n2"}'
        values: '3600x1200'
      - series: 'quorate_backup_last_timestamp_seconds{job="never", instance="m1"}'
        values: '0x1200'
      - series: 'quorate_backup_last_timestamp_seconds{job="standby", instance="w1"}'
        values: '3600x1200'
      - series: 'quorate_site_active{job="standby", instance="w1"}'
        values: '0x1200'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateBackupOld", alertstate="firing"})'
        eval_time: 48h
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateBackupOld", alertstate="firing"})'
        eval_time: 52h
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateBackupOld", alertstate="firing"})'
        eval_time: 70h
        exp_samples: []
  - name: QuorateRetainedGrowing
    interval: 1m
    input_series:
      - series: 'quorate_retained_messages{job="quorate", instance="n1"}'
        values: '1000x60 1000+200x60 13000x120'
      - series: 'quorate_retained_messages{job="quorate", instance="n2"}'
        values: '1000x60 1000+200x60 13000x120'
      - series: 'quorate_retained_messages{job="moved", instance="m1"}'
        values: '0x60 0+200x60 12000x120'
      - series: 'quorate_retained_messages{job="moved", instance="m2"}'
        values: '12000x240'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateRetainedGrowing", alertstate="firing"})'
        eval_time: 60m
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateRetainedGrowing", alertstate="firing"})'
        eval_time: 120m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateRetainedGrowing", alertstate="firing"})'
        eval_time: 220m
        exp_samples: []
  - name: QuorateMemoryHigh
    interval: 15s
    input_series:
      - series: 'process_resident_memory_bytes{job="quorate", instance="n1"}'
        values: '4000000000.0x39 15000000000.0x79 4000000000.0x59'
      - series: 'process_resident_memory_bytes{job="quorate", instance="n2"}'
        values: '4000000000.0x180'
      - series: 'quorate_memory_limit_bytes{job="quorate", instance="n1"}'
        values: '16000000000.0x180'
      - series: 'quorate_memory_limit_bytes{job="quorate", instance="n2"}'
        values: '16000000000.0x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMemoryHigh", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMemoryHigh", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMemoryHigh", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMemoryHigh", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateMemoryNearlyFull
    interval: 15s
    input_series:
      - series: 'quorate_memory_pressure{job="quorate", instance="n1"}'
        values: '1x39 2x79 1x59'
      - series: 'quorate_memory_pressure{job="quorate", instance="n2"}'
        values: '1x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMemoryNearlyFull", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMemoryNearlyFull", alertstate="firing"})'
        eval_time: 10m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMemoryNearlyFull", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateMemoryNearlyFull", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuorateFilesHigh
    interval: 15s
    input_series:
      - series: 'process_open_fds{job="quorate", instance="n1"}'
        values: '50x39 950x79 50x59'
      - series: 'process_open_fds{job="quorate", instance="n2"}'
        values: '50x180'
      - series: 'process_max_fds{job="quorate", instance="n1"}'
        values: '1000x180'
      - series: 'process_max_fds{job="quorate", instance="n2"}'
        values: '1000x180'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateFilesHigh", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateFilesHigh", alertstate="firing"})'
        eval_time: 19m45s
        exp_samples: []
      - expr: 'count by (instance) (ALERTS{alertname="QuorateFilesHigh", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{instance="n1"}'
            value: 1
      - expr: 'count by (instance) (ALERTS{alertname="QuorateFilesHigh", alertstate="firing"})'
        eval_time: 44m30s
        exp_samples: []
  - name: QuoratePublisherDisconnected
    interval: 15s
    input_series:
      - series: 'quorate_publisher_connected{job="quorate", instance="n1", flow="a"}'
        values: '1x39 0x79 1x59'
      - series: 'quorate_publisher_connected{job="quorate", instance="n2", flow="a"}'
        values: '0x180'
      - series: 'quorate_publisher_connected{job="quorate", instance="n1", flow="moved"}'
        values: '1x39 0x140'
      - series: 'quorate_publisher_connected{job="quorate", instance="n2", flow="moved"}'
        values: '0x47 1x132'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherDisconnected", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherDisconnected", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherDisconnected", alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherDisconnected", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherDisconnected", alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: QuoratePublisherConnectsFailing
    interval: 15s
    input_series:
      - series: 'quorate_publisher_connection_attempts_total{job="quorate", instance="n1", flow="a"}'
        values: '0+100x200'
      - series: 'quorate_publisher_connection_failures_total{job="quorate", instance="n1", flow="a"}'
        values: '0x39 0+11x79 869x80'
      - series: 'quorate_publisher_connection_attempts_total{job="quorate", instance="n1", flow="well"}'
        values: '0+100x200'
      - series: 'quorate_publisher_connection_failures_total{job="quorate", instance="n1", flow="well"}'
        values: '0+9x200'
      - series: 'quorate_publisher_connection_attempts_total{job="quorate", instance="n1", flow="idle"}'
        values: '3x200'
      - series: 'quorate_publisher_connection_failures_total{job="quorate", instance="n1", flow="idle"}'
        values: '2x200'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherConnectsFailing", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherConnectsFailing", alertstate="firing"})'
        eval_time: 18m
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherConnectsFailing", alertstate="firing"})'
        eval_time: 22m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherConnectsFailing", alertstate="firing"})'
        eval_time: 29m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherConnectsFailing", alertstate="firing"})'
        eval_time: 35m
        exp_samples: []
  - name: QuoratePublisherPublishesFailing
    interval: 15s
    input_series:
      - series: 'quorate_publisher_publishes_total{job="quorate", instance="n1", flow="a"}'
        values: '0+100x200'
      - series: 'quorate_publisher_publish_failures_total{job="quorate", instance="n1", flow="a"}'
        values: '0x39 0+6x79 474x80'
      - series: 'quorate_publisher_publishes_total{job="quorate", instance="n1", flow="well"}'
        values: '0+100x200'
      - series: 'quorate_publisher_publish_failures_total{job="quorate", instance="n1", flow="well"}'
        values: '0+4x200'
      - series: 'quorate_publisher_publishes_total{job="quorate", instance="n1", flow="idle"}'
        values: '3x200'
      - series: 'quorate_publisher_publish_failures_total{job="quorate", instance="n1", flow="idle"}'
        values: '2x200'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherPublishesFailing", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherPublishesFailing", alertstate="firing"})'
        eval_time: 17m
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherPublishesFailing", alertstate="firing"})'
        eval_time: 22m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherPublishesFailing", alertstate="firing"})'
        eval_time: 29m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherPublishesFailing", alertstate="firing"})'
        eval_time: 35m
        exp_samples: []
  - name: QuoratePublisherQueueOld
    interval: 15s
    input_series:
      - series: 'quorate_flow_lag_seconds{job="quorate", instance="n1", flow="a"}'
        values: '0x39 0+15x79 0x59'
      - series: 'quorate_publisher_connected{job="quorate", instance="n2", flow="a"}'
        values: '1x180'
      - series: 'quorate_flow_lag_seconds{job="quorate", instance="n1", flow="table"}'
        values: '0+15x180'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherQueueOld", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherQueueOld", alertstate="firing"})'
        eval_time: 24m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherQueueOld", alertstate="firing"})'
        eval_time: 26m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherQueueOld", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherQueueOld", alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: QuoratePublisherEventOverdue
    interval: 15s
    input_series:
      - series: 'quorate_publisher_overdue_resources{job="quorate", instance="n1", flow="a"}'
        values: '0x39 1x79 0x59'
      - series: 'quorate_publisher_overdue_resources{job="quorate", instance="n1", flow="well"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherEventOverdue", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherEventOverdue", alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherEventOverdue", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{flow="a"}'
            value: 1
      - expr: 'count by (flow) (ALERTS{alertname="QuoratePublisherEventOverdue", alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: QuorateSiteLagging
    interval: 15s
    input_series:
      - series: 'quorate_site_lag_seconds{job="quorate", instance="n1"}'
        values: '0x39 31+15x79 0x59'
      - series: 'quorate_site_lag_seconds{job="well", instance="w1"}'
        values: '1x180'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLagging", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLagging", alertstate="firing"})'
        eval_time: 11m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLagging", alertstate="firing"})'
        eval_time: 12m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLagging", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLagging", alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: QuorateSiteLinkDown
    interval: 15s
    input_series:
      - series: 'quorate_site_link_up{job="quorate", instance="n1"}'
        values: '1x39 0x79 1x59'
      - series: 'quorate_site_link_up{job="quorate", instance="n2"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLinkDown", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLinkDown", alertstate="firing"})'
        eval_time: 10m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLinkDown", alertstate="firing"})'
        eval_time: 11m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLinkDown", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLinkDown", alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: QuorateSiteArbiterDown
    interval: 15s
    input_series:
      - series: 'quorate_site_arbiter_up{job="quorate", instance="n1"}'
        values: '1x39 0x79 1x59'
      - series: 'quorate_site_arbiter_up{job="quorate", instance="n2"}'
        values: '0x180'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteArbiterDown", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteArbiterDown", alertstate="firing"})'
        eval_time: 14m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteArbiterDown", alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteArbiterDown", alertstate="firing"})'
        eval_time: 29m30s
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteArbiterDown", alertstate="firing"})'
        eval_time: 31m
        exp_samples: []
  - name: QuorateSiteRefilled
    interval: 15s
    input_series:
      - series: 'quorate_site_refills_total{job="quorate", instance="n1"}'
        values: '0x39 1x280'
      - series: 'quorate_site_refills_total{job="well", instance="w1"}'
        values: '2x320'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteRefilled", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteRefilled", alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteRefilled", alertstate="firing"})'
        eval_time: 1h9m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteRefilled", alertstate="firing"})'
        eval_time: 1h11m
        exp_samples: []
  - name: QuorateSiteLowerTermMet
    interval: 15s
    input_series:
      - series: 'quorate_site_lower_term_age_seconds{job="quorate", instance="n1"}'
        values: '_x40 0+15x280'
      - series: 'quorate_site_lower_term_age_seconds{job="quorate", instance="n2"}'
        values: '86400+15x320'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLowerTermMet", alertstate="firing"})'
        eval_time: 9m45s
        exp_samples: []
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLowerTermMet", alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLowerTermMet", alertstate="firing"})'
        eval_time: 1h9m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 1
      - expr: 'count by (job) (ALERTS{alertname="QuorateSiteLowerTermMet", alertstate="firing"})'
        eval_time: 1h11m
        exp_samples: []
  - name: a standby is not ready by design
    interval: 15s
    input_series:
      - series: 'quorate_ready{job="quorate", instance="standby"}'
        values: '0x20'
      - series: 'quorate_site_active{job="quorate", instance="standby"}'
        values: '0x20'
      - series: 'quorate_site_fenced{job="quorate", instance="standby"}'
        values: '0x20'
      - series: 'quorate_ready_clause{job="quorate", instance="standby", clause="site"}'
        values: '0x20'
      - series: 'quorate_ready_clause{job="quorate", instance="standby", clause="lease"}'
        values: '1x20'
      - series: 'quorate_ready{job="quorate", instance="broken"}'
        values: '0x20'
      - series: 'quorate_site_active{job="quorate", instance="broken"}'
        values: '0x20'
      - series: 'quorate_site_fenced{job="quorate", instance="broken"}'
        values: '0x20'
      - series: 'quorate_ready_clause{job="quorate", instance="broken", clause="site"}'
        values: '0x20'
      - series: 'quorate_ready_clause{job="quorate", instance="broken", clause="lease"}'
        values: '0x20'
      - series: 'quorate_ready{job="quorate", instance="fenced"}'
        values: '0x20'
      - series: 'quorate_site_active{job="quorate", instance="fenced"}'
        values: '0x20'
      - series: 'quorate_site_fenced{job="quorate", instance="fenced"}'
        values: '1x20'
      - series: 'quorate_ready_clause{job="quorate", instance="fenced", clause="site"}'
        values: '0x20'
      - series: 'quorate_ready_clause{job="quorate", instance="fenced", clause="lease"}'
        values: '1x20'
      - series: 'quorate_ready{job="quorate", instance="active"}'
        values: '0x20'
      - series: 'quorate_site_active{job="quorate", instance="active"}'
        values: '1x20'
      - series: 'quorate_site_fenced{job="quorate", instance="active"}'
        values: '0x20'
      - series: 'quorate_ready_clause{job="quorate", instance="active", clause="site"}'
        values: '0x20'
      - series: 'quorate_ready_clause{job="quorate", instance="active", clause="lease"}'
        values: '1x20'
    promql_expr_test:
      - expr: 'count by (instance) (ALERTS{alertname="QuorateNotReady", alertstate="firing"})'
        eval_time: 4m
        exp_samples:
          - labels: '{instance="broken"}'
            value: 1
          - labels: '{instance="fenced"}'
            value: 1
          - labels: '{instance="active"}'
            value: 1
  - name: a standby runs no flows
    interval: 15s
    input_series:
      - series: 'quorate_site_active{job="quorate", instance="n1"}'
        values: '1x40'
      - series: 'quorate_flow_has_worker{job="quorate", instance="n1", flow="a"}'
        values: '0x40'
      - series: 'quorate_publisher_connected{job="quorate", instance="n1", flow="a"}'
        values: '0x40'
      - series: 'quorate_site_active{job="standby", instance="n1"}'
        values: '0x40'
      - series: 'quorate_flow_has_worker{job="standby", instance="n1", flow="a"}'
        values: '0x40'
      - series: 'quorate_publisher_connected{job="standby", instance="n1", flow="a"}'
        values: '0x40'
    promql_expr_test:
      - expr: 'count by (job) (ALERTS{alertname=~"QuorateFlowWithoutWorker|QuoratePublisherDisconnected", alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - labels: '{job="quorate"}'
            value: 2
