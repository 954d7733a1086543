"""Tests assent-etcd with Debian's etcd clients, large messages, its quota and certificates."""

import json
import os
import ssl
import subprocess
from contextlib import ExitStack, contextmanager

import pytest

from assentcluster import wait_for
from assentcluster.etcd import Client, Pair, logged, text
from assentcluster.etcd_grpc import GrpcClient, etcdctl, make_etcdctl_command
from assentcluster.process import Process

MIB = 1 << 20
RESOURCE_EXHAUSTED = 8
RABBITMQ = "/usr/lib/rabbitmq/bin/rabbitmq-server"
ETCD3 = """
import etcd3
client = etcd3.client()
events, cancel = client.watch_prefix("etcd3/")
lease = client.lease(60)
client.put("etcd3/a", "1", lease=lease)
assert client.get("etcd3/a")[0] == b"1"
assert client.replace("etcd3/a", "1", "2") and not client.replace("etcd3/a", "1", "3")
client.put("etcd3/b", "leased", lease=lease)
assert lease.refresh()[0].TTL == 60 and lease.keys == [b"etcd3/b"]
lease.revoke()
assert [next(events).value for _ in range(4)] == [b"1", b"2", b"leased", b""]
cancel()
with client.lock("etcd3") as lock:
    assert lock.is_acquired()
assert client.status().version and list(client.members) and not list(client.list_alarms())
"""
ETCD3GW = """
from etcd3gw.client import Etcd3Client
client = Etcd3Client(api_path="/v3/")
events, cancel = client.watch_prefix("gw/")
assert client.create("gw/a", "1") and not client.create("gw/a", "2")
client.put("gw/b", "x" * 5000, lease=client.lease(60))
assert [next(events)["kv"]["value"] for _ in range(2)] == [b"1", b"x" * 5000]
cancel()
assert client.get("gw/a") == [b"1"] and client.delete("gw/a")
with client.lock("gw") as lock:
    assert lock.is_acquired()
assert client.status()["version"] and client.members()
"""


@contextmanager
def running_etcdctl(host, name, *arguments):
    log = f"{host.directory}/log/etcdctl-{name}.log"
    process = Process("etcdctl", host.namespaces, make_etcdctl_command(*arguments), log)
    process.start()
    try:
        yield process
    finally:
        process.kill()


def wait_output(process, expected):
    wait_for(lambda: expected in logged(process), 30, f"{process.name} to print {expected!r}")


def check_etcdctl_keys(host):
    def run(*arguments, **options):
        return etcdctl(host, *arguments, **options).stdout

    first = json.loads(run("put", "k", "one", "-w", "json"))["header"]["revision"]
    assert run("put", "k", "two", "--prev-kv") == "OK\nk\none\n"
    assert run("get", "k", "--rev", first) == "k\none\n"
    assert run("txn", input='value("k") = "two"\n\nput k three\n\nget k\n\n').startswith("SUCCESS")
    with running_etcdctl(host, "watch", "watch", "k", "--rev", first + 2, "--prev-kv") as watch:
        wait_output(watch, "PUT\nk\ntwo\nk\nthree\n")
        assert run("del", "k") == "1\n"
        wait_output(watch, "DELETE\nk\nthree\n")
    run("compaction", first + 1)
    assert "has been compacted" in etcdctl(host, "get", "k", "--rev", first, check=False).stderr

    lease = run("lease", "grant", 60).split()[1]
    run("put", "leased", "v", "--lease", lease)
    assert "TTL(60)" in run("lease", "keep-alive", "--once", lease)
    assert "keys([leased])" in run("lease", "timetolive", "--keys", lease)
    assert lease in run("lease", "list")
    run("lease", "revoke", lease)
    assert run("get", "leased") == ""

    assert run("lock", "mutex", "echo", "locked") == "locked\n"
    with running_etcdctl(host, "elect", "elect", "office", "candidate"):
        with running_etcdctl(host, "observe", "elect", "--listen", "office") as observer:
            wait_output(observer, "\ncandidate\n")


