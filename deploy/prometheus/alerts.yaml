# Alerts for the nodes of a Starling cluster: docs/operate.md.
groups:
  - name: starling
    rules:
      - alert: StarlingNodeUnreachable
        expr: up{job=~".*starling.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook_url: docs/troubleshoot.md#a-node-is-down
      - alert: StarlingMemberDown
        expr: starling_member_state == 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} considers {{ $labels.name }} down."
          runbook_url: docs/troubleshoot.md#a-node-is-down
      - alert: StarlingQuorumLost
        expr: starling_partitions{state=~"below_quorum|unavailable"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of the owners of some keys."
          runbook_url: docs/troubleshoot.md#a-node-is-down
      - alert: StarlingRegionUnreachable
        expr: starling_region_nodes_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reaches no node in region {{ $labels.region }}."
          runbook_url: docs/regions.md#a-region-is-cut-off
      - alert: StarlingRegionBehind
        expr: starling_region_lag_seconds > 60 and starling_region_nodes_up > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Region {{ $labels.region }} lacks old writes of {{ $labels.instance }}."
          runbook_url: docs/regions.md#a-region-is-cut-off
      - alert: StarlingNotReady
        expr: starling_ready == 0 unless on (instance) starling_problem{code=~"guest|left"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready; its /readyz says why."
          runbook_url: docs/troubleshoot.md#a-node-is-not-ready
      - alert: StarlingNodeProblem
        expr: starling_problem{code=~"store_failed|duplicate|certificate_expired"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports {{ $labels.code }}."
          runbook_url: docs/troubleshoot.md#it-is-3-am
      - alert: StarlingRequestsFail
        expr: |-
          sum by (instance) (rate(starling_operations_total{
          outcome=~"unavailable|timeout|quorum_not_reached|overloaded|storage|disk_full"
          }[5m]))
          / sum by (instance) (rate(starling_operations_total[5m])) > 0.01
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "More than 1 % of the requests at {{ $labels.instance }} fail."
          runbook_url: docs/troubleshoot.md#clients-get-errors
      - alert: StarlingRequestsSlow
        expr: |-
          histogram_quantile(0.99, sum by (instance, le) (
          rate(starling_operation_seconds_bucket{kind=~"read|write"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 1 % of the requests at {{ $labels.instance }} take over 250 ms."
          runbook_url: docs/troubleshoot.md#requests-have-become-slow
      - alert: StarlingDiskFull
        expr: starling_disk_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of space."
          runbook_url: docs/troubleshoot.md#the-disk-is-full
      - alert: StarlingDiskFilling
        expr: starling_disk_free_bytes < starling_store_bytes / 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has less than half as much free as it stores."
          runbook_url: docs/troubleshoot.md#the-disk-is-full
      - alert: StarlingDiskDamaged
        expr: |-
          starling_vnodes_quarantined > 0 or starling_hints_damaged > 0
          or increase(starling_corruptions_total[1h]) > 0
          or delta(starling_scrub_restored[1h]) > 0 or delta(starling_scrub_alarms[1h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found damaged data."
          runbook_url: docs/troubleshoot.md#the-disk-is-damaged
      - alert: StarlingWritesMayBeLost
        expr: starling_vnodes_with_possible_loss > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} reports that acknowledged writes may be lost."
          runbook_url: docs/troubleshoot.md#a-node-has-lost-data
      - alert: StarlingRestoreUnfinished
        expr: max by (job, bucket) (starling_bucket_restore_unfinished) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A restore into {{ $labels.bucket }} has not finished, so keys may be missing."
          runbook_url: docs/backup.md#a-restore-was-interrupted
      - alert: StarlingDiskFails
        expr: increase(starling_failed_commits_total[10m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk."
          runbook_url: docs/troubleshoot.md#the-disk-hangs-or-fails
      - alert: StarlingOwnerLags
        expr: |-
          starling_overdue_there_dots > 0
          unless on (instance) starling_partitions{state!="complete"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A peer of {{ $labels.instance }} is up, and does not store its writes."
          runbook_url: docs/troubleshoot.md#the-disk-hangs-or-fails
      - alert: StarlingCatchingUp
        expr: |-
          starling_vnodes_catching_up + starling_vnodes_recovering_votes > 0
          unless on (instance) starling_ring_layouts > 1
          unless on (instance) starling_refill_vnodes > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Vnodes of {{ $labels.instance }} do not catch up."
          runbook_url: docs/troubleshoot.md#a-node-is-not-ready
      - alert: StarlingRefillStalled
        expr: starling_refill_stalled_seconds > 120
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has stopped receiving the data that it lacks."
          runbook_url: docs/troubleshoot.md#a-node-is-not-ready
      - alert: StarlingNodeLags
        expr: starling_problem{code="lagging"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not keep up with the other nodes."
          runbook_url: docs/troubleshoot.md#a-node-is-sick
      - alert: StarlingTooManyClients
        expr: starling_client_connections > 0.9 * starling_client_connection_limit
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its limit of client connections."
          runbook_url: docs/troubleshoot.md#clients-get-errors
      - alert: StarlingSweepBlocked
        expr: starling_sweep_blocked == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Expired keys pile up on {{ $labels.instance }}: fix or stop {{ $labels.owner }}."
          runbook_url: docs/troubleshoot.md#a-node-is-sick
      - alert: StarlingEventLogFilling
        expr: starling_event_log_bytes > starling_event_log_limit_bytes / 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "An owner will soon have to copy whole vnodes from {{ $labels.instance }}."
          runbook_url: docs/troubleshoot.md#a-node-stays-away
      - alert: StarlingIdSpaceFilling
        expr: starling_id_space_used_percent >= 25
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node is away, and retried writes at {{ $labels.instance }} may soon count twice."
          runbook_url: docs/troubleshoot.md#a-node-stays-away
      - alert: StarlingHintsKept
        expr: starling_hints > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps writes for an owner that stays down."
          runbook_url: docs/troubleshoot.md#a-node-stays-away
      - alert: StarlingOverloaded
        expr: |-
          starling_store_pressure > 0 or rate(starling_expired_requests_total[5m]) > 1
          or increase(starling_pauses_total[15m]) > 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is short of CPU, memory or disk bandwidth."
          runbook_url: docs/troubleshoot.md#requests-have-become-slow
      - alert: StarlingClientsRefused
        expr: rate(starling_refusals_total[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing a client; its audit log says which."
          runbook_url: docs/troubleshoot.md#clients-get-errors
      - alert: StarlingClockWrong
        expr: starling_clock_ahead_seconds != 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is wrong."
          runbook_url: docs/troubleshoot.md#a-clock-is-wrong
      - alert: StarlingCertificateExpires
        expr: |-
          starling_certificate_end_seconds - time() < 30 * 86400
          or starling_client_certificate_end_seconds - time() < 30 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} or of its clients expires within 30 days."
          runbook_url: docs/operate.md#renew-a-certificate
