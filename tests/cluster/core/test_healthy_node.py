"""Tests that the healthy node wins (rule R26), and that an arbiter repairs its records."""

import pathlib
import re
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import FIRST, Arbiters
from assentcluster.cluster import move_master


@contextmanager
def run_pair():
    """Yields two nodes and their arbiters. Node 1 is master."""
    with Cluster(2, assent=Arbiters.conf(1)) as cluster, Arbiters(cluster, 1) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed(60)
        move_master(cluster, 1)
        arbiters.wait_agreed(60)
        yield cluster, arbiters


def read_log(process):
    return "".join(process.log_tail(2000))


def wait_write(host, key="probe"):
    wait_for(lambda: host.ctl("put", key, "1").rc == 0, 30, f"node {host.node} to write", 0.2)


def wait_refusal(host, other):
    text = f"node{other.node} has the latest confirmed writes: start that node"
    wait_for(lambda: text in host.show_group(as_json=False).out, 60, f'"{text}"', 0.2)


@pytest.mark.parametrize("reason", ["move", "stop"])
def test_handover_skips_frozen_node(reason):
    with Cluster(3) as cluster:
        cluster.start()
        move_master(cluster, 1)
        cluster.wait_converged()
        master, frozen, healthy = cluster
        frozen.daemon.pause()
        if reason == "move":
            assert master.ctl("master", "move", frozen.node, timeout=15).rc != 0
        else:
            wait_for(lambda: master.status()["tolerated_failures"] == 0, 30, "a silent node", 0.2)
        assert master.ctl("node", "drain", timeout=2).rc != 0
        assert master.status()["master"] == master.node
        if reason == "move":
            assert healthy.ctl("master", "move", timeout=15).rc == 0
            assert healthy.status()["master"] == healthy.node
        else:
            master.daemon.stop()
        assert f"handed over to node{healthy.node}" in read_log(master.daemon)
        assert f"handed over to node{frozen.node}" not in read_log(master.daemon)
        frozen.daemon.resume()


@pytest.mark.parametrize("first_node, signal", [(2, "stop"), (1, "stop"), (1, "kill")])
@pytest.mark.default_timeouts
def test_node_that_stopped_first_waits_for_its_peer(first_node, signal):
    with run_pair() as (cluster, arbiters):
        first, last = cluster[first_node], cluster[3 - first_node]
        first.put("before", "1")
        getattr(first.daemon, signal)()
        arbiters.wait_agreed(30, nodes=[last.node])
        last.daemon.stop()
        first.daemon.start()
        wait_refusal(first, last)
        last.daemon.start()
        arbiters.wait_agreed(60)
        assert first.ctl("get", "before").rc == 0
        assert "quarantine" not in read_log(first.daemon) + read_log(last.daemon)


def wait_loss_shown(sick, healthy, observers):
    text = f"from node{sick.node} to the arbiters need a retransmission"

    def is_loss_shown():
        healthy.ctl("put", "load", "1", timeout=1)
        return all(text in host.ctl("status", as_json=False).out for host in observers)

    wait_for(is_loss_shown, 90, "the status to show the packet loss", 0.2)


@pytest.mark.parametrize("sick_node", [1, 2], ids=["master", "follower"])
@pytest.mark.default_timeouts
def test_both_nodes_show_packet_loss(sick_node):
    with run_pair() as (cluster, _):
        cluster.switch.lose_packets(sick_node, 30, peer=FIRST)
        wait_loss_shown(cluster[sick_node], cluster[3 - sick_node], observers=cluster)


@pytest.mark.parametrize("sick_node", [1, 2], ids=["master", "follower"])
@pytest.mark.default_timeouts
def test_node_without_packet_loss_wins(sick_node):
    with run_pair() as (cluster, _):
        sick, healthy = cluster[sick_node], cluster[3 - sick_node]
        known_bytes = len(read_log(sick.daemon))
        cluster.switch.lose_packets(sick.node, 30)
        # The healthy node may not show the loss, because corosync may fail to keep a ring.
        wait_loss_shown(sick, healthy, observers=[sick])
        wait_for(lambda: healthy.status()["master"] == healthy.node, 30, "the healthy master", 0.2)
        log = read_log(sick.daemon)[known_bytes:]
        assert not re.search(rf"recorded the in-sync set: node{sick.node}\b", log), log
        sick.daemon.kill()
        sick.corosync.kill()
        wait_write(healthy)


def test_arbiter_repairs_its_last_page():
    with run_pair() as (cluster, arbiters):
        current, outdated = cluster
        outdated.daemon.stop()
        arbiters.wait_agreed(30, nodes=[current.node])
        current.put("missed", "1")
        current.daemon.kill()
        arbiters[0].daemon.kill()
        path = pathlib.Path(arbiters[0].state_directory, "records")
        with path.open("r+b") as file:
            file.seek((len(file.read().rstrip(b"\0")) - 1) // 4096 * 4096)
            file.write(b"?" * 4096)
        arbiters[0].daemon.start()
        outdated.daemon.start()
        wait_refusal(outdated, current)
        assert "repaired 1 damaged or incomplete pages" in read_log(arbiters[0].daemon)
