"""Kills processes and disconnects hosts while clients write. No confirmed write may be lost, and
the service must recover.
"""

import os
import shutil
import signal
import time
from collections import Counter

import pytest

from assentcluster import Cluster, Load, wait_for, wait_stable
from assentcluster.process import Process
from assentcluster.shim import Shim

pytestmark = pytest.mark.default_timeouts


def follower_of(cluster, master):
    return cluster.others(master.node)[0]


def follower_then_master(cluster):
    """Yields a follower and then the master, and determines the current master before each."""
    yield follower_of(cluster, cluster.wait_master())
    yield cluster.wait_master()


def test_writes_continue_when_follower_is_killed():
    with Cluster() as cluster:
        follower = follower_of(cluster, cluster.start())
        with Load(cluster) as load:
            killed_at = follower.daemon.kill()
            others = [host.node for host in cluster.others(follower.node)]
            load.wait_confirmed(killed_at, others)
            follower.daemon.start()
            cluster.wait_master()
            load.wait_confirmed(time.monotonic())
        print(f"# {load.check()} confirmed writes are on all nodes")


@pytest.mark.quick
def test_writes_continue_when_master_is_killed():
    with Cluster() as cluster:
        master = cluster.start()
        with Load(cluster) as load:
            killed_at = master.daemon.kill()
            others = [host.node for host in cluster.others(master.node)]
            failover_s = load.wait_confirmed(killed_at, others) - killed_at
            assert cluster.wait_master(others).node != master.node
            master.daemon.start()
            cluster.wait_master()
            load.wait_confirmed(time.monotonic())
        print(
            f"# first confirmed write through another node after {failover_s * 1000:.0f} ms; "
            f"{load.check()} confirmed writes are on all nodes"
        )


@pytest.mark.ci
def test_no_write_is_lost_when_all_daemons_are_killed():
    with Cluster() as cluster:
        cluster.start()
        with Load(cluster) as load:
            for _ in range(2):
                for host in cluster:
                    host.daemon.kill()
                for host in cluster:
                    host.daemon.start()
                cluster.wait_master()
                load.wait_confirmed(time.monotonic())
        print(f"# {load.check()} confirmed writes are on all nodes")


@pytest.mark.quick
def test_no_write_is_lost_when_all_hosts_are_killed():
    """Kills corosync and assentd on all three hosts, as in a power failure."""
    with Cluster() as cluster:
        cluster.start()
        with Load(cluster) as load:
            for host in cluster:
                host.corosync.kill()
                host.daemon.kill()
                host.erase_watermarks()
            cluster.start_corosync()
            for host in cluster:
                host.daemon.start()
            cluster.wait_master()
            load.wait_confirmed(time.monotonic())
        print(f"# {load.check()} confirmed writes are on all nodes")


def test_daemon_survives_kill_of_corosync():
    """Kills corosync on a follower and then on the master. assentd keeps running and rejoins
    automatically.
    """
    with Cluster() as cluster:
        cluster.start()
        daemons = {host.node: host.daemon.pid for host in cluster}
        with Load(cluster) as load:
            for victim in follower_then_master(cluster):
                killed_at = victim.corosync.kill()
                others = [host.node for host in cluster.others(victim.node)]
                load.wait_confirmed(killed_at, others)
                assert victim.daemon.alive
                victim.corosync.start()
                wait_stable(*cluster)
                load.wait_confirmed(time.monotonic())
        assert daemons == {host.node: host.daemon.pid for host in cluster} and all(
            h.daemon.alive for h in cluster
        )
        print(f"# {load.check()} confirmed writes are on all nodes")


@pytest.mark.ci
def test_cut_off_node_confirms_nothing_and_rejoins():
    """Disconnects and reconnects a follower, and then the master."""
    with Cluster() as cluster:
        cluster.start()
        with Load(cluster) as load:
            for victim in follower_then_master(cluster):
                cluster.switch.cut(victim.node)
                cut = time.monotonic()
                others = [host.node for host in cluster.others(victim.node)]
                load.wait_confirmed(cut, others)
                wait_for(
                    lambda victim=victim: victim.status()["can_write"] is False,
                    30,
                    f"the cut-off node {victim.node} to report that it cannot write",
                )
                result = victim.put(f"alone{victim.node}", "v", timeout=1)
                assert result.rc in (106, 112, 114, 124), str(result)
                cluster.switch.heal()
                wait_stable(*cluster)
                load.wait_confirmed(time.monotonic())
        print(f"# {load.check()} confirmed writes are on all nodes")


