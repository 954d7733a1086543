"""Tests assent-etcd on two nodes and an arbiter.
tests/cluster/patroni tests it with real Patroni and PostgreSQL.
"""

import json
import os
import random
import socket
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest

from assentcluster import wait_for
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.etcd import EVERYTHING, LONG_TIMEOUT, Client, Pair, Refused, logged, text
from assentcluster.installer import lose_host
from assentcluster.quorum import expect_steady_quorum

# A lease with this TTL cannot expire during a test, so its removal has another cause.
LONG_TTL_S = 3600
TIMED_OUT, DENIED = 4, 7
CLIENT_PORT = "client_port: 5408\ninitial_keys: /etc/corosync/clients.keys"


def configure_other_daemon(host):
    host.write_secret("clients.keys", b"etcd:" + b"5a" * 32 + b"\n")
    return LONG_TIMEOUT + (
        f"other_daemons: 10.77.0.{3 - host.node}:5408\n"
        "other_daemons_key: /etc/corosync/clients.keys\n"
    )


def assert_refused(code, call, *arguments, **options):
    try:
        reply = call(*arguments, **options)
    except Refused as error:
        assert error.code == code, error
        return
    raise AssertionError(f"{arguments} {options} was not refused: {reply}")


# Debian 12's tooz passes etcd3gw.client() an argument that only the class Etcd3Client accepts.
TOOZ = """import sys, etcd3gw, testtools.run
from etcd3gw.client import Etcd3Client
etcd3gw.client = Etcd3Client
testtools.run.main(["tooz", "tooz.tests.test_coordination"], sys.stdout)"""


@pytest.mark.time_limit(400)
def test_tooz_test_suite_passes():
    with Pair(lambda host: LONG_TIMEOUT) as pair:
        Client(pair.cluster[1]).wait_ready()
        result = pair.cluster[1].namespaces.run(
            ["/usr/bin/python3", "-B", "-c", TOOZ],
            timeout=360,
            check=False,
            env=dict(os.environ, TOOZ_TEST_URL="etcd3+http://127.0.0.1:2379?api_version=v3"),
        )
        assert (
            result.returncode == 0 and "\nOK" in result.stdout and "Ran 0" not in result.stdout
        ), (result.stdout[-5000:] + result.stderr[-2000:])
        print("# " + " ".join(result.stdout.splitlines()[-2:]))


class Load:
    """Generates load through each node: puts, a watch that resumes after errors, and lease
    renewals.
    """

    TTL_S = 4

    def __init__(self):
        self.stopping = threading.Event()
        # Maps each revision to the value that was written.
        self.written = {}
        # For each node, the (revision, value) pairs that its watch has received.
        self.seen = {1: [], 2: []}
        self.renewals = {1: 0, 2: 0}
        # The nodes whose watch may skip compacted revisions, once.
        self.may_skip = set()
        # For each node, the revisions that its watch has reported as compacted.
        self.skipped = {1: (), 2: ()}

    def write(self, host):
        client, count = Client(host), 0
        while not self.stopping.wait(0.02):
            count += 1
            with suppress(OSError, Refused):
                revision = client.put("load", value := f"{host.node}.{count}")
                assert self.written.setdefault(revision, text(value)) == text(
                    value
                ), f"two writes have revision {revision}"

    def watch(self, host):
        seen, oldest = self.seen[host.node], 2
        while not self.stopping.wait(0.05):
            with suppress(OSError, Refused):
                for result in Client(host).watch(
                    **EVERYTHING, start_revision=max(seen[-1][0] + 1 if seen else 0, oldest)
                ):
                    # The server ends its watches when it loads a snapshot that is older than
                    # its store. The history must still be complete when the watch resumes.
                    if "the store has been replaced" in result.get("cancel_reason", ""):
                        break
                    if "compact_revision" in result and host.node in self.may_skip:
                        self.may_skip.remove(host.node)
                        oldest = int(result["compact_revision"])
                        self.skipped[host.node] = range(seen[-1][0] + 1, oldest)
                        break
                    assert "compact_revision" not in result, result
                    seen += [
                        (int(event["kv"]["mod_revision"]), event["kv"].get("value"))
                        for event in result.get("events", [])
                    ]
                    if self.stopping.is_set():
                        return

    def renew(self, host):
        client, lease, renewed_at = Client(host), None, 0
        while not self.stopping.wait(0.2):
            with suppress(OSError, Refused):
                began = time.monotonic()
                lease = lease or client.call("lease/grant", TTL=self.TTL_S)["ID"]
                if client.renew(lease):
                    self.renewals[host.node] += 1
                    renewed_at = began
                else:
                    assert (
                        time.monotonic() - renewed_at >= self.TTL_S
                    ), "a lease expired before its TTL"
                    lease = None

    def wait_progress(self, work):
        revision, renewals = max(self.written, default=0), dict(self.renewals)

        def has_progressed():
            for future in work:
                assert not future.done(), future.result()
            return all(
                self.seen[node][-1][0] > revision + 5 and self.renewals[node] > renewals[node]
                for node in (1, 2)
            )

        wait_for(has_progressed, 60, "writes, watches and renewals to progress on both nodes")


