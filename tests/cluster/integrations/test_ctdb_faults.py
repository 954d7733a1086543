"""Measures the behaviour that doc/how-to/ctdb.md describes, with a real CTDB on three nodes.

CTDB has its default timers unless a test sets one. Each test takes minutes, so all are manual.
Every test also fails if two nodes hold the cluster lock at the same time (see the class Ctdb).
"""

import contextlib
import pathlib
import re
import shutil
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import TOP
from assentcluster.ctdb import Ctdb
from assentcluster.process import start_piped
from assentcluster.runbook import sections

pytestmark = [pytest.mark.default_timeouts, pytest.mark.manual]

DOCUMENT = f"{TOP}/doc/how-to/ctdb.md"
NODES = [1, 2, 3]
ADDRESSES = ("10.77.0.101", "10.77.0.102", "10.77.0.103")
ELECTION_FAILED = "Unable to take cluster lock"


def recommended_tunables():
    return re.search(r"^```\n(Recovery.*?)^```", pathlib.Path(DOCUMENT).read_text(), re.M | re.S)[1]


def others(node):
    return [other for other in NODES if other != node]


@contextlib.contextmanager
def running_ctdb(**settings):
    """Yields the cluster, its CTDB and the leader, once all nodes are healthy."""
    if "addresses" in settings and not shutil.which("ethtool"):
        pytest.skip("CTDB needs the package ethtool to manage public addresses")
    with Cluster(3, token=3000) as cluster:
        cluster.start()
        with Ctdb(cluster, **settings) as ctdb:
            yield cluster, ctdb, ctdb.wait_leader(NODES)


def wait_failed_elections(ctdb, nodes, since):
    """Waits until each of `nodes` has lost three elections. All must have stayed in recovery."""
    wait_for(
        lambda: all(len(ctdb.log_times([node], ELECTION_FAILED, since)) > 2 for node in nodes),
        120,
        f"nodes {nodes} to fail in three elections",
        interval=0.5,
    )
    assert not ctdb.log_times(nodes, ctdb.TAKEN, since)
    assert all(ctdb.log_times([node], ctdb.RECOVERING, since) for node in nodes)
    assert not ctdb.log_times(nodes, "Recovery mode set to NORMAL", since)


def heal(cluster, ctdb):
    """Repairs the network. Returns the number of seconds until all nodes are healthy."""
    cluster.switch.heal()
    healed = time.monotonic()
    ctdb.wait_leader(NODES, 120)
    return time.monotonic() - healed


# Faults of assent ---------------------------------------------------------------------------------
@pytest.mark.time_limit(400)
def test_ctdb_recovers_while_daemon_is_frozen():
    with running_ctdb() as (cluster, ctdb, leader):
        follower = others(leader)[0]
        cluster[follower].daemon.pause()
        cluster.wait_master(others(follower))
        print(f"# follower frozen: a recovery takes {ctdb.recover(leader):.0f} s")
        leader = ctdb.wait_leader(NODES, claims_from=leader)
        cluster[follower].daemon.resume()
        cluster.wait_master()

        frozen = time.monotonic()
        cluster[leader].daemon.pause()
        seconds = ctdb.wait_logged(others(leader), ctdb.RECOVERED, frozen)
        print(f"# leader frozen: recovered after {seconds:.0f} s")
        successor = ctdb.wait_leader(NODES, claims_from=others(leader)[0])
        cluster[leader].daemon.resume()
        cluster.wait_master()
        assert ctdb.wait_leader(NODES) == successor != leader
        assert not ctdb.logged(NODES, ctdb.BANNED)


@pytest.mark.time_limit(400)
def test_ctdb_stays_in_recovery_without_majority():
    with running_ctdb() as (cluster, ctdb, leader):
        stopped = time.monotonic()
        for host in cluster.others(leader):
            host.daemon.stop()
        print(f"# lock lost after {ctdb.wait_logged([leader], ctdb.LOST, stopped):.0f} s")
        wait_failed_elections(ctdb, NODES, stopped)

        started = time.monotonic()
        cluster[others(leader)[0]].daemon.start()
        seconds = ctdb.wait_logged(NODES, ctdb.RECOVERED, started)
        print(f"# recovered {seconds:.0f} s after the majority returned")
        ctdb.wait_leader(NODES, claims_from=leader)
        assert not ctdb.logged(NODES, ctdb.BANNED)


