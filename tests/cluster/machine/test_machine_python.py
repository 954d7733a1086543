"""Tests the Python state machine API on real clusters. tests/python/test_machine.py tests the
parts that need no daemon.
"""

import asyncio
import concurrent.futures
import importlib
import json
import multiprocessing
import os
import re
import shutil
import subprocess
import sys

import pytest

from assentcluster import Cluster, example, wait_for
from assentcluster.build import PROGRAMS, TOP

SETTINGS = """\
max_write_bytes: 65536
ledger_segment_bytes: 1048576
ledger_retain_bytes: 1048576
groups: kv
kv {
application: attached
}"""
KEYS = "/etc/corosync/clients.keys"
TWO_GROUPS = f"""\
client_port: 5408
initial_keys: {KEYS}
groups: kv,pool
kv {{
application: attached
read: key:web
}}
pool {{
application: attached
}}"""
ALLOCATOR = os.path.join(TOP, "examples/allocator/allocator.py")
TIMEOUT_S = 20


def import_modules(cluster):
    """Returns assent.machine and the module of the service, bound to the library of the build."""
    example.python_binding(cluster.build)
    return map(importlib.import_module, ("assent.machine", "assentcluster.python_service"))


def start_service(cluster):
    program = os.path.join(PROGRAMS, "python_service.py")
    nodes = iter(cluster.hosts)
    return example.Example(
        cluster,
        "service",
        lambda store: ["/usr/bin/python3", program, str(next(nodes)), store],
        env=cluster.build.python_environment(),
    )


def read_log(process):
    return "".join(process.log_tail(10_000))


@pytest.mark.quick
def test_service_survives_restart_lost_checkpoint_and_failover():
    with Cluster(assent=SETTINGS) as cluster, start_service(cluster) as service:
        am, module = import_modules(cluster)
        Store = module.Store
        cluster.start()
        service.wait_healthy()
        clients = {
            host.node: am.Client(Store, "kv", address=host.unix_socket, timeout=TIMEOUT_S)
            for host in cluster
        }

        # Results and errors arrive through every node.
        for node, client in clients.items():
            assert client.call(Store.put, "node", bytes([node])) == node
            assert clients[node % 3 + 1].call(Store.get, "node") == bytes([node])
            assert client.call_local(Store.get_process) == service.by_node[node].pid
            pytest.raises(module.Missing, client.call, Store.get, "absent")
            pytest.raises(am.Invalid, client.call, "put", 1, 2)
            pytest.raises(am.Failed, client.call, Store.fail)
        with concurrent.futures.ThreadPoolExecutor(4) as threads:
            counts = threads.map(lambda _: clients[1].call(Store.put, "key", b""), range(20))
            assert sorted(counts) == list(range(4, 24))

        async def use_asyncio():
            address = cluster[2].unix_socket
            with am.AsyncClient(Store, "kv", address=address, timeout=TIMEOUT_S) as client:
                await client.join()
                calls = [client.call(Store.put, f"key {n}", b"value") for n in range(200)]
                assert await asyncio.gather(*calls) == list(range(24, 224))
                with pytest.raises(module.Missing):
                    await client.call_local(Store.get, "absent")
                abandoned = client.call(Store.summarize)
            with pytest.raises(am.OutcomeUnknown):
                await abandoned
            return client.id

        member = asyncio.run(use_asyncio())
        wait_for(lambda: clients[1].call(Store.summarize)[2] == {member}, 20, "the departure")

        # After the ledger is compacted, one replica needs its checkpoint and another a snapshot.
        def write_until_compacted():
            clients[1].call(Store.put, "large", bytes(60_000))
            return min(host.indexes()["first"] for host in cluster) > 20

        wait_for(write_until_compacted, 60, "the compaction of all ledgers", interval=0)
        master = cluster.wait_master()
        restarted, wiped = (host.node for host in cluster.others(master.node))
        service.restart(restarted)
        service.wait_healthy([restarted])
        service.by_node[wiped].kill()
        shutil.rmtree(service.store[wiped])
        service.by_node[wiped].start()
        service.wait_healthy()

        def read_common_state():
            states = [client.call_local(Store.summarize) for client in clients.values()]
            return states[0] == states[1] == states[2] and states[0]

        assert wait_for(read_common_state, 20, "equal replicas")[0] > 223
        assert clients[wiped].call_local(Store.get, "key 199") == b"value"
        assert "snapshot" in read_log(service.by_node[wiped])
        assert "snapshot" not in read_log(service.by_node[restarted]).rpartition("start:")[2]

        # The master task moves with the master, and the old fencing number ends.
        def wait_for_task(host):
            def find_number():
                node, number = clients[host.node].call(Store.summarize)[1][-1]
                return node == host.node and number

            return wait_for(find_number, 30, f"the task of node {host.node}")

        master = cluster.wait_master()
        old_number = wait_for_task(master)
        master.daemon.stop()
        successor = cluster.wait_master()
        assert wait_for_task(successor) > old_number
        old_process = service.by_node[master.node]
        wait_for(lambda: f"task {old_number} cancelled" in read_log(old_process), 20, "its end")
        address = successor.unix_socket
        with am.Client(Store, "kv", address=address, fencing_number=old_number) as stale:
            pytest.raises(am.Fenced, stale.call, Store.put, "late", b"")

        for process in service.by_node.values():
            assert process.stop() == 0, read_log(process)
            assert read_log(process).count(" started\n") <= read_log(process).count(" cancelled\n")
            assert "Exception ignored" not in read_log(process)


