"""Tests that an author's mistake is contained and reported, and that its repair loses nothing."""

import importlib
import json
import os
import pathlib
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from assentcluster import wait_for
from assentcluster.tenants import DEADLINE_S, start_tenants


NODES = (1, 2, 3)


def deploy_on_trial(tenants, release):
    for node in NODES:
        tenants.deploy(node, release)


def list_faults(tenants, node):
    faults = tenants.cluster[node].status()["application"].get("faults", [])
    return {fault["kind"]: fault["message"] for fault in faults}


def wait_fault(tenants, kind, text, nodes=NODES):
    for node in nodes:
        wait_for(lambda: text in list_faults(tenants, node)[kind], DEADLINE_S, f"the fault {kind}")
    assert kind in tenants.cluster[nodes[0]].ctl("check", timeout=DEADLINE_S).out


def wait_no_fault(tenants):
    wait_for(lambda: not any(list_faults(tenants, n) for n in NODES), DEADLINE_S, "no fault")


def check_migrated_once(tenants):
    tenants.replicas.wait_healthy()
    dumps = [tenants.run_ctl(1, "machine", "dump", node).json for node in NODES]
    assert [(dump["version"], dump["state"]["quota"]) for dump in dumps] == [(2, 8)] * 3
    assert dumps[0]["state"] == dumps[1]["state"] == dumps[2]["state"]


def locate_marker(tenants, node, name):
    return pathlib.Path(tenants.replicas.store[node], name)


@pytest.mark.ci
def test_failed_migration_leaves_the_old_version_running():
    with start_tenants() as tenants:
        client = tenants.open_client(2)
        deploy_on_trial(tenants, "Migrating")
        errors = {
            "unloadable": "not a valid Port",
            "crash": "signal 9",
            "differ": "different states",
            "raise": "ValueError('daily')",
        }
        for mistake, text in errors.items():
            client.call("add", mistake)
            assert text in tenants.run_ctl(2, "machine", "upgrade", code=1, as_json=False).err
            wait_fault(tenants, "switch-failed", text)
            backup = tenants.cluster[1].back_up()
            assert client.call("add", mistake) == 2
        tenants.deploy(3, "Release1", crashes=True)
        tenants.deploy(3, "Migrating")

        os.environ["PATH"] = tenants.cluster.build.search_path()
        kit = importlib.import_module("assent.machine.testing").TestCluster(
            tenants.classes.Release1
        )
        kit.load_backup(backup)
        with pytest.raises(tenants.api.Failed, match="daily"):
            kit.upgrade(tenants.classes.Migrating)

        locate_marker(tenants, 1, "fails-alone").touch()
        assert tenants.run_ctl(2, "machine", "upgrade").json["version"] == 2
        tenants.wait_logged(1, "loading a snapshot")
        check_migrated_once(tenants)
        wait_no_fault(tenants)


def start_blocked_switch(tenants, pool, client):
    """Returns the running `machine upgrade`, and the files that block the two rounds on node 3."""
    rehearsal, final = (locate_marker(tenants, 3, f"wait-{count}") for count in (0, 1))
    rehearsal.touch()
    final.touch()
    upgrade = pool.submit(tenants.cluster[2].ctl, "machine", "upgrade", timeout=90, limit=100)
    tenants.wait_logged(3, "rehearsing")
    client.call("add", "wait")
    return upgrade, rehearsal, final


def test_state_that_changes_after_the_rehearsal_can_abort_the_switch():
    with start_tenants() as tenants, ThreadPoolExecutor() as pool:
        client = tenants.open_client(1)
        deploy_on_trial(tenants, "Migrating")
        upgrade, rehearsal, _ = start_blocked_switch(tenants, pool, client)
        client.call("add", "raise")
        rehearsal.unlink()
        assert upgrade.result().rc == 1
        tenants.wait_logged(1, "pausing the commands")
        assert client.call("add", "raise") == 2
        assert tenants.run_ctl(1, "machine", "dump").json["state"]["quota"] == 4


