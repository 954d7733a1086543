"""Tests that errors reach programs with their causes, and that messages are not edited."""

import asyncio
import json

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.example import python_binding
from assentcluster.tenants import start_tenants

SETTINGS = "groups: kv,jobs\nmax_write_bytes: 65536"


def find_cause(host, *command, **options):
    result = host.ctl(*command, **options)
    assert result.rc != 0, result
    return json.loads(result.out)["error"]["cause"]


async def find_write_cause(assent, client, data):
    with pytest.raises(assent.Error) as failure:
        await client.write(data)
    return failure.value.cause


async def check_python_client(assent, host):
    async with assent.Client("missing", host.unix_socket) as client:
        assert await find_write_cause(assent, client, b"x") == "unknown_group"
        with pytest.raises(assent.LibraryError) as failure:
            await client.status()
        assert failure.value.cause == "unknown_group"
    async with assent.Client("kv", host.unix_socket) as client:
        assert await find_write_cause(assent, client, 70_000 * b"x") == "write_too_large"
        assert await find_write_cause(assent, client, b"\xff") == "bad_request"
        assert (await client.read(b"\xff")).cause == "query_refused"


def test_errors_have_causes():
    with Cluster(3, assent=SETTINGS) as cluster:
        host = cluster.start()
        value = "run: assentctl backup /srv"
        wait_for(lambda: host.ctl("put", "task", value, group="jobs").rc == 0, 30, "the group jobs")
        assert value in host.ctl("cas", "task", "old", "new", group="jobs", as_json=False).err
        assert find_cause(host, "cas", "task", "old", "new", group="jobs") == "compare_failed"
        assert find_cause(host, "get", "task", group="missing") == "unknown_group"
        assert find_cause(host, "put", "task", 70_000 * "x") == "write_too_large"
        asyncio.run(check_python_client(python_binding(host.build), host))

        assert host.status()["cause"] is None
        for other in cluster.others(host.node):
            for process in other.processes():
                process.kill()
        wait_for(lambda: host.status()["cause"] == "not_quorate", 30, "the loss of the quorum")
        assert find_cause(host, "put", "task", "new") == "not_quorate"


def test_state_machine_refuses_control_requests_without_admin_permission():
    with start_tenants(size=1, group_settings="write: nobody\n") as tenants:
        host = tenants.cluster[1]
        user = ["setpriv", "--clear-groups", "--reuid=nobody", "--regid=nogroup"]
        for command in ("checkpoint", "clear"):
            argv = [*user, host.build.program("assentctl"), "-o", "json", "machine", command]
            result = host.namespaces.run(argv, check=False, timeout=20)
            error = json.loads(result.stdout)["error"]
            assert (result.returncode, error["cause"]) == (77, "not_permitted"), result
            assert "the request needs admin permission" in error["message"], result