def make_faults(pair):
    def restart(process):
        process.kill()
        process.start()

    def lose_store(host):
        pair.servers[host.node].kill()
        host.run("rm", "-r", "/var/lib/db")
        pair.servers[host.node].start()

    def restore(host):
        result = host.ctl("repair", "replica", host.back_up("--keep", 1), timeout=30)
        assert result.rc == 0, str(result)

    return [
        lambda host: restart(host.daemon),
        lambda host: restart(pair.servers[host.node]),
        lose_store,
        restore,
    ]


@pytest.mark.time_limit(300)
@pytest.mark.default_timeouts
def test_watches_and_leases_survive_kills():
    load = Load()
    with Pair() as pair, ThreadPoolExecutor(6) as pool:
        clients = [Client(host).wait_ready() for host in pair.cluster]
        clients[0].hold("forgotten", Load.TTL_S)
        work = [
            pool.submit(job, host)
            for job in (load.write, load.watch, load.renew)
            for host in pair.cluster
        ]
        try:
            todo = [
                (fault, at_master) for fault in make_faults(pair) for at_master in (True, False)
            ]
            for fault, at_master in random.sample(todo, len(todo)):
                load.wait_progress(work)
                master = pair.cluster.wait_master().node
                fault(pair.cluster[master if at_master else 3 - master])
                pair.wait_healthy()
            load.wait_progress(work)
            last = max(load.written)
            wait_for(
                lambda: all(seen[-1][0] >= last for seen in load.seen.values()),
                30,
                "both watches to receive all writes",
            )
        finally:
            load.stopping.set()
            wait_for(
                lambda: Client(pair.cluster[1]).put("last"), 30, "a write that wakes the watches"
            )
        for future in work:
            future.result()
        for seen in load.seen.values():
            assert [revision for revision, _ in seen[: last - 1]] == list(
                range(2, last + 1)
            ), "a watch skipped or repeated a revision"
            assert all(load.written.get(revision, value) == value for revision, value in seen)
        wait_for(
            lambda: clients[0].get("forgotten") is None
            and "leases" not in clients[0].call("lease/leases"),
            30,
            "the leases to expire",
        )
        assert not any(
            "digest" in logged(host.daemon) for host in pair.cluster
        ), "the replicas differ"


