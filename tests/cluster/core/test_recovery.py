"""Tests disaster recovery: a majority of the hosts is permanently lost, only a snapshot remains, or
nodes are restored from backups.
"""

import os
import shutil

import pytest

from assentcluster import Cluster, Load, wait_for, wait_stable
from assentcluster.arbiters import Arbiters
from assentcluster.installer import power_off
from assentcluster.state_backup import back_up_state, restore_state

SHORT_STARTUP_WAIT = "startup_wait_ms: 2000\n"


def check_data_and_writes(hosts):
    """
    Checks that the hosts still have the earlier write and that the cluster accepts new writes.
    """
    for host in hosts:
        assert host.get("before") == "1"
    assert hosts[0].put("after", "2").rc == 0


@pytest.mark.quick
def test_one_node_recovers_after_majority_is_lost():
    """Two of three hosts are lost, and the third is recovered as a new cluster. A host that returns
    with its old state is refused, and joins once that state is removed.
    """
    with Cluster() as cluster:
        cluster.start()
        assert cluster[1].put("before", "1").rc == 0
        # Write more data than fits into one transfer message.
        with Load(cluster, clients=6, rate=0, value_bytes=50_000):
            wait_for(lambda: cluster[1].indexes()["last"] > 200, 30, "10 MB to be written")
        cluster.wait_converged()
        old = cluster[1].status()["cluster_id"]
        needless = cluster[1].ctl("repair", "recover", "--yes")
        assert "No group needs a recovery" in needless.out, str(needless)
        for node in (2, 3):
            cluster[node].daemon.kill()
            cluster[node].corosync.kill()
        wait_stable(cluster[1], is_quorate=False)
        plan = cluster[1].ctl("repair", "recover", "--dry-run", as_json=False)
        assert "node2" in plan.out + plan.err and "node3" in plan.out + plan.err, str(plan)
        recovered = cluster[1].ctl("repair", "recover", "--yes", timeout=60)
        assert recovered.rc == 0 and "with your cluster tool" in recovered.out, str(recovered)
        cluster.write_conf(nodes=[1])
        cluster[1].reload_corosync()
        cluster.wait_master([1])
        check_data_and_writes([cluster[1]])

        cluster[1].daemon.kill()
        cluster[1].daemon.start()
        cluster.wait_master([1])
        cluster.write_conf(nodes=[1, 2])
        cluster[1].run("corosync-cfgtool", "-R")
        cluster[2].corosync.start()
        cluster[2].daemon.start()
        wait_for(
            lambda: "unrelated history" in (cluster[2].status() or {"reason": ""})["reason"],
            20,
            "node 2 to report that its ledger belongs to another cluster",
        )
        cluster[2].daemon.kill()
        cluster[2].run("sh", "-c", "rm -r /var/lib/assent/*")
        cluster[2].daemon.start()
        cluster.wait_voters([1, 2])
        check_data_and_writes([cluster[1], cluster[2]])
        assert cluster[2].status()["ancestor"]["cluster_id"] == old


def test_recovery_succeeds_before_the_master_has_stepped_down():
    """corosync notices the loss long before the master timeout ends."""
    with Cluster(assent="master_timeout_ms: 20000") as cluster:
        master = cluster.start()
        power_off(*cluster.others(master.node))
        cluster.wait_corosync([master.node], is_quorate=False)
        result = master.ctl("repair", "recover", "--yes", timeout=60)
        assert result.rc == 0, str(result)


@pytest.mark.ci
def test_restore_in_running_cluster_undoes_no_write():
    """Restoring a snapshot on one node of a running cluster undoes no write. A cluster that was
    bootstrapped later refuses the snapshot.
    """
    with Cluster() as cluster:
        cluster.start()
        host = cluster[3]
        file = f"{host.directory}/backup"
        assert host.put("before", "1").rc == 0
        assert host.save_snapshot(file).rc == 0
        assert host.ctl("del", "before").rc == 0 and host.put("after", "2").rc == 0
        cluster.wait_converged()
        restored = host.ctl("repair", "replica", file, timeout=20, as_json=False)
        assert restored.rc == 0 and "none of them was undone" in restored.out, str(restored)
        cluster.wait_converged()
        assert [entry["key"] for entry in cluster.check_same_contents()] == ["after"]
        for other in cluster:
            other.daemon.kill()
            shutil.rmtree(f"{other.state_directory}/kv")
            other.permit_bootstrap()
            other.daemon.start()
        cluster.wait_master()
        refused = host.ctl("repair", "replica", file, timeout=20)
        assert refused.rc == 78 and "assentctl restore" in refused.err, str(refused)


def local_keys(host) -> list[str]:
    return sorted(
        entry["key"] for entry in host.ctl("scan", "--level", "local", timeout=10).json["entries"]
    )


