"""Tests that the set of voters automatically follows corosync's nodelist and replaced disks."""

import time

import pytest

from assentcluster import Cluster, jobs, wait_for
from assentcluster.runbook import Operator
from assentcluster.writer import Load


def reload(cluster, nodes, **changes):
    cluster.write_conf(nodes=nodes, **changes)
    cluster[1].reload_corosync()


@pytest.mark.quick
def test_node_with_wiped_disk_becomes_voter_again():
    """A node that starts with an empty disk receives all data and is then added as a voter."""
    with Cluster() as cluster:
        cluster.start()
        before = cluster.wait_voters()
        move_away, start = Operator(cluster).steps("A disk is lost", 2)
        with Load(cluster, patient=True) as load:
            for node in (3, cluster.wait_master().node):
                host = cluster[node]
                host.daemon.kill()
                move_away(host)
                start(host)
                cluster.wait_master()
                after = cluster.wait_voters()
                assert after[node] != before[node], (before, after)
                assert all(after[other] == before[other] for other in before if other != node), (
                    before,
                    after,
                )
                before = after
            wait_for(
                lambda: cluster[1].status()["tolerated_failures"] == 1,
                30,
                "the cluster to survive one loss",
            )
            load.wait_confirmed(time.monotonic())
        assert set(load.counts()) == {"confirmed"}, load.counts()
        print(f"# {load.check()} confirmed writes are on all nodes")


@pytest.mark.ci
def test_replacement_host_becomes_voter():
    """A new machine takes over the node ID of a lost one. Its corosync has no previous state
    either.
    """
    with Cluster() as cluster:
        cluster.start()
        before = cluster.wait_voters()
        operator = Operator(cluster)
        jobs.adopt_cluster(operator)
        with Load(cluster, nodes=[1, 2], patient=True) as load:
            new = cluster[3]
            for process in (new.daemon, new.corosync):
                process.kill()
            load.wait_confirmed(time.monotonic())
            jobs.replace_node(operator, new)
            after = cluster.wait_voters()
            assert after[3] != before[3] and after[1] == before[1], (before, after)
            load.wait_confirmed(time.monotonic())
        assert set(load.counts()) == {"confirmed"}, load.counts()
        load.check()


def test_cluster_grows_to_five_and_shrinks_to_three():
    """The voters change under load through the nodelist and `corosync-cfgtool -R` alone."""
    with Cluster(5) as cluster:
        cluster.write_conf(nodes=[1, 2, 3])
        cluster.start([1, 2, 3])
        with Load(cluster, nodes=[1, 2, 3], patient=True) as load:
            reload(cluster, [1, 2, 3, 4, 5])
            steps = wait_for(
                lambda: cluster[2].show_group().json["voter_changes"],
                20,
                "the steps that wait for the new hosts",
            )
            assert {step["node"]: step["waits_for"] for step in steps} == {
                4: "the node is offline",
                5: "the node is offline",
            }, steps
            for node in (4, 5):
                cluster[node].corosync.start()
                cluster[node].daemon.start()
            cluster.wait_voters()
            load.wait_confirmed(time.monotonic())
            # Nodes 4 and 5 keep running while they are removed, and one of them is the master.
            wait_for(
                lambda: cluster[1].ctl("master", "move", "5", timeout=20).rc == 0,
                60,
                "node 5 to be master",
            )
            reload(cluster, [1, 2, 3])
            cluster.wait_voters([1, 2, 3])
            load.wait_confirmed(time.monotonic())
            for node in (4, 5):
                cluster[node].daemon.stop()
                cluster[node].corosync.stop()
            load.wait_confirmed(time.monotonic())
        assert set(load.counts()) == {"confirmed"}, load.counts()
        print(f"# {load.check([1, 2, 3])} confirmed writes are on all nodes")


def test_cluster_shrinks_from_two_nodes_to_one():
    """One of two nodes can be removed once the other has more votes. Until then, the status advises
    that setting.
    """
    with Cluster(2) as cluster:
        cluster.start()
        with Load(cluster, nodes=[1], patient=True) as load:
            reload(cluster, [1])
            wait_for(
                lambda: "quorum_votes: 2" in (cluster[1].status() or {"reason": ""})["reason"],
                20,
                "the status to advise quorum_votes",
            )
            reload(cluster, [1, 2])
            cluster[2].reload_corosync()
            cluster.wait_voters()
            reload(cluster, [1, 2], votes={1: 2})
            wait_for(
                lambda: [voter["votes"] for voter in cluster[1].show_group().json["voters"]]
                == [2, 1],
                20,
                "the new votes to take effect",
            )
            cluster.wait_voters()
            reload(cluster, [1])
            cluster.wait_voters([1])
            load.wait_confirmed(time.monotonic())
        assert set(load.counts()) == {"confirmed"}, load.counts()
        load.check([1])


def test_vote_that_arrives_after_the_reload_counts():
    """Corosync sends no notification when node 3 announces its vote later than the others."""
    with Cluster() as cluster:
        cluster.start()
        reload(cluster, [1, 2, 3], votes={3: 0})
        cluster.wait_voters([1, 2])
        without_vote = cluster[3].read_conf()
        cluster.write_conf(votes={1: 2})
        cluster[3].write_conf(without_vote)
        cluster[1].reload_corosync()
        wait_for(lambda: cluster[1].status()["voters"][0]["votes"] == 2, 20, "the reload")
        cluster[3].run("corosync-quorumtool", "-v", "1")
        cluster.wait_voters([1, 2, 3])
