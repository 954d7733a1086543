"""Tests that a group keeps writing while its path is TCP."""

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.replication import wait_connections
from assentcluster.writer import Load


def reset_connections(victim):
    """Rejects the host's TCP packets in both directions, so that both ends notice it at once."""
    rule = "ip protocol tcp tcp flags & rst == 0 reject with tcp reset"
    chains = "".join(
        f"chain {hook} {{ type filter hook {hook} priority 0; {rule}; }}; "
        for hook in ("input", "output")
    )
    victim.run("nft", f"table ip no_tcp {{ {chains}}}")


def wait_write(hosts):
    def write():
        if any(host.put("after", "v", timeout=2).rc == 0 for host in hosts):
            return True
        statuses = [host.status() for host in hosts]
        raise ValueError([(s["master"], s["epoch"], s["can_write"]) for s in statuses])

    wait_for(write, 30, "a write through any node")


def test_master_whose_packets_are_dropped_during_a_write_is_replaced():
    with Cluster(replication="tcp") as cluster:
        master = cluster.start()
        wait_connections(cluster, up=True)
        cluster.switch.cut(master.node, "side")
        master.put("in-flight", "v", timeout=1)
        wait_write(list(cluster))


@pytest.mark.default_timeouts
def test_master_whose_connections_are_rejected_is_replaced():
    with Cluster(replication="tcp") as cluster:
        master = cluster.start()
        with Load(cluster, clients=4, rate=100, nodes=[master.node]) as load:
            wait_for(lambda: len(load.confirmed()) > 20, 30, "the first writes")
            reset_connections(master)
            wait_write(list(cluster))


@pytest.mark.parametrize("mode", ["tcp", "auto"])
@pytest.mark.default_timeouts
def test_master_of_a_pair_that_reaches_neither_its_peer_nor_the_arbiter_is_replaced(mode):
    with Cluster(2, Arbiters.conf(1), replication=mode) as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        master = cluster.wait_master()
        with Load(cluster, clients=4, rate=100, nodes=[master.node]) as load:
            wait_for(lambda: len(load.confirmed()) > 20, 30, "the first writes")
            reset_connections(master)
            wait_write(list(cluster))


def test_write_after_a_pause_does_not_wait_for_a_slow_heartbeat():
    with Cluster(
        assent="heartbeat_ms: 4000\nmaster_timeout_ms: 20000", replication="tcp"
    ) as cluster:
        master = cluster.start(deadline=120)
        for _ in range(3):
            # The wait leaves the group idle for two seconds.
            assert master.ctl("wait", "version", 99, timeout=2).rc != 0
            result = master.put("k", "v", timeout=3)
            assert result.rc == 0, str(result)
