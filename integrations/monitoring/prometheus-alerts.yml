# Alert rules for the metrics of assent-exporter(8). Add this file to rule_files in prometheus.yml,
# and scrape every node.
# Alerts about another node use only the master's metrics, so that they fire once per group.
groups:
  - name: assent
    rules:
      - alert: AssentExporterDown
        expr: up{job="assent"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: assent-exporter is unreachable"
          description: "Check that the host is up, and run 'systemctl status assent-exporter'."
      - alert: AssentDown
        expr: assent_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: cannot get the status of assentd"
          description: >-
            assentd is down or hangs, or the exporter lacks the 'read' permission. The exporter's
            status page shows the cause.
      - alert: AssentGroupNotWatched
        expr: assent_group_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: cannot get the status of group {{ $labels.group }}"
          description: "Grant the permission 'status'; see PERMISSIONS in assent-exporter(8)."
      - alert: AssentCannotWrite
        expr: assent_can_write == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: cannot write to group {{ $labels.group }}"
          description: "Run 'assentctl status' on that node to see the cause and the remedy."
      - alert: AssentDataLost
        expr: >
          assent_unacknowledged_losses > 0 or min_over_time(assent_lacks_confirmed_writes[2m]) == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: group {{ $labels.group }} lacks confirmed writes"
          description: "Run 'assentctl check' on that node, and see 'Lost writes' in the runbook."
      - alert: AssentLedgerDamaged
        expr: max without (group) (assent_ledger_damaged) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: a ledger is damaged, and no other node has repaired it"
          description: "Run 'assentctl check' there, and see 'A ledger is damaged' in the runbook."
      - alert: AssentNoRedundancy
        expr: >-
          assent_survivable_losses == 0 and assent_is_master == 1 and assent_can_write == 1
          and count without (node) (assent_member_votes > 0) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} cannot survive another failure"
          description: >-
            Bring back the missing nodes or arbiters before you restart anything. A two-node cluster
            needs an arbiter.
      - alert: AssentNodeLost
        expr: assent_member_present == 0 and ignoring (node) assent_is_master == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }}: node {{ $labels.node }} is lost"
          description: "Check that the host is up and that corosync and assentd are running."
      - alert: AssentNodeUnhealthy
        expr: >-
          assent_member_healthy == 0 and assent_member_present == 1
          and ignoring (node) assent_is_master == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Group {{ $labels.group }}: node {{ $labels.node }} is not accepting writes or is lagging
          description: "Run 'assentctl status' on the master to see the node's state."
      - alert: AssentNodeHoldsUpWrites
        expr: assent_member_is_bottleneck == 1 and ignoring (node) assent_is_master == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }}: node {{ $labels.node }} is delaying writes"
          description: >-
            Run 'assentctl status' to see whether the cause is the node's disk, its application or
            the network.
      - alert: AssentWritesSlow
        expr: histogram_quantile(0.99, rate(assent_write_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: the p99 write latency of group {{ $labels.group }} is above 0.5
            s
          description: "Run 'assentctl status' to see the latency of each node."
      - alert: AssentFrequentElections
        expr: increase(assent_master_changes_total[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: the master of group {{ $labels.group }} changes frequently
          description: "The log of assentd shows the reason for each election."
      - alert: AssentDiskNearlyFull
        expr: assent_member_disk_full == 1 and ignoring (node) assent_is_master == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }}: the disk of node {{ $labels.node }} is nearly full"
          description: >-
            The disk is nearly full, or the ledger has reached its quota. Free disk space, and run
            'assentctl debug ledger status' on that node to see why entries are retained.
      - alert: AssentLedgerNearQuota
        expr: assent_ledger_size_bytes / (assent_ledger_quota_bytes > 0) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }}: the ledger of group {{ $labels.group }} uses more than 80 % of
            its quota
          description: >-
            Run 'assentctl debug ledger status' on that node to see why entries are retained.
      - alert: AssentBackupTooOld
        expr: time() - max without (instance) (assent_last_backup_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }}: no node has made a backup for more than a day"
          description: >-
            Run 'systemctl status assent-backup.timer assent-backup.service' on the nodes.
      - alert: AssentConnectionDown
        expr: assent_connection_up == 0 and assent_member_present == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: no TCP connection to node {{ $labels.node }}"
          description: >-
            corosync can reach that node. Check that assent's TCP port is open in both directions.
      - alert: AssentArbiterUnreachable
        expr: assent_arbiter_reachable == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: arbiter {{ $labels.address }} is unreachable"
          description: "Start the arbiter, or see 'Move or restore an arbiter' in the runbook."
      - alert: AssentArbiterCannotStore
        expr: assent_arbiter_can_store == 0 and assent_arbiter_reachable == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: arbiter {{ $labels.address }} has a disk problem"
          description: "The disk is full or hangs. Run 'assent-arbiterctl status' on that host."
      - alert: AssentGroupsSplit
        expr: min without (group) (assent_nodes_in_sync_for_all_groups) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: no node is in sync for all groups"
          description: >-
            No node can continue alone. Start assentd and the applications of all groups on all
            nodes.
      - alert: AssentNodeNotInSync
        expr: assent_member_in_sync == 0 and assent_member_present == 1 and assent_member_votes > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }}: node {{ $labels.node }} is not in the in-sync set"
          description: "Do not stop the other nodes, because this node cannot continue alone."
      - alert: AssentConfigProblem
        expr: assent_config_problem == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the configuration needs attention"
          description: "Run 'assentctl status' on that node to see the problem."
