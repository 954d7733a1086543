"""Tests the jobs, probes, settings and sizes that a site brings along from etcd."""

import glob
import json
import os
import random
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import grpc
import pytest

from assentcluster import wait_for
from assentcluster.etcd import EVERYTHING, Client, Pair, logged, text
from assentcluster.etcd_grpc import GrpcClient, etcdctl

MIB = 1 << 20
METRICS_PORT = 2381
PLAIN_GROUP = "\nkv {\napplication: attached\n}\n"
SITE = f"""timeout_ms: 20000
listen: 0.0.0.0:2379
trusted_networks: 10.77.0.0/30
metrics_listen: 0.0.0.0:{METRICS_PORT}
max_request_bytes: 10M
max_txn_ops: 1000
"""
# The metrics in the alerts and the dashboard that etcd's repository provides.
STANDARD_METRICS = """etcd_disk_backend_commit_duration_seconds_bucket
etcd_disk_wal_fsync_duration_seconds_bucket etcd_mvcc_db_total_size_in_bytes
etcd_mvcc_db_total_size_in_use_in_bytes etcd_network_client_grpc_received_bytes_total
etcd_network_client_grpc_sent_bytes_total etcd_network_peer_received_bytes_total
etcd_network_peer_round_trip_time_seconds_bucket etcd_network_peer_sent_bytes_total
etcd_network_peer_sent_failures_total etcd_server_has_leader etcd_server_leader_changes_seen_total
etcd_server_proposals_failed_total etcd_server_quota_backend_bytes grpc_server_handled_total
grpc_server_handling_seconds_bucket grpc_server_started_total process_resident_memory_bytes"""
MAY_BE_ZERO = ("failures_total", "failed_total", "changes_seen_total")


def read_metric(page, name):
    """Returns the sum of a metric's samples, or None if it has none."""
    samples = re.findall(rf"^{name}(?:{{.*}})? (\S+)$", page, flags=re.M)
    return sum(map(float, samples)) if samples else None


def check_requests(pair, host):
    for transport in (Client, GrpcClient):
        client, value = transport(host), "v" * (9 * MIB)
        client.put("large", value)
        assert client.get("large") == value
        puts = [{"request_put": {"key": text(f"many/{number}")}} for number in range(1001)]
        assert "too many operations" in client.request("kv/txn", {"success": puts})[1]["message"]
        client.call("kv/txn", success=puts[1:])
    assert "too many operations" in logged(pair.servers[host.node])
    # The second option is the authority that version 3.5.0 of etcd's Go client sends.
    for option in (
        ("grpc.default_compression_algorithm", grpc.Compression.Gzip.value),
        ("grpc.default_authority", "#initially=[http://a:2379;http://b:2379]"),
    ):
        client = GrpcClient(host, channel=[option])
        client.put("k", option[0] * 1000)
        assert client.get("k") == option[0] * 1000
    assert client.call("health") == {"status": "SERVING"}


def check_network_access(pair, host):
    outsider = pair.arbiters[0]
    assert Client(pair.cluster[3 - host.node], address=host.address).put("remote")
    _, reply = Client(outsider, address=host.address).request("kv/put", {"key": text("k")})
    assert "not in trusted_networks" in reply["message"]
    monitor = Client(outsider, METRICS_PORT, host.address)
    assert monitor.request("maintenance/status", {})[0] == 403
    page = monitor.get_page("/metrics")[1]
    for name in STANDARD_METRICS.split():
        total = read_metric(page, name)
        assert total or (total == 0 and name.endswith(MAY_BE_ZERO)), name


