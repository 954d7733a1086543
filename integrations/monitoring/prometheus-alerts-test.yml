# promtool test rules prometheus-alerts-test.yml
# Each test checks that an alert fires, and that it does not fire in a similar but harmless case.
rule_files: [prometheus-alerts.yml]
evaluation_interval: 1m
tests:
  - name: nodes that are down or cannot write
    interval: 1m
    input_series:
      - {series: 'up{job="assent",instance="a"}', values: 0x40}
      - {series: 'up{job="other",instance="b"}', values: 0x40}
      - {series: 'assent_up{instance="b"}', values: 0x40}
      - {series: 'assent_up{instance="c"}', values: 1x40}
      - {series: 'assent_group_up{instance="c",group="jobs"}', values: 0x40}
      - {series: 'assent_group_up{instance="c",group="kv"}', values: 1x40}
      - {series: 'assent_can_write{instance="c",group="kv"}', values: 0x40}
      - {series: 'assent_can_write{instance="election",group="kv"}', values: 1x39 0}
      - {series: 'assent_config_problem{instance="c",group="kv"}', values: 1x40}
      - {series: 'assent_config_problem{instance="restarting",group="kv"}', values: 0x30 1x9}
    promql_expr_test:
      - expr: &firing count without (alertstate, severity, job) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="AssentExporterDown",instance="a"}', value: 1}
          - {labels: '{alertname="AssentDown",instance="b"}', value: 1}
          - {labels: '{alertname="AssentGroupNotWatched",instance="c",group="jobs"}', value: 1}
          - {labels: '{alertname="AssentCannotWrite",instance="c",group="kv"}', value: 1}
          - {labels: '{alertname="AssentConfigProblem",instance="c",group="kv"}', value: 1}

  - name: confirmed writes that are lost, missing or damaged
    interval: 1m
    input_series:
      - {series: 'assent_unacknowledged_losses{instance="lost",group="kv"}', values: 1x2}
      - {series: 'assent_lacks_confirmed_writes{instance="waiting",group="kv"}', values: 1x2}
      - {series: 'assent_unacknowledged_losses{instance="accepted",group="kv"}', values: 1 1 0}
      - {series: 'assent_lacks_confirmed_writes{instance="accepted",group="kv"}', values: 0x2}
      - {series: 'assent_ledger_damaged{instance="damaged",group="kv"}', values: 1x2}
      - {series: 'assent_ledger_damaged{instance="repaired",group="kv"}', values: 1 1 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="AssentDataLost",instance="lost",group="kv"}', value: 1}
          - {labels: '{alertname="AssentDataLost",instance="waiting",group="kv"}', value: 1}
          - {labels: '{alertname="AssentLedgerDamaged",instance="damaged"}', value: 1}

  - name: only the master reports a lost node, and a single-node cluster raises no alert
    interval: 1m
    input_series:
      - {series: 'assent_is_master{instance="master",group="kv"}', values: 1x20}
      - {series: 'assent_can_write{instance="master",group="kv"}', values: 1x20}
      - {series: 'assent_survivable_losses{instance="master",group="kv"}', values: 0x20}
      - {series: 'assent_is_master{instance="follower",group="kv"}', values: 0x20}
      - {series: 'assent_can_write{instance="follower",group="kv"}', values: 1x20}
      - {series: 'assent_survivable_losses{instance="follower",group="kv"}', values: 0x20}
      - {series: 'assent_is_master{instance="alone",group="kv"}', values: 1x20}
      - {series: 'assent_can_write{instance="alone",group="kv"}', values: 1x20}
      - {series: 'assent_survivable_losses{instance="alone",group="kv"}', values: 0x20}
      - {series: 'assent_member_votes{instance="master",group="kv",node="1"}', values: 1x20}
      - {series: 'assent_member_votes{instance="master",group="kv",node="3"}', values: 1x20}
      - {series: 'assent_member_votes{instance="follower",group="kv",node="1"}', values: 1x20}
      - {series: 'assent_member_votes{instance="follower",group="kv",node="3"}', values: 1x20}
      - {series: 'assent_member_votes{instance="alone",group="kv",node="1"}', values: 1x20}
      - {series: 'assent_member_present{instance="master",group="kv",node="3"}', values: 0x20}
      - {series: 'assent_member_present{instance="follower",group="kv",node="3"}', values: 0x20}
      - {series: 'assent_member_healthy{instance="master",group="kv",node="3"}', values: 0x20}
      - {series: 'assent_connection_up{instance="master",group="kv",node="3"}', values: 0x20}
      - {series: 'assent_member_in_sync{instance="master",group="kv",node="3"}', values: 0x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="AssentNodeLost",instance="master",group="kv",node="3"}', value: 1}
          - {labels: '{alertname="AssentNoRedundancy",instance="master",group="kv"}', value: 1}
    alert_rule_test:
      - {alertname: AssentNodeLost, eval_time: 1m, exp_alerts: []}
      - alertname: AssentNodeLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, instance: master, group: kv, node: "3"}
            exp_annotations:
              summary: "Group kv: node 3 is lost"
              description: "Check that the host is up and that corosync and assentd are running."

  - name: node 2 is present but unhealthy, and node 3 is healthy
    interval: 1m
    input_series:
      - {series: 'assent_is_master{instance="a",group="kv"}', values: 1x20}
      - {series: 'assent_member_present{instance="a",group="kv",node="2"}', values: 1x20}
      - {series: 'assent_member_present{instance="a",group="kv",node="3"}', values: 1x20}
      - {series: 'assent_member_votes{instance="a",group="kv",node="2"}', values: 1x20}
      - {series: 'assent_member_votes{instance="a",group="kv",node="3"}', values: 1x20}
      - {series: 'assent_member_healthy{instance="a",group="kv",node="2"}', values: 0x20}
      - {series: 'assent_member_healthy{instance="a",group="kv",node="3"}', values: 1x20}
      - {series: 'assent_member_is_bottleneck{instance="a",group="kv",node="2"}', values: 1x20}
      - {series: 'assent_member_is_bottleneck{instance="a",group="kv",node="3"}', values: 0x20}
      - {series: 'assent_member_disk_full{instance="a",group="kv",node="2"}', values: 1x20}
      - {series: 'assent_member_disk_full{instance="a",group="kv",node="3"}', values: 0x20}
      - {series: 'assent_member_in_sync{instance="a",group="kv",node="2"}', values: 0x20}
      - {series: 'assent_member_in_sync{instance="a",group="kv",node="3"}', values: 1x20}
      - {series: 'assent_connection_up{instance="a",group="kv",node="2"}', values: 0x20}
      - {series: 'assent_connection_up{instance="a",group="kv",node="3"}', values: 1x20}
      - {series: 'assent_arbiter_reachable{instance="a",group="kv",address="x"}', values: 0x20}
      - {series: 'assent_arbiter_reachable{instance="a",group="kv",address="y"}', values: 1x20}
      - {series: 'assent_arbiter_can_store{instance="a",group="kv",address="x"}', values: 0x20}
      - {series: 'assent_arbiter_can_store{instance="a",group="kv",address="y"}', values: 0x20}
      - {series: 'assent_nodes_in_sync_for_all_groups{instance="a",group="kv"}', values: 0x20}
      - {series: 'assent_nodes_in_sync_for_all_groups{instance="b",group="kv"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="AssentNodeUnhealthy",instance="a",group="kv",node="2"}', value: 1}
          - {labels: '{alertname="AssentNodeHoldsUpWrites",instance="a",group="kv",node="2"}', value: 1}
          - {labels: '{alertname="AssentDiskNearlyFull",instance="a",group="kv",node="2"}', value: 1}
          - {labels: '{alertname="AssentNodeNotInSync",instance="a",group="kv",node="2"}', value: 1}
          - {labels: '{alertname="AssentConnectionDown",instance="a",group="kv",node="2"}', value: 1}
          - {labels: '{alertname="AssentArbiterUnreachable",instance="a",group="kv",address="x"}', value: 1}
          - {labels: '{alertname="AssentArbiterCannotStore",instance="a",group="kv",address="y"}', value: 1}
          - {labels: '{alertname="AssentGroupsSplit",instance="a"}', value: 1}

  - name: thresholds
    interval: 1m
    input_series:
      - {series: 'assent_write_duration_seconds_bucket{instance="over",group="kv",le="0.262144"}', values: 0+900x20}
      - {series: 'assent_write_duration_seconds_bucket{instance="over",group="kv",le="1.048576"}', values: 0+1000x20}
      - {series: 'assent_write_duration_seconds_bucket{instance="over",group="kv",le="+Inf"}', values: 0+1000x20}
      - {series: 'assent_write_duration_seconds_bucket{instance="under",group="kv",le="0.262144"}', values: 0+999x20}
      - {series: 'assent_write_duration_seconds_bucket{instance="under",group="kv",le="1.048576"}', values: 0+1000x20}
      - {series: 'assent_write_duration_seconds_bucket{instance="under",group="kv",le="+Inf"}', values: 0+1000x20}
      - {series: 'assent_master_changes_total{instance="over",group="kv"}', values: 0+1x20}
      - {series: 'assent_master_changes_total{instance="under",group="kv"}', values: 1x10 2 3 4x7}
      - {series: 'assent_ledger_size_bytes{instance="over",group="kv"}', values: 81x20}
      - {series: 'assent_ledger_quota_bytes{instance="over",group="kv"}', values: 100x20}
      - {series: 'assent_ledger_size_bytes{instance="under",group="kv"}', values: 79x20}
      - {series: 'assent_ledger_quota_bytes{instance="under",group="kv"}', values: 100x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="AssentWritesSlow",instance="over",group="kv"}', value: 1}
          - {labels: '{alertname="AssentFrequentElections",instance="over",group="kv"}', value: 1}
          - {labels: '{alertname="AssentLedgerNearQuota",instance="over",group="kv"}', value: 1}

  - name: one recent backup per group is enough
    interval: 5m
    input_series:
      - {series: 'assent_last_backup_timestamp_seconds{instance="a",group="old"}', values: 60x340}
      - {series: 'assent_last_backup_timestamp_seconds{instance="a",group="new"}', values: 0x340}
      - {series: 'assent_last_backup_timestamp_seconds{instance="b",group="new"}', values: 86400x340}
    promql_expr_test:
      - expr: *firing
        eval_time: 28h
        exp_samples:
          - {labels: '{alertname="AssentBackupTooOld",group="old"}', value: 1}
