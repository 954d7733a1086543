"""Tests `replication: cpg`: the path that writes take, the fallbacks, and what fails without TCP.
"""

import os
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.replication import (
    block_tcp,
    count_messages,
    unblock_tcp,
    wait_connections,
    wait_until_write_uses_cpg,
)
from assentcluster.writer import Load

VALUE_BYTES = 100_000


def put_bytes(host, size, key="large"):
    return host.ctl("put", key, "-", input="x" * size, timeout=20)


def count_knet_bytes(sender, receiver):
    """Returns the number of data bytes that corosync has sent from one host to another."""
    key = f"stats.knet.node{receiver.node}.link0.tx_data_bytes"
    return int(sender.run("corosync-cmapctl", "-m", "stats", "-g", key).stdout.split()[-1])


def measure_write(cluster):
    """Makes one large write. Returns the bytes that corosync sent to a follower meanwhile."""
    master = cluster.wait_master()
    follower = cluster.others(master.node)[0]
    before = count_knet_bytes(master, follower)
    result = put_bytes(master, VALUE_BYTES)
    assert result.rc == 0, str(result)
    cluster.wait_converged()
    return count_knet_bytes(master, follower) - before


@pytest.mark.time_limit(180)
def test_rolling_change_moves_writes_to_cpg():
    """Changes the mode one node at a time under load. corosync's own counters confirm the path."""
    with Cluster(token=None, replication="auto") as cluster:
        master = cluster.start()
        wait_connections(cluster, up=True)
        wait_for(
            lambda: measure_write(cluster) < VALUE_BYTES / 2, 30, "a write that bypasses corosync"
        )
        assert "replication:" not in master.ctl("status", as_json=False).out
        master.change_settings("replication=cpg")
        with Load(cluster, clients=3, rate=20) as load:
            for host in cluster:
                assert wait_for(host.status, 30, "a status")["replication"]["mode"] == "auto"
                host.daemon.stop()
                host.daemon.start()
                cluster.wait_master(deadline=30)
                load.wait_confirmed(time.monotonic())
        load.check()
        wait_until_write_uses_cpg(cluster)
        wait_for(lambda: measure_write(cluster) >= VALUE_BYTES, 30, "a write that corosync carries")
        for host in cluster:
            assert "replication: cpg; sent " in host.ctl("status", as_json=False).out


@pytest.mark.time_limit(180)
def test_falls_back_to_tcp_and_returns():
    with Cluster(token=None, replication="cpg") as cluster:
        cluster.start()
        wait_until_write_uses_cpg(cluster)

        def write_is_counted_as(reason, size):
            master = cluster.wait_master()
            before = count_messages(master, "fallbacks", reason)
            result = put_bytes(master, size)
            assert result.rc == 0, str(result)
            return count_messages(master, "fallbacks", reason) > before

        wait_for(lambda: write_is_counted_as("too_large", 200_000), 30, "a large write to use TCP")

        # While one corosync is stopped, the token does not circulate and CPG delivers nothing.
        master = cluster.wait_master()
        stopped = cluster.others(master.node)[0]
        before = count_messages(master, "fallbacks", "silent")
        stopped.corosync.pause()
        wait_for(
            lambda: put_bytes(master, 10).rc == 0
            and count_messages(master, "fallbacks", "silent") > before,
            30,
            "a write to use TCP while CPG is silent",
        )
        stopped.corosync.resume()
        wait_until_write_uses_cpg(cluster)
        cluster.check_same_contents()


def find_master(hosts):
    """Returns the master once all hosts follow it and it has confirmed a write.

    wait_master() cannot be used, because it requires that the followers can write too.
    """

    def confirmed_master():
        [node] = {host.status()["master"] for host in hosts}
        return next(
            (host for host in hosts if host.node == node and host.put("probe", "v").rc == 0), None
        )

    return wait_for(confirmed_master, 30, "a master", interval=0.1)


@pytest.mark.time_limit(180)
def test_without_tcp_only_the_master_serves_clients():
    with Cluster(token=None, replication="cpg") as cluster:
        cluster.start()
        block_tcp(cluster)
        master = find_master(cluster)
        follower = cluster.others(master.node)[0]
        for result in (master.put("k", "v", timeout=20), put_bytes(master, 1_000_000)):
            assert result.rc == 0, str(result)
        assert master.get("k", timeout=20) == "v"
        cluster.wait_converged()
        assert follower.get("k", level="local") == "v"
        for result in (
            master.ctl("put", "large", "-", input="x" * 1_045_000, timeout=1),
            follower.put("k", "forwarded", timeout=1),
            follower.ctl("get", "k", timeout=1),
        ):
            assert result.rc != 0, str(result)
        assert "no-link" in master.ctl("check", limit=30).out

        master.daemon.kill()
        successor = find_master(cluster.others(master.node))
        result = successor.put("after", "failover", timeout=20)
        assert result.rc == 0, str(result)
        master.daemon.start()
        cluster.wait_converged()
        assert master.get("after", level="local") == "failover"
        unblock_tcp(cluster)
        assert follower.get("k", timeout=20) == "v"


def test_refuses_to_send_writes_unencrypted():
    """
    A key file protects only TCP, so it is no substitute for corosync's encryption in this mode.
    """
    with Cluster(
        1, transport="udpu", assent="tls: /etc/corosync/links.keys", replication="cpg"
    ) as cluster:
        host = cluster[1]
        host.write_secret("links.keys", f"one:{os.urandom(32).hex()}\n".encode())
        tested = host.run(host.build.program("assentd"), "-t", check=False)
        assert tested.returncode == 78 and "would send writes unencrypted" in tested.stderr, tested
        cluster.start_corosync()
        host.daemon.start()
        assert host.daemon.wait_exit(30) == 78
        assert "would send writes unencrypted" in "".join(host.daemon.log_tail())
        cluster.write_assent_conf(cluster.assent.replace("cpg", "auto"))
        host.corosync.kill()
        cluster.start()
