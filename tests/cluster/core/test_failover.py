"""Measures failover while 16 clients write and the master's daemon or host fails repeatedly."""

import time

import pytest

from assentcluster import Cluster, Load

ROUNDS = 20
# Target time in seconds from the kill to the first confirmed write through another node.
TARGET_S = 1.0
# corosync's default token timeout for three nodes. With it, corosync reports a lost node after
# about 8 seconds.
DEFAULT_TOKEN_MS = 3650


@pytest.mark.time_limit(150)
def test_failover_after_master_kill_meets_target():
    with Cluster() as cluster:
        master = cluster.start()
        durations = []
        with Load(cluster, clients=16, rate=50) as load:
            for _ in range(ROUNDS):
                others = [host.node for host in cluster.others(master.node)]
                failed_at = master.daemon.kill()
                durations.append(load.wait_confirmed(failed_at, others) - failed_at)
                master.daemon.start()
                master = cluster.wait_master()
                load.wait_confirmed(time.monotonic())
        confirmed_count = load.check()
        durations_ms = " ".join(f"{seconds * 1000:.0f}" for seconds in durations)
        ordered = sorted(durations)
        print(f"# kill to first confirmed write through another node, ms: {durations_ms}")
        print(
            f"# median {ordered[ROUNDS // 2] * 1000:.0f} ms, worst {ordered[-1] * 1000:.0f} ms; "
            "outcomes "
            f"{load.counts()}; {confirmed_count} confirmed writes are on all nodes"
        )
        # One failover in twenty may have to wait for the master timeout.
        assert (
            ordered[-2] < TARGET_S and ordered[-1] < 3 * TARGET_S
        ), f"the slowest failovers took {ordered[-2:]} s"


@pytest.mark.time_limit(200)
@pytest.mark.default_timeouts
def test_writes_resume_before_corosync_detects_cut_off_host():
    """A disconnected host can only be detected by a timeout. The other nodes must continue before
    corosync detects the loss. The test cuts off the master twice, and then a follower.
    """
    with Cluster(token=DEFAULT_TOKEN_MS) as cluster:
        master = cluster.start()
        with Load(cluster, clients=16, rate=50) as load:
            for lost in (master, master, None):
                master = cluster.wait_master()
                host = master if lost else cluster.others(master.node)[0]
                survivors = cluster.others(host.node)
                cluster.switch.cut(host.node)
                failed_at = time.monotonic()
                seconds = (
                    load.wait_confirmed(failed_at, [other.node for other in survivors]) - failed_at
                )
                _, members = survivors[0].corosync_view()
                print(
                    f"# {'master' if lost else 'follower'} cut off: a write is confirmed "
                    f"{seconds * 1000:.0f} ms later"
                )
                assert len(members) == 3, f"corosync detected the loss first: {members}"
                cluster.wait_corosync([other.node for other in survivors])
                cluster.switch.heal()
                cluster.wait_corosync()
                load.wait_confirmed(time.monotonic())
        print(f"# outcomes {load.counts()}; {load.check()} confirmed writes are on all nodes")
