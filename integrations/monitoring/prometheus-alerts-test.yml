# promtool test rules prometheus-alerts-test.yml
# Each test checks that an alert fires, and that it does not fire in a similar but harmless case.
rule_files: [prometheus-alerts.yml]
evaluation_interval: 1m
tests:
  - name: each finding fires once per cluster, unless it is brief
    interval: 1m
    input_series:
      - {series: 'assent_finding{cluster="shop",instance="shop1",id="no-writes",severity="outage"}', values: 1x70}
      - {series: 'assent_finding{cluster="shop",instance="shop2",id="no-writes",severity="outage"}', values: 1x70}
      - {series: 'assent_finding{cluster="mail",instance="mail1",id="no-writes",severity="outage"}', values: 1x70}
      - {series: 'assent_finding{cluster="mail",instance="mail2",id="no-writes",severity="outage"}', values: 1x70}
      - {series: 'assent_finding{job="other",cluster="shop",id="no-writes",severity="outage"}', values: 1x70}
      - {series: 'assent_finding{cluster="wiki",id="no-writes",severity="outage"}', values: _x70 1}
      - {series: 'assent_finding{cluster="shop",id="data-lost",severity="danger"}', values: 1x70}
      - {series: 'assent_finding{cluster="shop",id="link-down",severity="warning"}', values: 1x70}
      - {series: 'assent_finding{cluster="mail",id="link-down",severity="warning"}', values: _x67 1x3}
      - {series: 'assent_finding{cluster="mail",id="no-backup",severity="advice"}', values: 1x70}
      - {series: 'assent_finding{cluster="shop",id="no-backup",severity="advice"}', values: 1x68 stale}
    promql_expr_test:
      - expr: &firing count without (alertstate) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentOutage",cluster="shop",id="no-writes",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentOutage",cluster="mail",id="no-writes",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentOutage",job="other",cluster="shop",id="no-writes",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentDanger",cluster="shop",id="data-lost",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentWarning",cluster="shop",id="link-down",severity="warning"}', value: 1}
          - {labels: '{alertname="AssentAdvice",cluster="mail",id="no-backup",severity="info"}', value: 1}

  - name: an unreachable exporter keeps its cluster
    interval: 1m
    input_series:
      - {series: 'up{job="assent",instance="shop1"}', values: 1x5 0x65}
      - {series: 'assent_exporter_build_info{job="assent",instance="shop1",cluster="shop"}', values: 1x5 stale}
      - {series: 'up{job="assent",instance="mail1"}', values: 1x70}
      - {series: 'assent_exporter_build_info{job="assent",instance="mail1",cluster="mail"}', values: 1x70}
      - {series: 'up{job="assent",instance="never"}', values: 0x70}
      - {series: 'up{job="other",instance="mail1"}', values: 0x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentExporterDown",job="assent",instance="shop1",cluster="shop",severity="warning"}', value: 1}
          - {labels: '{alertname="AssentExporterDown",job="assent",instance="never",severity="warning"}', value: 1}

  - name: clusters with equal nodes and groups do not affect each other
    interval: 1m
    input_series:
      - {series: 'assent_write_duration_seconds_bucket{cluster="shop",instance="1",group="kv",le="0.262144"}', values: 0+9x70}
      - {series: 'assent_write_duration_seconds_bucket{cluster="shop",instance="1",group="kv",le="1.048576"}', values: 0+10x70}
      - {series: 'assent_write_duration_seconds_bucket{cluster="shop",instance="1",group="kv",le="+Inf"}', values: 0+10x70}
      - {series: 'assent_write_duration_seconds_bucket{cluster="mail",instance="1",group="kv",le="0.262144"}', values: 0+999x70}
      - {series: 'assent_write_duration_seconds_bucket{cluster="mail",instance="1",group="kv",le="1.048576"}', values: 0+1000x70}
      - {series: 'assent_write_duration_seconds_bucket{cluster="mail",instance="1",group="kv",le="+Inf"}', values: 0+1000x70}
      - {series: 'assent_master_changes_total{cluster="shop",instance="1",group="kv"}', values: 1x60 2 3 4x7}
      - {series: 'assent_master_changes_total{cluster="shop",instance="2",group="kv"}', values: 1x60 2 3 4x7}
      - {series: 'assent_master_changes_total{cluster="mail",instance="1",group="kv"}', values: 0+1x70}
      - {series: 'assent_master_changes_total{cluster="mail",instance="2",group="kv"}', values: 0+1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentWritesSlow",cluster="shop",severity="warning"}', value: 1}
          - {labels: '{alertname="AssentFrequentElections",cluster="mail",severity="warning"}', value: 1}

  - name: sites with equal names and several arbiters
    interval: 1m
    input_series:
      - {series: 'assent_fleet_can_store{instance="a"}', values: 1x70}
      - {series: 'assent_fleet_can_store{instance="b"}', values: 1x69 0}
      - {series: 'assent_fleet_can_store{instance="c"}', values: 0x70}
      - {series: 'assent_site_state{instance="a",cluster="shop",site="1",state="dark"}', values: 1x70}
      - {series: 'assent_site_state{instance="b",cluster="shop",site="1",state="dark"}', values: 1x70}
      - {series: 'assent_site_state{instance="a",cluster="shop",site="2",state="dark"}', values: 1x70}
      - {series: 'assent_site_state{instance="b",cluster="shop",site="2",state="healthy"}', values: 1x70}
      - {series: 'assent_site_finding{instance="a",cluster="shop",site="3",id="disk-full",severity="warning"}', values: 1x70}
      - {series: 'assent_site_finding{instance="b",cluster="shop",site="3",id="disk-full",severity="warning"}', values: 1x70}
      - {series: 'assent_site_finding{instance="a",cluster="shop",site="4",id="disk-full",severity="warning"}', values: 1x70}
      - {series: 'assent_site_finding{instance="a",cluster="shop",site="5",id="no-writes",severity="outage"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentArbiterDown",instance="c",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentSiteDark",cluster="shop",site="1",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentWarning",cluster="shop",site="3",id="disk-full",severity="warning"}', value: 1}
          - {labels: '{alertname="AssentWarning",cluster="shop",site="4",id="disk-full",severity="warning"}', value: 1}
          - {labels: '{alertname="AssentOutage",cluster="shop",site="5",id="no-writes",severity="critical"}', value: 1}

  - name: a cause fires once, although two nodes and their arbiter report it
    interval: 1m
    input_series:
      - {series: 'assent_finding{instance="mail1",cluster="mail",id="no-corosync",severity="outage"}', values: 1x70}
      - {series: 'assent_finding{instance="mail2",cluster="mail",id="no-corosync",severity="warning"}', values: 1x70}
      - {series: 'assent_site_finding{instance="a",cluster="mail",site="1",id="no-corosync",severity="outage"}', values: 1x70}
      - {series: 'assent_site_finding{instance="a",cluster="shop",site="2",id="arbiter-missing",severity="warning"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentOutage",cluster="mail",id="no-corosync",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentWarning",cluster="shop",site="2",id="arbiter-missing",severity="warning"}', value: 1}

  - name: an arbiter that has lost its uplink fires once
    interval: 1m
    input_series:
      - {series: 'assent_fleet_isolated{instance="a"}', values: 1x70}
      - {series: 'assent_fleet_isolated{instance="b"}', values: 0x70}
      - {series: 'assent_site_state{instance="a",cluster="shop",site="1",state="dark"}', values: 1x70}
      - {series: 'assent_site_state{instance="a",cluster="shop",site="2",state="dark"}', values: 1x70}
      - {series: 'assent_site_state{instance="a",cluster="shop",site="3",state="dark"}', values: 1x70}
      - {series: 'assent_site_state{instance="b",cluster="shop",site="3",state="healthy"}', values: 1x70}
      - {series: 'assent_site_finding{instance="b",cluster="shop",site="3",id="arbiter-missing",severity="advice"}', values: 1x70}
      - {series: 'assent_finding{instance="mail1",cluster="mail",id="arbiter-missing",severity="warning"}', values: 1x70}
      - {series: 'assent_site_state{instance="b",cluster="shop",site="4",state="dark"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentArbiterIsolated",instance="a",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentSiteDark",cluster="shop",site="4",severity="critical"}', value: 1}

  - name: an arbiter that Prometheus cannot reach either fires once
    interval: 1m
    input_series:
      - {series: 'up{job="assent",instance="a"}', values: 1x5 0x65}
      - {series: 'assent_fleet_up{job="assent",instance="a"}', values: 1x5 stale}
      - {series: 'assent_finding{instance="mail1",cluster="mail",id="arbiter-missing",severity="warning"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentExporterDown",job="assent",instance="a",severity="warning"}', value: 1}

  - name: an arbiter that has lost its state fires once
    interval: 1m
    input_series:
      - {series: 'assent_fleet_can_store{instance="a"}', values: 1x70}
      - {series: 'assent_fleet_can_store{instance="new"}', values: 1x70}
      - {series: 'assent_site_state{instance="a",cluster="mail",site="1",state="healthy"}', values: 1x5 stale}
      - {series: 'assent_finding{instance="mail1",cluster="mail",id="arbiter-lacks-key",severity="warning"}', values: _x6 1x64}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentArbiterLostSites",instance="a",severity="critical"}', value: 1}

  - name: a cut cable and a lost uplink fire once each
    interval: 1m
    input_series:
      - {series: 'assent_finding{instance="mail1",cluster="mail",id="node-missing",severity="warning"}', values: 1x70}
      - {series: 'assent_finding{instance="mail2",cluster="mail",id="no-writes",severity="outage"}', values: 1x70}
      - {series: 'assent_finding{instance="wiki1",cluster="wiki",id="node-missing",severity="warning"}', values: 1x70}
      - {series: 'assent_finding{instance="shop1",cluster="shop",id="arbiter-missing",severity="warning"}', values: 1x70}
      - {series: 'assent_site_state{instance="a",cluster="shop",site="1",state="dark"}', values: 1x70}
    promql_expr_test:
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="AssentOutage",cluster="mail",id="no-writes",severity="critical"}', value: 1}
          - {labels: '{alertname="AssentWarning",cluster="wiki",id="node-missing",severity="warning"}', value: 1}
          - {labels: '{alertname="AssentSiteDark",cluster="shop",site="1",severity="critical"}', value: 1}
