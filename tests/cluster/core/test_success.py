"""Tests what a successful write guarantees, and which versions may attach (rules R33 and R34)."""

import asyncio
import json
import pathlib
import re

import pytest

from assentcluster import example, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.attached import write_entry
from assentcluster.build import TEST_DIRECTORY

pytestmark = pytest.mark.ci


class Tallies(example.Example):
    def __init__(self, cluster):
        program = f"{TEST_DIRECTORY}/assentcluster/tally.py"
        environment = cluster.build.python_environment()
        environment["PYTHONPATH"] += f":{TEST_DIRECTORY}"
        super().__init__(
            cluster,
            "tally",
            lambda store: ["/usr/bin/python3", "-BP", program, store],
            env=environment,
            pipe_stdin=True,
        )

    def get_path(self, node, suffix=""):
        return pathlib.Path(self.store[node] + suffix)

    def read_sum(self, node):
        return json.loads(self.get_path(node).read_text("ascii"))["sum"]

    def read_log(self, node):
        return pathlib.Path(self.by_node[node].log).read_text("utf-8")

    def corrupt(self, node):
        self.by_node[node].kill()
        store = json.loads(self.get_path(node).read_text("ascii"))
        self.get_path(node).write_text(json.dumps(store | {"sum": 7}), "ascii")
        self.by_node[node].start()
        self.wait_healthy()

    def rebuild(self, node):
        self.by_node[node].kill()
        self.get_path(node).unlink()
        self.by_node[node].start()

    def install(self, node, version):
        self.get_path(node, ".version").write_text(str(version), "ascii")
        self.restart(node)


def start(cluster, tallies):
    master = cluster.start()
    tallies.wait_healthy()
    assert write_entry(master, "+100", timeout=20).rc == 0
    cluster.wait_converged()
    return master


def request_text(host, command, data=""):
    result = host.ctl(command, input=data, as_json=False, timeout=20)
    assert result.rc == 0, str(result)
    return result.out.strip()


def list_findings(host):
    return {finding["id"]: finding for finding in host.ctl("check", timeout=20).json["findings"]}


def test_write_that_a_majority_has_not_applied_does_not_succeed():
    with example.attached_cluster() as cluster, Tallies(cluster) as tallies:
        master = start(cluster, tallies)
        first, second = cluster.others(master.node)
        for host in (first, second):
            tallies.get_path(host.node, ".stuck").touch()
        result = write_entry(first, "+1", timeout=2)
        assert (result.rc, result.json["outcome"]) == (113, "confirmed"), str(result)
        missing = [item["node"] for item in result.json["receipts"] if not item["acknowledged"]]
        assert missing == sorted([first.node, second.node])

        tallies.get_path(second.node, ".stuck").unlink()
        assert request_text(first, "write", "+1") == "102"
        assert [tallies.read_sum(host.node) for host in (master, first, second)] == [102, 100, 102]


def test_application_finds_its_own_write_in_its_store():
    with example.attached_cluster() as cluster, Tallies(cluster) as tallies:
        master = start(cluster, tallies)
        node, other = (host.node for host in cluster.others(master.node))
        tallies.get_path(node, ".stuck").touch()
        tallies.by_node[node].send_line("+1")
        wait_for(lambda: tallies.read_sum(other) == 101, 30, "the other follower to apply it")
        assert request_text(master, "write", "+1") == "102"
        tallies.get_path(node, ".stuck").unlink()
        wait_for(lambda: "result" in tallies.read_log(node), 30, "the reply")
        assert re.search("result 101, store 10[12]", tallies.read_log(node))


def test_differing_master_is_outvoted_until_it_is_rebuilt():
    with example.attached_cluster() as cluster, Tallies(cluster) as tallies:
        node = start(cluster, tallies).node
        tallies.corrupt(node)
        assert cluster[node].ctl("master", "move", node, timeout=20).rc == 0
        assert request_text(cluster[node], "write", "+1") == "101"
        wait_for(lambda: cluster.wait_master().node != node, 30, "another master")
        assert tallies.read_sum(node) == 8

        cluster[node].daemon.stop()
        cluster[node].daemon.start()
        cluster.wait_master()
        assert request_text(cluster[node], "read") == "101"
        wait_for(lambda: "diverged" in list_findings(cluster.wait_master()), 30, "the finding")

        tallies.rebuild(node)
        tallies.wait_healthy()
        assert request_text(cluster[node], "write", "+1") == "102"


def test_pair_survives_a_stuck_store_and_reports_differing_results():
    cluster = example.attached_cluster(Arbiters.conf(1) + "\n", size=2, quorum="two_node: 0")
    with cluster, Arbiters(cluster) as arbiters, Tallies(cluster) as tallies:
        master = cluster.start()
        arbiters.start(master)
        arbiters.wait_agreed()
        (follower,) = cluster.others(master.node)
        assert request_text(master, "write", "+100") == "100"
        assert tallies.read_sum(follower.node) == 100

        tallies.get_path(follower.node, ".stuck").touch()
        assert request_text(master, "write", "+1") == "101"
        assert f"node{follower.node}" in str(list_findings(master)["node-unhealthy"])
        tallies.get_path(follower.node, ".stuck").unlink()
        cluster.wait_converged()

        tallies.corrupt(follower.node)
        arbiters.wait_agreed()
        result = write_entry(master, "+1", timeout=20)
        assert result.rc == 113 and "results_differ" in result.out, str(result)
        wait_for(lambda: "replicas-differ" in list_findings(master), 30, "the finding")
        assert request_text(master, "read") == "102"

        tallies.rebuild(follower.node)
        wait_for(lambda: "replicas-differ" not in list_findings(master), 30, "the finding to end")
        assert request_text(master, "write", "+1") == "103"


async def write_stamped(cluster, host):
    assent = example.python_binding(cluster.build)
    async with assent.Client("kv", host.unix_socket, 20_000, stamp_writes=True) as client:
        await client.write(b"+1")


def test_version_below_the_minimum_is_refused():
    def require_refusal(version, minimum):
        tallies.install(3, version)
        assert tallies.by_node[3].wait_exit(30) == 1
        message = f"has version {version}, but the group requires version {minimum}"
        assert message in tallies.read_log(3)

    def upgrade(version):
        for host in cluster:
            tallies.install(host.node, version)
        wait_for(
            lambda: all(
                voter.get("application_version") == version
                for host in cluster
                for voter in host.status()["voters"]
            ),
            30,
            f"version {version}",
        )
        tallies.wait_healthy()

    with example.attached_cluster() as cluster, Tallies(cluster) as tallies:
        start(cluster, tallies)
        upgrade(2)
        asyncio.run(write_stamped(cluster, cluster[1]))
        cluster.wait_converged()
        cluster[3].daemon.stop()
        cluster[3].daemon.start()
        require_refusal(1, 2)

        upgrade(2)
        restored = cluster[1].try_restore(cluster[1].back_up(), "--force")
        assert restored.rc == 0, str(restored)
        tallies.wait_healthy()
        require_refusal(0, 2)

        early = cluster[1].ctl("config", "set", "kv.min_version=3", timeout=20)
        assert early.rc != 0 and "has version 2" in early.out, str(early)
        upgrade(3)
        raised = cluster[1].ctl("config", "set", "kv.min_version=3", timeout=20)
        assert raised.rc == 0, str(raised)
        require_refusal(2, 3)
