"""Tests that load does not break the promises of a state machine."""

import asyncio
import collections
import pathlib
import time

import pytest

from assentcluster import wait_for
from assentcluster.tenants import DEADLINE_S, start_tenants

REMOTE = "client_port: 5408\nclient_tls: off\nkv.write: key:*\n"


def check_shared_watches(tenants):
    node = tenants.find_follower().node
    clients = [tenants.open_client(node) for _ in range(20)]
    watches = [client.watch("count_runs") for client in clients]
    for total in range(3):
        results = {tuple(watch.get(DEADLINE_S).value) for watch in watches}
        # The periodic repetition can fall between two watches.
        assert len(results) <= 2 and {result[0] for result in results} == {total}
        clients[0].call("add", "a")
    for client in clients:
        assert client.wait_until(bool, DEADLINE_S, "get_sender") == client.id
    remote = tenants.start_process(
        node,
        "remote",
        tenants.cluster.build.program("assentctl"),
        "-s",
        f"{tenants.cluster[node].address}:5408",
        "call",
        "kv",
        "get_principal",
        "--watch",
    )
    wait_for(lambda: '"anonymous"' in "".join(remote.log_tail(0)), DEADLINE_S, "the remote watch")
    assert clients[0].wait_until(bool, DEADLINE_S, "get_principal") == "user:root"
    remote.kill()


def check_key_limits(tenants):
    client = tenants.open_client(1)
    assert client.call_idempotent("first", "add", "k") == 1
    remote = ("-s", f"{tenants.cluster[2].address}:5408")
    retry = ("call", "kv", "add", '"k"', "--idempotency-key")
    refusal = tenants.run_ctl(1, *remote, *retry, "first", code=65).json
    assert refusal["error_name"] == "IdempotencyKeyOfOtherPrincipal"
    assert client.call("get", "k") == 1

    tenants.run_ctl(1, *remote, "machine", "keys", code=77)
    tenants.run_ctl(1, *remote, "machine", "keys", "--min-age", "1", code=77)
    for changed in (True, False):
        limits = tenants.run_ctl(2, "machine", "keys", "--principal-mib", "1").json
        assert limits["changed"] is changed

    async def use_all_keys():
        address = tenants.cluster[1].unix_socket
        with tenants.api.AsyncClient(object, "kv", address=address, timeout=DEADLINE_S) as busy:
            await asyncio.gather(*(busy.call_idempotent(str(n), "produce", 0) for n in range(4095)))

    asyncio.run(use_all_keys())
    with pytest.raises(tenants.api.NotDone) as error:
        client.call_idempotent("excess", "produce", 0)
    assert error.value.cause == "overloaded"
    assert tenants.run_ctl(1, *remote, *retry, "second").json["result"] == 2

    master = tenants.cluster.wait_master()
    backup = master.back_up()
    tenants.run_ctl(2, "machine", "keys", "--principal-mib", "2")
    client.call_idempotent("third", "add", "k")
    master.restore(backup)
    usage = tenants.run_ctl(3, "machine", "keys").json
    assert (usage["principal_mib"], usage["min_age_s"]) == (1, 600)
    assert [(p["name"], p["keys"]) for p in usage["principals"]] == [
        ("user:root", 4096),
        ("anonymous", 1),
    ]
    assert tenants.open_client(2).call_idempotent("first", "add", "k") == 1


@pytest.mark.ci
def test_shared_watches_and_limits_of_keys():
    with start_tenants(release="Loaded", assent=REMOTE) as tenants:
        check_shared_watches(tenants)
        check_key_limits(tenants)


@pytest.mark.ci
@pytest.mark.default_timeouts
def test_watch_on_cut_off_node_reports_contact_or_moves():
    with start_tenants() as tenants:
        cluster, api = tenants.cluster, tenants.api
        master, follower = cluster.wait_master(), tenants.find_follower()
        addresses = f"{follower.unix_socket},{master.unix_socket}"
        roaming = tenants.stack.enter_context(api.Client(object, "kv", address=addresses))
        moving, fixed = roaming.watch("total"), tenants.open_client(follower.node).watch("get", "b")
        for watch in (moving, fixed):
            assert watch.get(DEADLINE_S).value == 0 and watch.get(0.1) is None

        cluster.switch.cut(follower.node)
        tenants.open_client(master.node).call("add", "a")
        lost = fixed.get(2 * DEADLINE_S)
        assert lost.is_contact_lost and isinstance(lost.error, api.NotDone)
        assert next(change for change in moving if not change.is_contact_lost).value == 1
        cluster.switch.heal()
        regained = fixed.get(2 * DEADLINE_S)
        assert (regained.is_contact_regained, regained.value) == (True, 0)
        roaming.call("add", "b")
        assert not fixed.get(DEADLINE_S).is_contact_regained


@pytest.mark.parametrize("method", ["read_slowly", "add_slowly"])
@pytest.mark.default_timeouts
def test_overloaded_group_refuses_work_and_keeps_its_master(method):
    outcomes = collections.Counter()

    async def call_until_overloaded(api, host, deadline):
        with api.AsyncClient(object, "kv", address=host.unix_socket, timeout=4) as client:
            while min(outcomes["overloaded"], outcomes["ok"]) < 60 and time.monotonic() < deadline:
                try:
                    await client.call(method, 0.1)
                    outcomes["ok"] += 1
                except api.NotDone as error:
                    outcomes[error.cause] += 1
                except (api.OutcomeUnknown, api.NoResult):
                    outcomes["unknown"] += 1

    async def overload(api, hosts):
        deadline = time.monotonic() + 2 * DEADLINE_S
        await asyncio.gather(*(call_until_overloaded(api, host, deadline) for host in hosts * 30))

    with start_tenants(release="Loaded") as tenants:
        # An application that starts late is unavailable while it loads a snapshot.
        startup_lines = {host.node: len(host.daemon.log_tail(0)) for host in tenants.cluster}
        asyncio.run(overload(tenants.api, list(tenants.cluster)))
        assert min(outcomes["overloaded"], outcomes["ok"]) >= 60, outcomes
        assert tenants.open_client(1).call("total") <= outcomes["ok"] + outcomes["unknown"]
        # A busy machine can cause an election for another reason.
        for host in tenants.cluster:
            log = "".join(host.daemon.log_tail(0)[startup_lines[host.node] :])
            assert "application is not responding" not in log


@pytest.mark.default_timeouts
def test_master_that_alone_is_slow_hands_over():
    async def call_until_handover(api, host):
        with api.AsyncClient(object, "kv", address=host.unix_socket, timeout=DEADLINE_S) as client:
            while "handing over" not in "".join(master.daemon.log_tail(0)[logged:]):
                await client.call("add_slowly_if_marked")

    async def load(api, hosts):
        calls = asyncio.gather(*(call_until_handover(api, host) for host in hosts * 3))
        await asyncio.wait_for(calls, 2 * DEADLINE_S)

    with start_tenants(release="Loaded") as tenants:
        master = tenants.cluster.wait_master()
        logged = len(master.daemon.log_tail(0))
        pathlib.Path(tenants.replicas.store[master.node], "slow").touch()
        asyncio.run(load(tenants.api, list(tenants.cluster)))