@pytest.mark.ci
def test_allocators_in_both_languages_call_each_other():
    with Cluster(assent=TWO_GROUPS) as cluster:
        for host in cluster:
            host.write_secret("clients.keys", b"web:" + b"11" * 32 + b"\n")
        cpp, env = cluster.build.program("allocator"), cluster.build.python_environment()
        in_cpp = example.Example(cluster, "cpp", lambda store: [cpp, "-g", "kv", "serve", store])
        in_python = example.Example(
            cluster, "python", lambda store: [ALLOCATOR, "serve", store], env=env
        )
        with in_cpp, in_python:
            cluster.start()
            python = ["env", *(f"{name}={value}" for name, value in env.items()), sys.executable]
            for client in ([*python, ALLOCATOR, "-g", "kv"], [cpp, "-g", "pool"]):

                def run(*words, client=client):
                    return cluster[2].run(*client, *words, timeout=TIMEOUT_S, check=False)

                wait_for(lambda: run("list").returncode == 0, 30, "the allocator to answer")
                assert run("allocate", "alice", "600").stdout == "192.0.2.1\n"
                assert run("allocate", "bob", "0").stdout == "192.0.2.2\n"
                wait_for(lambda: run("list").stdout == "alice 192.0.2.1\n", 20, "the expiry")
                refused = run("release", "bob")
                assert refused.returncode == 108 and "bob has no lease" in refused.stderr

            remote = f"Client(object, 'kv', address='{cluster[1].address}:5408', key_file='{KEYS}')"
            script = f"from assent.machine import Client; print({remote}.call('list'))"
            printed = cluster[2].run(*python, "-c", script, timeout=TIMEOUT_S).stdout
            assert printed == "{'alice': '192.0.2.1'}\n"

            am, _ = import_modules(cluster)
            with am.Client(object, "kv", address=cluster[3].unix_socket) as by_name:
                assert by_name.call("list") == {"alice": "192.0.2.1"}
                assert by_name.call("release", "alice") is None
                assert (
                    pytest.raises(am.Refused, by_name.call, "release", "x").value.name == "NoLease"
                )


def test_command_waits_for_all_replicas_and_events_name_the_process():
    with Cluster(assent=SETTINGS) as cluster, start_service(cluster) as service:
        am, module = import_modules(cluster)
        Store = module.Store
        master = cluster.start()
        service.wait_healthy()
        options = {"address": master.unix_socket, "timeout": TIMEOUT_S}
        with am.Client(Store, "kv", acks="all", **options) as member:
            member.join()
            assert member.call(Store.put, "key", b"everywhere") == 1
        with am.Client(Store, "kv", **options) as client:
            wait_for(
                lambda: client.call(Store.get_last_departure) == f"{os.getpid()} LEFT",
                TIMEOUT_S,
                "the departure",
            )
            absent = cluster.others(master.node)[0].node
            service.by_node[absent].kill()
            with am.Client(Store, "kv", acks="all", **{**options, "timeout": 3}) as waiting:
                error = pytest.raises(am.NoResult, waiting.call, Store.put, "key", b"most").value
            assert error.exit_code == 113 and f"node{absent}" in str(error)
            assert client.call(Store.get, "key") == b"most"


