"""Tests that a failover waits for no timeout that it can avoid. bench/outages measures its time."""

import time

import pytest

from assentcluster import Cluster, Load
from assentcluster.arbiters import Arbiters
from assentcluster.diagnostics import count_log_lines
from assentcluster.quorum import count_rings

ROUNDS = 20
# With this token timeout, corosync needs more than a minute to exclude a lost host.
LONG_TOKEN_MS = 30_000


def test_killed_master_is_replaced_in_one_election_without_a_timeout():
    def count_timeouts():
        return sum(count_log_lines(host, "kv: no master: no message from") for host in cluster)

    with Cluster() as cluster:
        master = cluster.start()
        delayed_rounds = []
        with Load(cluster, clients=16, rate=50) as load:
            for number in range(ROUNDS):
                epoch, timeouts = master.status()["epoch"], count_timeouts()
                others = [host.node for host in cluster.others(master.node)]
                load.wait_confirmed(master.daemon.kill(), others)
                if (
                    cluster.wait_master().status()["epoch"] > epoch + 1
                    or count_timeouts() > timeouts
                ):
                    delayed_rounds.append(number)
                master.daemon.start()
                master = cluster.wait_master()
                load.wait_confirmed(time.monotonic())
        print(f"# outcomes {load.counts()}; {load.check()} confirmed writes are on all nodes")
        # One failover in twenty may have to wait for the master timeout.
        assert len(delayed_rounds) <= 1, delayed_rounds


@pytest.mark.default_timeouts
@pytest.mark.parametrize("role", ["master", "follower"])
@pytest.mark.parametrize("arbiter_count", [0, 1])
def test_writes_resume_before_corosync_detects_cut_off_host(arbiter_count, role):
    with (
        Cluster(3 - arbiter_count, Arbiters.conf(arbiter_count), token=LONG_TOKEN_MS) as cluster,
        Arbiters(cluster, arbiter_count) as arbiters,
    ):
        master = cluster.start()
        if arbiter_count:
            arbiters.start(master)
            arbiters.wait_agreed()
        with Load(cluster, clients=16, rate=50) as load:
            master = cluster.wait_master()
            lost = master if role == "master" else cluster.others(master.node)[0]
            survivors = [host.node for host in cluster.others(lost.node)]
            rings = [count_rings(cluster[node]) for node in survivors]
            cluster.switch.cut(lost.node)
            load.wait_confirmed(time.monotonic(), survivors)
            assert rings == [count_rings(cluster[node]) for node in survivors]
        load.check(survivors)
