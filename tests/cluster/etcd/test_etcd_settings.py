"""Tests assent-etcd as its own user, with the settings of the cluster and of assent.conf."""

import os
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.etcd import Client, Server, logged, text
from assentcluster.installation import NOBODY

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
EXIT_CONFIG = 78


@contextmanager
def create_node(etcd_section=ETCD_SECTION):
    """Yields a cluster of one node, its host and its assent-etcd. Nothing is running yet."""
    with Cluster(1, assent=SETTINGS) as cluster:
        host = cluster[1]
        host.write_assent_conf(host.read_assent_conf() + etcd_section)
        host.run("install", "-d", "-o", "nobody", "/var/lib/etcd")
        server = Server(host, options=())
        # The build directory may be inaccessible to other users, so libtool's wrapper is bypassed.
        host.run("mount", "--mkdir", "--bind", cluster.build.directory, "/run/build")
        library = "LD_LIBRARY_PATH=/run/build/src/client/libassent/.libs"
        server.argv = ["env", library, *NOBODY, "/run/build/src/etcd/program/.libs/assent-etcd"]
        try:
            yield cluster, host, server
        finally:
            server.kill()
            print("".join(server.log_tail(15)))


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

        host.change_settings("assent-etcd.fence.2.addresses=::1", "assent-etcd.fence.2.agent=/none")
        result = host.run(*server.argv, "--test", check=False)
        assert result.returncode == EXIT_CONFIG and "no program /none" in result.stderr, result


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
            for command in (("watch", "--from", 1), ("debug", "read"), ("debug", "write")):
                result = host.ctl(*remote, *command, group=group, input="x")
                assert result.rc == EXIT_NOT_PERMITTED, str(result)
        assert host.ctl(*remote, "put", "color", "red", group="kv").rc == EXIT_NOT_PERMITTED


def test_defaults_do_not_replace_the_file_of_an_earlier_version():
    with create_node(etcd_section="") as (cluster, host, server):
        os.makedirs(host.namespaces.path("/etc/assent-etcd"))
        host.run("touch", "/etc/assent-etcd/assent-etcd.conf.dpkg-bak")
        cluster.start()
        server.start()
        assert server.wait_exit(30) == EXIT_CONFIG and "is no longer read" in logged(server)
