"""Tests the watches and the idempotency keys of state machines. See also test_nemesis.py."""

import asyncio
import json
import os
import socket
import tempfile

import pytest

from assentcluster import wait_for
from assentcluster.tenants import DEADLINE_S, start_tenants


def get_result(watch):
    """Returns the next change that does not merely report an outage."""
    while (change := watch.get(DEADLINE_S)) and change.is_contact_lost:
        pass
    return change


def follow(watch, last):
    """Reads the results of a watch up to the value `last`, and returns them."""
    changes = []
    while not changes or changes[-1].value != last:
        changes.append(get_result(watch))
        values = [change.value for change in changes[:-1]]
        assert changes[-1], f"the watch did not reach {last} after {values}"
    return changes


@pytest.mark.ci
def test_watch_survives_failures_and_reports_a_restore():
    with start_tenants() as tenants:
        cluster, api = tenants.cluster, tenants.api
        master, follower = cluster.wait_master(), tenants.find_follower()
        client = tenants.open_client(follower.node)
        watch, slow, other = (
            client.watch("get", "a"),
            client.watch("total"),
            tenants.open_client(follower.node).watch("get", "b"),
        )
        assert [each.get(DEADLINE_S).value for each in (watch, slow, other)] == [0, 0, 0]
        ctl = cluster.build.program("assentctl")
        shell = tenants.start_process(
            follower.node,
            "shell",
            ctl,
            "-o",
            "json",
            "call",
            "kv",
            "get",
            "--watch",
            '{"name":"a"}',
        )

        def list_shell_results():
            lines = [json.loads(line) for line in shell.log_tail(0) if line.startswith("{")]
            return [(line["result"], line["restored"]) for line in lines]

        for count in (1, 2, 3):
            assert client.call("add", "a") == client.call_local("get", "a") == count
            assert watch.get(DEADLINE_S).value == count
        assert follow(slow, 3)[0].value == 3, "a slow watcher receives only the latest result"
        assert other.get(0.1) is None

        def calls(host):
            return {m["name"]: m["calls"] for m in host.status()["application"]["methods"]}

        wait_for(
            lambda: calls(follower)["total"] == 2, DEADLINE_S, "the follower to serve the watch"
        )
        assert calls(master)["total"] == 0
        backup = master.back_up()

        for count, process in enumerate(
            (master.daemon, tenants.replicas.by_node[follower.node], follower.daemon), start=4
        ):
            process.kill()
            writer = tenants.open_client(cluster.others(master.node, follower.node)[0].node)
            assert writer.call("add", "a") == count
            if process is not follower.daemon:
                assert [change.value for change in follow(watch, count)] == [count]
            process.start()
            cluster.wait_master(deadline=DEADLINE_S)
            tenants.replicas.wait_healthy()
        assert [(change.value, change.is_restored) for change in follow(watch, 6)] == [(6, False)]
        wait_for(lambda: (6, False) in list_shell_results(), DEADLINE_S, "assentctl's watch")

        master.restore(backup)
        assert follow(watch, 3)[0].is_restored
        assert get_result(other).is_restored, "an equal result reports the restore too"
        wait_for(lambda: (3, True) in list_shell_results(), DEADLINE_S, "assentctl's notice")

        async def wait_and_add():
            with api.AsyncClient(object, "kv", address=follower.unix_socket, timeout=30) as waiter:
                with pytest.raises(api.NotDone, match="within 0.1 s"):
                    await waiter.wait_until(bool, 0.1, "get", "c")
                waiting = asyncio.create_task(waiter.wait_until(bool, DEADLINE_S, "get", "c"))
                await waiter.call("add", "c", 7)
                return await waiting

        assert asyncio.run(wait_and_add()) == 7
        with pytest.raises(api.Invalid, match="no method 'absent'"):
            client.wait_until(bool, DEADLINE_S, "absent")


@pytest.mark.parametrize("is_restarted", [False, True])
def test_watch_costs_at_most_one_replica(is_restarted):
    with start_tenants() as tenants:
        follower = tenants.find_follower()
        client, replica = (
            tenants.open_client(follower.node),
            tenants.replicas.by_node[follower.node],
        )
        watch = client.watch("exit_above", 0)
        assert watch.get(DEADLINE_S).value == replica.pid
        assert watch.get(0.1) is None
        tenants.open_client(tenants.cluster.wait_master().node).call("add", "a")
        assert replica.wait_exit(DEADLINE_S) == 3
        if is_restarted:
            replica.start()
        with pytest.raises(tenants.api.NotDone, match="while it was running this query"):
            watch.get(2 * DEADLINE_S)
        assert all(
            tenants.replicas.by_node[h.node].alive for h in tenants.cluster.others(follower.node)
        )


@pytest.mark.ci
def test_handlers_readiness_and_idempotency_keys():
    with tempfile.TemporaryDirectory() as directory, socket.socket(
        socket.AF_UNIX, socket.SOCK_DGRAM
    ) as manager:
        manager.bind(os.path.join(directory, "notify"))
        manager.settimeout(DEADLINE_S)
        with start_tenants({"NOTIFY_SOCKET": manager.getsockname()}) as tenants:
            assert [manager.recv(100) for _ in tenants.cluster] == [b"READY=1"] * 3
            client = tenants.open_client(1)
            assert client.call("identify") == "user:root"

            # The daemons hold the write while no majority of the applications accepts it.
            for node in (2, 3):
                tenants.replicas.by_node[node].pause()
            with pytest.raises((tenants.api.OutcomeUnknown, tenants.api.NotDone)):
                tenants.open_client(1, timeout=0.3).call_idempotent("key", "add", "a")
            for node in (2, 3):
                tenants.replicas.by_node[node].resume()
            tenants.replicas.wait_healthy()
            assert client.call_idempotent("key", "add", "a") == 1
            assert client.call("add", "a") == 2
            repeat = ("call", "kv", "add", "--idempotency-key", "key")
            assert tenants.run_ctl(2, *repeat, '"a"').json["result"] == 1
            reused = tenants.run_ctl(2, *repeat, '"b"', code=65).json
            assert reused["error_name"] == "IdempotencyKeyReused"

            client = tenants.open_client(3)
            client.wait_until(lambda total: total == 2, DEADLINE_S, "total")
            tenants.deploy(3, "Release1", crashes=True)
            assert manager.recv(100) == b"READY=1"
            assert client.call_local("total") == 2


@pytest.mark.ci
def test_idle_and_closed_watches_do_not_hinder_their_client():
    async def churn(api, address):
        async with api.AsyncClient(object, "kv", address=address) as client:
            for _ in range(45):
                watches = [client.watch("total") for _ in range(100)]
                for watch in watches:
                    await anext(watch)
                # These reads remain parked.
                waits = [asyncio.ensure_future(anext(watch, None)) for watch in watches]
                await client.call("total")
                for watch in watches:
                    watch.close()
                await asyncio.gather(*waits)

    with start_tenants() as tenants:
        follower = tenants.find_follower()
        # A parked read lasts for 10 seconds.
        client = tenants.open_client(follower.node, timeout=8)
        for number in range(20):
            watch = tenants.stack.enter_context(client.watch("get", str(number)))
            assert watch.get(8).value == 0 and watch.get(0) is None
            assert len(client.call("pad", "", 900_000)) == 900_000
        asyncio.run(churn(tenants.api, follower.unix_socket))
