"""Tests that a single failure leaves one of two nodes with all groups and corosync's quorum (rule
R21), and that `status`, `check` and `node drain` say so only when it is true.
"""

import os
from contextlib import ExitStack, contextmanager

import pytest

from assentcluster import Cluster, etcd, jobs, wait_for
from assentcluster.arbiters import FIRST, STATE, Arbiters
from assentcluster.cluster import move_master
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.diagnostics import wait_outage_risks
from assentcluster.quorum import wait_all_votes
from assentcluster.runbook import Operator
from assentcluster.shim import SYNC_FAILS, SYNC_NORMAL, Shim

DEADLINE_S = 60


class Site:
    """Two nodes with assent's quorum device. The groups named "etcd*" run assent-etcd."""

    def __init__(self, cluster, arbiters, groups):
        self.cluster, self.arbiters, self.groups = cluster, arbiters, groups
        self.ports = {name: 2379 + i for i, name in enumerate(groups) if name.startswith("etcd")}
        self.servers = {
            (host.node, group): self._create_server(host, group)
            for host in cluster
            for group in self.ports
        }

    def _create_server(self, host, group):
        os.mkdir(f"{host.directory}/lib/{group}")
        text = (
            f"assent-etcd {{\ngroup: {group}\ndirectory: /var/lib/{group}/db\n"
            f"listen: 127.0.0.1:{self.ports[group]}\n}}\n"
        )
        host.write_secret(f"{group}.conf", text.encode())
        return etcd.Server(host, ("-c", f"/etc/corosync/{group}.conf"))

    def get_status(self, node, group="kv"):
        return self.cluster[node].ctl("status", group=group, limit=DEADLINE_S).json

    def list_masters(self, node):
        return [self.get_status(node, group)["master"] for group in self.groups]

    def wait_text(self, node, text, group="kv"):
        """Waits until the output of `assentctl status` contains `text`."""

        def is_shown():
            result = self.cluster[node].ctl("status", group=group, as_json=False, limit=DEADLINE_S)
            if text not in result.out:
                raise ValueError(str(result))
            return True

        wait_for(is_shown, DEADLINE_S, f'node {node} to show "{text}"', interval=0.2)

    def wait_redundant(self):
        for group in self.groups:
            for host in self.cluster:
                self.wait_text(host.node, "the loss of any one node", group)
        wait_all_votes(self.cluster)

    def place_masters(self, *nodes):
        for group, node in zip(self.groups, nodes, strict=True):
            move_master(self.cluster, node, group)
        self.wait_redundant()

    def wait_write(self, node, group):
        def write():
            if group in self.ports:
                return etcd.Client(self.cluster[node], self.ports[group]).put("probe")
            return self.cluster[node].ctl("put", "probe", "1", group=group).rc == 0

        wait_for(write, 30, f"node {node} to write to group {group}", interval=0.2)

    def wait_winner(self):
        """Waits until exactly one side has corosync's quorum, and returns its node."""

        def find_winner():
            views = {host.node: host.corosync_view() for host in self.cluster}
            for node in views:
                if views == {node: (True, [node]), 3 - node: (False, [3 - node])}:
                    return node
            raise ValueError(views)

        return wait_for(find_winner, DEADLINE_S, "one side to have quorum", interval=0.2)

    def power_off(self, node):
        self.cluster.switch.cut(node)
        self.cluster[node].daemon.kill()
        self.cluster[node].corosync.kill()
        self.cluster[node].erase_watermarks()

    def fence_and_write(self, winner):
        self.power_off(3 - winner)
        for group in self.groups:
            self.wait_write(winner, group)
        assert self.cluster[winner].corosync_view() == (True, [winner])

    def drain(self, node, timeout):
        return self.cluster[node].ctl("node", "drain", timeout=timeout, as_json=False, limit=90)


