"""Tests clusters with arbiters. If either of two nodes fails, the other node continues and has all
confirmed writes.
"""

import os
import shutil
import subprocess
import tempfile
import time

import pytest

from assentcluster import Build, Cluster, Load, jobs, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.corosync_conf import address
from assentcluster.history import Clients
from assentcluster.host import Host
from assentcluster.runbook import Operator

# corosync's default token timeout for two nodes.
DEFAULT_TOKEN_MS = 3000
ROUNDS = int(os.environ.get("ROUNDS", "1"))


def two_node_cluster(count=3, **options):
    return Cluster(
        size=2, assent=Arbiters.conf(count), token=DEFAULT_TOKEN_MS, quorum="two_node: 0", **options
    )


def inject_fault(cluster, host, fault):
    """Applies `fault` to the host, and returns a monotonic time at which the fault is in effect."""
    if fault == "killed":
        host.daemon.kill()
    elif fault == "hung":
        host.daemon.pause()
    elif fault == "cut off":
        cluster.switch.cut(host.node)
    else:
        cluster.switch.unplug(host.node)
    return time.monotonic()


def repair_fault(cluster, host, fault):
    if fault == "killed":
        host.daemon.start()
    elif fault == "hung":
        host.daemon.resume()
    cluster.switch.heal()
    cluster.wait_corosync(deadline=40)


FAULTS = ("killed", "hung", "cut off", "unplugged")


def fail_each_role(cluster, load, wait_settled, faults=FAULTS):
    """Applies each fault first to the master and then to the follower.
    After each repair, wait_settled() must block until both nodes are in sync again.
    """
    for fault in faults * ROUNDS:
        for role in ("master", "follower"):
            master = cluster.wait_master()
            [other] = cluster.others(master.node)
            lost, survivor = (master, other) if role == "master" else (other, master)
            failed_at = inject_fault(cluster, lost, fault)
            seconds = load.wait_confirmed(failed_at, [survivor.node]) - failed_at
            print(f"# {role} {fault}: a write is confirmed {seconds * 1000:.0f} ms later")
            repair_fault(cluster, lost, fault)
            wait_settled()


@pytest.mark.time_limit(240 * ROUNDS)
@pytest.mark.ci
@pytest.mark.default_timeouts
def test_cluster_survives_failure_of_either_node():
    """Fails each node while 16 clients write and other clients read and write a few shared keys.
    The first pass has all arbiters, and the second pass has one arbiter down.
    """
    with two_node_cluster() as cluster, Arbiters(cluster) as arbiters:
        master = cluster.start()
        arbiters.start(master)
        arbiters.wait_agreed()
        clients = Clients(cluster, 1, 6, rate=40)
        with Load(cluster, clients=16, rate=50) as load:
            clients.start()
            fail_each_role(cluster, load, arbiters.wait_agreed)
            print("# one arbiter is down")
            arbiters[0].daemon.kill()
            fail_each_role(
                cluster,
                load,
                lambda: arbiters.wait_agreed(max_lagging=1),
                FAULTS if ROUNDS > 1 else FAULTS[:2],
            )
            clients.stop()
        print(f"# {clients.check()}")
        print(f"# outcomes {load.counts()}; {load.check()} confirmed writes are on both nodes")


@pytest.mark.quick
@pytest.mark.default_timeouts
def test_stale_node_refuses_requests_when_it_starts_alone():
    """Node 1 confirms a write while node 2 is down. When node 2 later starts alone, it must refuse
    reads and writes, and report that node 1 has the latest writes.
    """
    with two_node_cluster() as cluster, Arbiters(cluster) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        cluster.wait_converged()
        node_a, node_b = cluster[1], cluster[2]
        node_b.daemon.kill()
        node_b.corosync.kill()
        cluster.wait_master([1])
        assert node_a.put("color", "green").rc == 0
        node_a.daemon.kill()
        node_a.corosync.kill()
        node_b.corosync.start()
        node_b.daemon.start()

        def reports_stale_ledger():
            status = node_b.status()
            return status and "node1 has the latest confirmed writes" in status["reason"]

        wait_for(
            reports_stale_ledger, 20, "node 2 to report that node 1 has later writes", interval=0.1
        )
        assert node_b.put("color", "red", timeout=5).rc in (106, 114)
        assert node_b.ctl("get", "color").rc in (106, 114)
        node_a.corosync.start()
        node_a.daemon.start()
        cluster.wait_master()
        assert node_b.get("color") == "green"
        cluster.wait_converged()
        cluster.check_same_contents()