def test_second_join_and_command_that_stops_every_replica():
    with Cluster(assent=SETTINGS) as cluster, start_service(cluster) as service:
        am, module = import_modules(cluster)
        Store, address = module.Store, cluster[1].unix_socket
        cluster.start()
        service.wait_healthy()
        client = am.Client(Store, "kv", address=address, timeout=TIMEOUT_S)

        # A second join replaces the timeout. The departure of a later member that sends no
        # keepalives proves that the first timeout has passed.
        client.join(0.5)
        client.join(600)
        program = f"""import assent.machine, os
client = assent.machine.Client(object, "kv", address="{address}", timeout={TIMEOUT_S})
client.join(1)
os._exit(0)"""
        environment = {**os.environ, **cluster.build.python_environment()}
        subprocess.run([sys.executable, "-c", program], env=environment, check=True)
        departed = wait_for(lambda: client.call(Store.summarize)[2], 20, "a departure")
        assert client.id not in departed

        # A replica with a checkpoint replays the ledger instead of loading a peer's snapshot.
        assert all(host.ctl("machine", "checkpoint").rc == 0 for host in cluster)

        # The three commands share a write, and the second one raises RecursionError.
        async def start_commands():
            with am.AsyncClient(Store, "kv", address=address, timeout=TIMEOUT_S) as sender:
                calls = [
                    sender.call(Store.put, "before", b""),
                    sender.call(Store.check_json, "[" * 50_000),
                    sender.call(Store.put, "after", b""),
                ]
                for process in service.by_node.values():
                    assert await asyncio.to_thread(process.wait_exit, TIMEOUT_S) == 1
                for call in calls:
                    call.cancel()

        asyncio.run(start_commands())
        (target,) = re.findall(r"'check_json'.* skip (\d+\.2)'", read_log(service.by_node[1]))
        skipped = cluster[1].ctl("repair", "skip", target)
        assert skipped.rc == 0, str(skipped)
        for node in service.by_node:
            service.restart(node)
        service.wait_healthy()
        assert client.call(Store.put, "later", b"") == 3
        for process in service.by_node.values():
            wait_for(lambda p=process: "was skipped" in read_log(p), 20, "the warning")


@pytest.mark.ci
def test_mistakes_survive_snapshot_and_restore():
    with Cluster(assent=SETTINGS) as cluster, start_service(cluster) as service:
        am, module = import_modules(cluster)
        Store = module.Store
        cluster.start()
        service.wait_healthy()
        follower = cluster.others(cluster.wait_master().node)[0]
        client = am.Client(Store, "kv", address=follower.unix_socket, timeout=TIMEOUT_S)
        client.join()
        client.call(Store.start_ticking)

        def call_and_close():
            with client:
                client.call(Store.set_owner, "backup", None)

        child = multiprocessing.get_context("fork").Process(target=call_and_close)
        child.start()
        child.join(2 * TIMEOUT_S)
        assert child.exitcode == 0
        process = service.by_node[follower.node]
        wait_for(lambda: "tick failed" in read_log(process), 20, "the timer's failure")
        client.call(Store.set_owner, "clock")
        owners = client.call(Store.print_owners)
        client.close()

        def check_replicas():
            service.wait_healthy()
            for host in cluster:
                with am.Client(Store, "kv", address=host.unix_socket, timeout=TIMEOUT_S) as local:
                    ticks = local.call(Store.count_ticks)
                    wait_for(lambda: local.call_local(Store.count_ticks) > ticks, 20, "a tick")
                    assert local.call_local(Store.print_owners) == owners

        check_replicas()
        dump = json.loads(follower.ctl("machine", "dump", as_json=False).out)
        assert dump["state"]["owners"]["backup"] == {"wrong_type": ["NoneType", None]}
        assert dump["timers"]["tick"]["period_us"] == 100_000
        process.kill()
        shutil.rmtree(service.store[follower.node])
        process.start()
        check_replicas()
        backup = cluster[1].back_up()
        cluster[1].restore(backup)
        check_replicas()

        os.environ["PATH"] += ":" + os.path.dirname(cluster.build.program("assentctl"))
        testing = importlib.import_module("assent.machine.testing")
        kit = testing.TestCluster(Store)
        kit.load_backup(backup)
        kit.advance(1)
        assert kit.call(Store.print_owners) == owners
        pytest.raises(testing.Divergence, kit.call, Store.set_owner, "another", None)