@contextmanager
def run_site(*groups, arbiter_count=1, prepare_arbiter=lambda arbiter: None):
    settings = f"groups: {','.join(groups)}\n{Arbiters.conf(arbiter_count)}\n"
    for group in groups:
        settings += f"{group} {{\napplication: attached\n}}\n" if group.startswith("etcd") else ""
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(2, assent=settings, token=1500, quorum=QUORUM_DEVICE))
        site = Site(cluster, stack.enter_context(Arbiters(cluster, arbiter_count)), groups)
        prepare_arbiter(site.arbiters[0])
        site.arbiters.start(cluster.start())
        for server in site.servers.values():
            server.start()
            stack.callback(server.kill)
        site.wait_redundant()
        yield site


@pytest.mark.ci
def test_deaf_master_does_not_exclude_its_peer():
    with run_site("kv") as site:
        site.place_masters(1)
        site.cluster.switch.cut(1, direction="in")
        site.wait_write(2, "kv")
        site.power_off(1)
        site.wait_write(2, "kv")


@pytest.mark.parametrize(
    "arbiter_count, stopped_count", [pytest.param(1, 0, marks=pytest.mark.ci), (3, 0), (3, 1)]
)
def test_split_gives_separated_masters_to_one_node(arbiter_count, stopped_count):
    with run_site("kv", "etcd", "jobs", arbiter_count=arbiter_count) as site:
        site.place_masters(1, 2, 2)
        for arbiter in site.arbiters[:stopped_count]:
            arbiter.daemon.kill()
        wait_outage_risks(site.cluster[1])
        site.cluster.switch.cut(1, peer=2)
        site.fence_and_write(site.wait_winner())


def test_flapping_link_leaves_one_node_with_all_groups():
    """Each flap ends as soon as one group has reacted, so that the others are still undecided."""
    with run_site("kv", "jobs", "locks") as site:
        site.place_masters(1, 2, 1)

        def list_sets():
            groups = site.arbiters[0].status()["clusters"][0]["groups"]
            sets = [{member["node"] for member in group["in_sync"]} for group in groups]
            assert set.intersection(*sets), f"no node is in sync for all groups: {sets}"
            return sets

        for _ in range(4):
            before = list_sets()
            site.cluster.switch.cut(1, peer=2)
            wait_for(lambda old=before: list_sets() != old, DEADLINE_S, "an exclusion")
            site.cluster.switch.heal()
            wait_for(lambda: list_sets().count({1, 2}) > 1, DEADLINE_S, "two complete sets")
        site.cluster.switch.cut(1, peer=2)
        site.fence_and_write(site.wait_winner())


def test_split_avoids_node_whose_application_has_stopped():
    with run_site("kv", "etcd") as site:
        site.place_masters(1, 2)
        site.servers[1, "etcd"].stop()
        wait_for(
            lambda: site.get_status(1)["in_sync_for_all_groups"] == [2],
            DEADLINE_S,
            "the status to show the stopped application",
        )
        site.cluster.switch.cut(1, peer=2)
        assert site.wait_winner() == 2
        site.fence_and_write(2)


def test_survivor_takes_the_groups_for_which_it_is_in_sync():
    with run_site("kv", "etcd") as site:
        site.place_masters(2, 2)
        site.servers[1, "etcd"].stop()
        site.wait_write(2, "etcd")
        site.power_off(2)
        site.wait_write(1, "kv")
        site.servers[1, "etcd"].start()
        site.wait_text(1, "node2 has the latest confirmed writes", "etcd")
        site.wait_text(1, "No node is in sync for all groups")


def test_records_of_removed_and_restored_groups_do_not_block_failover():
    with run_site("kv", "etcd") as site:
        node2 = site.cluster[2]
        operator = Operator(site.cluster)
        jobs.adopt_cluster(operator)
        site.servers[1, "etcd"].stop()
        site.wait_write(2, "etcd")
        site.servers[2, "etcd"].stop()
        operator.run(node2, "assentctl group remove etcd --yes\nassentctl group add jobs\n")
        site.groups = ("kv", "jobs")
        site.wait_write(2, "jobs")
        node2.restore(node2.back_up())
        site.place_masters(2, 2)
        records = site.arbiters[0].status()["clusters"][0]["groups"]
        assert len(records) == 6, f"expected three current and three old records: {records}"
        site.power_off(2)
        for group in site.groups:
            site.wait_write(1, group)


