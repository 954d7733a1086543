"""Tests that assent-etcd survives the rollback of a majority, and an outage."""

import subprocess
import time
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.etcd import EVERYTHING, GROUP, Client, Pair, Server, text

pytestmark = pytest.mark.default_timeouts


@contextmanager
def start_three_nodes(settings=""):
    """Yields a running cluster and its assent-etcd processes by node."""
    with Cluster(3, assent=settings + GROUP) as cluster:
        servers = {host.node: Server(host) for host in cluster}
        try:
            for host in cluster:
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


def test_store_from_an_abandoned_history_answers_no_linearizable_read():
    with start_three_nodes("startup_wait_ms: 2000\n") as (cluster, servers):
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
        for host in restored:
            host.erase_watermarks()
        start(restored)
        put(cluster[1], "owner", "current")
        start([returning])

        def read_on_returning_node():
            # The daemon exits in order to quarantine its ledger, and systemd would restart it.
            if not returning.daemon.alive:
                returning.daemon.start()
            return Client(returning).get("owner")

        assert wait_for(read_on_returning_node, 90, "a read", interval=0.01) == "current"


def test_time_without_a_majority_does_not_count_against_a_lease():
    with start_three_nodes() as (cluster, servers):
        master = cluster.wait_master()
        followers = [servers[host.node] for host in cluster.others(master.node)]
        lease = Client(master).hold("held", 10)
        end = time.monotonic() + 11
        for server in followers:
            server.kill()
        wait_for(
            lambda: master.show_group().json["can_write"] is False and time.monotonic() >= end,
            30,
            "an outage that is longer than the TTL",
            interval=0.5,
        )
        for server in followers:
            server.start()
        put(master, "available")
        assert int(Client(master).call("lease/timetolive", ID=lease).get("TTL", 0)) > 0
        wait_for(lambda: Client(master).get("held") is None, 30, "the lease to expire", 0.2)
