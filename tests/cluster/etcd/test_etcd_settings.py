"""Tests assent-etcd as its own user, with the settings of the cluster and of assent.conf."""

from contextlib import ExitStack, contextmanager

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.etcd import Client, Server, logged, text
from assentcluster.etcd_grpc import GrpcClient
from assentcluster.installation import NOBODY, hang_user_directory

SETTINGS = """\
groups: kv,etcd
client_port: 5408
etcd.application: attached
etcd.user: nobody
"""
PORT = 2479
ETCD_SECTION = f"""\
assent-etcd {{
directory: /var/lib/etcd/db
listen: 127.0.0.1:{PORT}
timeout_ms: 20000
}}
"""
EXIT_NOT_PERMITTED = 77


@contextmanager
def create_server(host):
    host.write_assent_conf(host.read_assent_conf() + ETCD_SECTION)
    host.run("install", "-d", "-o", "nobody", "/var/lib/etcd")
    server = Server(host, options=())
    # The build directory may be inaccessible to other users, so libtool's wrapper is bypassed.
    host.run("mount", "--mkdir", "--bind", host.build.directory, "/run/build")
    library = "LD_LIBRARY_PATH=/run/build/src/client/libassent/.libs"
    server.argv = ["env", library, *NOBODY, "/run/build/src/etcd/program/.libs/assent-etcd"]
    try:
        yield server
    finally:
        server.kill()
        print("".join(server.log_tail(15)))


@contextmanager
def create_node():
    """Yields a cluster of one node, its host and its assent-etcd. Nothing is running yet."""
    with Cluster(1, assent=SETTINGS) as cluster, create_server(cluster[1]) as server:
        yield cluster, cluster[1], server


def test_node_with_outdated_permissions_serves_only_root():
    settings = SETTINGS + "assent-etcd.local_users: root,4711,4712\n"
    with Cluster(assent=settings) as cluster, ExitStack() as stack:
        servers = [stack.enter_context(create_server(host)) for host in cluster]
        cluster.start()
        for server in servers:
            server.start()
        root, revoked, kept = (Client(cluster[3], PORT, uid=uid) for uid in (0, 4711, 4712))

        def try_put(client):
            return client.request("kv/put", {"key": text("k")})[0]

        with cluster[3].block_settings():
            revoked.wait_ready().put("k")
            watch = revoked.watch(key=text("watched"))
            assert next(watch)["created"]
            change = ("config", "set", "--yes", "assent-etcd.local_users=root,4712")
            cluster[1].ctl(*change, limit=60)
            wait_for(lambda: try_put(revoked) == 504, 20, "the refusal", 0.2)
            root.put("watched")
            with pytest.raises(ValueError, match="newer permissions"):
                next(watch)
            assert try_put(root) == 200
            assert kept.get_page("/health")[0] == 503
            assert GrpcClient(cluster[3], PORT, uid=4712).request("health", {})[0] != 200
            servers[2].stop()
            servers[2].start()
            root, revoked = (Client(cluster[3], PORT, uid=uid) for uid in (0, 4711))
            root.wait_ready()
            assert try_put(revoked) == 504 and try_put(root) == 200
        wait_for(lambda: try_put(kept) == 200, 30, "the new permissions", 0.2)
        assert try_put(revoked) == 403


@pytest.mark.time_limit(120)
def test_start_and_revocation_do_not_wait_for_the_directory_of_users():
    """The default of local_users names postgres, which the host's files lack."""
    with create_node() as (cluster, host, server):
        cluster.start()
        hang_user_directory(host)
        server.start()
        Client(host, PORT).wait_ready().put("k")
        user = Client(host, PORT, uid=4711)
        for users, status in (("root,remote,4711", 200), ("root,remote", 403)):
            change = f"assent-etcd.local_users={users}"
            assert host.ctl("config", "set", "--yes", change, timeout=20).rc == 0
            wait_for(
                lambda status=status: user.request("kv/put", {"key": text("k")})[0] == status,
                20,
                f"the status {status}",
                0.2,
            )


@pytest.mark.ci
def test_server_waits_for_the_settings_and_follows_the_access_rules():
    with create_node() as (cluster, host, server):
        assert "checking only" in host.run(*server.argv, "--test").stdout
        server.start()
        wait_for(lambda: "waiting for the cluster's settings" in logged(server), 30, "the delay")
        cluster.start()
        Client(host, PORT).wait_ready().put("k")

        def try_put():
            return Client(host, PORT, uid=4711).request("kv/put", {"key": text("k")})[0]

        assert try_put() == 403
        for users, code in (("root,4711", 200), ("root", 403)):
            host.change_settings(f"assent-etcd.local_users={users}")
            wait_for(lambda code=code: try_put() == code, 30, f"the status code {code}", 0.1)

        assert "checking only" not in host.run(*server.argv, "--test").stdout


@pytest.mark.ci
def test_key_for_another_group_cannot_follow_the_writes():
    with create_node() as (cluster, host, server):
        server.start()
        cluster.start()
        Client(host, PORT).wait_ready().enable_auth().put("password", "confidential")
        assert host.put("color", "green").rc == 0
        added = host.ctl("key", "add", "reader", "--read", "kv", timeout=30)
        host.write_secret("reader.key", added.json["key"].encode() + b"\n")
        remote = ("-s", f"{host.address}:5408", "--key-file", "/etc/corosync/reader.key")
        assert host.ctl(*remote, "get", "color", group="kv").json["value"] == "green"
        for group in ("etcd", "_settings"):
            for command in (("watch", "--from", 1), ("read",), ("write",)):
                result = host.ctl(*remote, *command, group=group, input="x")
                assert result.rc == EXIT_NOT_PERMITTED, str(result)
        assert host.ctl(*remote, "put", "color", "red", group="kv").rc == EXIT_NOT_PERMITTED
