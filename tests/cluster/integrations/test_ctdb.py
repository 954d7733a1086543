"""Tests integrations/ctdb/ctdb-lock against CTDB's helper protocol and under a real CTDB.
$ASSENT_ROUNDS (default 1) repeats the leader changes. The tests that take minutes are in
test_ctdb_faults.py.
"""

import os
import signal
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.ctdb import HELPER, Ctdb, read_helper_status
from assentcluster.process import start_piped

pytestmark = pytest.mark.default_timeouts

ROUNDS = int(os.environ.get("ASSENT_ROUNDS", "1"))
# Keeps the leader changes short. By default, CTDB takes 25 s to declare a node dead.
SHORT_TIMERS = {
    "lock_options": "--ttl 4",
    "cluster_options": "leader timeout = 3",
    "tunables": "KeepaliveInterval=1\nKeepaliveLimit=3\nRerecoveryTimeout=1\n",
}


def test_helper_follows_ctdb_protocol():
    with Cluster(1) as cluster:
        host = cluster.start()

        def wait_free():
            wait_for(
                lambda: host.ctl("lock", "--list").json["locks"] == [], 30, "the claim to be free"
            )

        for number in (signal.SIGTERM, signal.SIGKILL):
            holder = start_piped(host, HELPER, "--ttl", "600")
            assert read_helper_status(holder) == "0"
            assert read_helper_status(start_piped(host, HELPER)) == "1"
            holder.send_signal(number)
            assert read_helper_status(holder) == ""
            wait_free()

        parent = start_piped(host, "sh", "-c", '"$0" --ttl 600 & wait', HELPER)
        assert read_helper_status(parent) == "0"
        parent.kill()
        assert read_helper_status(parent) == ""
        wait_free()

        assert read_helper_status(start_piped(host, HELPER, "--ttl")) == "3"
        assert read_helper_status(start_piped(host, HELPER, "--group", "missing")) == "3"
        holder = start_piped(host, HELPER, "--ttl", "4", "other")
        assert read_helper_status(holder) == "0"
        host.daemon.kill()
        assert read_helper_status(holder) == ""
        assert read_helper_status(start_piped(host, HELPER)) == "2"
        wait_for(
            lambda: host.namespaces.processes() == [host.corosync.pid], 30, "all helpers to exit"
        )


def test_helper_status_while_assent_is_unavailable():
    """While assent is unavailable, CTDB's lock test passes (2) except on the holder's node (3)."""
    with Cluster(2, quorum="two_node: 0") as cluster:
        cluster.start()
        leader, follower = cluster
        holder = start_piped(leader, HELPER, "--ttl", "600")
        assert read_helper_status(holder) == "0"

        def statuses(*hosts):
            return [
                read_helper_status(helper)
                for helper in [start_piped(host, HELPER) for host in hosts]
            ]

        assert statuses(leader, follower) == ["1", "1"]
        follower.daemon.pause()
        assert statuses(leader, follower) == ["3", "2"], "no majority; frozen assentd"
        follower.daemon.kill()
        leader.daemon.kill()
        assert statuses(leader, follower) == ["3", "2"], "stopped assentd"

        holder.terminate()
        wait_for(
            lambda: all(host.namespaces.processes() == [host.corosync.pid] for host in cluster),
            60,
            "all helpers to exit",
        )
        assert statuses(leader) == ["2"], "the node no longer holds the lock"


@pytest.mark.time_limit(300)
def test_ctdb_recovers_while_daemon_is_stopped():
    """CTDB, with its default timers, recovers while the assentd of one node is stopped."""
    with Cluster(3) as cluster:
        cluster.start()
        nodes = list(cluster.hosts)
        with Ctdb(cluster) as ctdb:
            old = ctdb.wait_leader(nodes)
            follower = cluster.others(old)[0]
            follower.daemon.stop()
            cluster.wait_master()
            ctdb.recover(old)
            assert ctdb.wait_leader(nodes, claims_from=old) == old
            follower.daemon.start()
            cluster.wait_master()

            stopped = time.monotonic()
            cluster[old].daemon.stop()
            others = [node for node in nodes if node != old]
            seconds = ctdb.wait_logged(others, ctdb.RECOVERED, stopped)
            assert ctdb.wait_leader(nodes, claims_from=follower.node) != old
            assert not ctdb.logged(nodes, ctdb.BANNED)
            print(f"# recovered {seconds:.0f} s after the leader's assentd was stopped")


def kill_leader(cluster, ctdb, old, others):
    """Kills only ctdbd, so that its helper has to detect the exit. Yields the new leader."""
    ctdb.by_node[old].kill()
    yield ctdb.wait_leader(others)
    ctdb.kill(old)
    ctdb.by_node[old].start()


def cut_off_leader(cluster, ctdb, old, others):
    """Disconnects the leader, and yields the new leader.
    The old leader must lose the lock before another node takes it, and must not take it again while
    it is disconnected.
    """
    lost, taken, taken_by_others = (
        ctdb.logged([old], ctdb.LOST),
        ctdb.logged([old], ctdb.TAKEN),
        ctdb.logged(others, ctdb.TAKEN),
    )
    cluster.switch.cut(old)
    wait_for(
        lambda: ctdb.logged(others, ctdb.TAKEN) > taken_by_others,
        90,
        "another node to take the lock",
    )
    assert ctdb.logged([old], ctdb.LOST) > lost, "two nodes have the lock"
    yield ctdb.wait_leader(others)
    assert ctdb.logged([old], ctdb.TAKEN) == taken, "the node that is cut off has taken the lock"
    cluster.switch.heal()
    cluster.wait_corosync(deadline=60)
    # The old leader may have banned itself for 300 s. test_ctdb_faults.py tests that ban.
    ctdb.run_tool(old, "unban")


def run_leader_changes(cluster, faults, wait_settled=lambda: None):
    nodes = list(cluster.hosts)
    with Ctdb(cluster, **SHORT_TIMERS) as ctdb:
        for fault in faults * ROUNDS:
            old = ctdb.wait_leader(nodes)
            wait_settled()
            began = time.monotonic()
            for new in fault(cluster, ctdb, old, [node for node in nodes if node != old]):
                print(
                    f"# {fault.__name__}: node {new} replaced node {old} and recovered after "
                    f"{time.monotonic() - began:.1f} s"
                )


@pytest.mark.time_limit(300 * ROUNDS)
def test_leader_changes_with_two_nodes_and_arbiter():
    with Cluster(2, assent=Arbiters.conf(1), quorum="two_node: 0") as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        arbiters.start(cluster.start())
        run_leader_changes(cluster, (kill_leader, cut_off_leader), lambda: arbiters.wait_agreed(60))


@pytest.mark.manual
@pytest.mark.time_limit(300 * ROUNDS)
def test_leader_changes_with_three_nodes():
    """Repeats the leader changes without an arbiter. ./check does not run this test."""
    with Cluster(3) as cluster:
        cluster.start()
        run_leader_changes(cluster, (cut_off_leader, kill_leader))
