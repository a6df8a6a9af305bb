# Alert rules for Prometheus. They expect the scrape job "aspen", with each member as a target.
# Each member gives the verdict about the whole cluster, so most rules fire once for all members.
groups:
  - name: aspen
    rules:
      - alert: AspenUnhealthy
        expr: max by (job) (net_health_status{status="unhealthy"}) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Something does not work, or data is lost. Run aspen cluster health.
      - alert: AspenDegraded
        expr: max by (job, system) (net_health_faults) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "There is a fault in: {{ $labels.system }}. Run aspen cluster health."
      - alert: AspenHealthUnknown
        expr: net_health_status{status="unknown"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot tell how the cluster is. Run aspen cluster health."
      - alert: AspenMemberDown
        expr: max by (job, machine) (net_health_node_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.machine }} answers no member. Start it, or replace it."
      - alert: AspenDiskLow
        expr: aspen_disk_is_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is almost full."
      - alert: AspenDiskFillsUp
        expr: predict_linear(aspen_disk_available_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The data disk of {{ $labels.instance }} will be full within a day."
      - alert: AspenNoMetrics
        expr: absent(net_health_status{job="aspen"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No member gives metrics. The cluster may be down, or the token of Prometheus has expired.
