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
FORCED_UPGRADE = ("machine", "upgrade", "--force=old-clients")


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
def test_trial_rollback_and_migration():
    with start_tenants() as tenants:
        classes, client = tenants.classes, tenants.open_client(1)
        new_client = tenants.open_client(1, classes.Release2)
        create(client, "ab")
        backup = tenants.cluster[1].back_up()
        tenants.expect_refusal(3, "Undeclared", "the field 'notes' would be lost")
        tenants.expect_refusal(3, "Standalone2", "needs version 1")

        for node in (3, 2, 1):
            tenants.deploy(node, "Release2")
            with pytest.raises(tenants.api.Unsupported):
                new_client.call(classes.Release2.create, classes.Vm2("gpu", 1))
        create(client, "c")
        wait_names(tenants, "abc")
        assert "1, held until" in tenants.cluster[2].show_group(as_json=False).out
        tenants.run_ctl(2, "machine", "checkpoint")
        on_trial = dump(tenants, tenants.replicas.store[2])
        assert on_trial["version"] == 1 and on_trial["state"]["notes"] == "abc"
        assert on_trial["state"]["vms"] == [{"name": name} for name in "abc"]

        tenants.deploy(2, "Release1")
        tenants.deploy(3, "Release1", crashes=True)
        create(client, "d")
        wait_names(tenants, "abcd")
        tenants.run_ctl(3, "machine", "diff", "node2", 3)
        tenants.run_ctl(1, *FORCED_UPGRADE, code=78)

        for node in (2, 3):
            tenants.deploy(node, "Release2")
        refusal = tenants.run_ctl(2, "machine", "upgrade", code=107, as_json=False).err
        assert "create: the field 'vm.gpus' is new" in refusal and "renew: " in refusal, refusal
        assert "from version 1" in tenants.run_ctl(2, *FORCED_UPGRADE, as_json=False).out
        assert new_client.call(classes.Release2.create, classes.Vm2("e", gpus=1)) == 5
        pytest.raises(tenants.api.Invalid, create, client, "f")
        client.call("create", {"name": "f", "gpus": 0})
        tenants.expect_refusal(2, "Release1", "needs version 2")
        tenants.deploy(2, "Standalone2")
        wait_names(tenants, "abcdef")
        for node in NODES:
            state = dump(tenants, node)["state"]
            assert state["quota"] == 8 and "notes" not in state, "the migration runs once"

        log = tenants.run_ctl(2, "machine", "log", as_json=False).out
        assert (
            '\tcreate\t[{"name":"e","gpus":1}]\tok\n' in log and "(upgrade requested)" in log
        ), log
        assert dump(tenants, backup)["state"]["vms"] == [{"name": "a"}, {"name": "b"}]
        lines = tenants.run_ctl(1, "machine", "diff", backup, 3, code=1).out.splitlines()
        difference = {"schema": 1, "path": ".state.quota", "first": 4, "second": 8}
        assert difference in map(json.loads, lines)

        os.environ["PATH"] += ":" + os.path.dirname(tenants.cluster.build.program("assentctl"))
        kit = importlib.import_module("assent.machine.testing").TestCluster(classes.Release2)
        kit.load_backup(backup)
        kit.upgrade(force=True)
        assert (kit.call("list_names"), kit.state.quota) == (["a", "b"], 8)

        refused = tenants.cluster[2].try_restore(backup, "--force")
        assert refused.rc == 65 and "needs version 1" in refused.err, str(refused)
        tenants.deploy(2, "Release2")
        tenants.cluster[1].restore(backup)
        wait_names(tenants, "ab")
        tenants.deploy(3, "Release1")
        assert dump(tenants, 3)["state"]["notes"] == "ab", "the way back after the switch"
        tenants.deploy(3, "Release2")
        tenants.run_ctl(1, *FORCED_UPGRADE)
        assert dump(tenants, 1)["state"]["quota"] == 8


@pytest.mark.ci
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
        return record[:8] == record[24:32]

    wait_for(is_recorded, DEADLINE_S, f"the digest of node {node}")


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


