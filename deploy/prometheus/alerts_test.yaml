# Each alert is silent at first, and fires once its cause has lasted: promtool test rules FILE
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="starling",instance="a"}', values: 1 0x80}
    alert_rule_test:
      - {alertname: StarlingNodeUnreachable, eval_time: 0m}
      - alertname: StarlingNodeUnreachable
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, job: starling, severity: warning}
            exp_annotations:
              summary: Prometheus cannot scrape a.
              runbook_url: docs/troubleshoot.md#a-node-is-down
  - interval: 1m
    input_series:
      - {series: 'starling_member_state{instance="a",name="kv-2"}', values: 0 2x80}
    alert_rule_test:
      - {alertname: StarlingMemberDown, eval_time: 0m}
      - alertname: StarlingMemberDown
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, name: kv-2, severity: warning}
            exp_annotations:
              summary: a considers kv-2 down.
              runbook_url: docs/troubleshoot.md#a-node-is-down
  - interval: 1m
    input_series:
      - {series: 'starling_partitions{instance="a",state="below_quorum"}', values: 0 9x80}
    alert_rule_test:
      - {alertname: StarlingQuorumLost, eval_time: 0m}
      - alertname: StarlingQuorumLost
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, state: below_quorum, severity: critical}
            exp_annotations:
              summary: a reaches no majority of the owners of some keys.
              runbook_url: docs/troubleshoot.md#a-node-is-down
  - interval: 1m
    input_series:
      - {series: 'starling_ready{instance="a"}', values: 1 0x80}
    alert_rule_test:
      - {alertname: StarlingNotReady, eval_time: 0m}
      - alertname: StarlingNotReady
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: a is not ready; its /readyz says why.
              runbook_url: docs/troubleshoot.md#a-node-is-not-ready
  - interval: 1m
    input_series:
      - {series: 'starling_problem{instance="a",code="duplicate"}', values: _ 1x80}
    alert_rule_test:
      - {alertname: StarlingNodeProblem, eval_time: 0m}
      - alertname: StarlingNodeProblem
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, code: duplicate, severity: critical}
            exp_annotations:
              summary: a reports duplicate.
              runbook_url: docs/troubleshoot.md#it-is-3-am
  - interval: 1m
    input_series:
      - {series: 'starling_operations_total{instance="a",outcome="timeout"}', values: 0+5x80}
      - {series: 'starling_operations_total{instance="a",outcome="ok"}', values: 0+95x80}
    alert_rule_test:
      - {alertname: StarlingRequestsFail, eval_time: 0m}
      - alertname: StarlingRequestsFail
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations:
              summary: More than 1 % of the requests at a fail.
              runbook_url: docs/troubleshoot.md#clients-get-errors
  - interval: 1m
    input_series:
      - {series: 'starling_disk_full{instance="a"}', values: 0 1x80}
    alert_rule_test:
      - {alertname: StarlingDiskFull, eval_time: 0m}
      - alertname: StarlingDiskFull
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations:
              summary: a refuses writes for lack of space.
              runbook_url: docs/troubleshoot.md#the-disk-is-full
  - interval: 1m
    input_series:
      - {series: 'starling_disk_free_bytes{instance="a"}', values: 90 40x80}
      - {series: 'starling_store_bytes{instance="a"}', values: 100x81}
    alert_rule_test:
      - {alertname: StarlingDiskFilling, eval_time: 0m}
      - alertname: StarlingDiskFilling
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: a has less than half as much free as it stores.
              runbook_url: docs/troubleshoot.md#the-disk-is-full
  - interval: 1m
    input_series:
      - {series: 'starling_corruptions_total{instance="a"}', values: 0x20 1x60}
    alert_rule_test:
      - {alertname: StarlingDiskDamaged, eval_time: 0m}
      - alertname: StarlingDiskDamaged
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: a has found damaged data.
              runbook_url: docs/troubleshoot.md#the-disk-is-damaged
  - interval: 1m
    input_series:
      - {series: 'starling_vnodes_with_possible_loss{instance="a"}', values: 0 3x80}
    alert_rule_test:
      - {alertname: StarlingWritesMayBeLost, eval_time: 0m}
      - alertname: StarlingWritesMayBeLost
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations:
              summary: a reports that acknowledged writes may be lost.
              runbook_url: docs/troubleshoot.md#a-node-has-lost-data
  - interval: 1m
    input_series:
      - {series: 'starling_bucket_restore_unfinished{instance="a",bucket="b"}', values: 1x80}
    alert_rule_test:
      - {alertname: StarlingRestoreUnfinished, eval_time: 0m}
      - alertname: StarlingRestoreUnfinished
        eval_time: 70m
        exp_alerts:
          - exp_labels: {bucket: b, severity: warning}
            exp_annotations:
              summary: A restore into b has not finished, so keys may be missing.
              runbook_url: docs/backup.md#a-restore-was-interrupted
  - interval: 1m
    input_series:
      - {series: 'starling_failed_commits_total{instance="a"}', values: 0+1x80}
    alert_rule_test:
      - {alertname: StarlingDiskFails, eval_time: 0m}
      - alertname: StarlingDiskFails
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations:
              summary: a cannot write to its disk.
              runbook_url: docs/troubleshoot.md#the-disk-hangs-or-fails
  - interval: 1m
    input_series:
      - {series: 'starling_overdue_there_dots{instance="a"}', values: 0 7x80}
      - {series: 'starling_partitions{instance="a",state="below_n"}', values: 0x81}
    alert_rule_test:
      - {alertname: StarlingOwnerLags, eval_time: 0m}
      - alertname: StarlingOwnerLags
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: A peer of a is up, and does not store its writes.
              runbook_url: docs/troubleshoot.md#the-disk-hangs-or-fails
  - interval: 1m
    input_series:
      - {series: 'starling_vnodes_catching_up{instance="a"}', values: 0 3x80}
      - {series: 'starling_vnodes_recovering_votes{instance="a"}', values: 0x81}
    alert_rule_test:
      - {alertname: StarlingCatchingUp, eval_time: 0m}
      - alertname: StarlingCatchingUp
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: Vnodes of a do not catch up.
              runbook_url: docs/troubleshoot.md#a-node-is-not-ready
  - interval: 1m
    input_series:
      - {series: 'starling_refill_stalled_seconds{instance="a"}', values: 0+60x80}
      - {series: 'starling_refill_vnodes{instance="a"}', values: 3x80}
      - {series: 'starling_vnodes_catching_up{instance="a"}', values: 3x80}
      - {series: 'starling_vnodes_recovering_votes{instance="a"}', values: 0x80}
    alert_rule_test:
      - {alertname: StarlingRefillStalled, eval_time: 2m}
      - {alertname: StarlingCatchingUp, eval_time: 70m}
      - alertname: StarlingRefillStalled
        eval_time: 10m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: a has stopped receiving the data that it lacks.
              runbook_url: docs/troubleshoot.md#a-node-is-not-ready
  - interval: 1m
    input_series:
      - {series: 'starling_problem{instance="b", code="lagging"}', values: 1x20}
      - {series: 'starling_sweep_blocked{instance="a", owner="n2"}', values: 1x20}
      - {series: 'starling_client_connections{instance="a"}', values: 95x20}
      - {series: 'starling_client_connection_limit{instance="a"}', values: 100x20}
    alert_rule_test:
      - {alertname: StarlingTooManyClients, eval_time: 2m}
      - alertname: StarlingTooManyClients
        eval_time: 10m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: a is near its limit of client connections.
              runbook_url: docs/troubleshoot.md#clients-get-errors
      - {alertname: StarlingNodeLags, eval_time: 2m}
      - {alertname: StarlingSweepBlocked, eval_time: 2m}
      - alertname: StarlingNodeLags
        eval_time: 10m
        exp_alerts:
          - exp_labels: {instance: b, code: lagging, severity: warning}
            exp_annotations:
              summary: b does not keep up with the other nodes.
              runbook_url: docs/troubleshoot.md#a-node-is-sick
      - alertname: StarlingSweepBlocked
        eval_time: 10m
        exp_alerts:
          - exp_labels: {instance: a, owner: n2, severity: warning}
            exp_annotations:
              summary: "Expired keys pile up on a: fix or stop n2."
              runbook_url: docs/troubleshoot.md#a-node-is-sick
  - interval: 1m
    input_series:
      - {series: 'starling_event_log_bytes{instance="a"}', values: 0 30x80}
      - {series: 'starling_event_log_limit_bytes{instance="a"}', values: 100x81}
    alert_rule_test:
      - {alertname: StarlingEventLogFilling, eval_time: 0m}
      - alertname: StarlingEventLogFilling
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: An owner will soon have to copy whole vnodes from a.
              runbook_url: docs/troubleshoot.md#a-node-stays-away
  - interval: 1m
    input_series:
      - {series: 'starling_id_space_used_percent{instance="a"}', values: 0 30x80}
    alert_rule_test:
      - {alertname: StarlingIdSpaceFilling, eval_time: 0m}
      - alertname: StarlingIdSpaceFilling
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: A node is away, and retried writes at a may soon count twice.
              runbook_url: docs/troubleshoot.md#a-node-stays-away
  - interval: 1m
    input_series:
      - {series: 'starling_hints{instance="a"}', values: 0 5x80}
    alert_rule_test:
      - {alertname: StarlingHintsKept, eval_time: 0m}
      - alertname: StarlingHintsKept
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: a keeps writes for an owner that stays down.
              runbook_url: docs/troubleshoot.md#a-node-stays-away
  - interval: 1m
    input_series:
      - {series: 'starling_pauses_total{instance="a"}', values: 0+1x80}
    alert_rule_test:
      - {alertname: StarlingOverloaded, eval_time: 0m}
      - alertname: StarlingOverloaded
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: a is short of CPU, memory or disk bandwidth.
              runbook_url: docs/troubleshoot.md#requests-have-become-slow
  - interval: 1m
    input_series:
      - {series: 'starling_refusals_total{instance="a"}', values: 0+1x80}
    alert_rule_test:
      - {alertname: StarlingClientsRefused, eval_time: 0m}
      - alertname: StarlingClientsRefused
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: a keeps refusing a client; its audit log says which.
              runbook_url: docs/troubleshoot.md#clients-get-errors
  - interval: 1m
    input_series:
      - {series: 'starling_clock_ahead_seconds{instance="a"}', values: 0 -2+0x80}
    alert_rule_test:
      - {alertname: StarlingClockWrong, eval_time: 0m}
      - alertname: StarlingClockWrong
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: The clock of a is wrong.
              runbook_url: docs/troubleshoot.md#a-clock-is-wrong
  - interval: 1m
    input_series:
      - {series: 'starling_certificate_end_seconds{instance="a"}', values: 9000000 2000000x80}
    alert_rule_test:
      - {alertname: StarlingCertificateExpires, eval_time: 0m}
      - alertname: StarlingCertificateExpires
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: A certificate of a or of its clients expires within 30 days.
              runbook_url: docs/operate.md#renew-a-certificate
  - interval: 1m
    input_series:
      - {series: 'starling_region_nodes_up{instance="a",region="west"}', values: 3 0x40 3x40}
      - {series: 'starling_region_lag_seconds{instance="a",region="west"}', values: 0+60x80}
    alert_rule_test:
      - {alertname: StarlingRegionUnreachable, eval_time: 0m}
      - {alertname: StarlingRegionBehind, eval_time: 30m}
      - alertname: StarlingRegionUnreachable
        eval_time: 30m
        exp_alerts:
          - exp_labels: {instance: a, region: west, severity: warning}
            exp_annotations:
              summary: a reaches no node in region west.
              runbook_url: docs/regions.md#a-region-is-cut-off
      - alertname: StarlingRegionBehind
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, region: west, severity: warning}
            exp_annotations:
              summary: Region west lacks old writes of a.
              runbook_url: docs/regions.md#a-region-is-cut-off
  - interval: 1m
    input_series:
      - series: 'starling_operation_seconds_bucket{instance="a",kind="read",le="0.1"}'
        values: 0+100x20 2000+90x60
      - series: 'starling_operation_seconds_bucket{instance="a",kind="read",le="1"}'
        values: 0+100x20 2000+100x60
      - series: 'starling_operation_seconds_bucket{instance="a",kind="read",le="+Inf"}'
        values: 0+100x20 2000+100x60
    alert_rule_test:
      - {alertname: StarlingRequestsSlow, eval_time: 20m}
      - alertname: StarlingRequestsSlow
        eval_time: 70m
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations:
              summary: More than 1 % of the requests at a take over 250 ms.
              runbook_url: docs/troubleshoot.md#requests-have-become-slow