# Partitions ---------------------------------------------------------------------------------------
@pytest.mark.time_limit(400)
def test_leader_changes_when_only_assent_is_partitioned():
    with running_ctdb() as (cluster, ctdb, leader):
        cut = time.monotonic()
        cluster.switch.cut(leader, "corosync")
        cluster.switch.cut(leader, "side")
        print(f"# recovered after {ctdb.wait_logged(others(leader), ctdb.RECOVERED, cut):.0f} s")
        assert ctdb.wait_leader(NODES, claims_from=others(leader)[0]) != leader
        assert not ctdb.logged(NODES, ctdb.BANNED)


@pytest.mark.time_limit(400)
def test_leader_stays_when_only_ctdb_is_partitioned():
    """The leader keeps the lock. The other side stays in recovery, with or without assentd."""
    with running_ctdb() as (cluster, ctdb, leader):
        cluster[others(leader)[0]].daemon.stop()
        cluster.wait_master()
        cut = time.monotonic()
        cluster.switch.cut(leader, "ctdb")
        print(f"# recovered alone after {ctdb.wait_logged([leader], ctdb.RECOVERED, cut):.0f} s")
        wait_failed_elections(ctdb, others(leader), cut)
        cluster.switch.heal()
        assert ctdb.wait_leader(NODES, claims_from=leader) == leader


@pytest.mark.time_limit(400)
def test_cut_off_node_without_daemon_does_not_become_leader():
    """The helper reports a timeout on the cut-off node, which must not make that node a leader."""
    with running_ctdb(tunables=recommended_tunables()) as (cluster, ctdb, leader):
        cut = time.monotonic()
        cluster.switch.cut(leader)
        cluster[leader].daemon.kill()
        ctdb.wait_logged(others(leader), ctdb.RECOVERED, cut)
        wait_failed_elections(ctdb, [leader], cut)
        cluster.switch.heal()
        assert ctdb.wait_leader(NODES, claims_from=others(leader)[0]) != leader


@pytest.mark.time_limit(400)
def test_cut_off_leader_does_not_recover_alone():
    """With this ttl, CTDB declares the other nodes dead while the leader still holds the lock."""
    with running_ctdb(lock_options="--ttl 120") as (cluster, ctdb, leader):
        cut = time.monotonic()
        cluster.switch.cut(leader)
        ctdb.wait_logged([leader], ctdb.LOST, cut)
        assert not ctdb.log_times([leader], ctdb.RECOVERED, cut), "the leader recovered alone"
        assert ctdb.log_times([leader], ctdb.RECOVERY_FAILED, cut)
        ctdb.wait_logged(others(leader), ctdb.RECOVERED, cut, 120)
        assert not ctdb.log_times([leader], ctdb.RECOVERED, cut), "the leader recovered alone"
        assert not ctdb.log_times([leader], ctdb.TAKEN, cut)


# Bans and public addresses ------------------------------------------------------------------------
def addresses_of(host):
    local = pathlib.Path(f"/proc/{host.namespaces.pid}/net/fib_trie").read_text().split()
    return {address for address in ADDRESSES if address in local}


def cut_and_watch_addresses(cluster, ctdb, node):
    """Cuts off `node` and waits until its public address has moved and the node has released it.

    Returns the number of seconds for which two hosts had the address, and whether another node
    released its own address in the meantime.
    """
    wait_for(
        lambda: all(len(addresses_of(host)) == 1 for host in cluster),
        90,
        "each node to have one public address",
        interval=0.5,
    )
    ctdb.wait_logged(NODES, "Reenabling recoveries", ctdb.log_times(NODES, ctdb.RECOVERED)[-1])
    own = {host.node: addresses_of(host) for host in cluster}
    seconds = {}
    cut = time.monotonic()
    cluster.switch.cut(node)

    def has_moved():
        for host in cluster:
            current = addresses_of(host)
            if not own[host.node] <= current:
                event = "released" if host.node == node else "another node released its own"
                seconds.setdefault(event, time.monotonic() - cut)
            if host.node != node and own[node] <= current:
                seconds.setdefault("taken over", time.monotonic() - cut)
        return "released" in seconds and "taken over" in seconds

    wait_for(has_moved, 180, "the address to move", interval=0.2)
    for event, value in seconds.items():
        print(f"# address: {event} after {value:.0f} s")
    ctdb.wait_leader(others(node))
    assert not ctdb.log_times([node], ctdb.TAKEN, cut), "the cut-off node took the lock"
    return seconds["released"] - seconds["taken over"], "another node released its own" in seconds


