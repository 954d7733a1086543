"""Tests slow and full disks. The cluster either continues, or reports why it cannot and resumes
automatically once the fault is gone.
"""

import pytest

from assentcluster import Cluster, Load, small_disk, wait_for
from assentcluster.runbook import Operator
from assentcluster.shim import Shim

pytestmark = pytest.mark.default_timeouts

SMALL_LEDGER = """\
max_write_bytes: 65536
ledger_segment_bytes: 1048576"""


@pytest.mark.heavy
def test_catch_up_from_slow_disks_keeps_master():
    """A node returns after missing 18 MB, and each ledger read on the other nodes takes 250 ms. The
    node must catch up without causing repeated elections.
    """
    with Cluster() as cluster:
        shims = {host.node: Shim(host) for host in cluster}
        master = cluster.start()
        absent = cluster.others(master.node)[0]
        with Load(
            cluster,
            clients=12,
            rate=0,
            value_bytes=60_000,
            nodes=[host.node for host in cluster.others(absent.node)],
        ):
            absent.daemon.kill()
            last = master.indexes()["confirmed"] + 300
            wait_for(
                lambda: master.indexes()["confirmed"] > last,
                60,
                "300 writes of 60 kB to be confirmed",
            )
        epoch = master.status()["epoch"]
        for host in cluster.others(absent.node):
            shims[host.node].read_delay(0.25)
        absent.daemon.start()
        cluster.wait_converged(deadline=60)
        current_epoch = master.status()["epoch"]
        # An earlier bug caused 30 elections here.
        assert (
            current_epoch < epoch + 4
        ), f"the epoch rose from {epoch} to {current_epoch} during the catch-up"


def try_put_on_full_disk(host):
    """Returns the result of a put if it was refused for lack of disk space, and otherwise None."""
    result = host.put("new", "x", timeout=5)
    return result if result.rc == 75 and "no disk space" in result.out + result.err else None


def fill_all_disks(cluster):
    """Fills all disks, and returns whether all nodes refuse writes.
    Callers repeat this, because a ledger frees space when its disk becomes full.
    """
    for host in cluster:
        small_disk.fill(host)
    return all(
        [try_put_on_full_disk(host) and reports_full_disk(host.status()) for host in cluster]
    )


def reports_full_disk(status):
    return (
        status
        and not status["can_write"]
        and status["can_read"]
        and "no disk space" in status["reason"]
    )


def check_full(cluster, lagging=None):
    """Checks that all nodes refuse writes with the reason and still serve reads. The node `lagging`
    is exempt from local reads, because it may need a snapshot for which it has no space.
    """
    wait_for(
        lambda: fill_all_disks(cluster),
        40,
        "all nodes to refuse writes for lack of space",
        interval=0.5,
    )
    for host in cluster:
        assert host.get("before") == "1"
        assert host is lagging or host.get("before", level="local") == "1"


def check_writes_resume(cluster):
    for host in cluster:
        wait_for(
            lambda host=host: host.put("after", str(host.node)).rc == 0,
            30,
            f"node {host.node} to accept writes again",
        )
    cluster.wait_converged()


@pytest.mark.heavy
def test_writes_resume_after_full_disks_are_freed():
    """The disks of all nodes fill up, first through writes and then through an unrelated
    file. No daemon exits, and writes resume automatically when space is available.
    """
    with Cluster(assent=SMALL_LEDGER) as cluster:
        for host in cluster:
            small_disk.mount(host, megabytes=96)
        master = cluster.start()
        assert master.put("before", "1").rc == 0
        # A single full disk does not stop writes, because the other two nodes are a majority.
        small_disk.fill(master)
        others = [host.node for host in cluster.others(master.node)]
        cluster.wait_master(others, deadline=20)
        assert cluster[others[0]].put("one", "1").rc == 0
        small_disk.empty(master)
        cluster.wait_converged()

        # One disk always fills up first, and the others then continue without its node.
        lagging = cluster[others[0]]
        for host in cluster:
            small_disk.fill(host, leave=(8 if host is lagging else 24) << 20)
        with Load(cluster, clients=6, rate=0, value_bytes=50_000) as load:
            wait_for(
                lambda: "no disk space" in (master.status() or {"reason": ""})["reason"],
                60,
                "the disks to be full",
            )
        print(f"# {load.counts()}")
        check_full(cluster, lagging)
        [diagnose] = Operator(cluster).steps("A disk is full", 1)
        output = diagnose(master)
        assert "kept for:" in output and small_disk.FILLER in output, output
        for host in cluster:
            small_disk.empty(host)
        check_writes_resume(cluster)

        for host in cluster:
            small_disk.fill(host)
        check_full(cluster)
        for host in cluster:
            host.daemon.kill()
        for host in cluster:
            host.daemon.start()
        for host in cluster:
            wait_for(
                lambda host=host: host.ctl("get", "--level", "local", "before").rc == 0,
                20,
                f"node {host.node} to serve reads",
            )
        for host in cluster:
            small_disk.empty(host)
        check_writes_resume(cluster)
        for host in cluster:
            assert host.daemon.stop() == 0, f"{host.daemon.name}: {host.daemon.exit_code}"


