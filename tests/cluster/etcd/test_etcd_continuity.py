"""Tests that watches and leases survive the events that take no right away from their clients."""

from contextlib import ExitStack

import pytest

from assentcluster import wait_for
from assentcluster.etcd import LONG_TIMEOUT, Client, Pair, Refused, logged, text
from assentcluster.etcd_grpc import GrpcClient, make_etcdctl_command
from assentcluster.process import Process

pytestmark = pytest.mark.default_timeouts

ARBITER = 101


def find_roles(pair):
    master = pair.cluster.wait_master()
    return master, pair.cluster.others(master.node)[0]


def isolate(pair, host):
    for peer in (pair.cluster.others(host.node)[0].node, ARBITER):
        pair.cluster.switch.cut(host.node, peer=peer)


@pytest.mark.ci
def test_restarted_follower_reports_the_same_ttl_as_the_master():
    with Pair(lambda _: LONG_TIMEOUT) as pair:
        master, follower = find_roles(pair)
        lease = Client(master).hold("key", 1000)

        def read_ttl(host):
            return int(Client(host).call("lease/timetolive", ID=lease)["TTL"])

        wait_for(lambda: read_ttl(master) <= 996, 30, "the lease to age", 0.2)
        server = pair.servers[follower.node]
        for stop in (server.kill, server.stop):
            stop()
            server.start()
            Client(follower).wait_ready()
            assert read_ttl(master) + 1 >= read_ttl(follower) >= read_ttl(master) - 1


def test_isolated_master_fails_a_renewal_while_the_lease_is_alive():
    with Pair(lambda _: "grpc_timeout_ms: 25000\n") as pair:
        master, follower = find_roles(pair)
        lease = Client(master).hold("key", 15)
        with GrpcClient(master).open_stream("lease/keepalive") as stream:
            isolate(pair, master)
            stream.send(ID=lease)
            with pytest.raises(Refused):
                next(stream)
        assert wait_for(lambda: [Client(follower).renew(lease)], 30, "a renewal") == [True]


def test_watch_survives_a_compaction_while_its_node_is_cut_off():
    with Pair() as pair:
        master, follower = find_roles(pair)
        job = Client(master)
        job.put("key", "before")
        watch = GrpcClient(follower).watch(key=text("key"), prev_kv=True)
        assert next(watch)["created"]
        isolate(pair, follower)
        wait_for(lambda: job.put("other"), 30, "a write")
        job.put("key", "after")
        job.call("kv/compaction", revision=job.put("other"))
        pair.cluster.switch.heal()
        assert next(watch)["events"][0]["prev_kv"]["value"] == text("before")


@pytest.mark.ci
def test_only_a_watch_with_a_password_survives_changes_of_the_authentication():
    with Pair(lambda _: LONG_TIMEOUT) as pair, ExitStack() as stack:
        master, follower = find_roles(pair)
        root = Client(master)
        root.add_user("app", "secret", "/app/")
        first = root.put("/app/key", "first-value")

        def start_watch(name, *options):
            argv = make_etcdctl_command(*options, "watch", f"--rev={first}", "/app/key")
            process = Process(name, follower.namespaces, argv, f"{follower.directory}/log/{name}")
            process.start()
            stack.callback(process.kill)
            wait_for(lambda: "first-value" in logged(process), 30, "the first event")
            return process

        user, anonymous = start_watch("user", "--user=app:secret"), start_watch("anonymous")
        root.put("other")
        root.call("kv/compaction", revision=root.put("other"))
        root.enable_auth().put("/app/key", "second-value")
        wait_for(lambda: "second-value" in logged(user), 30, "the event after enabling")
        root.call("auth/user/changepw", name="app", password="secret")
        root.put("/app/key", "third-value")
        wait_for(lambda: "third-value" in logged(user), 30, "the event after the same password")
        wait_for(lambda: not anonymous.alive, 30, "the anonymous watch to end")
        assert [logged(each).count("-value") for each in (user, anonymous)] == [3, 1]
