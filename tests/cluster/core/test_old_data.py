"""Tests this build with the files in old-data/, which commit 81347a87 wrote."""

import pathlib
import shutil
import sys
import time

import pytest

from assentcluster import Cluster, example, wait_for
from assentcluster.build import TEST_DIRECTORY, TOP

pytestmark = pytest.mark.ci

OLD_DATA = pathlib.Path(TEST_DIRECTORY, "old-data")
ATTACHED = "groups: kv\nkv {\napplication: attached\n}"
ALLOCATOR = [sys.executable, "-B", f"{TOP}/examples/allocator/allocator.py"]


def bootstrap_from(cluster, name):
    """Starts the only node of `cluster` from the named snapshot file, and returns its host."""
    host = cluster[1]
    cluster.start_corosync()
    host.permit_bootstrap(False)
    host.daemon.start()
    wait_for(lambda: host.status()["view"]["members"], 20, "assentd to start")
    host.restore(OLD_DATA / name, "--force")
    return cluster.wait_master()


def start_allocator(cluster):
    return example.Example(
        cluster,
        "allocator",
        lambda store: [*ALLOCATOR, "-s", example.SOCKET, "-g", "kv", "serve", store],
        env=cluster.build.python_environment(),
    )


@pytest.mark.parametrize("store_format", [1, 2, 3])
def test_kv_snapshot_is_restored(store_format):
    expected = [("color", "green"), ("shape", "round"), ("leased", "yes")][:store_format]
    start_us = int(time.time()) * 1_000_000
    with Cluster(1) as cluster:
        host = bootstrap_from(cluster, f"kv-format-{store_format}.snapshot")
        assert host.daemon.stop() == 0
        host.daemon.start()
        cluster.wait_master()
        entries = host.ctl("scan").json["entries"]
        assert [(entry["key"], entry["value"]) for entry in entries] == sorted(expected)
        assert host.status()["leases"]["keys"] == (1 if store_format == 3 else 0)
        locked = host.ctl(
            "lock", "x", "--", "sh", "-c", "echo $ASSENT_FENCING_NUMBER", as_json=False
        )
        assert int(locked.out) >= start_us, "fencing numbers must follow the master's clock"


def test_state_machine_snapshot_is_restored():
    with Cluster(1, assent=ATTACHED) as cluster, start_allocator(cluster):
        host = bootstrap_from(cluster, "allocator.snapshot")
        allocated = host.ctl("call", "kv", "allocate", '["bob", 600]', as_json=False, timeout=20)
        assert "192.0.2.2" in allocated.out, str(allocated)
        assert "alice" in host.ctl("call", "kv", "list", as_json=False).out


def test_old_ledger_is_refused_and_left_untouched():
    with Cluster(1) as cluster:
        host = cluster.start()
        assert host.put("color", "green").rc == 0
        assert host.daemon.stop() == 0
        group = pathlib.Path(host.state_directory, "kv")
        for name in ("state-a", "state-b"):
            shutil.copyfile(OLD_DATA / "state-a", group / name)
        (group.parent / "settings.copy").unlink()
        shutil.rmtree(group.parent / "_settings")

        def list_files():
            paths = group.parent.rglob("*")
            return {path: path.is_file() and hash(path.read_bytes()) for path in paths}

        def check_start_is_refused():
            before = list_files()
            host.daemon.start()
            assert host.daemon.wait_exit(30) == 1
            assert "state-a was written by an older version" in "".join(host.daemon.log_tail(2))
            assert list_files() == before

        check_start_is_refused()
        # The older version requested a quarantine, but did not perform it.
        (group / "set-aside").write_text("aside-1\n")
        check_start_is_refused()
