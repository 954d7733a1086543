"""Tests stamped writes, application versions and checkpoint requests through the Python binding."""

import asyncio
import json
import time

from assentcluster import Cluster, example, wait_for
from assentcluster.stamps import stamp_recorders

ATTACHED = "groups: kv\nkv {\napplication: attached\n}"
SMALL_LEDGER = """
max_write_bytes: 65536
ledger_segment_bytes: 1048576
ledger_retain_bytes: 1048576"""


def call(cluster, host, request, stamp_writes=True):
    """Runs the coroutine `request(client)` with a client of `host`, and returns its result."""
    assent = example.python_binding(cluster.build)

    async def run():
        async with assent.Client(
            "kv", host.unix_socket, timeout_ms=20_000, stamp_writes=stamp_writes
        ) as client:
            return await request(client)

    return asyncio.run(run())


def write(cluster, host, stamp_writes=True):
    return call(cluster, host, lambda client: client.write(b"x"), stamp_writes)


def equal_stamps(cluster):
    """Returns the stamps that the applications have received, which must be equal on all nodes."""
    cluster.wait_converged()
    local = example.python_binding(cluster.build).ReadLevel.LOCAL
    first, *others = (
        json.loads(call(cluster, host, lambda client: client.read(b"", local)).data)
        for host in cluster
    )
    assert all(other == first for other in others), (first, others)
    return first


def wait_versions(host, versions):
    wait_for(
        lambda: [voter.get("application_version") for voter in (host.status() or {})["voters"]]
        == versions,
        20,
        f"node {host.node} to know the application versions {versions}",
    )


def test_stamps_are_equal_on_all_nodes_and_checkpoints_free_the_ledger():
    with (
        Cluster(assent=ATTACHED + SMALL_LEDGER) as cluster,
        stamp_recorders(cluster) as applications,
    ):
        cluster.start()
        applications.wait_healthy()
        for host in cluster:
            wait_versions(host, [1, 1, 1])
        began_us = time.time() * 1e6
        for host in cluster:
            assert write(cluster, host).ok
        ended_us = time.time() * 1e6
        assert write(cluster, cluster[1], stamp_writes=False).ok

        # Upgrade one application at a time. Each one replays the ledger. Node 3 also misses a
        # write, which it must fetch from another node.
        for node in (1, 2, 3):
            applications.by_node[node].kill()
            applications.by_node[node].argv[-1] = "2"
            if node == 3:
                cluster[3].daemon.stop()
                dump = cluster[3].ctl("debug", "ledger", "dump", as_json=False).out
                assert "from node 2, application version 1" in dump, dump
                assert write(cluster, cluster[1]).ok
                cluster[3].daemon.start()
            applications.by_node[node].start()
            wait_versions(cluster[node], [2] * node + [1] * (3 - node))
            applications.wait_healthy()
        for host in cluster:
            wait_versions(host, [2, 2, 2])
        assert "application version 2" in cluster[1].show_group(as_json=False).out
        assert write(cluster, cluster[2]).ok

        stamps = equal_stamps(cluster)
        assert [stamp["node"] for stamp in stamps] == [1, 2, 3, 0, 1, 2]
        assert [stamp["version"] for stamp in stamps] == [1, 1, 1, 0, 1, 2]
        assert all(began_us <= stamp["time_us"] <= ended_us for stamp in stamps[:3])
        assert stamps[3] == {"time_us": 0, "seed": 0, "node": 0, "version": 0}
        assert len({stamp["seed"] for stamp in stamps}) == len(stamps)

        async def write_six_segments(client):
            for _ in range(100):
                assert (await client.write(bytes(60_000))).ok

        call(cluster, cluster[1], write_six_segments)
        wait_for(
            lambda: all(host.indexes()["first"] > 20 for host in cluster),
            30,
            "checkpoints to allow compaction",
        )
        applications.restart(1)
        applications.wait_healthy()
        assert len(equal_stamps(cluster)) == len(stamps) + 100