def check_etcdctl_administration(host):
    [status] = json.loads(etcdctl(host, "endpoint", "status", "-w", "json").stdout)
    assert status["Status"]["version"] == "3.5.30", status
    assert status["Status"]["leader"] and status["Status"]["dbSize"], status
    health = etcdctl(host, "endpoint", "health")
    assert "is healthy" in health.stdout + health.stderr, health
    assert etcdctl(host, "endpoint", "hashkv").stdout
    assert "127.0.0.1:2379" in etcdctl(host, "member", "list").stdout
    assert etcdctl(host, "alarm", "list").stdout == ""
    result = etcdctl(host, "member", "remove", "2", check=False)
    assert result.returncode and "Unimplemented" in result.stderr and "assent" in result.stderr
    for path, expected in (("/health", '"true"'), ("/version", "3.5.30"), ("/metrics", "# TYPE")):
        status, body = Client(host).get_page(path)
        assert status == 200 and expected in body, (path, status, body)


def check_large_messages(client):
    value = "x" * (3 * MIB // 2 - 1024)
    for number in range(4):
        client.put(f"large/{number}", value)
    keys = {"key": text("large/"), "range_end": text("large0")}
    assert [kv["value"] for kv in client.call("kv/range", **keys)["kvs"]] == [text(value)] * 4
    _, response = client.request(
        "kv/put", {"key": text("large/"), "value": text(value + "x" * 4096)}
    )
    assert response.get("message") == "etcdserver: request is too large", response
    client.call("kv/deleterange", **keys)


def check_progress_requests(client):
    with client.open_stream("watch") as stream:
        stream.send(create_request={"key": text("progress")})
        assert next(stream)["created"]
        written = client.put("progress")
        latest = client.put("unwatched")
        stream.send(progress_request={})
        assert int(next(stream)["events"][0]["kv"]["mod_revision"]) == written
        progress = next(stream)
        assert (progress["watch_id"], int(progress["header"]["revision"])) == ("-1", latest)


def check_quota(host, server):
    client = Client(host)
    request = {"key": text("filler"), "value": text("x" * MIB)}
    for _ in range(40):
        status, response = client.request("kv/put", request)
        if status != 200:
            break
    assert response.get("code") == RESOURCE_EXHAUSTED, response
    wait_for(lambda: "NOSPACE" in etcdctl(host, "alarm", "list").stdout, 20, "the alarm")
    wait_for(lambda: "NOSPACE alarm is active" in logged(server), 20, "the alarm to be logged")
    assert client.get("filler")
    revision = client.call("kv/deleterange", key=text("filler"))["header"]["revision"]
    client.call("kv/compaction", revision=revision, physical=True)
    assert "database space exceeded" in etcdctl(host, "put", "k", "v", check=False).stderr
    etcdctl(host, "alarm", "disarm")
    client.call("kv/put", **request)
    assert etcdctl(host, "alarm", "list").stdout == ""


@pytest.mark.time_limit(300)
def test_clients_work_up_to_the_limits():
    config = f"timeout_ms: 20000\nquota_bytes: {20 * MIB}\n"
    with Pair(lambda host: config) as pair:
        [host] = pair.cluster.others(pair.cluster.wait_master().node)
        check_etcdctl_keys(host)
        check_etcdctl_administration(host)
        for script in (ETCD3, ETCD3GW):
            host.run("/usr/bin/python3", "-B", "-c", script, timeout=60)
        check_progress_requests(GrpcClient(host))
        for transport in (Client, GrpcClient):
            check_large_messages(transport(host))
        check_quota(host, pair.servers[host.node])


def issue_certificate(directory, name, issuer=None, address=None):
    """Creates `name`.crt and `name`.key. Without an issuer, the certificate is an authority's."""
    command = ["openssl", "req", "-x509", "-nodes", "-subj", f"/CN={name}", "-newkey", "ec"]
    command += ["-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", f"{name}.key"]
    if issuer:
        command += ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"]
        command += ["-addext", "basicConstraints=CA:FALSE"]
    if address:
        command += ["-addext", f"subjectAltName=IP:{address}"]
    subprocess.run(
        [*command, "-out", f"{name}.crt"], cwd=directory, check=True, capture_output=True
    )


def configure_tls(host):
    directory = os.path.dirname(host.directory)
    if not os.path.exists(f"{directory}/ca.crt"):
        issue_certificate(directory, "ca")
    issue_certificate(directory, f"node{host.node}", "ca", host.address)
    return (
        f"tls_listen: {host.address}:2380\ntls_certificate: {host.directory}.crt\n"
        f"tls_key: {host.directory}.key\ntls_client_ca: {directory}/ca.crt\n"
        "tls_client_names: apiserver impostor\n"
    )


def run_etcdctl_over_tls(hosts, certificate, *arguments, **options):
    directory = os.path.dirname(hosts[0].directory)
    files = [f"--cacert={directory}/ca.crt"]
    if certificate:
        files += [f"--cert={directory}/{certificate}.crt", f"--key={directory}/{certificate}.key"]
    endpoints = ",".join(f"https://{host.address}:2380" for host in hosts)
    return etcdctl(hosts[0], *files, *arguments, endpoints=endpoints, **options)


def check_certificates(pair):
    host, other = pair.cluster
    directory = pair.cluster.directory

    def make_client(name):
        context = ssl.create_default_context(cafile=f"{directory}/ca.crt")
        if name:
            context.load_cert_chain(f"{directory}/{name}.crt", f"{directory}/{name}.key")
        return Client(other, 2380, host.address, tls=context)

    def can_write(name):
        try:
            return make_client(name).request("kv/put", {"key": text("k")})[0] == 200
        except OSError:
            return False

    def read_serial_number():
        with make_client("apiserver").connect() as connection:
            return connection.getpeercert()["serialNumber"]

    issue_certificate(directory, "other-ca")
    for name, issuer in (("apiserver", "ca"), ("unlisted", "ca"), ("impostor", "other-ca")):
        issue_certificate(directory, name, issuer)
    assert can_write("apiserver")
    for name in ("unlisted", "impostor", None):
        assert not can_write(name), f"a client with the certificate {name} can write"
    run_etcdctl_over_tls([host], "apiserver", "put", "k", "v")

    connected, old_serial_number = make_client("apiserver"), read_serial_number()
    connected.put("before")
    issue_certificate(directory, f"node{host.node}", "ca", host.address)
    wait_for(lambda: read_serial_number() != old_serial_number, 30, "the new certificate", 0.2)
    connected.put("after")


def check_password(pair):
    host = pair.cluster[1]

    def put(password, key):
        user = f"--user=writer:{password}"
        return run_etcdctl_over_tls([host], "unlisted", user, "put", key, "v", check=False)

    for command in (
        "user add root:root",
        "user add writer:secret",
        "role add writer",
        "role grant-permission writer --prefix readwrite /a/",
        "user grant-role writer writer",
        "auth enable",
    ):
        etcdctl(pair.cluster[2], *command.split())
    assert put("secret", "/a/k").returncode == 0
    assert "permission denied" in put("secret", "/b/k").stderr
    assert "authentication failed" in put("wrong", "/a/k").stderr
    etcdctl(host, "--user=root:root", "auth", "disable")


def check_clients_leave_node_without_daemon(pair):
    healthy = pair.cluster.wait_master()
    [sick] = pair.cluster.others(healthy.node)
    sick.daemon.kill()
    wait_for(lambda: Client(sick).get_page("/health")[0] == 503, 30, "/health to fail")
    wait_for(lambda: Client(healthy).put("k"), 30, "the other node to accept writes")

    def closes_connections():
        try:
            Client(sick).request("kv/range", {"key": text("k")})
        except OSError:
            return True
        return False

    wait_for(closes_connections, 30, "the node to close the connections of calls")
    for number in range(4):
        run_etcdctl_over_tls([sick, healthy], "apiserver", "put", "k", number)
        result = run_etcdctl_over_tls([sick, healthy], "apiserver", "get", "k")
        assert result.stdout == f"k\n{number}\n", result
    sick.daemon.start()
    pair.wait_healthy()
    assert run_etcdctl_over_tls([sick], "apiserver", "get", "k").stdout == "k\n3\n"


@pytest.mark.time_limit(300)
def test_remote_clients_authenticate_and_fail_over():
    with Pair(configure_tls) as pair:
        check_certificates(pair)
        check_password(pair)
        check_clients_leave_node_without_daemon(pair)


def test_certificate_that_must_not_sign_is_refused_with_the_cause():
    with Pair(lambda host: configure_tls(host) + f"tls_max_version: 1.{host.node + 1}") as pair:
        context = ssl.create_default_context(cafile=f"{pair.cluster.directory}/ca.crt")
        for host in pair.cluster:
            server, cause = pair.servers[host.node], "lacks digitalSignature"
            command = "openssl req -x509 -nodes -subj /CN=node -newkey rsa:2048 -addext".split()
            command += ["keyUsage=keyEncipherment,dataEncipherment"]
            command += ["-keyout", f"{host.directory}.key", "-out", f"{host.directory}.crt"]
            subprocess.run(command, check=True, capture_output=True)
            wait_for(lambda: cause in logged(server), 60, "the refusal of the reload")
            assert Client(host, 2380, host.address, tls=context).get_page("/version")[0] == 200
            server.stop()
            for options in (["--test"], []):
                result = pair.run(host, *options, check=False)
                assert result.returncode == 78 and cause in result.stderr, result


def test_settings_restrict_tls_versions():
    limits = {1: "tls_min_version: 1.3", 2: "tls_max_version: 1.2"}
    with Pair(lambda host: configure_tls(host) + limits[host.node]) as pair:

        def get_version_page(host, version):
            context = ssl.create_default_context(cafile=f"{pair.cluster.directory}/ca.crt")
            context.minimum_version = context.maximum_version = version
            return Client(host, 2380, host.address, tls=context).get_page("/version")

        old, new = ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3
        for node, allowed, refused in ((1, new, old), (2, old, new)):
            assert get_version_page(pair.cluster[node], allowed)[0] == 200
            with pytest.raises(ssl.SSLError):
                get_version_page(pair.cluster[node], refused)


def make_rabbitmq(host):
    """Returns the process of a broker that finds its peers through the local assent-etcd."""
    settings = {
        "peer_discovery_backend": "etcd",
        "etcd.endpoints.1": "127.0.0.1:2379",
        "etcd.username": "rabbit",
        "etcd.password": "secret",
    }
    with open(f"{host.directory}/lib/rabbitmq.conf", "w", encoding="ascii") as file:
        file.writelines(f"cluster_formation.{key} = {value}\n" for key, value in settings.items())
    command = [
        # The PID namespace ensures that Erlang's helper processes exit with the broker.
        *("unshare", "--pid", "--kill-child", "env", "HOME=/var/lib"),
        f"RABBITMQ_NODENAME=rabbit@{host.address}",
        "RABBITMQ_USE_LONGNAME=true",
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-setcookie test",
        "RABBITMQ_CONFIG_FILE=/var/lib/rabbitmq.conf",
        "RABBITMQ_ENABLED_PLUGINS_FILE=/var/lib/plugins",
        "RABBITMQ_ENABLED_PLUGINS=rabbitmq_peer_discovery_etcd",
        "RABBITMQ_LOGS=-",
        RABBITMQ,
    ]
    return Process("RabbitMQ", host.namespaces, command, f"{host.directory}/log/rabbitmq.log")


@pytest.mark.manual
@pytest.mark.time_limit(400)
def test_rabbitmq_with_password_forms_a_cluster():
    if not os.path.exists(RABBITMQ):
        pytest.skip("the package rabbitmq-server is not installed")
    with Pair() as pair, ExitStack() as stack:
        client = Client(pair.cluster[1])
        client.add_user("rabbit", "secret", "/rabbitmq/")
        client.enable_auth()
        for host in pair.cluster:
            broker = make_rabbitmq(host)
            broker.start()
            stack.callback(broker.kill)
            wait_for(
                lambda broker=broker: not broker.alive or "startup complete" in logged(broker),
                150,
                "RabbitMQ to start",
                0.5,
            )
            assert broker.alive, "".join(broker.log_tail())
        wait_output(broker, f"rabbit on node 'rabbit@{pair.cluster[1].address}' up")
