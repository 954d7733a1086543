"""Tests corosync's tie-breakers in combination with assent's arbiters: the findings of `assentctl
check`, and the runbook's procedure for replacing them.
corosync, corosync-qdevice and corosync-qnetd use their default timers.
"""

import os
import re
from contextlib import ExitStack, contextmanager

import pytest

from assentcluster import Cluster, runbook, wait_for
from assentcluster.arbiters import FIRST, Arbiters
from assentcluster.cluster import move_master
from assentcluster.corosync_conf import DEFAULT_TOKEN_MS, address
from assentcluster.diagnostics import wait_outage_risks
from assentcluster.pacemaker import Pacemaker
from assentcluster.process import Process
from assentcluster.quorum import count_rings, quorum_changes, wait_all_votes
from assentcluster.runbook import Operator

pytestmark = pytest.mark.default_timeouts

QDEVICE = f"""\
device {{
    model: net
    votes: 1
    net {{
        algorithm: ffsplit
        host: {address(FIRST)}
        tls: off
    }}
}}"""


def wait_quorum_only_on(cluster, node, cut):
    """Calls cut(), and waits until corosync has decided the split in favor of `node`."""
    [other] = cluster.others(node)
    rings_before = count_rings(cluster[node])
    cut()
    wait_for(
        lambda: count_rings(cluster[node]) > rings_before and quorum_changes(other)[-1] is False,
        60,
        f"node {other.node} to lose quorum",
        interval=0.1,
    )
    assert cluster[node].corosync_view() == (True, [node]), f"node {node} has no quorum"


@contextmanager
def qdevices(cluster, third):
    """Runs qnetd on the host `third` and corosync-qdevice on each node. Yields node → process."""
    third.namespaces.run(["mkdir", "-p", "/run/corosync-qnetd"])
    qnetd = Process(
        "qnetd",
        third.namespaces,
        ["corosync-qnetd", "-f", "-s", "off"],
        os.path.join(cluster.directory, "qnetd.log"),
    )
    devices = {
        host.node: Process(
            f"qdevice of node {host.node}",
            host.namespaces,
            ["corosync-qdevice", "-f"],
            os.path.join(host.directory, "log/qdevice.log"),
        )
        for host in cluster
    }
    with ExitStack() as stack:
        for host in cluster:
            host.run("mkdir", "-p", "/run/corosync-qdevice")
        for process in (qnetd, *devices.values()):
            process.start()
            stack.callback(process.kill)
        for host in cluster:
            wait_for(
                lambda host=host: "Total votes:      3"
                in host.run("corosync-quorumtool", "-s", check=False).stdout,
                60,
                f"qdevice to vote on node {host.node}",
                interval=0.2,
            )
        yield devices


def documented_configuration():
    """Returns the block of the runbook's procedure that goes into corosync.conf."""
    with open(runbook.PATH, encoding="utf-8") as file:
        section = file.read().split("## Replace qdevice or two_node\n")[1]
    return re.search(r"^```\n(quorum \{.*?)^```$", section, flags=re.M | re.S)[1]


def migrate_and_split(cluster, arbiters, devices):
    """Follows the runbook while Pacemaker runs a resource on node 1, and then cuts the link. The
    master is on node 2, whereas qdevice would give quorum to node 1 and two_node to both.
    """
    node1, node2 = cluster
    operator = Operator(cluster)
    operator.names["third"] = arbiters[0]
    operator.other_units = {
        (node, "corosync-qdevice"): process for node, process in devices.items()
    }
    create_token, stop_qdevice, add, verify = operator.steps("Replace qdevice or two_node", 4)

    with Pacemaker(node1, fencing=True) as first, Pacemaker(node2, fencing=True) as second:
        if devices:
            wait_outage_risks(node1)  # Without assent's arbiters, qdevice is supported.
        else:
            [finding] = wait_outage_risks(node1, "quorum-unsupported").values()
            shown = finding["configuration"].partition("# Then run")[0]
            assert shown == documented_configuration(), shown
        move_master(cluster, 2)
        wait_for(
            lambda: first.resource_start_time() or second.resource_start_time(),
            90,
            "the resource to start",
            interval=0.1,
        )
        node1.run("crm_resource", "--move", "--resource", "alone", "--node", "node1", check=False)
        node1.run("crm_resource", "--wait", timeout=60)
        started = wait_for(first.resource_start_time, 30, "the resource to run on node 1")
        quorum_before = [quorum_changes(host) for host in cluster]

        operator.systemctl(arbiters[0], "start", "assent-arbiterd")
        create_token(arbiters[0])
        for node in devices:
            stop_qdevice(cluster[node])
        for host in cluster:
            rest = re.sub(r"^quorum \{\n.*?^\}\n", "", host.read_conf(), flags=re.M | re.S)
            host.write_conf(rest + documented_configuration())
        add(node1, words={"third": arbiters[0].address})
        for host in cluster:
            verify(host)
        node1.run("crm_resource", "--wait", timeout=60)
        assert [
            quorum_changes(host) for host in cluster
        ] == quorum_before, "a node lost quorum during the procedure"
        assert (first.resource_start_time(), second.resource_start_time()) == (
            started,
            None,
        ), "the resource was stopped or moved"
        assert not first.has_requested_fencing(node2) and not second.has_requested_fencing(
            node1
        ), "a node was fenced during the procedure"

        move_master(cluster, 2)
        wait_all_votes(cluster)
        wait_quorum_only_on(cluster, 2, lambda: cluster.switch.cut(1, peer=2))
        wait_for(lambda: node2.put("side", "2").rc == 0, 30, "the side with quorum to write")
        assert node1.put("side", "1", timeout=1).rc != 0, "the side without quorum can write"
        wait_for(lambda: second.has_requested_fencing(node1), 60, "node 2 to fence node 1")
        assert not first.has_requested_fencing(node2), "the side without quorum also fences"
        second.power_off(first)
        wait_for(second.resource_start_time, 60, "the resource to start on node 2")
        locked = node2.ctl("lock", "--no-wait", "job", "--", "true", as_json=False, timeout=20)
        assert locked.rc == 0, str(locked)
        assert quorum_changes(node2) == quorum_before[1], "node 2 lost quorum"


def test_qdevice_is_replaced_without_losing_quorum():
    with Cluster(2, token=DEFAULT_TOKEN_MS, quorum=QDEVICE) as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        cluster.start()
        with qdevices(cluster, arbiters[0]) as devices:
            migrate_and_split(cluster, arbiters, devices)


@pytest.mark.manual
def test_two_node_is_replaced_without_losing_quorum():
    with Cluster(2, token=DEFAULT_TOKEN_MS, quorum="two_node: 1") as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        cluster.start()
        migrate_and_split(cluster, arbiters, {})


@pytest.mark.manual
def test_qdevice_and_arbiter_choose_different_sides():
    """`check` reports the combination, and a split shows that the report is right."""
    with Cluster(
        2, assent=Arbiters.conf(1), token=DEFAULT_TOKEN_MS, quorum=QDEVICE
    ) as cluster, Arbiters(cluster, 1) as arbiters:
        arbiters.start(cluster.start())
        with qdevices(cluster, arbiters[0]):
            move_master(cluster, 2)
            arbiters.wait_agreed(60)
            for host in cluster:
                wait_outage_risks(host, "quorum-unsupported")
            wait_quorum_only_on(cluster, 1, lambda: cluster.switch.cut(1, peer=2))
            assert cluster[2].put("side", "2").rc == 0
            assert cluster[1].put("side", "1", timeout=1).rc != 0