def test_lone_node_continues_after_arbiters_fail():
    """Failover works with two of three arbiters. Once they have recorded the new in-sync set, the
    remaining node no longer needs any arbiter.
    """
    with two_node_cluster() as cluster, Arbiters(cluster) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        arbiters[0].daemon.kill()
        master = cluster.wait_master()
        wait_for(
            lambda: "arbiter-missing"
            in {finding["id"] for finding in master.ctl("check", timeout=10).json["findings"]},
            20,
            "assentctl check to report the missing arbiter",
        )
        cluster.others(master.node)[0].daemon.kill()
        # A write that is confirmed without the other node proves that the arbiters have recorded
        # the master as the only node in sync.
        wait_for(
            lambda: master.put("k", "alone").rc == 0, 30, "the master to confirm a write alone"
        )
        for arbiter in arbiters:
            if arbiter.daemon.alive:
                arbiter.daemon.kill()
        for number in range(20):
            assert master.put("k", str(number)).rc == 0
        assert master.get("k") == "19"


@pytest.mark.ci
def test_cluster_recovers_after_nodes_and_arbiters_lose_power():
    """All nodes and arbiters are killed at once, as can happen when clusters host each other's
    arbiters. The cluster must recover without an operator.
    """
    with two_node_cluster() as cluster, Arbiters(cluster) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        processes = [host.corosync for host in cluster] + [
            machine.daemon for machine in (*arbiters, *cluster)
        ]
        with Load(cluster, clients=16, rate=50) as load:
            for process in processes:
                process.kill()
            for host in cluster:
                host.erase_watermarks()
            for process in processes:
                process.start()
            load.wait_confirmed(time.monotonic(), deadline=40)
            arbiters.wait_agreed()
        print(f"# outcomes {load.counts()}; {load.check()} confirmed writes are on both nodes")


def test_restarted_arbiter_is_up_to_date_only_when_it_would_decide_a_cut_link():
    """The wait after the arbiter's start exceeds the test's time limit."""
    settings = Arbiters.conf(1) + "\nstartup_wait_ms: 600000"
    cluster = Cluster(size=2, assent=settings, token=DEFAULT_TOKEN_MS, quorum="two_node: 0")
    with cluster, Arbiters(cluster, 1) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        master = cluster.wait_master()
        [follower] = cluster.others(master.node)
        arbiters[0].daemon.kill()
        # Without the follower, the master cannot verify the arbiter's record.
        follower.daemon.pause()
        wait_for(lambda: not master.status()["arbiters"][0]["reachable"], 20, "the disconnection")
        arbiters[0].daemon.start()
        wait_for(lambda: master.status()["arbiters"][0]["can_store"], 20, "the connection")
        status = master.status()
        assert not status["arbiters"][0]["up_to_date"] and not status["tolerated_failures"]

        follower.daemon.resume()
        arbiters.wait_agreed(60)
        cluster.switch.cut(1, peer=2)
        wait_for(lambda: any(host.put("k", "v").rc == 0 for host in cluster), 60, "a write")


@pytest.mark.default_timeouts
def test_last_man_continues_after_four_of_five_nodes_fail():
    """Three of five nodes are killed at once, and then a fourth. The last node continues to confirm
    writes, and the other nodes rejoin afterwards.
    """
    conf = Arbiters.conf(votes="last_man")
    with Cluster(5, assent=conf, quorum="two_node: 0") as cluster, Arbiters(cluster) as arbiters:
        master = cluster.start()
        arbiters.start(master)
        arbiters.wait_agreed()
        with Load(cluster, clients=16, rate=20) as load:
            for lost in (
                (master.node, *(host.node for host in cluster.others(master.node)[:2])),
                None,
            ):
                alive = [host.node for host in cluster if host.daemon.alive]
                lost = lost or (cluster.wait_master(alive).node,)
                for node in lost:
                    failed_at = cluster[node].daemon.kill()
                    cluster[node].corosync.kill()
                survivors = [node for node in alive if node not in lost]
                seconds = load.wait_confirmed(failed_at, survivors) - failed_at
                print(
                    f"# {len(lost)} of {len(alive)} killed: a write is confirmed "
                    f"{seconds * 1000:.0f} ms later"
                )
            for host in cluster:
                if not host.daemon.alive:
                    host.corosync.start()
                    host.daemon.start()
            cluster.wait_corosync()
            arbiters.wait_agreed()
        print(f"# outcomes {load.counts()}; {load.check()} confirmed writes are on all nodes")


@pytest.mark.default_timeouts
def test_arbiters_are_replaced_under_load():
    """Restores an arbiter that has lost its disk, and then changes the set of arbiters, while 16
    clients write.
    """
    with two_node_cluster(count=3) as cluster, Arbiters(cluster, count=5) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        operator = Operator(cluster)
        with Load(cluster, clients=16, rate=50) as load:
            jobs.restore_arbiter(operator, arbiters[0])
            for new in (3, 4):
                addresses = [arbiter.address for arbiter in arbiters[new - 2 : new + 1]]
                jobs.move_arbiter(operator, arbiters[new], addresses)
            arbiters.wait_agreed()
            master = cluster.wait_master()
            failed_at = master.daemon.kill()
            load.wait_confirmed(failed_at, [cluster.others(master.node)[0].node])
            master.daemon.start()
            arbiters.wait_agreed()
        print(f"# outcomes {load.counts()}; {load.check()} confirmed writes are on both nodes")