def test_writes_continue_when_one_channel_is_cut():
    """Cuts one channel of the master at a time: the peer connections in both directions, the peer
    connections in one direction, and corosync.
    """
    with Cluster() as cluster:
        cluster.start()
        with Load(cluster) as load:
            for channel, direction in (("side", "both"), ("side", "out"), ("corosync", "both")):
                victim = cluster.wait_master()
                cluster.switch.cut(victim.node, channel, direction)
                others = [host.node for host in cluster.others(victim.node)]
                load.wait_confirmed(time.monotonic(), others)
                cluster.switch.heal()
                wait_stable(*cluster)
                load.wait_confirmed(time.monotonic())
        print(f"# {load.check()} confirmed writes are on all nodes")


def start_concurrent_ctl(host, count, command):
    """Starts `count` assentctl processes at once. `$n` in `command` is the number of each.
    The log of the returned process has one line with the exit code of each assentctl.
    """
    script = (
        f"for n in $(seq {count}); do ({host.build.program('assentctl')} -t 30 {command} "
        ">&2; echo rc $?) & done; wait"
    )
    log = os.path.join(host.directory, f"log/{command.split()[0]}.log")
    process = Process(command, host.namespaces, ["bash", "-c", script], log)
    process.start()
    return process


def test_late_replies_for_previous_incarnation_are_ignored():
    """A follower is restarted while the master is processing the requests that it forwarded. The
    late replies must not be matched to new requests.
    Regression test: most of the cas commands, which must all fail, were reported as successful.
    """
    count = 100
    with Cluster(assent="master_timeout_ms: 20000") as cluster:
        shims = {host.node: Shim(host) for host in cluster}
        master = cluster.start()
        killed, stopped = cluster.others(master.node)
        assert master.put("lock", "taken").rc == 0
        cluster.wait_converged()
        last = master.indexes()["last"]
        stopped.daemon.kill()
        # The master needs this node for a majority, so the delay prevents all confirmations.
        shims[killed.node].sync_delay(60)
        puts = start_concurrent_ctl(killed, count, "put key$n v")
        # The remaining puts wait on the master until one of these four proposals is stored.
        wait_for(
            lambda: master.indexes()["last"] >= last + 4, 20, "the master to have proposed puts"
        )
        # Kill the clients, because they would otherwise retry as soon as the daemon is back.
        os.killpg(puts.pid, signal.SIGKILL)
        killed.daemon.kill()
        shims[killed.node].sync_delay(0.5)
        killed.daemon.start()
        wait_for(
            lambda: (killed.status() or {}).get("master") == master.node,
            20,
            "the killed node to rejoin",
        )
        cas = start_concurrent_ctl(killed, count, "cas lock free mine")
        assert cas.wait_exit(40) == 0
        codes = Counter(
            line.split()[1] for line in cas.log_tail(10 * count) if line.startswith("rc ")
        )
        assert codes == {
            "108": count
        }, f"every cas must fail with exit code 108, but the codes are {codes}"
        assert killed.get("lock") == "taken"
        print(
            f"# {master.indexes()['confirmed'] - last} entries of the previous incarnation were "
            "confirmed meanwhile"
        )


def has_detected_rollback(host):
    """Returns whether the host has caught up or reports that its state was rolled back."""
    result = host.ctl("get", "--level", "local", "k")
    if result.rc == 0 and result.json["value"] == "new":
        return True
    status = host.show_group().out
    return "rolled back" in status


@pytest.mark.ci
def test_rolled_back_node_does_not_help_elect_stale_master():
    """One node's state directory is restored from an older copy. That must not lead to a master
    that lacks the writes that were confirmed after the copy was made.
    """
    with Cluster() as cluster:
        cluster.start()
        node1, node2, node3 = cluster
        assert node1.put("k", "old").rc == 0
        node3.daemon.stop()
        copy = f"{node3.directory}/copy"
        shutil.copytree(node3.state_directory, copy)
        node3.daemon.start()
        cluster.wait_master()
        node2.daemon.stop()
        cluster.wait_master([1, 3])
        assert node1.put("k", "new").rc == 0
        node3.daemon.kill()
        shutil.rmtree(node3.state_directory)
        shutil.copytree(copy, node3.state_directory)
        node3.daemon.start()
        wait_for(
            lambda: has_detected_rollback(node3),
            30,
            "node 3 to detect that its state was rolled back",
        )
        node1.daemon.kill()
        node2.daemon.start()
        result = node3.ctl("get", "k", timeout=4)
        assert result.rc != 0 or result.json["value"] == "new", str(result)
        node1.daemon.start()
        cluster.wait_master()
        assert {host.get("k") for host in cluster} == {"new"}
        cluster.wait_converged()
        print(f"# without node 1: exit {result.rc} after {result.seconds:.1f} s")
