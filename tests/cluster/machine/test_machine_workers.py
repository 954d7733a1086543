"""Tests that the workers of a state machine neither hang nor spin."""

import asyncio

import pytest

from assentcluster import wait_for
from assentcluster.tenants import DEADLINE_S, start_tenants


def test_watch_delivers_only_changes_to_a_client_that_reports():
    with start_tenants(release="Loaded") as tenants:
        for host in (tenants.cluster.wait_master(), tenants.find_follower()):
            client = tenants.open_client(host.node)
            watch = client.watch("total")
            total = watch.get(DEADLINE_S).value
            for method in ("do_nothing", "identify", "identify"):
                client.call(method)
                assert watch.get(0.2) is None
            client.call("add", "a")
            assert watch.get(DEADLINE_S).value == total + 1


def test_watches_report_the_end_of_the_membership():
    with start_tenants(release="Loaded") as tenants:
        master, follower = tenants.cluster.wait_master(), tenants.find_follower()
        client, fenced = tenants.open_client(follower.node), tenants.api.Fenced
        observer, backup = tenants.open_client(master.node), master.back_up()

        def stop_daemon():
            follower.daemon.stop()
            wait_for(lambda: not observer.call("is_member", client.id), DEADLINE_S, "the expulsion")
            follower.daemon.start()

        for expel in (stop_daemon, lambda: master.restore(backup)):
            client.join()
            watch = client.watch("total")
            assert next(result for result in watch if not result.is_contact_lost).value == 0
            client.join()
            while result := watch.get(0.2):
                assert not result.error, "a member that joins again remains a member"
            expel()
            results = iter(lambda: watch.get(DEADLINE_S), None)
            assert any(isinstance(result.error, fenced) for result in results)
            with pytest.raises(fenced, match="Join again"):
                client.wait_until(bool, DEADLINE_S, "total")
        client.join()
        assert client.call("add", "a") == client.wait_until(bool, DEADLINE_S, "total")


def test_slow_watches_do_not_delay_a_cheap_one():
    async def follow(watch):
        async for _ in watch:
            pass

    async def run_rounds(api, address):
        with api.AsyncClient(object, "kv", address=address, timeout=DEADLINE_S) as client:
            slow = [client.watch("read_slowly", 0.3 + number / 1000) for number in range(10)]
            for watch in slow:
                await anext(watch)
            tasks = [asyncio.create_task(follow(watch)) for watch in slow]
            for name in map(str, range(rounds)):
                await client.call("add", name)
                await client.wait_until(bool, DEADLINE_S, "get", name)
            assert not any(task.done() for task in tasks)

    def count_slow_queries():
        calls = {m["name"]: m["calls"] for m in host.status()["application"]["methods"]}
        return calls["add"] == rounds and calls["read_slowly"]

    rounds = 5
    with start_tenants(release="Loaded", size=1) as tenants:
        host = tenants.cluster[1]
        asyncio.run(run_rounds(tenants.api, host.unix_socket))
        # If the cheap watch waited for all slow ones, each round would repeat all ten.
        repetitions = wait_for(count_slow_queries, DEADLINE_S, "the replica's counters") - 10
        print(f"# {repetitions} slow queries in {rounds} rounds")
        assert repetitions < 8 * rounds
