"""Tests the format of a new group of assent-etcd, and its handling of old data and old peers."""

import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import TEST_DIRECTORY, TOP
from assentcluster.etcd import (
    EVERYTHING,
    GROUP,
    LONG_TIMEOUT,
    Client,
    Pair,
    Server,
    assert_compacted,
    logged,
    text,
)
from assentcluster.stamps import stamp_recorders

pytestmark = pytest.mark.ci

CONVERTER = Path(TOP, "tools/convert-etcd-snapshot")
EXIT_CONFIG = 78
OLD_ENTRY = '["put",{"key":"aw=="},"",0,0]'
# Commit 81347a87 saved both files after the same writes. It saved the second one in a group in
# which assent-etcd had never run on one of the nodes. Do not regenerate them with a later build.
SNAPSHOT = Path(TEST_DIRECTORY, "etcd-snapshots/81347a87.snapshot")
SQLITE_SNAPSHOT = Path(TEST_DIRECTORY, "etcd-snapshots/81347a87-sqlite.snapshot")
SAVED_LEASE = "-7"
SAVED_REVISION = 6
SAVED_KEYS = [
    dict(key=text("a"), value=text(b"\0\xff"), create_revision="2", mod_revision="4", version="2"),
    dict(key=text("b"), lease=SAVED_LEASE, create_revision="3", mod_revision="3", version="1"),
]


@contextmanager
def configured_servers(cluster):
    """Yields a Server for each host, without starting it."""
    for host in cluster:
        Pair.configure(host, LONG_TIMEOUT)
    servers = [Server(host) for host in cluster]
    try:
        yield servers
    finally:
        for server in servers:
            server.kill()
            print(f"==== {server.name}\n" + "".join(server.log_tail(25)))


@pytest.mark.time_limit(200)
def test_new_group_offers_the_whole_api_with_a_majority():
    with Cluster(3, assent=GROUP) as cluster, configured_servers(cluster) as servers:
        for server in servers[:2]:
            server.start()
        cluster.start()
        client = Client(cluster[1])
        first = wait_for(lambda: client.put("k", "old"), 60, "the first write")
        client.call("kv/compaction", revision=first)
        for number in range(100):
            client.put(f"large/{number}", "x" * 200_000)

        servers[2].start()
        wait_for(lambda: Client(cluster[3]).put("k", "new"), 60, "a write on the third node")
        for replica in map(Client, cluster):
            [old] = replica.call("kv/range", key=text("k"), revision=first)["kvs"]
            assert old["value"] == text("old")


def test_old_store_and_old_peer_are_refused():
    with Cluster(1, assent=GROUP) as cluster, configured_servers(cluster) as [server]:
        host = cluster[1]
        store = Path(host.directory, "lib/store.sqlite")
        store.write_bytes(b"old data")
        server.start()
        assert server.wait_exit(30) == EXIT_CONFIG
        assert "store.sqlite: it has the format of assent-etcd 0.9.0" in logged(server)
        assert store.read_bytes() == b"old data" and not store.with_name("db").exists()

        store.unlink()
        server.start()
        cluster.start()
        wait_for(lambda: Client(host).put("k", "kept"), 30, "the first write")
        for command, reason in (("write", "no longer supported"), ("read", "answers no queries")):
            result = host.ctl("debug", command, input=OLD_ENTRY, timeout=20)
            assert result.rc != 0 and reason in str(result), str(result)
        assert Client(host).get("k") == "kept"


def test_old_ledger_entry_is_never_skipped():
    with Cluster(1, assent=GROUP) as cluster, configured_servers(cluster) as [server]:
        with stamp_recorders(cluster) as applications:
            host = cluster.start()
            applications.wait_healthy()
            result = host.ctl("debug", "write", input=OLD_ENTRY, timeout=20)
            assert result.rc == 0, str(result)
        for attempt in (1, 2):
            server.start()
            assert server.wait_exit(30) == EXIT_CONFIG
            assert logged(server).count("the write has the format of an earlier") == attempt


@pytest.mark.time_limit(200)
@pytest.mark.parametrize("file", [SNAPSHOT, SQLITE_SNAPSHOT], ids=lambda file: file.stem)
def test_saved_snapshot_is_restorable(file):
    with Cluster(3, assent=GROUP) as cluster, configured_servers(cluster) as servers:
        host = cluster[1]
        cluster.start_corosync()
        host.daemon.start()
        servers[0].start()
        wait_for(lambda: host.status()["application"]["state"] == "healthy", 30, "assent-etcd")
        if file == SQLITE_SNAPSHOT:
            result = host.try_restore(file, "--force")
            assert result.rc != 0 and "See OLD DATA" in str(result), str(result)
            file = Path(cluster.directory, "converted")
            subprocess.run([CONVERTER, SQLITE_SNAPSHOT, file], check=True)
        host.restore(file, "--force")

        client = Client(host)
        response = wait_for(lambda: client.call("kv/range", **EVERYTHING), 60, "a read")
        assert response["kvs"] == SAVED_KEYS
        assert_compacted(client, SAVED_REVISION)
        assert client.call("lease/timetolive", ID=SAVED_LEASE)["grantedTTL"] == "3600"
