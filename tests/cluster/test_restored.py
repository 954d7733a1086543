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