def check_jobs(pair, host):
    client = Client(host)
    for _ in range(3):
        revision = client.put("large", os.urandom(5 * MIB))
    etcdctl(host, "compact", revision)
    etcdctl(host, "defrag")
    assert read_metric(client.get_page("/metrics")[1], "assent_etcd_disk_bytes") < 6 * MIB
    etcdctl(pair.cluster[3 - host.node], "move-leader", host.node)
    assert client.call("maintenance/status")["leader"] == str(host.node)

    client.add_user("ann", "secret", "k")
    expected = client.enable_auth().call("kv/range", **EVERYTHING)["kvs"]
    file = f"{pair.cluster.directory}/snapshot.db"
    etcdctl(host, "--user=root:root", "snapshot", "save", file)
    client.call("auth/user/delete", name="ann")
    client.put("lost")
    host.restore(file, "--force")
    for restored in map(Client, pair.cluster):
        restored.wait_ready().log_in("ann", "secret").get("k")
        assert restored.log_in("root", "root").call("kv/range", **EVERYTHING)["kvs"] == expected
    Client(host).log_in("root", "root").call("auth/disable")


def check_node_without_master(pair):
    master = pair.cluster.wait_master()
    [follower] = pair.cluster.others(master.node)
    for host in pair.cluster:
        listed = etcdctl(host, "member", "list", endpoints=f"{host.address}:2379").stdout
        assert all(f"http://{each.address}:2379" in listed for each in pair.cluster), listed
    pair.cluster.switch.cut(follower.node)
    client = Client(follower)
    wait_for(lambda: "leader" not in client.call("maintenance/status"), 60, "the master's loss")
    assert "no leader" in etcdctl(follower, "endpoint", "status").stdout
    for path in ("/livez", "/health?serializable=true"):
        assert client.get_page(path)[0] == 200, path
    wait_for(lambda: Client(master).put("k"), 60, "a write on the other node")
    health = ["--dial-timeout=1s", "--command-timeout=2s", "endpoint", "health", "--cluster"]
    assert etcdctl(master, *health, check=False).returncode != 0

    with closing(GrpcClient(follower).watch(key=text("watched"))) as watch:
        assert "canceled" not in next(watch)
        pair.cluster.switch.heal()
        revision = Client(master).put("watched")
        assert next(watch)["events"][0]["kv"]["mod_revision"] == str(revision)


@pytest.mark.time_limit(300)
@pytest.mark.ci
@pytest.mark.default_timeouts
def test_requests_probes_and_routine_jobs():
    with Pair(lambda host: SITE) as pair:
        [follower] = pair.cluster.others(pair.cluster.wait_master().node)
        check_requests(pair, follower)
        check_network_access(pair, follower)
        check_jobs(pair, follower)
        check_node_without_master(pair)


@pytest.mark.default_timeouts
def test_lock_that_is_repeated_on_another_node_has_one_holder():
    with Pair(lambda host: "timeout_ms: 20000\n") as pair:
        good = pair.cluster.wait_master()
        [hanging] = pair.cluster.others(good.node)
        client, name = Client(good), text("lock")
        first, second = (client.call("lease/grant", TTL=600)["ID"] for _ in range(2))
        key = client.call("lock/lock", name=name, lease=first)["key"]
        body = json.dumps({"name": name, "lease": second})
        with Client(hanging).connect() as connection:
            head = f"POST /v3/lock/lock HTTP/1.1\r\nHost: a\r\nContent-Length: {len(body)}\r\n\r\n"
            connection.sendall((head + body).encode())
            wait_for(lambda: count_lock_waiters(hanging) == 1, 20, "the first call to wait")
            pair.servers[hanging.node].pause()
        wait_for(lambda: client.call("lock/unlock", key=key), 60, "the lock's release")
        key = client.call("lock/lock", name=name, lease=second)["key"]
        pair.servers[hanging.node].resume()
        wait_for(lambda: count_lock_waiters(hanging) == 0, 20, "the first call to end")
        # This write follows the one with which the first call has withdrawn.
        wait_for(lambda: Client(hanging).call("kv/deleterange", key=text("x")), 60, "a write")
        assert client.call("kv/range", key=key).get("kvs"), "the holder has lost its lock"


def count_lock_waiters(host):
    return read_metric(Client(host).get_page("/metrics")[1], "assent_etcd_lock_waiters")


