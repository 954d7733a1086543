# Alert rules for the metrics of assent-exporter(8). Add this file to rule_files in prometheus.yml,
# and scrape every node and every arbiter.
groups:
  # A finding raises one alert per cluster, regardless of how many nodes and arbiters report it.
  - name: assent
    rules:
      # An arbiter that has lost its state lists fewer sites, but has no other symptom.
      - record: assent:sites
        expr: >-
          count by (job, instance) (assent_site_state)
          or 0 * count by (job, instance) (assent_fleet_can_store == 1)
      - record: assent:reset_arbiter
        expr: 2 * assent:sites < max_over_time(assent:sites[1d])
      # The arbiters that have an alert of their own, which explains the findings of their sites.
      - record: assent:failed_arbiter
        expr: >-
          assent_fleet_can_store == 0 or assent_fleet_isolated == 1 or assent:reset_arbiter
          or last_over_time(assent_fleet_up[1d]) and on (job, instance) up == 0
      # The findings of the scraped nodes, and those that only an arbiter can show, as behind NAT.
      - record: assent:finding
        expr: >-
          count by (job, cluster, id, severity) (assent_finding)
          or count by (cluster, site, id, severity)
          (assent_site_finding unless on (cluster, id) assent_finding)
      # The findings whose cause raises another alert.
      - record: assent:explained_finding
        expr: >-
          assent:finding{id=~"arbiter-(missing|disk|lacks-key)"} and on () assent:failed_arbiter
          or assent:finding{id="arbiter-missing",site=""}
          and on (cluster) assent_site_state{state="dark"}
          or assent:finding{id=~"node-missing|no-corosync"}
          and on (job, cluster, site) assent:finding{id="no-writes"}
      - alert: AssentOutage
        expr: count without (severity) (assent:finding{severity="outage"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A node of {{ $labels.cluster }} serves no clients: {{ $labels.id }}"
          description: &status "Run 'assentctl status' on its nodes to see the cause and remedy."
      - alert: AssentDanger
        expr: count without (severity) (assent:finding{severity="danger"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has data at risk: {{ $labels.id }}"
          description: *status
      - alert: AssentWarning
        expr: >-
          count without (severity) (assent:finding{severity="warning"})
          unless ignoring (severity) assent:finding{severity=~"outage|danger"}
          unless ignoring (severity) assent:explained_finding
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} is degraded: {{ $labels.id }}"
          description: *status
      - alert: AssentAdvice
        expr: >-
          count without (severity) (assent:finding{severity="advice"})
          unless ignoring (severity) assent:finding{severity!="advice"}
          unless ignoring (severity) assent:explained_finding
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

  # A site is dark only if none of its arbiters is in contact with it.
  - name: assent-fleet
    rules:
      - alert: AssentArbiterDown
        expr: assent_fleet_can_store == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the arbiter is stopped, hangs or cannot store votes"
          description: "Run 'assent-arbiterctl status' on that host."
      - alert: AssentArbiterIsolated
        expr: assent_fleet_isolated == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: most sites of the arbiter are dark"
          description: "Check the uplink of that host. Its page lists the dark sites."
      - alert: AssentArbiterLostSites
        expr: count by (job, instance) (assent:reset_arbiter)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the arbiter has lost most of its sites"
          description: "Unless you have removed them, repeat 'assentctl arbiter add' at each site."
      - alert: AssentSiteDark
        expr: >-
          count by (cluster, site)
          (assent_site_state{state="dark"} unless on (job, instance) assent_fleet_isolated == 1)
          unless on (site) assent_site_state{state!="dark"}
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} ({{ $labels.site }}) does not reach its arbiter"
          description: "Check the site's power and uplink. It may still work locally."