@pytest.mark.parametrize("size", [1, 3])
def test_reads_succeed_after_restart_on_completely_full_disks(size):
    """Root has used ext4's reserved blocks, so deleting the store's reserve file frees nothing."""
    with Cluster(size, SMALL_LEDGER) as cluster:
        for host in cluster:
            small_disk.mount(host, megabytes=96, root_percent=15)
        assert cluster.start().put("before", "1").rc == 0
        cluster.wait_converged()
        check_full(cluster)
        for host in cluster:
            host.daemon.kill()
        for host in cluster:
            host.daemon.start()
        check_full(cluster)
        for host in cluster:
            small_disk.empty(host)
        check_writes_resume(cluster)
        assert cluster[1].get("before") == "1"


def test_writes_succeed_despite_slow_syncs():
    """When the master's disk hangs, the next master confirms a write that was sent to the old one.
    When syncs on all disks take longer than the master timeout, a master is still elected and keeps
    its role.
    """
    with Cluster() as cluster:
        shims = {host.node: Shim(host) for host in cluster}
        master = cluster.start()
        shims[master.node].block_syncs()
        result = master.put("k", "hangs", timeout=60)
        assert result.rc == 0, str(result)
        print(f"# a write on a master whose disk hangs took {result.seconds:.1f} s")

        for shim in shims.values():
            shim.sync_delay(1.2)
        for host in cluster:
            host.daemon.kill()
        for host in cluster:
            host.daemon.start()
        master = cluster.wait_master()
        epoch = master.status()["epoch"]
        for host in list(cluster) * 3:
            result = host.put("k", "slow", timeout=10)
            assert result.rc == 0, str(result)
        current_epoch = master.status()["epoch"]
        assert current_epoch == epoch, f"epoch {epoch} became {current_epoch}"


def test_master_with_slow_disk_is_replaced():
    """Each sync takes 0.4 s on the master and a few milliseconds on the followers. A follower takes
    over, and the status reports the slow disk.
    """
    with Cluster() as cluster:
        shims = {host.node: Shim(host) for host in cluster}
        slow = cluster.start()
        with Load(cluster, clients=3, rate=30) as load:
            shims[slow.node].sync_delay(0.4)
            master = wait_for(
                lambda: next(
                    (
                        h
                        for h in cluster.others(slow.node)
                        if (h.status() or {}).get("state") == "master"
                    ),
                    None,
                ),
                40,
                "another master",
            )
            load.wait_confirmed(100, deadline=20)
        wait_for(
            lambda: [
                voter["node"] for voter in master.status()["voters"] if voter["disk"] == "slow"
            ]
            == [slow.node],
            30,
            "the status to name the slow disk",
        )
        output = master.ctl("check").out
        assert "node-slow" in output and f"disk of node{slow.node} needs" in output, output
        # The new master's writes do not wait for that disk.
        shims[slow.node].block_syncs()
        result = master.put("k", "quick", timeout=60)
        assert result.rc == 0, str(result)


def test_deletes_free_space_on_full_disks():
    """
    After writes have filled all disks, deletes are still accepted and make room for new writes.
    """
    with Cluster(assent=SMALL_LEDGER) as cluster:
        for host in cluster:
            # assentd keeps 5 % of the disk in reserve.
            small_disk.mount(host, megabytes=640)
        master = cluster.start()
        for host in cluster:
            small_disk.fill(host, leave=72 << 20)
        value, keys = "x" * 60_000, []
        while (result := master.put(f"fill/{len(keys)}", value, timeout=5)).rc == 0:
            keys.append(f"fill/{len(keys)}")
        assert result.rc == 75 and "no disk space" in result.out + result.err, str(result)
        for key in keys:
            result = master.ctl("del", key)
            assert result.rc == 0, f"{key} of {len(keys)}: {result}"
        wait_for(
            lambda: master.put("after", value).rc == 0, 60, "space for new writes", interval=0.5
        )
        print(f"# {len(keys)} values of 60 kB were deleted")


def test_daemon_starts_despite_wall_clock_step():
    """Regression test: RocksDB's deadlines use the wall clock, and an expired deadline made the
    daemon exit while it read its store at startup.
    """
    with Cluster(1) as cluster:
        shim = Shim(cluster[1])
        host = cluster.start()
        assert host.ctl("put", "--lease", "600", "key", "value").rc == 0
        host.daemon.stop()
        shim.wall_clock(-86_400)
        host.daemon.start()
        cluster.wait_master()
        assert host.ctl("scan", "key").rc == 0