@pytest.mark.time_limit(700)
def test_cut_off_leader_is_banned_for_300_seconds_by_default():
    with running_ctdb(addresses=ADDRESSES) as (cluster, ctdb, leader):
        began = time.monotonic()
        cut_and_watch_addresses(cluster, ctdb, leader)
        banned = began + ctdb.wait_logged([leader], "Banning this node for 300 seconds", began)
        cluster.switch.heal()
        assert ctdb.wait_logged([leader], "Banning timed out", banned, 330) > 290
        ctdb.wait_leader(NODES)
        print(f"# healthy {time.monotonic() - banned:.0f} s after the ban began")


@pytest.mark.time_limit(400)
def test_cut_off_leader_rejoins_quickly_with_recommended_tunables():
    tunables = recommended_tunables()
    with running_ctdb(addresses=ADDRESSES, tunables=tunables) as (cluster, ctdb, leader):
        overlap_s, _ = cut_and_watch_addresses(cluster, ctdb, leader)
        assert overlap_s < 0
        assert ctdb.logged([leader], ctdb.BANNED)
        seconds = heal(cluster, ctdb)
        print(f"# healthy {seconds:.0f} s after the repair")
        assert seconds < 60
        wait_for(
            lambda: all(len(addresses_of(host)) == 1 for host in cluster),
            60,
            "each node to have one public address again",
            interval=0.5,
        )


@pytest.mark.time_limit(400)
def test_cut_off_follower_keeps_its_address_by_default():
    with running_ctdb(addresses=ADDRESSES) as (cluster, ctdb, leader):
        overlap_s, _ = cut_and_watch_addresses(cluster, ctdb, others(leader)[0])
        assert overlap_s > 80


@pytest.mark.time_limit(400)
def test_cut_off_follower_releases_address_with_recommended_tunables():
    tunables = recommended_tunables()
    with running_ctdb(addresses=ADDRESSES, tunables=tunables) as (cluster, ctdb, leader):
        overlap_s, are_others_affected = cut_and_watch_addresses(cluster, ctdb, others(leader)[0])
        assert overlap_s < 0 and not are_others_affected
        print(f"# healthy {heal(cluster, ctdb):.0f} s after the repair")


@pytest.mark.time_limit(400)
def test_stopped_daemon_drops_no_address_with_recommended_tunables():
    """The election after the leader's assentd has stopped ends before addresses are dropped."""
    with running_ctdb(tunables=recommended_tunables()) as (cluster, ctdb, leader):
        # The claim takes longest to expire if assent has to elect a new master as well.
        wait_for(
            lambda: cluster[leader].ctl("master", "move", leader).rc == 0,
            30,
            f"node {leader} to be assent's master",
            interval=0.2,
        )
        stopped = time.monotonic()
        cluster[leader].daemon.kill()
        ended = ctdb.wait_logged(others(leader), ctdb.RECOVERED, stopped)
        began = ctdb.wait_logged(NODES, ctdb.RECOVERING, stopped)
        print(f"# in recovery for {ended - began:.0f} s")
        assert not ctdb.logged(NODES, "Dropping all IPS")


