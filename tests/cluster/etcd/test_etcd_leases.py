"""Tests the leases that the master of assent-etcd renews in its memory."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.etcd import GROUP, LONG_TIMEOUT, Client, Pair, Refused, configured_servers, text
from assentcluster.shim import Shim

TTL_S = 4


def add_shims(pair):
    shims = [Shim(host) for host in pair.cluster]
    for host in pair.cluster:
        host.daemon.stop()
        host.daemon.start()
        pair.wait_healthy()
    return shims


def read_ttl(host, lease):
    return int(Client(host).call("lease/timetolive", ID=lease).get("TTL", 0))


def renew_beyond_the_ttl(clients, lease):
    end = time.monotonic() + 2 * TTL_S
    while time.monotonic() < end:
        assert all(client.renew(lease) for client in clients), "the lease has ended"
        time.sleep(0.1)


@pytest.mark.ci
def test_short_lease_is_renewed_while_no_disk_works_and_writes_nothing():
    with Pair(lambda _: "timeout_ms: 2500\n") as pair:
        shims = add_shims(pair)
        master = pair.cluster.wait_master()
        clients = [Client(host) for host in pair.cluster]
        lease = clients[0].hold("short", TTL_S)
        last = master.indexes()["last"]
        renew_beyond_the_ttl(clients, lease)
        assert master.indexes()["last"] == last

        for shim in shims:
            shim.block_syncs()
        with pytest.raises(Refused):
            clients[0].put("blocked")
        renew_beyond_the_ttl(clients, lease)
        for host in pair.cluster:
            host.daemon.kill()


@pytest.mark.ci
def test_new_master_restarts_only_the_ttl_of_a_short_lease():
    with Pair(lambda _: LONG_TIMEOUT) as pair:
        master = pair.cluster.wait_master()
        [follower] = pair.cluster.others(master.node)
        short, long = Client(master).hold("short", 300), Client(master).hold("long", 301)
        wait_for(lambda: read_ttl(follower, long) <= 295, 30, "the leases to age", 0.2)
        assert read_ttl(follower, short) <= 295
        assert master.ctl("master", "move", follower.node, timeout=30).rc == 0
        assert read_ttl(master, short) >= read_ttl(master, long) + 3


def test_expiry_of_a_killed_server_does_not_end_a_lease_that_was_renewed_since():
    """The restart starts no election, so the expiry that waits for the disks has the same epoch."""
    with Pair(lambda _: LONG_TIMEOUT) as pair:
        shims = add_shims(pair)
        master = pair.cluster.wait_master()
        [follower] = pair.cluster.others(master.node)
        # The master cannot hand over to a node without an application.
        pair.servers[follower.node].kill()
        lease = Client(master).hold("key", TTL_S)
        last, epoch = master.indexes()["last"], master.status()["epoch"]
        for shim in shims:
            shim.sync_delay(4)
        wait_for(lambda: master.indexes()["last"] > last, 30, "the expiry to be proposed")
        pair.servers[master.node].kill()
        pair.servers[master.node].start()
        for shim in shims:
            shim.sync_delay(0)
        assert wait_for(lambda: [Client(master).renew(lease)], 60, "a response") == [False]
        assert master.status()["epoch"] == epoch


def test_follower_with_a_slow_disk_renews_and_keeps_its_watch_and_completes_reads():
    with Pair(lambda _: LONG_TIMEOUT) as pair, ThreadPoolExecutor() as pool:
        shims = add_shims(pair)
        master = pair.cluster.wait_master()
        [follower] = pair.cluster.others(master.node)
        lease, writer = Client(master).hold("held", 60), Client(master)
        watch = Client(follower).watch(key=text("last"))
        assert next(watch)["created"]
        shims[follower.node - 1].sync_delay(2)
        # The reads together take longer than the time after which a node without a master is stale.
        for _ in range(4):
            writer.put("load")
            read = pool.submit(Client(follower).get, "held")
            wait_for(lambda: writer.put("load") and read.done(), 60, "a read", 0.1)
            assert read.result() == "held" and Client(follower).renew(lease)
        writer.put("last")
        assert "events" in next(watch)


def test_renewal_does_not_wait_for_a_master_that_has_not_synced_a_confirmed_write():
    with Cluster(3, assent=GROUP) as cluster, configured_servers(cluster) as servers:
        shims = [Shim(host) for host in cluster]
        for server in servers:
            server.start()
        master = cluster.start()
        clients = [Client(host).wait_ready() for host in cluster]
        lease = clients[0].hold("held", 60)
        assert Client(master).get("held")
        shims[master.node - 1].block_syncs()
        clients[master.node % 3].put("confirmed without the master")
        assert all(client.renew(lease) for client in clients)
        assert cluster.others(master.node)[0].status()["master"] == master.node
        master.daemon.kill()


def test_revoked_lease_is_not_renewed_by_a_master_whose_disk_is_slow():
    with Cluster(3, assent=GROUP) as cluster, configured_servers(cluster) as servers:
        shims = [Shim(host) for host in cluster]
        for server in servers:
            server.start()
        master = cluster.start()
        for host in cluster:
            Client(host).wait_ready()
        client = Client(cluster.others(master.node)[0])
        lease = client.hold("leader", 60)
        assert Client(master).get("leader")
        shims[master.node - 1].sync_delay(3)
        client.call("lease/revoke", ID=lease)
        client.put("leader", "successor")
        assert not client.renew(lease), "the revoked lease was renewed for another 60 s"


def test_follower_whose_disk_hangs_lets_patroni_read_current_data_and_start_a_watch():
    with Pair(lambda _: "timeout_ms: 4000\n", assent="master_timeout_ms: 4000\n") as pair:
        shims = add_shims(pair)
        master = pair.cluster.wait_master()
        [follower] = pair.cluster.others(master.node)
        shims[follower.node - 1].block_syncs()
        revision = wait_for(lambda: Client(master).put("key", "new"), 60, "a write")
        reply = Client(follower).call("kv/range", key=text("key"), serializable=True)
        assert reply["kvs"][0]["value"] == text("new")
        assert next(Client(follower).watch(key=text("key"), start_revision=revision))["created"]
        follower.daemon.kill()
