"""Tests the format of a new group of assent-etcd, and its handling of other formats."""

import shutil
from pathlib import Path

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import TEST_DIRECTORY
from assentcluster.etcd import (
    EVERYTHING,
    GROUP,
    LONG_TIMEOUT,
    Client,
    Pair,
    configured_servers,
    logged,
    text,
)
from assentcluster.stamps import stamp_recorders

pytestmark = pytest.mark.ci

EXIT_CONFIG = 78
# This is an Entry with the format 2 and no commands.
OLD_ENTRY = "\x20\x02"
# A backup whose snapshot has format 2, and the export of the same data.
OLD_BACKUP = Path(TEST_DIRECTORY, "other-formats/etcd-format-2.tar")
OLD_EXPORT = OLD_BACKUP.with_name("etcd-export.db")
SAVED_LEASE = "4414520165028554674"
SAVED_KEYS = [
    dict(key=text("a"), value=text("second"), create_revision="2", mod_revision="3", version="2"),
    dict(key=text("b"), value=text("held"), create_revision="4", mod_revision="4", version="1")
    | dict(lease=SAVED_LEASE),
]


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


def test_old_peer_is_refused():
    with Cluster(1, assent=GROUP) as cluster, configured_servers(cluster) as [server]:
        host = cluster[1]
        server.start()
        cluster.start()
        wait_for(lambda: Client(host).put("k", "kept"), 30, "the first write")
        for command, reason in (("write", "has format 2"), ("read", "answers no queries")):
            result = host.ctl(command, input=OLD_ENTRY, timeout=20)
            assert result.rc != 0 and reason in str(result), str(result)
        assert Client(host).get("k") == "kept"


def test_old_ledger_entry_is_never_skipped():
    with Cluster(1, assent=GROUP) as cluster, configured_servers(cluster) as [server]:
        with stamp_recorders(cluster) as applications:
            host = cluster.start()
            applications.wait_healthy()
            result = host.ctl("write", input=OLD_ENTRY, timeout=20)
            assert result.rc == 0, str(result)
        for attempt in (1, 2):
            server.start()
            assert server.wait_exit(30) == EXIT_CONFIG
            assert logged(server).count("the write has format 2") == attempt


def test_old_data_moves_only_through_export_and_import():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        host = pair.cluster.wait_master()
        client = Client(host)
        client.put("k", "kept")
        refused = host.try_restore(OLD_BACKUP, "--force")
        assert refused.rc == 65 and "has format 2, which" in refused.err, str(refused)
        assert client.get("k") == "kept"
        target = f"{host.directory}/export.db"
        refused = pair.run(host, "export", OLD_BACKUP, "--snapshot", target, check=False)
        assert refused.returncode == 65 and "has format 2, which" in refused.stderr, refused

        pair.run(host, "import", "--yes", "--snapshot", shutil.copy(OLD_EXPORT, target))
        client.log_in("root", "root")
        assert client.call("kv/range", **EVERYTHING)["kvs"] == SAVED_KEYS
        assert client.call("lease/timetolive", ID=SAVED_LEASE)["grantedTTL"] == "3000"