@pytest.mark.default_timeouts
def test_node_without_a_master_neither_renews_nor_keeps_a_watch():
    with Pair() as pair:
        leader = pair.cluster.wait_master()
        [other] = pair.cluster.others(leader.node)
        lease = Client(leader).hold("/service/main/leader", 300)
        watch = Client(other).watch(**EVERYTHING)
        assert next(watch)["created"]
        pair.cluster.switch.cut(other.node)
        assert [result.get("canceled") for result in watch] == [
            True
        ], "the watch on the side without a master was not cancelled"
        assert_refused(TIMED_OUT, Client(other).renew, lease)
        assert_refused(TIMED_OUT, Client(other).get, "/service/main/leader")
        assert_refused(TIMED_OUT, next, Client(other).watch(**EVERYTHING))
        wait_for(lambda: Client(leader).renew(lease), 30, "the leader to renew its lease")


def test_survivor_keeps_corosyncs_quorum_during_restore_and_without_its_application():
    with Pair(quorum=QUORUM_DEVICE) as pair:
        survivor, lost = pair.cluster
        Client(survivor).wait_ready()
        assert survivor.ctl("wait", "redundant", timeout=60).rc == 0
        lose_host(lost, survivor)
        backup = survivor.back_up()
        Client(survivor).wait_ready().hold("lock", 10)
        with expect_steady_quorum(survivor):
            survivor.restore(backup)
            pair.servers[survivor.node].kill()
            assert survivor.ctl("wait", "healthy", timeout=6).rc != 0


def test_other_daemons_serve_requests_while_corosync_is_down():
    with Pair(configure_other_daemon, assent=CLIENT_PORT) as pair:
        host, other = pair.cluster
        lease = Client(host).wait_ready().hold("held", 300)
        host.corosync.stop()
        wait_for(lambda: Client(other).put("remote", "written"), 60, "a write on the other node")
        wait_for(lambda: Client(host).renew(lease), 30, "a forwarded renewal")
        wait_for(lambda: Client(host).get("remote") == "written", 30, "a forwarded read")


@pytest.mark.ci
def test_other_daemons_serve_requests_while_assentd_is_down():
    with Pair(configure_other_daemon, assent=CLIENT_PORT) as pair:
        host, other = pair.cluster
        lease = Client(host).wait_ready().hold("held", LONG_TTL_S)
        host.daemon.kill()
        wait_for(
            lambda: '\nassent_etcd_serving{cluster="assent-test"} 0'
            in Client(host).get_page("/metrics")[1],
            30,
            "the grace period for a restart of assentd to end",
        )
        revision = wait_for(
            lambda: Client(other).put("k", "first"), 60, "a write on the other node"
        )
        reply = wait_for(lambda: Client(host).call("kv/range", key=text("k")), 60, "a read")
        assert reply["kvs"][0]["value"] == text("first")
        assert int(reply["header"]["revision"]) >= revision
        assert wait_for(lambda: Client(host).put("k", "second"), 60, "a write") > revision
        wait_for(lambda: Client(host).renew(lease), 60, "a renewal")
        assert Client(other).get("k") == "second"


def check_local_users(pair, host):
    assert_refused(DENIED, Client(host, uid=65534).put, "k")
    assert_refused(DENIED, next, Client(host, uid=65534).watch(**EVERYTHING))
    assert_refused(DENIED, Client(host, address="::1", uid=65534).put, "k")
    Client(host, address="::1", uid=4711).put("k")
    # The kernel reports root as the owner of a socket once it is closed and its FIN is
    # acknowledged. Such a request must not be accepted as root's.
    pair.servers[host.node].pause()
    body = json.dumps({"key": text("closed")})
    with Client(host, uid=65534).connect() as connection:
        connection.sendall(
            "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\n"
            f"Content-Length: {len(body)}\r\n\r\n{body}".encode()
        )
    wait_for(
        lambda: host.run("ss", "-Htn", "state", "fin-wait-2", "dport", "2379").stdout,
        20,
        "the client's FIN to be acknowledged",
    )
    pair.servers[host.node].resume()
    Client(host).put("after")
    assert Client(host).get("closed") is None
    with ExitStack() as stack:
        for _ in range(450):
            stack.enter_context(Client(host, uid=65534).connect())
        Client(host).put("not crowded out")
    for garbage in (b"\0\xff\r\n\r\n", b"GET /" + b"x" * 20000):
        with Client(host).connect() as connection:
            connection.sendall(garbage)
            assert connection.recv(12, socket.MSG_WAITALL) == b"HTTP/1.1 400"