@pytest.mark.parametrize("ending", ["commit", "timeout", "failover", "crash"])
def test_paused_commands_run_once_after_the_switch_has_ended(ending):
    with start_tenants() as tenants, ThreadPoolExecutor() as pool:
        client, member = tenants.open_client(2, timeout=90), tenants.open_client(2)
        deploy_on_trial(tenants, "Migrating")
        upgrade, rehearsal, final = start_blocked_switch(tenants, pool, client)
        rehearsal.unlink()
        tenants.wait_logged(3, "pausing the commands")
        calls = [
            pool.submit(client.call, "add", "paused"),
            pool.submit(
                tenants.run_ctl, 2, "call", "kv", "add", '["paused"]', timeout=90, limit=99
            ),
        ]
        member.join()
        with pytest.raises(tenants.api.NotDone, match="switching"):
            tenants.open_client(1, timeout=2).call("add", "paused")
        assert member.call("get", "paused") == 0, "queries continue"
        if ending == "failover":
            tenants.run_ctl(1, "master", "move", tenants.find_follower().node)
        if ending == "crash":
            for node in NODES:
                tenants.start_release(node, "Migrating", crashes=True)
        if ending != "timeout":
            final.unlink()
        for call in calls:
            call.result()
        assert member.call("add", "paused") == 3
        assert upgrade.result().rc == (ending in ("timeout", "crash"))
        if ending == "timeout":
            wait_fault(tenants, "switch-failed", "did not finish")
        elif ending == "crash":
            wait_fault(tenants, "switch-failed", "has restarted")
        else:
            check_migrated_once(tenants)


def test_paused_command_without_a_reply_is_not_reported_as_having_run():
    with start_tenants() as tenants, ThreadPoolExecutor() as pool:
        deploy_on_trial(tenants, "Migrating")
        upgrade, rehearsal, final = start_blocked_switch(tenants, pool, tenants.open_client(1))
        rehearsal.unlink()
        tenants.wait_logged(3, "pausing the commands")
        master = tenants.cluster.wait_master().node
        client = tenants.open_client(master, tenants.classes.Migrating, timeout=0.3)
        tenants.replicas.by_node[master].pause()
        with pytest.raises((tenants.api.OutcomeUnknown, tenants.api.NotDone)):
            client.call(tenants.classes.Migrating.add, "paused")
        tenants.replicas.by_node[master].resume()
        final.unlink()
        upgrade.result()


def test_pause_that_is_longer_than_a_lease_does_not_end_the_lease():
    with start_tenants() as tenants, ThreadPoolExecutor() as pool:
        client = tenants.open_client(tenants.find_follower().node)
        deploy_on_trial(tenants, "Migrating")
        client.call("add", "slow")
        upgrade = pool.submit(tenants.run_ctl, 1, "machine", "upgrade")
        wait_for(lambda: client.call("renew", 2.5) or upgrade.done(), 60, "the switch")
        assert upgrade.result().json["version"] == 2
        assert client.call("get", "expired") == 0
        wait_for(lambda: client.call("get", "expired") == 1, DEADLINE_S, "the lease to expire")


def test_long_migration_causes_no_election():
    with start_tenants() as tenants, ThreadPoolExecutor() as pool:
        deploy_on_trial(tenants, "Migrating")
        client = tenants.open_client(tenants.find_follower().node)
        client.call("add", "very slow")
        epoch = tenants.cluster[1].status()["epoch"]
        upgrade = pool.submit(tenants.run_ctl, 1, "machine", "upgrade")
        wait_for(lambda: client.call("add", "a") and upgrade.done(), 60, "the switch")
        assert upgrade.result().json["version"] == 2
        check_migrated_once(tenants)
        assert tenants.cluster[1].status()["epoch"] == epoch


def test_timer_that_only_a_new_group_would_set_aborts_the_switch():
    with start_tenants(size=1) as tenants:
        tenants.deploy(1, "Ticking")
        error = tenants.run_ctl(1, "machine", "upgrade", code=1, as_json=False).err
        assert "sets the timer 'tick' in on_create" in error
        assert tenants.open_client(1).call("add", "a") == 1


