"""Tests that the workers of a state machine neither hang nor spin."""

import asyncio
import time

import pytest

from assentcluster import wait_for
from assentcluster.tenants import DEADLINE_S, start_tenants

# This is less than the 10 seconds after which a replica answers a parked read anyway.
PROMPT_S = 8


def test_watch_repeats_its_result_after_own_command():
    async def check_asyncio(api, address):
        async with api.AsyncClient(object, "kv", address=address, timeout=DEADLINE_S) as client:
            watch = client.watch("total")
            total = (await anext(watch)).value
            for _ in range(5):
                waiting = asyncio.ensure_future(anext(watch))
                await client.call("do_nothing")
                assert (await asyncio.wait_for(waiting, PROMPT_S)).value == total
            for method in ("do_nothing", "total", "total"):
                await client.call(method)
            await client.call("add", "a")
            assert (await anext(watch)).value == total + 1, "the repetition is outdated"

    with start_tenants(release="Loaded") as tenants:
        for host in (tenants.cluster.wait_master(), tenants.find_follower()):
            client, other = tenants.open_client(host.node), tenants.open_client(host.node)
            watch = client.watch("total")
            total = watch.get(DEADLINE_S).value
            # The read is parked in the second round.
            for _ in range(2):
                client.call("do_nothing")
                assert watch.get(PROMPT_S).value == total
                other.call("do_nothing")
                client.call("total")
                assert watch.get(0.2) is None
            for method in ("do_nothing", "total", "total", "total"):
                client.call(method)
            client.call("add", "a")
            assert watch.get(PROMPT_S).value == total + 1, "the repetition is outdated"

            def measure(command, count):
                start = time.monotonic()
                for _ in range(count):
                    client.call(command)
                    assert watch.get(PROMPT_S)
                return time.monotonic() - start

            assert measure("do_nothing", 8) > 2, "a worker without work spins"
            assert measure("identify", 50) < DEADLINE_S, "a worker with work is slowed down"
            asyncio.run(check_asyncio(tenants.api, host.unix_socket))


def test_watches_report_the_end_of_the_membership():
    with start_tenants(release="Loaded") as tenants:
        master, follower = tenants.cluster.wait_master(), tenants.find_follower()
        client, fenced = tenants.open_client(follower.node), tenants.api.Fenced
        observer, backup = tenants.open_client(master.node), master.back_up()
        watch = client.watch("total")

        def stop_daemon():
            follower.daemon.stop()
            wait_for(lambda: not observer.call("is_member", client.id), DEADLINE_S, "the expulsion")
            follower.daemon.start()

        for expel in (stop_daemon, lambda: master.restore(backup)):
            client.join()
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