def check_passwords(pair, host, remote):
    def client(name):
        return remote(
            token=remote().call("auth/authenticate", name=name, password=f"{name}'s")["token"]
        )

    assert_refused(DENIED, remote().get, "/a/k")
    root = Client(pair.cluster[2])
    root.add_user("writer", "writer's", "/a/")
    root.add_user("reader", "reader's", "", "READ")
    root.enable_auth()
    assert_refused(3, Client(host).get, "/a/k")
    assert remote().call("cluster/member/list")["members"][0]["clientURLs"] == [
        f"https://{host.address}:2380"
    ]
    assert_refused(3, remote().get, "/a/k")
    assert_refused(3, remote().call, "auth/authenticate", name="writer", password="wrong")
    assert_refused(3, remote().call, "auth/authenticate", name="nobody", password="")
    assert_refused(16, remote(token="writer.00").get, "/a/k")
    writer, reader = client("writer"), client("reader")
    lease = writer.hold("/a/k", LONG_TTL_S)
    assert reader.get("/a/k") == "held"
    assert_refused(DENIED, reader.put, "/a/k")
    assert_refused(DENIED, reader.call, "lease/revoke", ID=lease)
    assert_refused(DENIED, writer.put, "/b/k")
    assert_refused(
        DENIED,
        writer.call,
        "kv/txn",
        failure=[{"request_txn": {"success": [{"request_delete_range": EVERYTHING}]}}],
    )
    assert_refused(DENIED, next, writer.watch(key=text("/a/"), range_end="AA=="))
    assert_refused(DENIED, writer.call, "lease/revoke", ID=root.hold("/b/leader", LONG_TTL_S))
    # Tokens must survive a restart, because Patroni 3.0 does not authenticate again when a renewal
    # is refused.
    pair.servers[host.node].stop()
    pair.servers[host.node].start()
    assert remote(token=writer.token).wait_ready().renew(lease)
    watch = writer.watch(key=text("/a/"), range_end=text("/a0"))
    assert next(watch)["created"]
    root.call("auth/user/changepw", name="writer", password="another")
    with suppress(ConnectionError, ssl.SSLError):
        assert not list(watch)
    assert_refused(16, remote(token=writer.token).get, "/a/k")


@pytest.mark.ci
def test_permissions_and_tls_are_enforced():
    local = LONG_TIMEOUT + "listen: 127.0.0.1:2379 [::1]:2379\nlocal_users: root 4711\n"
    with Pair(lambda host: local) as pair:
        host, other = pair.cluster
        Client(host).wait_ready()
        check_local_users(pair, host)
        certificate = f"{host.directory}/etc/certificate"
        subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ed25519",
                "-nodes",
                "-subj",
                "/CN=test",
                "-addext",
                f"subjectAltName=IP:{host.address}",
                "-keyout",
                f"{host.directory}/etc/key",
                "-out",
                certificate,
            ],
            check=True,
            capture_output=True,
        )
        tls = (
            f"tls_listen: {host.address}:2380\ntls_certificate: /etc/corosync/certificate\n"
            "tls_key: /etc/corosync/key\n"
        )
        pair.configure(host, f"listen: {host.address}:2379\n")
        result = pair.run(host, check=False)
        assert result.returncode == 78 and "only loopback" in result.stderr, result
        pair.configure(host, local + tls)
        pair.servers[host.node].stop()
        pair.servers[host.node].start()
        Client(host).wait_ready()
        context = ssl.create_default_context(cafile=certificate)
        check_passwords(
            pair, host, lambda **options: Client(other, 2380, host.address, tls=context, **options)
        )
