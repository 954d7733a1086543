# Alert rules for the metrics of assent-exporter(8). Add this file to rule_files in prometheus.yml,
# and scrape every node and every arbiter.
groups:
  # A finding raises one alert per cluster, regardless of how many nodes report it.
  - name: assent
    rules:
      - alert: AssentOutage
        expr: count by (job, cluster, id) (assent_finding{severity="outage"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A node of {{ $labels.cluster }} serves no clients: {{ $labels.id }}"
          description: &status "Run 'assentctl status' on its nodes to see the cause and remedy."
      - alert: AssentDanger
        expr: count by (job, cluster, id) (assent_finding{severity="danger"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has data at risk: {{ $labels.id }}"
          description: *status
      - alert: AssentWarning
        expr: count by (job, cluster, id) (assent_finding{severity="warning"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} is degraded: {{ $labels.id }}"
          description: *status
      - alert: AssentAdvice
        expr: count by (job, cluster, id) (assent_finding{severity="advice"})
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.cluster }} needs attention: {{ $labels.id }}"
          description: *status
      # A failed scrape has no label "cluster", so the rule takes it from the earlier scrapes.
      - alert: AssentExporterDown
        expr: >-
          max by (job, instance, cluster) (last_over_time(assent_exporter_build_info[1d]))
          and on (job, instance) up == 0
          or on (job, instance) up{job=~"assent.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: assent-exporter is unreachable"
          description: "Check that the host is up, and run 'systemctl status assent-exporter'."
      # The next two conditions are not findings, because they need a history.
      - alert: AssentWritesSlow
        expr: >-
          max by (job, cluster)
          (histogram_quantile(0.99, rate(assent_write_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the p99 write latency is above 0.5 s"
          description: "The dashboard shows the latency of each group and node."
      - alert: AssentFrequentElections
        expr: max by (job, cluster) (increase(assent_master_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the master changes frequently"
          description: "The log of assentd shows the reason for each election."

  # A site raises one alert, regardless of how many arbiters it has. It is down only if none of them
  # reports a better state.
  - name: assent-fleet
    rules:
      - alert: AssentArbiterDown
        expr: assent_fleet_can_store == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the arbiter is stopped, hangs or cannot store votes"
          description: "Run 'assent-arbiterctl status' on that host."
      - alert: AssentSiteDown
        expr: >-
          count by (cluster, site) (assent_site_state{state=~"dark|blocked"})
          unless on (site) assent_site_state{state=~"one-node|degraded|healthy"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} ({{ $labels.site }}) is dark or cannot write"
          description: &fleet "The arbiter's page and 'assent-arbiterctl status' show the reason."
      - alert: AssentSiteDegraded
        expr: >-
          count by (cluster, site) (assent_site_state{state!~"healthy|unknown"})
          unless on (site) ALERTS{alertname="AssentSiteDown",alertstate="firing"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} ({{ $labels.site }}) has reduced redundancy"
          description: *fleet
