"""Tests clusters in which all nodes are restored from a backup. Such a cluster keeps its ID and
reuses indexes.
"""

import json
import os
import shutil

from assentcluster import Cluster, wait_for
from assentcluster.attached import Applications, write_batch
from assentcluster.cluster import move_master
from assentcluster.example import attached_cluster
from assentcluster.state_backup import back_up_state, restore_state
from assentcluster.watchers import assentctl_watch, library_watch


def back_up_all(cluster) -> None:
    cluster.wait_converged()
    for host in cluster:
        back_up_state(host, f"{cluster.directory}/copy{host.node}")


def restore_all(cluster) -> None:
    for host in cluster:
        host.daemon.kill()
    for host in cluster:
        restore_state(host, f"{cluster.directory}/copy{host.node}")
        host.daemon.start()
    cluster.wait_master()


def put_keys(host, prefix: str, count: int) -> None:
    for number in range(count):
        assert host.put(f"{prefix}{number}", "x", timeout=20).rc == 0


def test_watches_end_after_restore():
    """Watches end although nothing is written after the restore. The lost history has later epochs
    than the restored one, so a follower needs the master's help to recognize the change."""
    with Cluster() as cluster:
        cluster.start()
        back_up_all(cluster)
        for _ in range(4):
            successor = cluster.others(cluster.wait_master().node)[0]
            assert successor.ctl("master", "move", successor.node, timeout=20).rc == 0
        put_keys(cluster[1], "old", 5)
        scanned = cluster[2].ctl("scan").json["position"]
        with assentctl_watch(cluster[1], "--positions") as first, library_watch(
            cluster[2]
        ) as second:
            wait_for(lambda: len(first.lines()) == len(second.lines()) == 5, 30, "the old writes")
            restore_all(cluster)
            for watcher, exit_code in ((first, 105), (second, 1)):
                assert watcher.process.wait_exit(30) == exit_code
                assert "the history changed" in "".join(watcher.process.log_tail())
            position = json.loads(first.lines()[0])["position"]
        # A stored position is refused both before and after the cluster has reached its index.
        for count in (0, 12):
            put_keys(cluster[1], "new", count)
            for start in (position, scanned):
                resumed = cluster[3].ctl(
                    "watch", "--from", start, "--limit", "1", timeout=30, limit=40
                )
                assert resumed.rc == 105 and "the history changed" in resumed.err, str(resumed)


def test_newer_snapshot_is_refused():
    """A snapshot from before the backup is accepted. One from the lost history is refused, both
    before and after the restored cluster has reached its index."""
    with Cluster() as cluster:
        cluster.start()
        host = cluster[1]
        older, newer = f"{host.directory}/older", f"{host.directory}/newer"
        put_keys(host, "base", 1)
        assert host.save_snapshot(older).rc == 0
        put_keys(host, "kept", 1)
        back_up_all(cluster)
        put_keys(host, "lost", 5)
        cluster.wait_converged()
        assert host.save_snapshot(newer).rc == 0
        lost_epoch = host.status()["epoch"]
        restore_all(cluster)
        # The backup can cause elections. A node cannot tell a snapshot from a later epoch apart
        # from one that it has yet to catch up with, so the cluster must reach that epoch again.
        for _ in range(host.status()["epoch"], lost_epoch):
            successor = cluster.others(cluster.wait_master().node)[0]
            assert successor.ctl("master", "move", successor.node, timeout=20).rc == 0
        for count in (1, 8):
            put_keys(host, "new", count)
            refused = host.ctl("repair", "replica", newer, timeout=20)
            assert refused.rc == 78 and "another history" in refused.err, str(refused)
        assert host.ctl("repair", "replica", older, timeout=20).rc == 0
        cluster.wait_converged()
        assert len(cluster.check_same_contents()) == 10


def test_second_origin_is_refused():
    """Two snapshots have the same index but different histories. A cluster that was bootstrapped
    from one of them does not accept the other.
    """
    with Cluster() as cluster:
        cluster.start()
        host = cluster[2]
        back_up_all(cluster)

        def save(name: str) -> int:
            cluster.wait_converged()
            assert host.save_snapshot(f"{host.directory}/{name}").rc == 0
            return host.ctl("backup", "--verify", f"{host.directory}/{name}").json["index"]

        put_keys(host, "lost", 8)
        index = save("lost")
        restore_all(cluster)
        while cluster.wait_master().indexes()["last"] < index:
            put_keys(host, "new", 1)
        assert save("new") == index
        for other in cluster:
            other.daemon.kill()
        cluster.bootstrap_from_snapshot(
            f"{host.directory}/new", lambda node: cluster[node].daemon.start()
        )
        refused = host.ctl("repair", "replica", f"{host.directory}/lost", timeout=20)
        assert refused.rc == 78 and "another history" in refused.err, str(refused)
        assert host.ctl("repair", "replica", f"{host.directory}/new", timeout=20).rc == 0
        cluster.wait_converged()
        assert [entry["key"] for entry in cluster.check_same_contents()] == ["new0"]