def test_conflicting_backup_is_quarantined():
    """All nodes are restored from backups that were made at different times, with an election in
    between. Two nodes start first and confirm writes in an epoch that the third node's backup also
    contains. The third node must quarantine its data and report that.
    """
    with Cluster(assent=SHORT_STARTUP_WAIT) as cluster:
        last = cluster.start()
        others = cluster.others(last.node)
        copy = {host.node: f"{cluster.directory}/copy{host.node}" for host in cluster}
        assert last.put("base", "0").rc == 0
        cluster.wait_converged()
        for host in others:
            back_up_state(host, copy[host.node])
        assert last.ctl("master", "move", others[0].node, timeout=10).rc == 0
        cluster.wait_master()
        for number in range(5):
            assert last.put(f"old{number}", "x", timeout=20).rc == 0
        cluster.wait_converged()
        back_up_state(last, copy[last.node])
        for host in cluster:
            host.daemon.kill()
            restore_state(host, copy[host.node])
            host.erase_watermarks()

        for host in others:
            host.daemon.start()
        cluster.wait_master([host.node for host in others])
        for number in range(3):
            assert others[0].put(f"new{number}", "y", timeout=20).rc == 0
        last.daemon.start()
        assert last.daemon.wait_exit(30) == 1
        assert "will quarantine the local data" in "".join(
            last.daemon.log_tail()
        ), last.daemon.log_tail()
        last.daemon.start()
        wait_for(
            lambda: local_keys(last) == local_keys(others[0]) == ["base", "new0", "new1", "new2"],
            30,
            "the restored node to have the same keys as the others",
        )
        cluster.wait_voters([1, 2, 3])
        quarantined = last.status()["quarantined"]
        assert len(quarantined) == 1 and os.path.isdir(
            f"{last.state_directory}/kv/{os.path.basename(quarantined[0])}/kv"
        ), quarantined
        assert "data-quarantined" in last.ctl("status", as_json=False).out
        assert "quarantined it in" in last.ctl("check", as_json=False).out


def test_node_with_lost_writes_quarantines_its_data():
    """A node is restored from an older backup while the only node that could detect the rollback is
    down for longer than startup_wait_ms, so confirmed writes are lost. When the node that still has
    those writes returns, it must exit and quarantine its data, and the loss must be reported.
    """
    with Cluster(assent=SHORT_STARTUP_WAIT) as cluster:
        cluster.start()
        assert cluster[1].put("base", "0").rc == 0
        cluster.wait_converged()
        for node in (2, 3):
            cluster[node].daemon.stop()
        copy = f"{cluster.directory}/copy"
        shutil.copytree(cluster[2].state_directory, copy, symlinks=True)
        cluster[2].daemon.start()
        cluster.wait_master([1, 2])
        for number in range(5):
            assert cluster[1].put(f"lost{number}", "x", timeout=20).rc == 0
        for node in (1, 2):
            cluster[node].daemon.stop()
        restore_state(cluster[2], copy)
        cluster[2].erase_watermarks()
        for node in (2, 3):
            cluster[node].daemon.start()
        cluster.wait_master([2, 3])
        for number in range(3):
            assert cluster[2].put(f"new{number}", "y", timeout=20).rc == 0
        cluster[1].daemon.start()
        assert cluster[1].daemon.wait_exit(30) == 1
        cluster[1].daemon.start()
        wait_for(
            lambda: local_keys(cluster[1])
            == local_keys(cluster[2])
            == ["base", "new0", "new1", "new2"],
            30,
            "nodes 1 and 2 to have the same keys",
        )
        assert len(cluster[1].status()["quarantined"]) == 1
        assert cluster[2].status()["losses"]


@pytest.mark.parametrize("arbiter_count", [0, 1])
def test_booted_node_resumes_after_the_wait_without_removing_a_node(arbiter_count):
    settings = Arbiters.conf(arbiter_count) + "\n" + SHORT_STARTUP_WAIT
    with (
        Cluster(3 - arbiter_count, assent=settings) as cluster,
        Arbiters(cluster, arbiter_count) as arbiters,
    ):
        master = cluster.start()
        if arbiter_count:
            arbiters.start(master)
            arbiters.wait_agreed(60)
            wait_for(
                lambda: master.ctl("status", group="_settings").json["tolerated_failures"],
                60,
                "the settings to use the arbiter",
            )
        booted, dead = cluster[1], cluster[2]
        dead.daemon.stop()
        restarted = [booted.daemon] + [arbiter.daemon for arbiter in arbiters]
        for process in restarted:
            process.stop()
        booted.erase_watermarks()
        for process in restarted:
            process.start()
        for group in ("kv", "_settings"):
            wait_for(
                lambda group=group: booted.ctl("status", group=group).json["can_write"],
                30,
                f"group {group} to resume",
            )
        booted.put("key", "2")
        dead.daemon.start()
        cluster.wait_converged()
        assert dead.get("key", level="local") == "2"