def test_commit_that_fails_everywhere_is_repeated_after_a_restart():
    with start_tenants() as tenants:
        client = tenants.open_client(1)
        deploy_on_trial(tenants, "Migrating")
        client.call("add", "kept")
        for node in NODES:
            locate_marker(tenants, node, "fails-alone").touch()
        tenants.cluster[1].ctl("machine", "upgrade", timeout=3)
        wait_fault(tenants, "state-discarded", "MemoryError")
        locate_marker(tenants, 2, "fails-alone").unlink()
        tenants.deploy(2, "Migrating")
        check_migrated_once(tenants)
        assert client.call("get", "kept") == 1


@pytest.mark.ci
def test_failed_timer_and_differing_results_are_reported_until_they_are_cleared():
    with start_tenants(release="Careless") as tenants:
        client = tenants.open_client(2)
        client.call("fail_later")
        assert pytest.raises(tenants.api.NoResult, client.call, "return_process").match("differ")
        wait_fault(tenants, "results-differ", "'return_process'")
        for process in tenants.replicas.by_node.values():
            process.kill()
        for node in NODES:
            tenants.start_release(node, "Careless")
        wait_fault(
            tenants, "method-failed", "the timer command 'fail' failed: fail raised KeyError"
        )
        assert client.call("add", "after the crash") == 1
        assert "-failed]" in tenants.run_ctl(3, "status", as_json=False).out
        tenants.run_ctl(3, "machine", "clear")
        wait_no_fault(tenants)


@pytest.mark.ci
def test_failed_command_is_reported_and_logged_with_its_caller():
    def read_calls(node):
        lines = tenants.run_ctl(node, "machine", "log", "--from", 1).out.splitlines()
        return [call for call in map(json.loads, lines) if "method" in call]

    with start_tenants() as tenants:
        client, start_us = tenants.open_client(2), time.time() * 1e6
        for _ in range(2):
            client.call_idempotent("key", "add", "a")
        pytest.raises(tenants.api.Invalid, client.call, "add", 1)
        for key in map(str, [0, *range(20)]):
            pytest.raises(tenants.api.Failed, client.call_idempotent, key, "fail")
        wait_fault(tenants, "method-failed", "the command 'fail' failed: fail raised KeyError")
        assert tenants.read_log(1).count("failed") == 2, "the log has one line and one traceback"

        tenants.deploy(3, "Release1")
        calls = read_calls(3)
        outcomes = ["ok", "repeated", "invalid", "failed", "repeated"] + ["failed"] * 19
        assert [call["outcome"] for call in calls] == outcomes
        assert calls[0]["principal"] == "user:root"
        assert start_us <= calls[0]["time_us"] <= time.time() * 1e6

        # A replica publishes its counts only once per second.
        def reports_all_failures():
            check = tenants.cluster[1].ctl("check", as_json=False, timeout=DEADLINE_S).out
            return f"20 times, last at index {calls[-1]['index']}" in " ".join(check.split())

        wait_for(reports_all_failures, DEADLINE_S, "the finding to count all 20 failures")
        tenants.run_ctl(3, "machine", "clear")
        wait_no_fault(tenants)

        for process in tenants.replicas.by_node.values():
            process.kill()
        assert [call["outcome"] for call in read_calls(1)] == ["unknown"] * len(calls)


@pytest.mark.parametrize(
    "can_be_saved,has_checkpoint", [(True, True), (False, True), (False, False)]
)
def test_value_of_a_wrong_type_is_reported_and_a_migration_repairs_it(can_be_saved, has_checkpoint):
    with start_tenants(release="Careless") as tenants:
        client = tenants.open_client(1)
        for node in NODES if has_checkpoint else ():
            tenants.run_ctl(node, "machine", "checkpoint")
        client.call("spoil_notes", can_be_saved)
        client.call("add", "kept")
        wait_fault(tenants, "state-invalid", "Careless.notes")
        backup = tenants.cluster[1].ctl("backup", tenants.cluster.directory, timeout=DEADLINE_S)
        assert (backup.rc == 0) == can_be_saved, "a backup never has an older state"

        tenants.replicas.by_node[3].kill()
        shutil.rmtree(tenants.replicas.store[3])
        tenants.deploy(3, "Careless")
        assert tenants.open_client(3).call_local("get", "kept") == 1
        deploy_on_trial(tenants, "Repairing")
        tenants.run_ctl(1, "machine", "upgrade")
        check_migrated_once(tenants)
        wait_no_fault(tenants)
        assert client.call("get", "kept") == 1
