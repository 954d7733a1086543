"""Tests the path that writes take in each mode, its changes, and what fails without TCP."""

import os
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.capture import Capture
from assentcluster.diagnostics import find_outage_risks, wait_config_problem
from assentcluster.plain_cpg import PlainMember
from assentcluster.replication import (
    block_tcp,
    count_messages,
    unblock_tcp,
    wait_connections,
    wait_until_write_uses_cpg,
)
from assentcluster.tapswitch import TapSwitch
from assentcluster.writer import Load

VALUE_BYTES = 100_000
COROSYNC_PORT = 5405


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


def wait_path(host, path, reason=""):
    """Waits until both the status and cmap show this path. Makes no write."""

    def shows_path():
        shown = host.status()["replication"]
        keys = host.run("corosync-cmapctl", "-b", "runtime.assent.kv.replication.").stdout
        return (shown["path"], shown["reason"]) == (path, reason) and (
            f"path (str) = {path}\n" in keys and f"reason (str) = {reason}\n" in keys
        )

    wait_for(shows_path, 90, f"node {host.node} to use {path} {reason}", interval=0.2)


def check_undisturbed(cluster, load, epoch):
    load.check()
    assert set(load.counts()) == {"confirmed"}
    assert {host.status()["epoch"] for host in cluster} == {epoch}


@pytest.mark.quick
def test_writes_use_cpg_unless_they_exceed_the_budget():
    with Cluster(token=None, replication="auto") as cluster:
        master = cluster.start()
        wait_until_write_uses_cpg(cluster)
        wait_for(lambda: measure_write(cluster) >= VALUE_BYTES, 60, "a write that corosync carries")
        epoch = master.status()["epoch"]
        with Load(cluster, clients=6, rate=50, value_bytes=10_000) as load:
            wait_path(master, "tcp", "over_budget")
        wait_path(master, "cpg")
        wait_until_write_uses_cpg(cluster)
        for host in cluster:
            wait_path(host, "cpg")
        check_undisturbed(cluster, load, epoch)


@pytest.mark.ci
@pytest.mark.parametrize("fault", [{"delay": 30}, {"drop": 0.05}], ids=["distant", "lossy"])
def test_writes_avoid_ring_with_bad_minority_until_probes_succeed(fault):
    with Cluster(token=None, replication="auto", make_switch=TapSwitch) as cluster:
        master = cluster.start()
        wait_until_write_uses_cpg(cluster)
        epoch = master.status()["epoch"]
        with Load(cluster, clients=1, rate=50, nodes=[master.node]) as load:
            cluster.switch.rule("fault", sender=cluster.others(master.node)[0].node, **fault)
            wait_for(lambda: master.status()["replication"]["path"] == "tcp", 30, "the fallback")
            proposals, writes = count_messages(master, "proposals", "cpg"), len(load.confirmed())
            wait_for(lambda: len(load.confirmed()) > writes + 200, 60, "200 writes", interval=0.2)
            assert count_messages(master, "proposals", "cpg") == proposals
            wait_for(lambda: "ms to deliver" in master.show_group(as_json=False).out, 30, "a delay")
        cluster.switch.heal()
        wait_path(master, "cpg")
        check_undisturbed(cluster, load, epoch)


@pytest.mark.ci
def test_stall_leaves_room_in_corosync_for_other_programs():
    with Cluster(token=10_000, replication="auto") as cluster:
        master = cluster.start()
        other = PlainMember(cluster, master.node, "other")
        other.wait_view([master.node])
        wait_until_write_uses_cpg(cluster)
        epoch = master.status()["epoch"]
        stopped = cluster.others(master.node)[0]
        stopped.corosync.pause()
        with Load(cluster, clients=8, rate=20, value_bytes=30_000, nodes=[master.node]) as load:
            wait_path(master, "tcp", "silent")
            wait_for(lambda: len(load.confirmed()) > 300, 40, "9 MB of writes", interval=0.2)
            other.send(100)
        assert ["blocked"] not in other.events()
        stopped.corosync.resume()
        wait_for(lambda: other.received(other) == set(range(100)), 60, "all 100 messages")
        check_undisturbed(cluster, load, epoch)