def restart_with_store_of_lost_history(cluster, divergent, healthy):
    store, lost_store = f"{divergent.state_directory}/kv/kv", f"{cluster.directory}/lost-store"
    back_up_all(cluster)
    put_keys(healthy, "lost", 1)
    cluster.wait_converged()
    divergent.daemon.stop()
    shutil.copytree(store, lost_store)
    restore_all(cluster)
    put_keys(healthy, "new", 5)
    cluster.wait_converged()
    divergent.daemon.stop()
    shutil.rmtree(store)
    shutil.copytree(lost_store, store)
    divergent.daemon.start()


def test_follower_with_a_different_store_leaves_gets_to_the_master():
    """With two nodes, no majority can decide which store is wrong."""
    with Cluster(2) as cluster:
        cluster.start()
        follower = cluster[1]
        restart_with_store_of_lost_history(cluster, follower, cluster[2])
        cluster.wait_master()
        move_master(cluster, 2)

        def reads_correctly_until_mismatch():
            state = follower.status()["application"]["state"]
            assert [follower.ctl("get", key).rc for key in ("lost0", "new0")] == [105, 0]
            return state == "inconsistent"

        wait_for(reads_correctly_until_mismatch, 60, "the comparison")


def test_divergent_store_is_detected_and_repaired():
    """One node's store, but not its ledger, comes from a lost history. The comparison of the stores
    finds it, and a snapshot from a healthy node repairs it."""
    with Cluster() as cluster:
        cluster.start()
        divergent, healthy = cluster[1], cluster[2]
        restart_with_store_of_lost_history(cluster, divergent, healthy)

        def findings(host) -> list[str]:
            return [finding["id"] for finding in host.ctl("check", timeout=10).json["findings"]]

        wait_for(
            lambda: "diverged" in findings(healthy),
            90,
            "the divergence to be detected",
            interval=0.5,
        )
        assert divergent.status()["application"]["state"] == "diverged"
        assert healthy.status()["application"]["state"] in ("healthy", "inconsistent")
        assert divergent.ctl("get", "--level", "local", "lost0", timeout=1).rc not in (0, 105)
        put_keys(healthy, "later", 1)
        cluster.wait_converged([2, 3])
        file = f"{cluster.directory}/repair"
        assert healthy.save_snapshot(file).rc == 0
        assert divergent.ctl("repair", "replica", file, timeout=20).rc == 0
        wait_for(
            lambda: not {"diverged", "replicas-differ"} & set(findings(healthy)),
            30,
            "the divergence finding to disappear",
        )
        cluster.wait_converged()
        assert len(cluster.check_same_contents()) == 6


def restore_all_but_one_store(cluster, applications) -> int:
    """Restores the ledgers and the stores of nodes 1 and 2, and starts everything except the
    application of node 3, whose store has lost writes. Returns the number of writes so far."""
    written = write_batch(cluster.start(), 0)
    back_up_all(cluster)
    for node in (1, 2):
        shutil.copy(applications.store(node), f"{cluster.directory}/store{node}")
    for _ in range(3):
        written = write_batch(cluster[1], written)
    cluster.wait_converged()
    for host in cluster:
        applications[host.node].kill()
        host.daemon.kill()
    for node in (1, 2):
        shutil.copy(f"{cluster.directory}/store{node}", applications.store(node))
    for host in cluster:
        restore_state(host, f"{cluster.directory}/copy{host.node}")
        host.daemon.start()
    for node in (1, 2):
        applications[node].start()
    return written


def test_newer_attached_store_is_refused():
    """The ledgers and two of the three stores are restored. The third store has lost writes."""
    with attached_cluster() as cluster, Applications(cluster) as applications:
        written = restore_all_but_one_store(cluster, applications)
        applications[3].start()
        assert applications[3].wait_exit(30) == 3
        wait_for(
            lambda: "belongs to another history" in "".join(cluster[3].daemon.log_tail(100)),
            30,
            "the daemon to log the refusal",
        )
        os.unlink(applications.store(3))
        applications[3].start()
        applications.wait_state(3, "healthy")
        write_batch(cluster[1], written)
        applications.check_same()


def test_late_attached_store_is_replaced():
    """The store with lost writes attaches only after the ledger has passed its index."""
    with attached_cluster() as cluster, Applications(cluster) as applications:
        written = restore_all_but_one_store(cluster, applications)
        for node in (1, 2):
            applications.wait_state(node, "healthy")
        cluster.wait_master()
        lost_index = applications.lines(3)[-1][0]
        while cluster[3].indexes()["last"] <= lost_index + 2:
            written = write_batch(cluster[1], written)
        applications[3].start()
        applications.wait_state(3, "healthy")
        write_batch(cluster[1], written)
        applications.check_same()
