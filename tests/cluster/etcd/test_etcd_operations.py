"""Tests restarts, failover, backups and migration of assent-etcd."""

import shutil
import socket
import subprocess

import pytest

from assentcluster import wait_for
from assentcluster.corosync_conf import SMALL_LEDGER
from assentcluster.etcd import (
    EVERYTHING,
    LONG_TIMEOUT,
    Client,
    Pair,
    assert_compacted,
    logged,
    text,
)

LONG_TTL_S = 3600


def read_everything(client):
    return client.call("kv/range", **EVERYTHING)["kvs"]


def delete_database(host):
    shutil.rmtree(f"{host.directory}/lib/db")


def check_socket_activation(pair, host):
    """The test keeps the listening socket across restarts, as systemd does."""
    server = pair.servers[host.node]
    assert server.stop() == 0
    script = 'exec 3<&0 </dev/null; LISTEN_PID=$$ LISTEN_FDS=1 exec "$@"'
    with host.namespaces.socket() as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", 2379))
        listener.listen()
        for _ in range(2):
            with Client(host).connect() as early, subprocess.Popen(
                host.namespaces.command(["sh", "-c", script, "sh", *server.argv]), stdin=listener
            ) as process:
                try:
                    early.sendall(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
                    assert early.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 200"
                    wait_for(lambda: Client(host).put("activated"), 30, "a write")
                    process.terminate()
                    assert process.wait(20) == 0
                finally:
                    process.kill()


@pytest.mark.quick
def test_keys_leases_and_watches_work_across_nodes():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        first, second = map(Client, pair.cluster)
        watch = second.watch(key=text("k"))
        assert next(watch)["created"]
        lease = first.hold("k", LONG_TTL_S)
        assert second.get("k") == "held" and second.renew(lease)
        assert next(watch)["events"][0]["kv"]["lease"] == lease


@pytest.mark.time_limit(300)
@pytest.mark.ci
def test_state_survives_restarts_and_the_loss_of_a_database():
    with Pair(lambda host: LONG_TIMEOUT, assent=SMALL_LEDGER) as pair:
        client = Client(pair.cluster[1])
        first = client.put("k", "old")
        lease = client.hold("k", LONG_TTL_S)
        written = pair.cluster[1].indexes()["last"]
        wait_for(
            lambda: client.put("filler", "x" * 500_000)
            and min(host.indexes()["first"] for host in pair.cluster) > written,
            120,
            "the first writes to be removed from the ledgers",
        )
        expected = read_everything(client)

        def check_replicas():
            pair.wait_healthy()
            hashes = set()
            for replica in map(Client, pair.cluster):
                assert read_everything(replica) == expected, "the keys have changed"
                [old] = replica.call("kv/range", key=text("k"), revision=first)["kvs"]
                assert old["value"] == text("old") and replica.renew(lease)
                hashes.add(replica.call("maintenance/hashkv")["hash"])
            assert len(hashes) == 1, hashes

        # Both are down at the same time, so neither can get a snapshot from the other.
        for server in pair.servers.values():
            server.kill()
        for server in pair.servers.values():
            server.start()
        check_replicas()

        pair.servers[2].kill()
        delete_database(pair.cluster[2])
        pair.servers[2].start()
        check_replicas()
        # The daemons compare digests every 50 writes.
        for _ in range(110):
            Client(pair.cluster[2]).put("counter")
        assert not any("digest" in logged(host.daemon) for host in pair.cluster)
        check_socket_activation(pair, pair.cluster[2])


def check_restore(pair):
    cluster = pair.cluster
    file = f"{cluster.directory}/backup"
    expected = read_everything(Client(cluster[2]))
    saved = cluster[2].save_snapshot(file)
    assert saved.rc == 0, str(saved)
    seen = max(Client(cluster[2]).put("lost") for _ in range(5))
    cluster[2].restore(file, "--force")
    pair.wait_healthy()
    for client in map(Client, cluster):
        response = client.call("kv/range", **EVERYTHING)
        assert response["kvs"] == expected, "the restored keys differ"
        assert seen < int(response["header"]["revision"]) < 10**14
        assert_compacted(client, seen)

    # No clock can tell that the revision has been raised since the backup.
    pair.run(cluster[1], "bump-revision", "--minimum", str(5 * 10**13))
    cluster[2].restore(file, "--force")
    pair.wait_healthy()
    assert 5 * 10**13 < Client(cluster[1]).put("later") < 10**14


@pytest.mark.time_limit(300)
@pytest.mark.ci
def test_restore_raises_the_revision():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        Client(pair.cluster[1]).hold("leased", LONG_TTL_S)
        check_restore(pair)


def test_new_master_keeps_writes_and_expires_leases():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        master = pair.cluster.wait_master()
        [other] = pair.cluster.others(master.node)
        writer, reader = Client(master), Client(other)
        kept = writer.hold("kept", LONG_TTL_S)
        for number in range(50):
            writer.put("counter", str(number))
            assert reader.get("counter") == str(number), "a read was stale"
        writer.hold("abandoned", 5)
        revision = writer.put("counter", "last")
        master.daemon.kill()
        pair.servers[master.node].kill()

        assert wait_for(lambda: reader.get("counter"), 60, "a read") == "last"
        assert reader.put("after") > revision
        wait_for(lambda: reader.get("abandoned") is None, 60, "the lease to expire")
        assert reader.renew(kept)

        master.daemon.start()
        pair.servers[master.node].start()
        pair.wait_healthy()
        assert read_everything(Client(master)) == read_everything(reader)
