"""Tests `assentctl call` against the allocator example."""

import json
import select
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from assentcluster import Cluster, example, raw_session, wait_for

CONF = "groups: kv pool\npool {\napplication: attached\n}"
WAIT_NOTICE_FIELD = 8  # See ServerFrame in proto/client.proto.


@pytest.mark.quick
def test_call_runs_methods_and_explains_failures():
    with Cluster(assent=CONF) as cluster:
        program = cluster.build.program("allocator")
        pool = example.Example(cluster, "allocator", lambda store: [program, "serve", store])
        with pool:
            cluster.start()
            for host in cluster:
                wait_for(
                    lambda host=host: host.ctl("status", group="pool").json["can_write"],
                    30,
                    f"node {host.node} to accept commands",
                )

            def call(node, *arguments, code=0, **options):
                result = cluster[node].ctl("call", *arguments, as_json=False, **options)
                assert result.rc == code, str(result)
                return result.err if code else result.out

            methods = cluster[1].ctl("call", "pool").json["methods"]
            kinds = {method["name"]: method["kind"] for method in methods}
            assert kinds == {"allocate": "command", "release": "command", "list": "query"}

            assert call(1, "pool", "allocate", '["ann", 600]') == '"192.0.2.1"\n'
            assert call(2, "pool", "allocate", "-", input='["bob", 600]') == '"192.0.2.2"\n'
            assert call(3, "pool", "release", '"ann"') == ""
            leases = call(2, "pool", "list")
            assert json.loads(leases) == {"bob": "192.0.2.2"}
            wait_for(
                lambda: call(1, "pool", "list", "--level", "local") == leases,
                30,
                "node 1 to apply all commands",
            )

            refused = cluster[1].ctl("call", "pool", "release", '"ann"')
            assert (refused.rc, refused.json["error_name"]) == (108, "NoLease"), str(refused)
            # The replicas reject these arguments, so the reason travels through assentd.
            for node in cluster.hosts:
                assert "invalid: " in call(node, "pool", "allocate", '["ann", "soon"]', code=65)
            assert "invalid: " in call(1, "pool", "list", "1", code=65)
            assert "available: allocate" in call(1, "pool", "alocate", code=65)
            assert "key-value store" in call(1, "kv", "get", code=65)
            assert "machine upgrade" in call(1, "pool", "renew", code=65)
            assert "one JSON array" in call(1, "pool", "allocate", "ann", "600", code=64)
            error = call(1, "pol", "list", code=65)
            assert "(available: kv, pool). Check the name" in error and "-g" not in error

            pool.by_node[3].kill()
            error = call(3, "pool", "list", "--level", "local", timeout=1, code=124)
            assert "no application is attached on node3" in error and "more time" not in error
            pool.by_node[3].start()


def relay_until_explained(listener, daemon_path):
    """Relays one session, and withholds the daemon's output after its first wait notice.

    Returns the withheld bytes when either side closes the session.
    """
    listener.settimeout(30)
    with listener.accept()[0] as client, socket.socket(socket.AF_UNIX) as daemon:
        daemon.connect(daemon_path)
        has_explained, withheld = False, b""
        while readable := select.select([daemon, client], [], [], 30)[0]:
            try:
                body = raw_session.read_body(readable[0])
            except ConnectionError:
                break
            if readable[0] is client:
                daemon.sendall(raw_session.frame(body))
            elif has_explained:
                withheld += body
            else:
                client.sendall(raw_session.frame(body))
                has_explained = WAIT_NOTICE_FIELD in raw_session.parse(body)
        return withheld


@pytest.mark.ci
@pytest.mark.parametrize("level", ["local", "linearizable"])
def test_reason_survives_daemon_that_stalls_at_the_deadline(level):
    with Cluster(assent=CONF) as cluster:
        cluster.start()
        host = cluster[3]
        wait_for(
            lambda: "application" in host.ctl("status", group="pool").json["reason"],
            30,
            "the daemon to miss the application",
        )
        path = f"{host.directory}/relay"
        with socket.create_server(
            path, family=socket.AF_UNIX
        ) as relay, ThreadPoolExecutor() as pool:
            withheld = pool.submit(relay_until_explained, relay, host.unix_socket)
            result = host.ctl(
                "-s", path, "call", "--level", level, "pool", "list", timeout=4, as_json=False
            )
        assert withheld.result(), "the daemon gave its reason only in its final reply"
        assert result.rc != 0 and "application" in result.err, str(result)
