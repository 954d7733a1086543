"""Tests assentd's watchdog, which kills a hung daemon and removes the daemon's cmap keys."""

import os
import signal
import sys

from assentcluster import Cluster, wait_for

WORLD_SEARCHABLE = 0o755

# Adds a cmap key while a listing rests on a similar key, which then survives its first deletion
# in libqb 2.0.6.
ADD_KEY_DURING_LISTING = """
from ctypes import CDLL, byref, c_uint64, create_string_buffer
cmap, handle, iterator = CDLL("libcmap.so.4"), c_uint64(), c_uint64()
results = [
    cmap.cmap_initialize(byref(handle)),
    cmap.cmap_set_uint8(handle, b"runtime.assent.zz.reason", 1),
    cmap.cmap_iter_init(handle, b"runtime.assent.z", byref(iterator)),
    cmap.cmap_iter_next(handle, iterator, create_string_buffer(256), None, None),
    cmap.cmap_set_uint8(handle, b"runtime.assent.zz.state", 1),
    cmap.cmap_iter_finalize(handle, iterator),
]
assert results == [1] * 6, results
"""


def read_runtime_keys(host):
    return host.run("corosync-cmapctl", "runtime.assent.", check=False).stdout


def has_key(host, name):
    """Reads one key. Polling with listings would leave stale keys; see ADD_KEY_DURING_LISTING."""
    return host.run("corosync-cmapctl", "-g", name, check=False).stdout.startswith(name)


def check_requests_fail_without_corosync(host):
    """
    Checks that every request fails immediately and names corosync while corosync is not running.
    """
    run_dir = "/run/by-hand"
    host.daemon.argv += ["--watchdog", "3", "--run-dir", run_dir]
    socket = host.namespaces.path(f"{run_dir}/assentd.sock")
    host.daemon.start()
    wait_for(lambda: os.path.exists(socket), 30, "the socket")
    # Members of the group assent must be able to reach the socket.
    assert os.stat(os.path.dirname(socket)).st_mode & 0o777 == WORLD_SEARCHABLE
    for command in (["status"], ["put", "k", "v"], ["get", "k"], ["master", "move"], ["watch"]):
        result = host.run_without_waiting("-s", f"{run_dir}/assentd.sock", *command)
        assert result.rc == 106 and "corosync" in result.err, str(result)


def check_no_duplicate_journal_lines(host):
    """Checks that assentd does not log to standard error if that is the systemd journal, which
    already receives the syslog messages.
    """
    before = os.stat(host.daemon.log)
    host.daemon.env = {"JOURNAL_STREAM": f"{before.st_dev}:{before.st_ino}"}
    host.daemon.start()
    wait_for(
        lambda: host.ctl("-s", "/run/by-hand/assentd.sock", "status").rc == 106,
        30,
        "assentd to respond",
    )
    host.daemon.stop()
    host.daemon.env = None
    with open(host.daemon.log, errors="replace") as log:
        log.seek(before.st_size)
        # The only new line is the marker that the test harness writes at each start.
        assert len(log.readlines()) == 1


def check_cleanup(host):
    wait_for(lambda: not host.watchdogs(), 20, "the watchdog to exit")
    assert not read_runtime_keys(host)


def test_watchdog_kills_hung_daemon_and_removes_its_keys():
    with Cluster() as cluster:
        host = cluster[3]
        check_requests_fail_without_corosync(host)
        host.daemon.stop()
        check_no_duplicate_journal_lines(host)
        del host.daemon.argv[-2:]
        cluster.start()
        wait_for(
            lambda: has_key(host, "runtime.assent.kv.state"), 30, "node 3 to publish its cmap keys"
        )
        assert len(host.watchdogs()) == 1

        host.daemon.pause()
        assert host.daemon.wait_exit(30) == -9
        check_cleanup(host)
        assert any("was unresponsive for 3 s" in line for line in host.daemon.log_tail())
        host.daemon.start()
        cluster.wait_master()
        wait_for(
            lambda: has_key(host, "runtime.assent.kv.state"),
            30,
            "node 3 to publish its cmap keys after the first restart",
        )

        host.daemon.kill()
        check_cleanup(host)
        host.daemon.start()
        wait_for(
            lambda: has_key(host, "runtime.assent.kv.state"),
            30,
            "node 3 to publish its cmap keys after the second restart",
        )

        for pid in host.watchdogs() + [host.daemon.pid]:
            os.kill(pid, signal.SIGKILL)
        host.daemon.wait_exit(30)
        assert read_runtime_keys(host)
        host.run(sys.executable, "-c", ADD_KEY_DURING_LISTING)
        # assentd deletes each key exactly once, so the surviving key needs another run.
        host.run(cluster.build.program("assentd"), "--remove-cmap-keys")
        assert read_runtime_keys(host).splitlines() == ["runtime.assent.zz.reason (u8) = 1"]
        host.run(cluster.build.program("assentd"), "--remove-cmap-keys")
        assert not read_runtime_keys(host)
        host.daemon.start()
        cluster.wait_master()
        assert host.put("k", "v").rc == 0
