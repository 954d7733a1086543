"""Tests that an upgrade of a state machine never changes what was confirmed, and the commands of
`assentctl machine`.
"""

import importlib
import json
import os
import shutil

import pytest

from assentcluster import wait_for
from assentcluster.tenants import DEADLINE_S, start_tenants

NODES = (1, 2, 3)


def create(client, names):
    for name in names:
        client.call("create", {"name": name})


def wait_names(tenants, names):
    for node in NODES:
        client = tenants.open_client(node)
        wait_for(
            lambda: client.call_local("list_names") == list(names), DEADLINE_S, f"node {node}'s VMs"
        )


def dump(tenants, *source):
    return tenants.run_ctl(1, "machine", "dump", *source).json


@pytest.mark.ci
@pytest.mark.time_limit(240)
def test_trial_rollback_and_migration():
    with start_tenants() as tenants:
        classes, client = tenants.classes, tenants.open_client(1)
        new_client = tenants.open_client(1, classes.Release2)
        create(client, "ab")
        backup = tenants.cluster[1].back_up()
        tenants.expect_refusal(3, "Undeclared", "lacks the saved field Undeclared.notes")

        tenants.run_ctl(1, "machine", "hold")
        held_backup = tenants.cluster[2].back_up()
        for node in (3, 2, 1):
            tenants.deploy(node, "Release2")
            with pytest.raises(tenants.api.Unsupported):
                new_client.call(classes.Release2.create, classes.Vm2("gpu"))
        create(client, "c")
        assert "1, held until" in tenants.cluster[2].show_group(as_json=False).out
        tenants.run_ctl(2, "machine", "checkpoint")
        on_trial = dump(tenants, tenants.replicas.store[2])
        assert on_trial["version"] == 1 and "notes" not in on_trial["state"]
        assert on_trial["state"]["vms"] == [{"name": name} for name in "abc"]

        tenants.deploy(2, "Release1")
        tenants.deploy(3, "Release1", crashes=True)
        create(client, "d")
        wait_names(tenants, "abcd")
        tenants.run_ctl(3, "machine", "diff", "node2", 3)
        assert dump(tenants, 2)["state"]["notes"] == "abcd", "the replay restores the dropped field"
        assert tenants.run_ctl(1, "machine", "upgrade").json["version"] == 1

        for node in (2, 3):
            tenants.deploy(node, "Release2")
        wait_for(lambda: dump(tenants)["version"] == 2, DEADLINE_S, "the switch")
        assert new_client.call(classes.Release2.create, classes.Vm2("e", gpus=1)) == 5
        create(client, "f")
        tenants.expect_refusal(2, "Release1", "needs version 2")
        tenants.deploy(2, "Release2")
        wait_names(tenants, "abcdef")
        for node in NODES:
            state = dump(tenants, node)["state"]
            assert state["quota"] == 8 and "notes" not in state, "the migration runs once"

        log = tenants.run_ctl(2, "machine", "log", as_json=False).out
        assert '\tcreate\t[{"name":"e","gpus":1}]\n' in log and "(upgrade held)" in log, log
        assert dump(tenants, backup)["state"]["vms"] == [{"name": "a"}, {"name": "b"}]
        lines = tenants.run_ctl(1, "machine", "diff", backup, 3, code=1).out.splitlines()
        difference = {"schema": 1, "path": ".state.quota", "first": 4, "second": 8}
        assert difference in map(json.loads, lines)

        os.environ["PATH"] += ":" + os.path.dirname(tenants.cluster.build.program("assentctl"))
        kit = importlib.import_module("assent.machine.testing").TestCluster(classes.Release2)
        kit.load_backup(backup)
        assert (kit.call("list_names"), kit.state.quota) == (["a", "b"], 8)

        tenants.cluster[1].restore(backup)
        wait_names(tenants, "ab")
        wait_for(lambda: dump(tenants)["state"]["quota"] == 8, DEADLINE_S, "another migration")

        tenants.cluster[1].restore(held_backup)
        for node in (2, 3):
            assert tenants.replicas.by_node[node].stop() == 0
            shutil.rmtree(tenants.replicas.store[node])
        tenants.start_release(1, "Release1")
        tenants.wait_logged(1, "attached to assentd")
        for node in (2, 3):
            tenants.deploy(node, "Release1")
        assert dump(tenants)["state"]["notes"] == "ab", "the way back after the switch"


@pytest.mark.ci
@pytest.mark.time_limit(180)
def test_new_code_never_gives_old_commands_another_meaning():
    with start_tenants() as tenants:
        client = tenants.open_client(1)
        create(client, "abcd")
        wait_names(tenants, "abcd")
        # No replica can provide a snapshot, and two such replicas would outvote the correct one.
        for process in tenants.replicas.by_node.values():
            process.kill()
        for node in (2, 3):
            tenants.expect_refusal(node, "OtherResult", "has produced other results")
        for node in NODES:
            tenants.start_release(node, "Release1")
        wait_names(tenants, "abcd")

        tenants.deploy(1, "LowerDefault", crashes=True)
        tenants.deploy(2, "LowerDefault")
        tenants.replicas.by_node[3].kill()
        shutil.rmtree(tenants.replicas.store[3])
        tenants.deploy(3, "LowerDefault")
        wait_names(tenants, "abcd")
        tenants.run_ctl(1, "machine", "diff", 1, 3)


def wait_digest(tenants, node):
    """Waits until the replica has recorded a digest of its current state."""

    def is_recorded():
        with open(os.path.join(tenants.replicas.store[node], "replay-record"), "rb") as file:
            record = file.read()
        return record[:8] == record[32:40]

    wait_for(is_recorded, DEADLINE_S, f"the digest of node {node}")


@pytest.mark.time_limit(180)
def test_replay_that_changes_only_the_state_is_detected():
    with start_tenants() as tenants:
        for node in NODES:
            tenants.run_ctl(node, "machine", "checkpoint")
        create(tenants.open_client(1), "ab")
        wait_names(tenants, "ab")
        for node in (2, 3):
            wait_digest(tenants, node)
            tenants.expect_refusal(
                node, "OtherBehaviour", "has produced another state", crashes=True
            )
            tenants.deploy(node, "Release1")
        wait_names(tenants, "ab")


def test_restore_refuses_backup_that_the_program_cannot_load():
    with start_tenants() as tenants:
        client, host = tenants.open_client(1), tenants.cluster[2]
        tenants.run_ctl(1, "machine", "hold")
        tenants.deploy(2, "Release2")
        backup = host.back_up()
        tenants.deploy(2, "Release1")
        create(client, "a")
        refused = host.try_restore(backup, "--force")
        assert refused.rc == 65 and "lacks the field" in refused.err, str(refused)
        create(client, "b")
        wait_names(tenants, "ab")
