"""All nodes are restored from a backup, so the cluster keeps its id and uses indexes again."""

from assentcluster import Cluster, wait_for
from assentcluster.testing import limit
from test_recovery import back_up, put_back
from test_watch import assentctl_watch, library_watch


def back_up_all(cluster) -> None:
    cluster.wait_same()
    for host in cluster:
        back_up(host, f"{cluster.folder}/copy{host.node}")


def restore_all(cluster) -> None:
    for host in cluster:
        host.daemon.kill()
    for host in cluster:
        put_back(host, f"{cluster.folder}/copy{host.node}")
        host.daemon.start()
    cluster.wait_master()


def put_keys(host, prefix: str, count: int) -> None:
    for number in range(count):
        assert host.put(f"{prefix}{number}", "x", timeout=20).rc == 0


@limit(120)
def test_watches_end():
    """Watches end although nothing is written after the restore. The lost history has later epochs
    than the restored one, so a follower needs the master's help to recognize the change."""
    with Cluster() as cluster:
        cluster.start()
        back_up_all(cluster)
        for _ in range(4):
            successor = cluster.others(cluster.wait_master().node)[0]
            assert successor.ctl("master", "move", successor.node, timeout=20).rc == 0
        put_keys(cluster[1], "old", 5)
        with assentctl_watch(cluster[1]) as first, library_watch(cluster[2]) as second:
            wait_for(lambda: len(first.lines()) == len(second.lines()) == 5, 30, "the old writes")
            restore_all(cluster)
            for watcher, exit_code in ((first, 105), (second, 1)):
                assert watcher.process.wait_exit(30) == exit_code
                assert "the history changed" in "".join(watcher.process.log_tail())


@limit(120)
def test_newer_snapshot_is_refused():
    """A snapshot from before the backup is accepted. One from the lost history is refused, both
    before and after the restored cluster has reached its index."""
    with Cluster() as cluster:
        cluster.start()
        host = cluster[1]
        older, newer = f"{host.folder}/older", f"{host.folder}/newer"
        put_keys(host, "base", 1)
        assert host.ctl("snapshot", "save", older, timeout=20).rc == 0
        put_keys(host, "kept", 1)
        back_up_all(cluster)
        put_keys(host, "lost", 5)
        cluster.wait_same()
        assert host.ctl("snapshot", "save", newer, timeout=20).rc == 0
        restore_all(cluster)
        for count in (1, 8):
            put_keys(host, "new", count)
            refused = host.ctl("snapshot", "restore", newer, timeout=20)
            assert refused.rc == 78 and "another history" in refused.err, str(refused)
        assert host.ctl("snapshot", "restore", older, timeout=20).rc == 0
        cluster.wait_same()
        assert len(cluster.check_same_contents()) == 10