@pytest.mark.time_limit(300)
@pytest.mark.ci
def test_values_on_the_disk_are_served_and_verified():
    values = {f"k/{number:03}": random.Random(number).randbytes(100_000) for number in range(200)}
    keys = {"key": text("k/"), "range_end": text("k0")}

    def read_values(client):
        return [kv["value"] for kv in client.call("kv/range", **keys)["kvs"]]

    def restart(host, while_stopped=lambda: None):
        assert pair.servers[host.node].stop() == 0
        while_stopped()
        pair.servers[host.node].start()

    with Pair(lambda host: "timeout_ms: 20000\n") as pair:
        host = pair.cluster[1]
        client = Client(host)
        first = min(client.put(key, value) for key, value in values.items())
        expected = [text(value) for value in values.values()]
        restart(host)
        client = Client(host).wait_ready()
        with ThreadPoolExecutor(12) as pool:
            readers = [kind(host) for kind in (Client, GrpcClient) for _ in range(6)]
            assert all(result == expected for result in pool.map(read_values, readers))
        read = {"request_range": {"key": text("k/000")}}
        [response] = client.call("kv/txn", success=[read])["responses"]
        assert response["response_range"]["kvs"][0]["value"] == expected[0]
        put = client.call("kv/put", key=text("k/001"), value=expected[1], prev_kv=True)
        assert put["prev_kv"]["value"] == expected[1]
        with closing(GrpcClient(host).watch(**keys, start_revision=first)) as watch:
            events = (event for response in watch for event in response.get("events", []))
            assert [next(events)["kv"]["value"] for _ in values] == expected

        def damage_a_value():
            file = max(glob.glob(f"{host.directory}/lib/db/*.blob"), key=os.path.getsize)
            with open(file, "r+b") as stream:
                stream.seek(50_000)
                stream.write(b"damage")

        # No client reads the value, so only the background verification can find the damage.
        restart(host, damage_a_value)
        server = pair.servers[host.node]
        assert server.wait_exit(60) == 1 and "sets the damaged files aside" in logged(server)
        server.start()
        assert read_values(Client(host).wait_ready()) == expected
        assert os.path.isdir(f"{host.directory}/lib/db/damaged-1")


@pytest.mark.time_limit(600)
@pytest.mark.heavy
def test_deleting_many_watched_keys_keeps_the_master_and_the_leases():
    count, batch = 500_000, 1000
    keys = {"key": text("k/"), "range_end": text("k0")}
    with Pair(lambda host: SITE + "grpc_timeout_ms: 60000\n", group=PLAIN_GROUP) as pair:
        master = pair.cluster.wait_master()
        client = GrpcClient(master)
        for first in range(0, count, batch):
            puts = [{"request_put": {"key": text(f"k/{first + n:06}")}} for n in range(batch)]
            client.call("kv/txn", success=puts)
        master = pair.cluster.wait_master()
        lease, epoch = client.hold("job", 60), master.status()["epoch"]
        with GrpcClient(master).open_stream("watch") as watch:
            watch.send(create_request=dict(keys, prev_kv=True, fragment=True))
            assert next(watch)["created"]
            assert client.call("kv/deleterange", **keys)["deleted"] == str(count)
            assert next(watch)["fragment"]
        assert client.renew(lease)
        assert pair.cluster.wait_master().status()["epoch"] == epoch


def test_clients_without_credentials_cannot_displace_renewals():
    renewals = "{}" * 2000
    floods = [
        f"POST /v3/lease/keepalive HTTP/1.1\r\nHost: a\r\nAuthorization: wrong\r\n"
        f"Content-Length: {len(renewals)}\r\n\r\n{renewals}",
        "HEAD /metrics HTTP/1.1\r\nHost: a\r\n\r\n" * 1000,
    ]
    with Pair(lambda host: "timeout_ms: 20000\n") as pair, ExitStack() as stack:
        master = pair.cluster.wait_master()
        [follower] = pair.cluster.others(master.node)
        holder, epoch = Client(follower), master.status()["epoch"]
        lease = holder.hold("job", 600)
        for host, flood in zip((follower, master), floods):
            strangers = [stack.enter_context(Client(host, uid=12345).connect()) for _ in range(60)]
            for _ in range(3):
                for stranger in strangers:
                    stranger.sendall(flood.encode())
                assert holder.renew(lease)
        assert pair.cluster.wait_master().status()["epoch"] == epoch
