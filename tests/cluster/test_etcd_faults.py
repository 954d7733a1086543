"""Tests that assent-etcd survives a recovery, a rollback, damaged files and outages."""

import os
import shutil
import subprocess
import time
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, small_disk, wait_for
from assentcluster.etcd import EVERYTHING, GROUP, Client, Pair, Refused, Server, logged, text
from test_attached import SMALL_LEDGER


@contextmanager
def start_three_nodes(settings="", prepare=lambda host: None):
    """Yields a running cluster and its assent-etcd processes by node."""
    with Cluster(3, assent=settings + GROUP) as cluster:
        servers = {host.node: Server(host) for host in cluster}
        try:
            for host in cluster:
                prepare(host)
                Pair.configure(host, "")
                servers[host.node].start()
            cluster.start()
            for host in cluster:
                count_keys(host)
            yield cluster, servers
        except BaseException:
            for server in servers.values():
                print(f"==== {server.name}\n" + "".join(server.log_tail(15)))
            raise
        finally:
            for server in servers.values():
                server.kill()


def call_when_available(host, path, **request):
    return wait_for(lambda: Client(host).call(path, **request), 60, f"{path} to succeed", 0.1)


def count_keys(host):
    """Returns the number of keys and the revision from a linearizable read."""
    reply = call_when_available(host, "kv/range", count_only=True, **EVERYTHING)
    return int(reply.get("count", 0)), int(reply["header"]["revision"])


def put(host, key, value=""):
    reply = call_when_available(host, "kv/put", key=text(key), value=text(value))
    return int(reply["header"]["revision"])


def write_until_compacted(cluster):
    def write_and_check():
        put(cluster[1], "large", "x" * 50_000)
        return min(host.indexes()["first"] for host in cluster) > 10

    wait_for(write_and_check, 90, "the ledgers to be compacted", interval=0)


def move_master(cluster, host):
    wait_for(lambda: host.ctl("master", "move", host.node).rc == 0, 30, "the handover", 0.2)
    wait_for(lambda: cluster.wait_master() is host, 30, "the new master")


@pytest.mark.ci
@pytest.mark.time_limit(240)
def test_recovered_group_restarts_and_agrees_with_a_new_node():
    with start_three_nodes(SMALL_LEDGER) as (cluster, servers):
        survivor, joiner = cluster[1], cluster[2]
        write_until_compacted(cluster)
        lost_revision = put(survivor, "before")
        for host in cluster.others(1):
            for process in [servers[host.node], *host.processes()]:
                process.kill()
        wait_for(lambda: "not quorate" in str(survivor.ctl("recover", "plan")), 60, "the plan", 0.3)
        cluster.write_conf(nodes=[1])
        survivor.reload_corosync()
        wait_for(lambda: survivor.ctl("recover", "apply", "--force").rc == 0, 60, "recovery", 0.3)
        assert put(survivor, "after") > lost_revision + 10**6
        assert servers[1].stop() == 0
        servers[1].start()
        expected = count_keys(survivor)

        shutil.rmtree(f"{joiner.state_directory}/kv")
        shutil.rmtree(f"{joiner.directory}/lib/db")
        cluster.write_conf(nodes=[1, 2])
        survivor.reload_corosync()
        joiner.corosync.start()
        cluster.wait_corosync([1, 2])
        joiner.daemon.start()
        servers[2].start()
        cluster.wait_voters([1, 2])
        assert put(joiner, "after") == expected[1] + 1
        assert count_keys(survivor) == count_keys(joiner)