@pytest.mark.ci
@pytest.mark.parametrize("tls", ["on", "off"])
def test_ring_carries_no_data_or_keys_after_a_reload_has_removed_its_cipher(tls):
    """The case without TLS shows that the capture can find such data."""
    with Cluster(assent=f"tls: {tls}", replication="auto") as cluster:
        master = cluster.start()
        wait_connections(cluster, up=True)
        for host in cluster:
            host.write_conf(host.read_conf().replace("aes256", "none").replace("sha256", "none"))
        master.run("corosync-cfgtool", "-R")
        for host in cluster:
            wait_for(lambda h=host: "no-crypto" in find_outage_risks(h), 30, "the finding")
        commands = ("put", "k"), ("key", "add")
        if tls == "off":
            for command in commands:
                wait_for(lambda c=command: is_seen_on_ring(cluster[1], c), 40, f"{command}")
            return
        for host in cluster:
            wait_config_problem(host, "corosync does not encrypt")
        assert master.status()["replication"]["reason"] == "unencrypted"
        # A node without connections could get the entries only from the ring.
        settings_master = master.ctl("status", group="_settings").json["master"]
        cut_off = cluster.others(master.node, settings_master)[0]
        cluster.switch.cut(cut_off.node, "side")
        wait_for(lambda: not any(c["up"] for c in cut_off.status()["connections"]), 30, "the cut")
        for command in commands:
            assert not is_seen_on_ring(master, command)


def is_seen_on_ring(host, command):
    """Runs assentctl with a random last argument. Returns whether corosync exposed it."""
    marker = f"marker{os.urandom(4).hex()}"
    with Capture(host, COROSYNC_PORT, marker) as capture:
        result = host.ctl(*command, marker, timeout=20)
        assert result.rc == 0, str(result)
        # A lagging node repeats its request for entries several times during these packets.
        wait_for(lambda: capture.found or capture.packets > 200, 30, "traffic on the ring")
    return capture.found > 0


def test_rolling_change_moves_writes_to_cpg():
    """Changes the mode one node at a time under load. corosync's own counters confirm the path."""
    with Cluster(token=None, replication="tcp") as cluster:
        master = cluster.start()
        wait_connections(cluster, up=True)
        wait_for(
            lambda: measure_write(cluster) < VALUE_BYTES / 2, 30, "a write that bypasses corosync"
        )
        assert "over TCP, as configured" in master.show_group(as_json=False).out
        master.change_settings("replication=cpg")
        with Load(cluster, clients=3, rate=20) as load:
            for host in cluster:
                assert wait_for(host.status, 30, "a status")["replication"]["mode"] == "tcp"
                host.daemon.stop()
                host.daemon.start()
                cluster.wait_master()
                load.wait_confirmed(time.monotonic())
        load.check()
        wait_until_write_uses_cpg(cluster)
        wait_for(lambda: measure_write(cluster) >= VALUE_BYTES, 30, "a write that corosync carries")
        for host in cluster:
            assert "(mode cpg)" in host.show_group(as_json=False).out


@pytest.mark.default_timeouts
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


@pytest.mark.parametrize("mode", ["auto", "tcp"])
@pytest.mark.parametrize("size, victim", [(3, "follower"), (3, "master"), (2, "follower")])
@pytest.mark.default_timeouts
def test_node_without_connections_lags_while_the_path_is_tcp(size, victim, mode):
    conf = Arbiters.conf(1) if size == 2 else ""
    with Cluster(size, conf, replication=mode) as cluster, Arbiters(cluster, 1) as arbiters:
        master = cluster.start()
        if size == 2:
            arbiters.start(master)
            arbiters.wait_agreed()
        wait_connections(cluster, up=True)
        lagging = master if victim == "master" else cluster.others(master.node)[0]
        others = cluster.others(lagging.node)
        for host in others:
            cluster.switch.cut(lagging.node, "side", peer=host.node)
        wait_for(lambda: not any(c["up"] for c in lagging.status()["connections"]), 30, "the cut")
        master = find_master(others)
        assert "no-connection" in find_outage_risks(master)
        with Load(cluster, clients=8, rate=20, value_bytes=30_000, nodes=[master.node]) as load:
            wait_path(master, "tcp", "over_budget" if mode == "auto" else "configured")
            sent, writes = count_knet_bytes(master, lagging), len(load.confirmed())
            wait_for(lambda: len(load.confirmed()) > writes + 300, 40, "9 MB of writes", 0.2)
            assert count_knet_bytes(master, lagging) - sent < 500_000
        cluster.switch.heal()
        cluster.wait_converged()
        load.check()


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


@pytest.mark.parametrize("mode", ["auto", "cpg"])
@pytest.mark.default_timeouts
def test_without_tcp_only_the_master_serves_clients(mode):
    with Cluster(token=None, replication=mode) as cluster:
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
        assert "no-connection" in master.ctl("check").out

        master.daemon.kill()
        successor = find_master(cluster.others(master.node))
        result = successor.put("after", "failover", timeout=20)
        assert result.rc == 0, str(result)
        master.daemon.start()
        cluster.wait_converged()
        assert master.get("after", level="local") == "failover"
        unblock_tcp(cluster)
        assert follower.get("k", timeout=20) == "v"
