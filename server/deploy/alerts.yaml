# Prometheus alerts for the scrape job `holdfast`. docs/operations/monitor.md has a section for each.
groups:
- name: holdfast
  rules:
  - alert: HoldfastNoLeader
    expr: etcd_server_has_leader{job="holdfast"} == 0
    for: 15s
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.instance }} has no leader, and rejects reads and writes.'
  - alert: HoldfastClusterSuperseded
    expr: holdfast_cluster_superseded{job="holdfast"} == 1
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.instance }} may belong to a cluster that a recovery or a restore has replaced. If so, stop it.'
  - alert: HoldfastMemberDown
    expr: up{job="holdfast"} == 0
    for: 3m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.instance }} does not respond.'
  - alert: HoldfastFrequentLeaderChanges
    expr: increase(etcd_server_leader_changes_seen_total{job="holdfast"}[15m]) > 3
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.instance }} has seen more than three leaders in 15 minutes.'
  - alert: HoldfastSlowDisk
    expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="holdfast"}[5m])) > 0.1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The p99 of WAL syncs on {{ $labels.instance }} is {{ $value | humanizeDuration }}.'
  - alert: HoldfastQuotaAlmostFull
    expr: etcd_mvcc_db_total_size_in_bytes{job="holdfast"} / (etcd_server_quota_backend_bytes{job="holdfast"} > 0) > 0.8
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: 'The database on {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its quota.'
  - alert: HoldfastDiskAlmostFull
    expr: holdfast_disk_free_bytes{job="holdfast"} < 2 * holdfast_disk_needed_bytes{job="holdfast"}
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: '{{ $labels.instance }} has only {{ $value | humanize1024 }}B of free disk space.'
  - alert: HoldfastAlarm
    expr: etcd_debugging_server_alarms{job="holdfast"} == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: 'The alarm {{ $labels.alarm_type }} is active, and writes are rejected.'
  - alert: HoldfastCertificateExpiresSoon
    expr: holdfast_certificate_expiry_timestamp_seconds{job="holdfast"} - time() < 30 * 86400
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: '{{ $labels.file }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.'
  - alert: HoldfastApiErrors
    expr: sum by (instance) (rate(apiserver_request_total{job="holdfast", code=~"5.."}[5m])) / sum by (instance) (rate(apiserver_request_total{job="holdfast"}[5m])) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: '{{ $value | humanizePercentage }} of the Kubernetes requests to {{ $labels.instance }} fail.'
  - alert: HoldfastPanics
    expr: increase(holdfast_panics_total{job="holdfast"}[15m]) > 0
    labels: {severity: warning}
    annotations:
      summary: 'A request or a controller on {{ $labels.instance }} hit a bug.'