def test_upgrade_with_downtime_keeps_the_old_version_until_the_switch():
    with start_tenants() as tenants:
        for process in tenants.replicas.by_node.values():
            process.kill()
        for node in NODES:
            tenants.start_release(node, "Release2")
        create(tenants.open_client(1), "a")
        wait_names(tenants, "a")
        assert dump(tenants, tenants.cluster[1].back_up())["version"] == 1
        assert tenants.run_ctl(3, *FORCED_UPGRADE).json["version"] == 2
        wait_names(tenants, "a")


@pytest.mark.ci
def test_switch_without_an_absent_voter_needs_force():
    with start_tenants() as tenants:
        client, broken = tenants.open_client(1), tenants.cluster[3]
        tenants.replicas.by_node[3].kill()
        broken.daemon.stop()
        tenants.deploy(1, "Migrating")
        tenants.run_ctl(1, "machine", "upgrade", "--force=absent-nodes", code=78)
        tenants.deploy(2, "Migrating")
        refusal = tenants.run_ctl(1, "machine", "upgrade", code=107, as_json=False).err
        assert "--force=absent-nodes" in refusal, refusal
        assert tenants.run_ctl(1, "machine", "upgrade", "--force=absent-nodes").json["version"] == 2
        create(client, "a")

        broken.daemon.start()
        tenants.expect_refusal(3, "Release1", "needs version 2")
        for host in tenants.cluster:
            wait_for(lambda: host.status()["critical_nodes"] == [1, 2], DEADLINE_S, "the status")
        assert "repair skip" not in broken.status()["application"]["reason"]
        tenants.deploy(3, "Migrating")
        wait_names(tenants, "a")
        wait_for(lambda: broken.status()["tolerated_failures"] == 1, DEADLINE_S, "the tolerance")


def test_new_group_starts_with_the_newest_class_and_prepares_itself_once():
    with start_tenants(release="Standalone2") as tenants:
        for node in NODES:
            assert tenants.open_client(node).call_local("total") == 1
            tenants.deploy(node, "Standalone2", crashes=True)
        tenants.cluster[1].restore(tenants.cluster[1].back_up())
        assert tenants.open_client(2).call("get", "created") == 1


@pytest.mark.ci
def test_new_group_offers_the_whole_interface_with_a_majority():
    with start_tenants(release="Release2", nodes=(1, 2)) as tenants:
        classes, client = tenants.classes, tenants.open_client(1)
        assert client.call("add", step=2, name="a") == 2
        old_client = tenants.open_client(2, classes.Release1)
        assert old_client.call(classes.Release1.add, "a") == 3
        assert tenants.run_ctl(1, "machine", "upgrade").json["version"] == 2

        # This program lacks the older class, and must nevertheless replay the old client's call.
        tenants.deploy(3, "NoPrevious")
        tenants.run_ctl(1, "machine", "diff", 1, 3)


@pytest.mark.ci
def test_invalid_calls_cancel_no_write():
    with start_tenants() as tenants:
        api, classes = tenants.api, tenants.classes
        client = tenants.open_client(1)
        pytest.raises(api.Invalid, client.call_idempotent, "key", "add", "a", "one")
        pytest.raises(api.Invalid, client.call_idempotent, "k" * 256, "add", "a", 1)
        pytest.raises(api.Invalid, tenants.open_client(1, classes.Sizes).call, classes.Sizes.resize)
        newer = tenants.open_client(1, classes.Sizes2)
        pytest.raises(api.Unsupported, newer.call, classes.Sizes2.resize)
        assert client.call_idempotent("key", "add", "a", 1) == 1
        assert not any(host.show_group().json["writes"]["cancelled"] for host in tenants.cluster)
        tenants.deploy(2, "Release1", crashes=True)
        tenants.run_ctl(1, "machine", "diff", 1, 2)


def test_replica_with_edited_commands_does_not_start_with_or_without_its_data():
    with start_tenants(release="Common") as tenants:
        tenants.open_client(1).call("add", "not a UUID")
        tenants.expect_refusal(3, "Narrowed", "the method 'add' has changed")
        tenants.expect_refusal(3, "Loaded", "is new")
        shutil.rmtree(tenants.replicas.store[3])
        tenants.expect_refusal(3, "Narrowed", "the method 'add' has changed")
        tenants.deploy(3, "Common")
        assert tenants.open_client(3).call_local("total") == 1
