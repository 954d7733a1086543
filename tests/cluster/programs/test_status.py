"""Tests that `assentctl status` correctly predicts whether writes succeed."""

import pytest

from assentcluster import Cluster, wait_for, wait_stable
from assentcluster.foreign_device import foreign_device

pytestmark = pytest.mark.default_timeouts

# With three nodes and a device that has two votes, quorum is three of five votes.
DEVICE = "expected_votes: 5\ndevice {\n    model: net\n    votes: 2\n    timeout: 30000\n}"
JOBS = "groups: kv,jobs\njobs {\napplication: attached\n}"


def wait_refusal(host, *command, **options):
    """Waits until the host refuses the command without waiting, and returns the result."""
    wait_for(lambda: host.ctl(*command, **options).rc == 106, 30, f"a refusal on node {host.node}")
    result = host.run_without_waiting(*command, **options)
    assert result.rc == 106, str(result)
    return result


def reports_cannot_write(host, part, group="kv"):
    status = host.ctl("status", group=group).json
    return not status["can_write"] and part in status["reason"]


def test_status_explains_why_writes_are_refused():
    """Covers a group without attached applications, blocked TCP, and a broken path between two
    nodes.
    """
    with Cluster(assent=JOBS) as cluster:
        master = cluster.start()
        follower1, follower2 = cluster.others(master.node)
        wait_for(
            lambda: all(host.status()["tolerated_failures"] == 1 for host in cluster),
            30,
            "all nodes to report that the cluster survives one failure",
        )

        for host in cluster:
            wait_for(
                lambda host=host: reports_cannot_write(host, "(absent)", group="jobs"),
                30,
                "the status to report that no application is attached",
            )
            result = wait_refusal(host, "write", group="jobs", input="x")
            assert result.json["outcome"] == "refused", str(result)
        last = master.ctl("status", group="jobs").json["index"]["last"]
        wait_refusal(follower1, "write", group="jobs", input="x")
        assert (
            master.ctl("status", group="jobs").json["index"]["last"] == last
        ), "a refused write was appended to the ledger"

        cluster.switch.cut(follower1.node, "side")
        wait_for(
            lambda: reports_cannot_write(follower1, "no connection"),
            30,
            "the follower without TCP to report that it cannot write",
        )
        wait_refusal(follower1, "put", "k", "v")
        assert follower2.put("k", "v").rc == 0
        cluster.switch.heal()
        cluster.wait_master()
        assert follower1.put("k", "w").rc == 0

        cluster.switch.cut(follower1.node, peer=follower2.node)
        path = sorted([follower1.node, follower2.node])
        wait_for(
            lambda: (master.status() or {})["dead_paths"] == [path],
            20,
            f"the status to report the broken path {path}",
        )
        text = master.ctl("status", as_json=False).out
        assert f"no TCP connection between node{path[0]} and node{path[1]}" in text, text
        cluster.switch.heal()
        wait_stable(*cluster)
        wait_for(
            lambda: (master.status() or {"dead_paths": 1})["dead_paths"] == [],
            20,
            "the status to report no broken path",
        )


def test_fault_tolerance_accounts_for_quorum_device():
    """While corosync's quorum device is down, quorum needs the votes of all nodes."""
    with Cluster(quorum=DEVICE) as cluster:
        master = cluster.start()

        def survives(losses):
            return all(host.status()["tolerated_failures"] == losses for host in cluster)

        wait_for(
            lambda: survives(0), 30, "all nodes to report that the cluster survives no failure"
        )
        assert "device-silent" in master.ctl("check").out
        assert foreign_device(master, "register") == foreign_device(master, "poll") == 1
        wait_for(lambda: survives(1), 30, "the device's votes to be counted")
        assert foreign_device(master, "unregister") == 1
        wait_for(lambda: survives(0), 30, "the loss of the device's votes to be detected")


def test_cluster_works_without_quorum_provider():
    """Without a quorum provider, corosync has no votequorum service that assentd could query."""
    with Cluster(votequorum=False) as cluster:
        for host in cluster:
            host.corosync.start()
            host.daemon.start()
        cluster.wait_master()
        assert cluster[1].put("k", "v").rc == 0
        with open(cluster[1].daemon.log) as log:
            assert "the connection is closed" not in log.read()