def test_applications_stopped_on_different_nodes_are_reported():
    with run_site("kv", "etcd1", "etcd2") as site:
        for node in (1, 2):
            site.servers[node, f"etcd{node}"].stop()
            site.wait_write(3 - node, f"etcd{node}")
        for host in site.cluster:
            site.wait_write(host.node, "kv")
            site.wait_text(host.node, "No node is in sync for all groups")
            wait_outage_risks(host, "no-fault-tolerance", "node-unhealthy")
        site.servers[1, "etcd1"].start()
        for host in site.cluster:
            wait_outage_risks(host, "node-unhealthy")


def test_idle_cluster_notices_arbiter_that_cannot_store():
    def prepare(arbiter):
        arbiter.namespaces.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", "/var/lib"])
        arbiter.shim = Shim(arbiter, state=STATE)
        arbiter.daemon.argv += ["--disk-test-interval", "1"]

    with run_site("kv", prepare_arbiter=prepare) as site:
        [arbiter] = site.arbiters

        def wait_reported(remark, finding):
            for host in site.cluster:
                site.wait_text(host.node, remark)
                site.wait_text(host.node, "cannot reach enough usable arbiters")
                wait_outage_risks(host, finding)

        arbiter.namespaces.run(["cp", "/dev/zero", "/var/lib/filler"], check=False)
        wait_reported("NOT USABLE: its disk is full", "arbiter-disk")
        arbiter.namespaces.run(["rm", "/var/lib/filler"])
        site.wait_redundant()

        arbiter.daemon.pause()
        wait_reported("not responding", "arbiter-missing")
        arbiter.daemon.resume()
        site.wait_redundant()

        arbiter.shim.sync(SYNC_FAILS)
        wait_reported("not responding", "arbiter-missing")
        arbiter.shim.sync(SYNC_NORMAL)
        arbiter.daemon.start()
        site.wait_redundant()

        arbiter.shim.sync_delay(600)
        wait_reported("NOT USABLE: a write to its disk has taken more than", "arbiter-disk")


def test_master_reports_follower_without_arbiter():
    with run_site("kv") as site:
        site.place_masters(1)
        site.cluster.switch.cut(2, peer=FIRST)
        site.wait_text(
            1, "writes stop without node1, because node2 cannot reach enough usable arbiters"
        )
        wait_outage_risks(site.cluster[1], "no-fault-tolerance")


def test_drain_moves_all_masters_or_none():
    with run_site("kv", "etcd", "alerts") as site:
        site.place_masters(1, 1, 1)
        site.servers[2, "etcd"].stop()
        site.wait_text(1, "no further failure", "etcd")
        result = site.drain(1, timeout=5)
        assert result.rc == 106, str(result)
        assert "would stop group etcd, because the replica on node2 is absent" in result.err
        assert "Waiting until" in result.err and "nothing was changed" in result.err, str(result)
        assert site.list_masters(1) == [1, 1, 1]
        assert site.drain(2, DEADLINE_S).rc == 0, "no group needs the node with the fault"
        assert site.cluster[2].ctl("node", "resume").rc == 0

        site.servers[2, "etcd"].start()
        for _ in range(2):
            result = site.drain(1, DEADLINE_S)
            assert result.rc == 0, str(result)
            assert site.list_masters(1) == [2, 2, 2]
        site.power_off(1)
        for group in site.groups:
            site.wait_write(2, group)


def test_drain_refuses_two_nodes_without_arbiter():
    with Cluster(2) as cluster:
        cluster.start()
        for host in cluster:
            result = host.ctl("node", "drain", timeout=3, as_json=False)
            assert result.rc == 106 and "there is no arbiter" in result.err, str(result)
