# Prometheus alert rules for KeplerFS. Severity "critical" means that data is at risk or unavailable.
groups:
  - name: keplerfs
    rules:
      - alert: KeplerNodeDown
        expr: up{job="kepler"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: "The node is down or unreachable, or it rejects the key. Run systemctl status kepler-node there."

      - alert: KeplerNodeNotReady
        expr: kepler_ready == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is running but not ready"
          description: "kepler cluster status shows what it is waiting for."

      - alert: KeplerMemberDead
        expr: max by (job) (kepler_members{state="dead"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A member of the cluster is dead"
          description: "kepler health names it. Start it, replace it, or run kepler cluster forget."

      - alert: KeplerManyMembersDead
        expr: max by (job) (kepler_breaker) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "More than a third of the members are dead"
          description: "Garbage collection and rebalancing are suspended. Bring the members back or forget them."

      - alert: KeplerRosterDisagreement
        expr: max by (job) (kepler_roster_number) != min by (job) (kepler_roster_number)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The nodes disagree about the list of members"
          description: "The network is probably partitioned. Compare kepler cluster status on each node."

      - alert: KeplerChunksMissing
        expr: kepler_missing_chunks > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lost chunks and cannot fetch them again"
          description: "No reachable node has a copy. kepler verify --all lists the affected files."

      - alert: KeplerSingleCopy
        expr: kepler_single_copy_chunks > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} holds the only copy of some chunks"
          description: "One more disk failure loses data. kepler health shows what repair is waiting for."

      - alert: KeplerRepairStalled
        expr: kepler_under_replicated_chunks > 0 and kepler_repair_seconds_left == -1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Repair on {{ $labels.instance }} makes no progress"
          description: "Repair is paused, or the nodes that need the copies are full or unreachable. Run kepler health."

      - alert: KeplerReplicationBacklog
        expr: kepler_queue_oldest_seconds > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had copies queued for over an hour"
          description: "The nodes that should receive them are down, full or behind a slow link. Run kepler health."

      - alert: KeplerDiskAlmostFull
        expr: kepler_disk_free_bytes < 2 * 1024^3 or kepler_disk_free_bytes < kepler_disk_used_bytes / 20
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is almost out of disk space"
          description: "Writes are refused below MIN_FREE_MB. Delete files or add a node."

      - alert: KeplerCorruptChunks
        expr: increase(kepler_disk_quarantined_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found chunks with a wrong checksum"
          description: "They are fetched again from other nodes, but the disk may be failing. Check its SMART data."

      - alert: KeplerUnreadableChunks
        expr: increase(kepler_disk_unreadable_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not read chunks from a disk"
          description: "They are fetched again from other nodes. Check the disk's cable and its SMART data."

      - alert: KeplerSlowDisk
        expr: histogram_quantile(0.9, rate(kepler_disk_sync_duration_seconds_bucket[5m])) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "fsync on {{ $labels.instance }} takes over a second"
          description: "The disk is overloaded or failing, and writes wait for it."

      - alert: KeplerTaskFailing
        expr: kepler_task_faulty > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The background task {{ $labels.task }} on {{ $labels.instance }} keeps failing or is overdue"
          description: "kepler tasks shows its last error."

      - alert: KeplerServerErrors
        expr: >-
          sum by (job, instance) (rate(kepler_http_requests_total{status="5xx", route!="/readyz"}[5m]))
          / sum by (job, instance) (rate(kepler_http_requests_total{route!="/readyz"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} answers over 5% of requests with an error"
          description: "The node's log gives the cause: journalctl -u kepler-node."

      - alert: KeplerConnectionsRefused
        expr: increase(kepler_http_connections_refused_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is at its limit of HTTP connections"
          description: "Spread the clients over more nodes."
