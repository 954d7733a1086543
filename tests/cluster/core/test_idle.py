"""Tests what idle groups occupy, and that they resume their work."""

import pathlib

from assentcluster import Cluster, wait_for

GROUPS = ("kv", "jobs", "locks")


def has_group_threads(host):
    tasks = pathlib.Path(f"/proc/{host.daemon.pid}/task")
    names = [path.read_text().strip() for path in tasks.glob("*/comm")]
    # The thread for all periodic checks has the name of its latest check.
    return sum(name in ("application", "scans", "ledger", "rocksdb:sweep") for name in names) > 1


def test_idle_groups_are_small_and_have_no_threads():
    conf = f"groups: {' '.join(GROUPS)}\n"
    conf += "".join(f"{group} {{\napplication: kv\n}}\n" for group in GROUPS)
    with Cluster(2, conf) as cluster:
        cluster.start()
        wait_for(lambda: not any(map(has_group_threads, cluster)), 60, "idle threads to exit")
        for host in cluster:
            for group in GROUPS:
                result = host.ctl("put", "key", "value", group=group)
                assert result.rc == 0, str(result)
                files = pathlib.Path(host.state_directory, group).rglob("*")
                assert sum(file.stat().st_size for file in files) <= 8.5 * 2**20
