# Run with: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: one member of two sees a loss, and both miss db-3
    interval: 1m
    input_series:
      - {series: 'net_health_status{job="aspen", instance="a", status="unhealthy"}', values: 0x5 1x30}
      - {series: 'net_health_status{job="aspen", instance="b", status="unhealthy"}', values: 0x36}
      - {series: 'net_health_status{job="aspen", instance="b", status="unknown"}', values: 1x36}
      - {series: 'net_health_faults{job="aspen", instance="a", system="files"}', values: 1x36}
      - {series: 'net_health_node_up{job="aspen", instance="a", machine="db-3"}', values: 0x36}
      - {series: 'net_health_node_up{job="aspen", instance="b", machine="db-3"}', values: 1x10 0x25}
    alert_rule_test:
      - {eval_time: 5m, alertname: AspenUnhealthy}
      - {eval_time: 10m, alertname: AspenMemberDown}
      - {eval_time: 30m, alertname: AspenNoMetrics}
      - eval_time: 10m
        alertname: AspenUnhealthy
        exp_alerts:
          - exp_labels: {job: aspen, severity: critical}
            exp_annotations: {summary: "Something does not work, or data is lost. Run aspen cluster health."}
      - eval_time: 20m
        alertname: AspenDegraded
        exp_alerts:
          - exp_labels: {job: aspen, system: files, severity: warning}
            exp_annotations: {summary: "There is a fault in: files. Run aspen cluster health."}
      - eval_time: 20m
        alertname: AspenHealthUnknown
        exp_alerts:
          - exp_labels: {job: aspen, instance: b, status: unknown, severity: warning}
            exp_annotations: {summary: "b cannot tell how the cluster is. Run aspen cluster health."}
      - eval_time: 20m
        alertname: AspenMemberDown
        exp_alerts:
          - exp_labels: {job: aspen, machine: db-3, severity: warning}
            exp_annotations: {summary: "db-3 answers no member. Start it, or replace it."}
  - name: a disk fills up, and no member gives a verdict
    interval: 10m
    input_series:
      - {series: 'aspen_disk_available_bytes{instance="a"}', values: 1000-10x50}
      - {series: 'aspen_disk_is_low{instance="a"}', values: 1x50}
    alert_rule_test:
      - eval_time: 4h
        alertname: AspenDiskFillsUp
        exp_alerts:
          - exp_labels: {instance: a, severity: warning}
            exp_annotations: {summary: The data disk of a will be full within a day.}
      - eval_time: 2m
        alertname: AspenDiskLow
        exp_alerts:
          - exp_labels: {instance: a, severity: critical}
            exp_annotations: {summary: The data disk of a is almost full.}
      - eval_time: 10m
        alertname: AspenNoMetrics
        exp_alerts:
          - exp_labels: {job: aspen, severity: critical}
            exp_annotations:
              summary: No member gives metrics. The cluster may be down, or the token of Prometheus has expired.
