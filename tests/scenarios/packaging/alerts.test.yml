# For `promtool test rules`: a healthy cluster with a brief restart raises nothing, and each fault raises its alert.
rule_files: [alerts.yml]
tests:
  - name: healthy
    interval: 1m
    input_series:
      - {series: 'up{job="kepler", instance="a"}', values: "1x60"}
      - {series: 'kepler_ready{job="kepler", instance="a"}', values: "0x3 1x57"}
      - {series: 'kepler_members{job="kepler", instance="a", state="dead"}', values: "0x55 1x5"}
      - {series: 'kepler_members{job="kepler", instance="a", state="alive"}', values: "3x60"}
      - {series: 'kepler_breaker{job="kepler", instance="a"}', values: "0x60"}
      - {series: 'kepler_roster_number{job="kepler", instance="a"}', values: "3x60"}
      - {series: 'kepler_roster_number{job="kepler", instance="b"}', values: "3x60"}
      - {series: 'kepler_under_replicated_chunks{job="kepler", instance="a"}', values: "600-10x60"}
      - {series: 'kepler_repair_seconds_left{job="kepler", instance="a"}', values: "100x60"}
      - {series: 'kepler_missing_chunks{job="kepler", instance="a"}', values: "0x60"}
      - {series: 'kepler_single_copy_chunks{job="kepler", instance="a"}', values: "0x60"}
      - {series: 'kepler_queue_oldest_seconds{job="kepler", instance="a"}', values: "5x60"}
      - {series: 'kepler_disk_free_bytes{job="kepler", instance="a"}', values: "500000000000x60"}
      - {series: 'kepler_disk_used_bytes{job="kepler", instance="a"}', values: "1000000000000x60"}
      - {series: 'kepler_disk_quarantined_total{job="kepler", instance="a"}', values: "2x60"}
      - {series: 'kepler_http_requests_total{job="kepler", instance="a", route="/readyz", status="5xx"}', values: "0+1x60"}
      - {series: 'kepler_http_requests_total{job="kepler", instance="a", route="/v1/files", status="2xx"}', values: "0+1x60"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h, exp_samples: []}
  - name: KeplerNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="kepler", instance="a"}', values: "0x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerNodeDown"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerNodeNotReady
    interval: 1m
    input_series:
      - {series: 'kepler_ready{job="kepler", instance="a"}', values: "0x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerNodeNotReady"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerMemberDead
    interval: 1m
    input_series:
      - {series: 'kepler_members{job="kepler", instance="a", state="dead"}', values: "1x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerMemberDead"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerManyMembersDead
    interval: 1m
    input_series:
      - {series: 'kepler_breaker{job="kepler", instance="a"}', values: "1x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerManyMembersDead"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerRosterDisagreement
    interval: 1m
    input_series:
      - {series: 'kepler_roster_number{job="kepler", instance="a"}', values: "3x60"}
      - {series: 'kepler_roster_number{job="kepler", instance="b"}', values: "4x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerRosterDisagreement"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerChunksMissing
    interval: 1m
    input_series:
      - {series: 'kepler_missing_chunks{job="kepler", instance="a"}', values: "1x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerChunksMissing"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerSingleCopy
    interval: 1m
    input_series:
      - {series: 'kepler_single_copy_chunks{job="kepler", instance="a"}', values: "1x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerSingleCopy"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerRepairStalled
    interval: 1m
    input_series:
      - {series: 'kepler_under_replicated_chunks{job="kepler", instance="a"}', values: "5x60"}
      - {series: 'kepler_repair_seconds_left{job="kepler", instance="a"}', values: "-1x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerRepairStalled"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerReplicationBacklog
    interval: 1m
    input_series:
      - {series: 'kepler_queue_oldest_seconds{job="kepler", instance="a"}', values: "3000+60x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerReplicationBacklog"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerDiskAlmostFull
    interval: 1m
    input_series:
      - {series: 'kepler_disk_free_bytes{job="kepler", instance="a"}', values: "40000000000x60"}
      - {series: 'kepler_disk_used_bytes{job="kepler", instance="a"}', values: "1000000000000x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerDiskAlmostFull"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerCorruptChunks
    interval: 1m
    input_series:
      - {series: 'kepler_disk_quarantined_total{job="kepler", instance="a"}', values: "0x30 1x30"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerCorruptChunks"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerUnreadableChunks
    interval: 1m
    input_series:
      - {series: 'kepler_disk_unreadable_total{job="kepler", instance="a"}', values: "0x30 1x30"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerUnreadableChunks"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerSlowDisk
    interval: 1m
    input_series:
      - {series: 'kepler_disk_sync_duration_seconds_bucket{job="kepler", instance="a", le="1.0"}', values: "0x60"}
      - {series: 'kepler_disk_sync_duration_seconds_bucket{job="kepler", instance="a", le="2.0"}', values: "0+9x60"}
      - {series: 'kepler_disk_sync_duration_seconds_bucket{job="kepler", instance="a", le="+Inf"}', values: "0+9x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerSlowDisk"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerTaskFailing
    interval: 1m
    input_series:
      - {series: 'kepler_task_faulty{job="kepler", instance="a", task="backups"}', values: "0x30 1x30"}
      - {series: 'kepler_task_faulty{job="kepler", instance="a", task="quotas"}', values: "0x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerTaskFailing"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerServerErrors
    interval: 1m
    input_series:
      - {series: 'kepler_http_requests_total{job="kepler", instance="a", route="/v1/files", status="5xx"}', values: "0+1x60"}
      - {series: 'kepler_http_requests_total{job="kepler", instance="a", route="/v1/files", status="2xx"}', values: "0+9x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerServerErrors"})', eval_time: 1h, exp_samples: [{value: 1}]}
  - name: KeplerConnectionsRefused
    interval: 1m
    input_series:
      - {series: 'kepler_http_connections_refused_total{job="kepler", instance="a"}', values: "0+1x60"}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing", alertname="KeplerConnectionsRefused"})', eval_time: 1h, exp_samples: [{value: 1}]}
