"""Tests that a waiting client reports the loss of its access instead of waiting forever."""

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.process import ProcessGroup, output_lines

KEY_FILE = "/etc/corosync/web.key"
WATCHER = """
import sys, assent
for change in assent.Store(sys.argv[1], key_file=sys.argv[2]).watch("key"):
    print("changed", flush=True)
"""
WAITER = """
import sys, assent
assent.Store(sys.argv[1], key_file=sys.argv[2]).lock("job", ttl=4).acquire()
"""
REVOKE = "key revoke web"
REDUCE = "config set kv.write=nobody kv.read=key:web"


def start_with_key(cluster):
    host = cluster.start()
    added = host.ctl("key", "add", "web", "--write", "kv", timeout=30)
    host.write_secret("web.key", added.json["key"].encode() + b"\n")
    return host


def count_waiters(host):
    return len(host.ctl("lock", "--list").json["locks"][0]["waiting"])


def test_watch_ends_when_its_key_is_revoked():
    with Cluster(1, "client_port: 5408") as cluster, ProcessGroup() as processes:
        host = start_with_key(cluster)
        watcher = processes.python(host, WATCHER, f"{host.address}:5408", KEY_FILE)
        wait_for(lambda: host.put("key", "v") and output_lines(watcher), 30, "a change")
        assert host.ctl(*REVOKE.split(), "--yes", timeout=30).rc == 0
        assert watcher.wait_exit(20) == 1 and "LibraryError" in output_lines(watcher)[-1]


@pytest.mark.parametrize("command", [REVOKE, REDUCE], ids=["revoke", "reduce"])
def test_wait_for_a_lock_ends_with_the_permission_to_write(command):
    with Cluster(1, "client_port: 5408") as cluster, ProcessGroup() as processes:
        host = start_with_key(cluster)
        assert host.ctl("lock", "job", "--ends-with", "boot").rc == 0
        waiter = processes.python(host, WAITER, f"{host.address}:5408", KEY_FILE)
        remote = ("-s", f"{host.address}:5408", "--key-file", KEY_FILE)
        program = processes.ctl(host, *remote, "lock", "job", "--ttl", "4", "--", "true")
        wait_for(lambda: count_waiters(host) == 2, 30, "both waiters")
        assert host.ctl(*command.split(), "--yes", timeout=30).rc == 0
        assert waiter.wait_exit(20) == 1 and "LibraryError" in output_lines(waiter)[-1]
        assert program.wait_exit(20) == 77