@pytest.mark.time_limit(240)
def test_damaged_database_is_replaced_and_its_node_can_be_master_of_an_idle_group():
    with start_three_nodes(SMALL_LEDGER) as (cluster, servers):
        master = cluster.wait_master()
        victim, other = cluster.others(master.node)
        write_until_compacted(cluster)
        # The snapshot's index is then that of an EPOCH entry, which no application applies.
        move_master(cluster, other)
        move_master(cluster, master)
        expected = count_keys(victim)
        assert servers[victim.node].stop() == 0
        os.unlink(f"{victim.directory}/lib/db/CURRENT")
        servers[victim.node].start()
        first_read = call_when_available(
            victim, "kv/range", count_only=True, serializable=True, **EVERYTHING
        )
        assert int(first_read["count"]) == expected[0]
        assert "loaded a snapshot" in logged(servers[victim.node])
        assert os.listdir(f"{victim.directory}/lib/db/damaged-1")
        move_master(cluster, victim)
        assert [count_keys(host) for host in cluster] == [expected] * 3


@pytest.mark.time_limit(240)
def test_store_from_an_abandoned_history_answers_no_linearizable_read():
    with start_three_nodes() as (cluster, servers):
        restored, returning = cluster.others(3), cluster[3]

        def stop_all_and_run(command):
            for host in cluster:
                assert servers[host.node].stop() == 0
                host.daemon.kill()
            for host in restored:
                subprocess.run(command, shell=True, cwd=host.directory, check=True)

        def start(hosts):
            for host in hosts:
                host.daemon.start()
                servers[host.node].start()

        put(cluster[1], "owner", "first")
        stop_all_and_run("cp -a lib backup")
        start(cluster)
        for _ in range(100):
            put(returning, "owner", "abandoned")
        stop_all_and_run("rm -r lib/assent lib/db; mv backup/assent backup/db lib")
        start(restored)
        put(cluster[1], "owner", "current")
        start([returning])

        def read_on_returning_node():
            # The daemon exits in order to quarantine its ledger, and systemd would restart it.
            if not returning.daemon.alive:
                returning.daemon.start()
            return Client(returning).get("owner")

        assert wait_for(read_on_returning_node, 90, "a read", interval=0.01) == "current"


def renew_through_outage(host, lease, seconds):
    """Renews as a live holder does. Returns the number of renewals that succeeded."""
    end, successes = time.monotonic() + seconds, 0

    def renew_and_check_time():
        nonlocal successes
        try:
            assert Client(host).renew(lease), "the lease has expired"
            successes += 1
        except (OSError, Refused):
            pass
        return time.monotonic() >= end

    wait_for(renew_and_check_time, seconds + 30, "the end of the outage", interval=0.3)
    return successes


@pytest.mark.ci
@pytest.mark.time_limit(180)
def test_leases_and_deletes_work_on_nearly_full_disks():
    with start_three_nodes(SMALL_LEDGER, lambda host: small_disk.mount(host, 256)) as (cluster, _):
        client = Client(cluster[1])
        lease = client.hold("held", 4)
        client.hold("abandoned", 4)
        client.put("unwanted")
        for host in cluster:
            small_disk.fill(host, leave=9 << 20)
        wait_for(
            lambda: client.renew(lease) and not cluster[1].status()["can_write"],
            30,
            "writes to be refused",
        )
        assert renew_through_outage(cluster[1], lease, 6) > 0
        assert client.call("kv/deleterange", key=text("unwanted"))["deleted"] == "1"
        assert (client.get("held"), client.get("abandoned")) == ("held", None)
        with pytest.raises(Refused, match="disk"):
            client.put("more")


@pytest.mark.time_limit(180)
def test_time_without_a_majority_does_not_count_against_a_lease():
    with start_three_nodes() as (cluster, servers):
        master = cluster.wait_master()
        followers = [servers[host.node] for host in cluster.others(master.node)]
        lease = Client(master).hold("held", 10)
        end = time.monotonic() + 11
        for server in followers:
            server.kill()
        wait_for(
            lambda: master.ctl("status").json["can_write"] is False and time.monotonic() >= end,
            30,
            "an outage that is longer than the TTL",
            interval=0.5,
        )
        for server in followers:
            server.start()
        put(master, "available")
        assert int(Client(master).call("lease/timetolive", ID=lease).get("TTL", 0)) > 0
        wait_for(lambda: Client(master).get("held") is None, 30, "the lease to expire", 0.2)