@pytest.mark.time_limit(600)
def test_addresses_dropped_after_45_seconds():
    """The alternative setting limits the overlap and leaves the other nodes' addresses alone."""
    tunables = "RecoveryBanPeriod=30\nRecoveryDropAllIPs=45\n"
    with running_ctdb(addresses=ADDRESSES, tunables=tunables) as (cluster, ctdb, leader):
        for node in (others(leader)[0], leader):
            overlap_s, are_others_affected = cut_and_watch_addresses(cluster, ctdb, node)
            assert overlap_s < 30 and not are_others_affected
            heal(cluster, ctdb)


# Persistent databases -----------------------------------------------------------------------------
# When two copies have the same sequence number, a recovery selects the one on the first node.
FIRST = 1


def store(host, database, key, value):
    host.run("ctdb", "pstore", database, key, value, timeout=60)


def start_store(host, database, key):
    return start_piped(host, "ctdb", "-t", "300", "-T", "300", "pstore", database, key, "pending")


def values(ctdb, database, key="key"):
    return {ctdb.run_tool(node, "pfetch", database, key).strip() for node in NODES}


def cut_with_pending_writes(cluster, ctdb, databases):
    """Cuts off the first node and starts a write to each database there. Returns the clients."""
    host = cluster[FIRST]
    for database in databases:
        host.run("ctdb", "attach", database, "persistent", timeout=60)
    for database in databases:
        store(host, database, "key", "old")
    cut = time.monotonic()
    cluster.switch.cut(FIRST)
    clients = [start_store(host, database, "key") for database in databases]
    seconds = ctdb.wait_logged([FIRST], ctdb.RECOVERING, cut)
    print(f"# the cut-off node accepted writes for {seconds:.1f} s")
    ctdb.wait_logged(others(FIRST), ctdb.RECOVERED, cut)
    ctdb.wait_leader(others(FIRST))
    assert all(client.poll() is None for client in clients), "the cut-off node completed a write"
    return clients


@pytest.mark.time_limit(400)
def test_pending_write_replaces_one_confirmed_write():
    with running_ctdb(tunables=recommended_tunables()) as (cluster, ctdb, _):
        cluster[FIRST].run("ctdb", "attach", "late.tdb", "persistent", timeout=60)
        clients = cut_with_pending_writes(cluster, ctdb, ["once.tdb", "twice.tdb"])
        clients.append(start_store(cluster[FIRST], "late.tdb", "other"))
        store(cluster[2], "late.tdb", "key", "confirmed")
        store(cluster[2], "once.tdb", "key", "confirmed")
        store(cluster[2], "twice.tdb", "key", "confirmed")
        store(cluster[2], "twice.tdb", "other", "confirmed")
        heal(cluster, ctdb)
        assert [client.wait(60) == 0 for client in clients] == [True, False, True]
        assert values(ctdb, "once.tdb") == {"pending"}
        assert values(ctdb, "twice.tdb") == values(ctdb, "twice.tdb", "other") == {"confirmed"}
        assert values(ctdb, "late.tdb") == {"confirmed"}


def fence_and_rejoin(cluster, ctdb, commands):
    """Kills the first node while it has a pending write, runs `commands` there and starts it again.

    Returns the values that the nodes then have for a key that the other side wrote in between.
    """
    host = cluster[FIRST]
    cut_with_pending_writes(cluster, ctdb, ["test.tdb"])
    ctdb.kill(FIRST)
    host.daemon.kill()
    host.corosync.kill()
    store(cluster[2], "test.tdb", "key", "confirmed")
    cluster.switch.heal()
    host.corosync.start()
    cluster.wait_corosync()
    host.daemon.start()
    host.run("sh", "-ec", commands)
    ctdb.by_node[FIRST].start()
    ctdb.wait_leader(NODES)
    return values(ctdb, "test.tdb")


@pytest.mark.time_limit(400)
def test_pending_write_survives_fencing():
    with running_ctdb() as (cluster, ctdb, _):
        assert fence_and_rejoin(cluster, ctdb, "true") == {"pending"}


@pytest.mark.time_limit(400)
def test_rejoin_procedure_keeps_confirmed_write():
    [commands] = sections(DOCUMENT)["What no cluster lock protects"]
    with running_ctdb() as (cluster, ctdb, _):
        assert fence_and_rejoin(cluster, ctdb, commands) == {"confirmed"}
