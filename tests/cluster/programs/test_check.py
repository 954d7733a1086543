"""Tests that `assentctl check` reports real configuration problems, and nothing else."""

import pytest

from assentcluster import Cluster, wait_for


def get_finding_ids(host):
    result = host.ctl("check", timeout=10)
    assert result.rc in (0, 1), str(result)
    return {finding["id"] for finding in result.json["findings"]}


def wait_findings(host, *ids):
    """Waits for exactly these findings. The daemons compare their files only once a second."""
    wait_for(
        lambda: get_finding_ids(host) == set(ids),
        20,
        f"node {host.node} to report {' '.join(ids) or 'nothing'}",
    )


def replace_in_conf(hosts, old, new):
    for host in hosts:
        text = host.read_conf()
        assert old in text
        host.write_conf(text.replace(old, new, 1))


def reload(host, accepted=True):
    error = host.request_reload()
    assert (not error) == accepted, error


@pytest.mark.quick
@pytest.mark.time_limit(120)
def test_check_reports_configuration_problems():
    with Cluster(assent="port: 5407") as cluster:
        cluster.start()
        node1, _, node3 = cluster
        wait_findings(node1)

        replace_in_conf([node3], "quorum {\n", "quorum {\n    expected_votes: 5\n")
        wait_findings(node1, "files-differ")
        reload(node1)
        wait_findings(node1, "files-differ", "expected-votes")
        cluster.write_conf()
        reload(node1)
        wait_findings(node1)

        replace_in_conf(cluster, "quorum {\n", "quorum {\n    two_node: 1\n")
        reload(node1)
        wait_findings(node1, "two-node")
        cluster.switch.cut(node3.node)
        wait_for(
            lambda: node3.corosync_view() == (True, [3])
            and node1.corosync_view() == (True, [1, 2]),
            20,
            "both partitions to be quorate, as the finding predicts",
        )
        cluster.switch.heal()
        cluster.wait_corosync()
        cluster.write_conf()
        reload(node1)
        wait_findings(node1)

        replace_in_conf(cluster, "ring0_addr: 10.77.0.3", "ring0_addr: 10.77.0.33")
        wait_findings(node1, "address-changed")
        reload(node1, accepted=False)
        wait_findings(node1, "address-changed")
        cluster.write_conf()
        reload(node1)

        replace_in_conf([node1], "totem {\n", "totem {{\n")
        reload(node1, accepted=False)
        wait_findings(node1, "conf-broken", "reload-stuck")

        cluster.write_conf(assent="")
        reload(node1)
        wait_findings(node1, "stale-cmap-keys")
        node1.run("corosync-cmapctl", "-d", "assent.port")
        wait_findings(node1)