def get_finding_ids(host):
    return {finding["id"] for finding in host.ctl("check", timeout=10).json["findings"]}


def test_arbiter_refuses_copy_of_cluster():
    """A clone of both nodes reaches the arbiter. The original keeps its place and survives the loss
    of its master."""
    with two_node_cluster(count=1) as cluster, Arbiters(cluster, count=1) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        copies = []
        try:
            for host in cluster:
                directory = os.path.join(cluster.directory, f"copy{host.node}")
                copy = Host(host.node + 10, directory, cluster.build, cluster.switches)
                copies.append(copy)
                conf = host.read_conf()
                for other in cluster:
                    conf = conf.replace(f"{other.address}\n", f"{address(other.node + 10)}\n")
                copy.write_conf(conf)
                host.daemon.pause()
                shutil.copytree(host.state_directory, copy.state_directory, dirs_exist_ok=True)
                host.daemon.resume()
            arbiters.wait_agreed()
            wait_for(
                lambda: len(arbiters[0].status()["clusters"][0]["nodes"]) == 2,
                20,
                "both nodes to be connected to the arbiter",
            )
            for copy in copies:
                copy.corosync.start()
                copy.daemon.start()

            for copy in copies:
                wait_for(
                    lambda copy=copy: "arbiter-refuses-clone" in get_finding_ids(copy),
                    40,
                    "the clone to report that it is refused",
                    interval=0.2,
                )
                assert "REFUSES this node" in copy.show_group(as_json=False).out
                assert not copy.status()["arbiters"][0]["up_to_date"]
            for host in cluster:
                wait_for(
                    lambda host=host: "arbiter-refuses-clone" in get_finding_ids(host),
                    20,
                    "the original to report the clone",
                    interval=0.2,
                )
                assert "refuses a CLONE" in host.show_group(as_json=False).out
            refused = arbiters[0].status()["clusters"][0]["refused_clones"]
            assert len(refused) == 2, refused

            master = cluster.wait_master()
            [survivor] = cluster.others(master.node)
            master.daemon.kill()
            wait_for(lambda: survivor.put("k", "alone").rc == 0, 20, "a write without the master")
            master.daemon.start()
            arbiters.wait_agreed()
            wait_for(
                lambda: master.status()["arbiters"][0]["reachable"],
                20,
                "the arbiter to accept the restarted node",
            )
            assert all(copy.status()["arbiters"][0]["refused_as_clone"] for copy in copies)
        finally:
            for copy in copies:
                copy.close()


def test_arbiter_with_two_addresses_is_reported_as_duplicate():
    """The nodes and the arbiter report the duplicate, and do not mistake it for a clone."""
    with two_node_cluster(count=3) as cluster, Arbiters(cluster, count=2) as arbiters:
        alias = address(arbiters[1].node + 1)
        arbiters[0].namespaces.run(["ip", "addr", "add", f"{alias}/24", "dev", "eth0"])
        master = cluster.start()
        arbiters.start(master)
        wait_for(
            lambda: len(arbiters[0].status()["clusters"][0]["nodes"]) == 4,
            20,
            "both nodes to be connected through both addresses",
        )
        wait_for(
            lambda: "arbiter-duplicate" in get_finding_ids(master),
            20,
            "assentctl check to report the duplicate",
        )
        assert "arbiter-refuses-clone" not in get_finding_ids(master)
        assert f"(same arbiter as {alias})" in master.show_group(as_json=False).out
        assert "under several addresses" in arbiters[0].ctl("status").stdout


def test_arbiter_with_and_without_port_is_reported_as_duplicate():
    """HOST and HOST:5409 are reported as a duplicate, and the node is not taken for a clone."""
    with two_node_cluster(count=3) as cluster, Arbiters(cluster, count=2) as arbiters:
        third, alias = address(arbiters[1].node + 1), f"{address(arbiters[0].node)}:5409"
        cluster.write_assent_conf(cluster.assent.replace(third, alias))
        master = cluster.start()
        arbiters.start(master)
        wait_for(
            lambda: "arbiter-duplicate" in get_finding_ids(master),
            20,
            "assentctl check to report the duplicate",
        )
        assert "arbiter-refuses-clone" not in get_finding_ids(master)


@pytest.mark.parametrize("port", ["0", "65536", "x"])
def test_arbiter_refuses_an_invalid_port(port):
    argv = [Build().program("assent-arbiterd"), "-f", "--listen", "127.0.0.1", "--port", port]
    with tempfile.TemporaryDirectory() as directory:
        argv += ["--state-dir", directory, "--run-dir", directory]
        result = subprocess.run(argv, capture_output=True, text=True, timeout=20, check=False)
    assert result.returncode == 64 and "from 1 to 65535" in result.stderr, result.stderr
