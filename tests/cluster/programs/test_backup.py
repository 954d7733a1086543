"""Tests `assentctl backup` and `assentctl restore`. The test matrix covers each application."""

import fcntl
import os
import pathlib
import shutil
import signal
import tarfile
import time
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, jobs, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.process import Process
from assentcluster.runbook import Operator
from assentcluster.shim import SYNC_FAILS, Shim
from assentcluster.writer import Load


TWO_GROUPS = "groups: kv,jobs\n"


@contextmanager
def start_pair():
    """Yields two nodes with an arbiter and the quorum device, and a backup with k = "saved"."""
    with Cluster(2, Arbiters.conf(1), quorum=QUORUM_DEVICE) as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        Operator(cluster).systemctl(arbiters[0], "start", "assent-arbiterd")
        arbiters[0].enroll(cluster.start())
        wait_redundant(cluster)
        assert cluster[1].put("k", "saved").rc == 0
        backup = cluster[1].back_up()
        assert cluster[1].put("k", "lost").rc == 0
        yield cluster, arbiters[0], backup


def wait_redundant(cluster):
    wait_for(
        lambda: all(host.status()["tolerated_failures"] for host in cluster), 60, "full redundancy"
    )


def put(host, value):
    wait_for(lambda: host.put("k", value).rc == 0, 30, f"a write on node {host.node}")


def wait_alone(host):
    def is_alone():
        status = host.status()
        return status["view"]["members"] == [host.node] and not status["connections"][0]["up"]

    wait_for(is_alone, 30, f"node {host.node} to lose its peer")


@pytest.mark.ci
def test_backups_are_private_verified_and_pruned():
    with Cluster(1, TWO_GROUPS) as cluster:
        host, operator = cluster.start(), Operator(cluster)
        assert host.put("k", "a-recognizable-value").rc == 0
        assert host.status()["last_backup_ms"] == 0
        [back_up] = operator.steps("Back up", 1)
        assert "(jobs, kv and the settings)" in back_up(host)

        single_group = host.back_up(group="jobs")
        files = [pathlib.Path(host.back_up("--keep", 2)) for _ in range(3)]
        assert [file.exists() for file in files] == [False, True, True]
        assert os.path.exists(single_group)
        assert not (files[2].stat().st_mode | files[2].parent.stat().st_mode) & 0o077
        with tarfile.open(files[2]) as archive:
            assert archive.extractfile("files/etc/corosync/authkey").read() == bytes(range(256))
            assert not any(member.mode & 0o077 for member in archive)
        assert host.daemon.stop() == 0
        host.daemon.start()
        status = cluster.wait_master().status()
        assert time.time() - 120 < status["last_backup_ms"] / 1000 <= time.time()

        intact = files[2].read_bytes()
        for word in (b"recognizable", b"crypto_cipher", b"node1"):
            files[1].write_bytes(intact.replace(word, word.upper(), 1))
            refused = host.try_restore(files[1])
            assert refused.rc == 65 and "corrupt" in refused.err, str(refused)
        unconfirmed = host.ctl("restore", files[2], timeout=20)
        assert unconfirmed.rc == 64 and "lose every later write" in unconfirmed.err
        assert host.status()["cluster_id"] == status["cluster_id"]


@pytest.mark.ci
def test_restore_under_load_affects_only_its_group_and_can_be_undone():
    with Cluster(3, TWO_GROUPS) as cluster:
        cluster.start()

        def read_jobs_key():
            return cluster[1].ctl("get", "k", group="jobs").json["value"]

        assert cluster[1].ctl("put", "k", "saved", group="jobs", timeout=20).rc == 0
        with Load(cluster, clients=3) as load:
            load.wait_confirmed(time.monotonic())
            backup = cluster[2].back_up()
            assert cluster[1].ctl("put", "k", "later", group="jobs").rc == 0
            replaced = cluster[3].restore(backup, group="jobs").json["replaced_data"]
            assert read_jobs_key() == "saved"
        assert set(load.counts()) == {"confirmed"}, load.counts()
        cluster[1].restore(replaced)
        assert read_jobs_key() == "later"

        index = cluster[2].restore(backup).json["groups"]["kv"]["index"]
        records = [record for writer in load.writers for record in writer.records]
        saved_keys = {record.key for record in records if record.index <= index}
        assert 0 < len(saved_keys) < len(records) and read_jobs_key() == "saved"
        assert {entry["key"] for entry in cluster.check_same_contents()} == saved_keys


@pytest.mark.time_limit(400)
def test_restore_loses_no_write_if_it_is_interrupted_after_any_step():
    with Cluster() as cluster:
        host = cluster.start()
        assert host.put("k", "saved").rc == 0
        backup = pathlib.Path(host.back_up())
        steps = host.try_restore(backup, "--dry-run").json["steps"]

        def list_keys():
            cluster.wait_converged()
            return {entry["key"] for entry in cluster.check_same_contents()}

        for last_step in range(1, len(steps)):
            coordinator = cluster[last_step % 3 + 1]
            old_id = host.status()["cluster_id"]
            with Load(cluster, clients=6) as load:
                command = jobs.start_restore(coordinator, str(backup), last_step=last_step)
                assert command.wait_exit(60) == -signal.SIGKILL, command.log_tail(10)
                has_switched = coordinator.status()["cluster_id"] != old_id
                assert has_switched == (last_step >= 3)
                if not has_switched:
                    assert not any(other.status()["can_write"] for other in cluster)
                    load.wait_confirmed(time.monotonic())
            keys = set()
            if has_switched:
                cluster.others(coordinator.node)[0].restore(backup, "--save-to", backup.parent)
                assert list_keys() == {"k"}
            for copy in sorted(backup.parent.glob("replaced-*")):
                if has_switched:
                    host.restore(copy, "--save-to", "/run/unused")
                    keys |= list_keys()
                copy.unlink()
            keys |= list_keys()
            assert {record.key for record in load.confirmed()} <= keys, steps[last_step - 1]


def test_restore_that_cannot_save_needs_force():
    with Cluster(1) as cluster:
        host = cluster.start()
        backup = host.back_up()
        assert host.put("k", "later").rc == 0
        host.run("mkdir", "-p", "/run/broken/.assent-node1.lock")
        refused = host.try_restore(backup, "--save-to", "/run/broken")
        assert refused.rc == 107 and "unsaved-data" in refused.err, str(refused)
        put(host, "resumed")
        forced = host.try_restore(backup, "--save-to", "/run/broken", "--force=unsaved-data")
        assert forced.rc == 0 and forced.json["replaced_data"] is None, str(forced)
        assert host.ctl("get", "k").rc == 105


def test_restore_waits_for_claim_holders():
    """The holder is paused, so it cannot notice the restore."""
    with Cluster(1) as cluster:
        host = cluster.start()
        backup = host.back_up()
        assert host.ctl("lock", "disk", "--ends-with", "boot", "--holder", "mounter").rc == 0
        refused = host.try_restore(backup)
        assert refused.rc == 107 and "mounter" in refused.err, str(refused)
        assert host.ctl("lock", "--release", "disk").rc == 0

        expiry = time.monotonic() + 8
        argv = [host.build.program("assentctl"), "lock", "job", "--ttl", "8"]
        holder = Process("the holder", host.namespaces, argv, f"{host.directory}/log/holder.log")
        holder.start()
        # The counters in the status can still include the claim that was just released.
        wait_for(lambda: holder.log_tail(1)[0].strip().isdigit(), 20, "the fencing number")
        holder.pause()
        command = jobs.start_restore(host, backup)
        wait_for(lambda: host.ctl("lock", "--no-wait", "job", "true").rc == 0, 60, "a new holder")
        assert time.monotonic() > expiry
        assert command.wait_exit(30) == 0
        holder.kill()


def test_restore_respects_lease_without_claim():
    """Its keys can serve as locks."""
    with Cluster(1) as cluster:
        host = cluster.start()
        backup = host.back_up()
        assert host.ctl("put", "--lease", 3600, "lock", "mine").rc == 0
        refused = host.try_restore(backup)
        assert refused.rc == 107 and "TTL of 3600 s" in refused.err, str(refused)

        lease = host.ctl("lease", "grant", "--ttl", 3600, as_json=False).out.strip()
        assert host.ctl("lease", "renew", lease).rc == 0
        host.restore(host.back_up(), "--force=lasting-leases")
        assert host.ctl("lease", "renew", lease).rc != 0 and host.get("lock") == "mine"


def test_restore_that_fails_while_loading_serves_nothing_and_can_be_repeated():
    with Cluster() as cluster:
        host = cluster.start()
        assert host.ctl("put", "k", "-", input=os.urandom(450_000).hex()).rc == 0
        assert host.ctl("lock", "delay", "--ends-with", "session", "--ttl", 8).rc == 0
        backup = host.back_up()
        command = jobs.start_restore(host, shutil.copy(backup, f"{backup}.copy"))
        wait_for(lambda: host.status()["restoring"], 30, "the file to have been verified")
        os.truncate(f"{backup}.copy", 100_000)
        assert command.wait_exit(60) == 1
        for other in cluster:
            for request in (("get", "k"), ("put", "k", "1"), ("scan", "--level", "local")):
                result = other.ctl(*request, timeout=0.5)
                assert result.rc not in (0, 105), str(result)
        host.daemon.kill()
        host.daemon.start()
        wait_for(lambda: len(host.status()["view"]["members"]) == 3, 30, "assentd to start")
        other = cluster.others(host.node)[0]
        repeated = other.ctl("restore", "--yes", backup, timeout=90, as_json=False)
        assert repeated.rc == 0 and f"/replaced-node{host.node}-" in repeated.out, str(repeated)
        assert [entry["key"] for entry in cluster.check_same_contents()] == ["k"]


@pytest.mark.ci
def test_cut_off_node_needs_options_to_back_up_and_to_restore():
    with start_pair() as (cluster, _, backup):
        host = cluster[1]
        cluster.switch.cut(1)
        put(cluster[2], "newer")
        wait_alone(host)
        refused = host.ctl("backup", "/run/backups", timeout=2)
        assert refused.rc != 0 and "--stale" in refused.err, str(refused)
        last_backup_ms = host.status()["last_backup_ms"]
        assert host.back_up("--stale", "--keep", 1).endswith(".stale.tar")
        assert os.path.exists(backup) and host.status()["last_backup_ms"] == last_backup_ms

        refused = host.try_restore(backup)
        assert refused.rc == 107 and "node2 does not respond" in refused.err, str(refused)
        assert host.get("k", "local") == "lost"


def test_absent_node_cannot_continue_with_the_arbiter():
    """Both nodes are in the arbiter's in-sync set when they stop, and only node 1 is restored."""
    with start_pair() as (cluster, arbiter, backup):
        for host in cluster:
            host.daemon.pause()
        for host in cluster:
            host.daemon.kill()
        shutil.rmtree(f"{cluster[1].state_directory}/kv")
        cluster[1].daemon.start()
        wait_alone(cluster[1])
        assert cluster[1].try_restore(backup).rc == 107
        cluster[1].restore(backup, "--force")
        wait_for(lambda: "abandoned" in arbiter.ctl("status").stdout, 20, "the retirement")

        cluster.switch.cut(1, peer=2)
        cluster[2].daemon.start()
        wait_for(lambda: cluster[2].status()["arbiters"][0]["reachable"], 30, "the arbiter")
        assert cluster[2].put("k", "old history", timeout=5).rc != 0
        cluster.switch.heal()
        wait_redundant(cluster)
        assert cluster[2].get("k") == "saved" and not cluster[2].status()["quarantined"]
        [replaced] = cluster[2].status()["replaced_data"]
        assert int(cluster[2].run("du", "-sm", replaced).stdout.split()[0]) < 20


def test_master_that_continues_alone_stops_after_a_forced_restore():
    with start_pair() as (cluster, _, backup):
        cluster[1].daemon.kill()
        put(cluster[2], "old history")
        cluster.switch.cut(1, peer=2)
        shutil.rmtree(f"{cluster[1].state_directory}/kv")
        cluster[1].daemon.start()
        wait_alone(cluster[1])
        assert cluster[1].try_restore(backup, "--force").rc == 0
        wait_for(lambda: not cluster[2].status()["can_read"], 20, "the old master to stop")
        assert cluster[2].put("k", "later", timeout=5).rc != 0


def test_backup_saves_the_other_groups_if_an_application_is_absent():
    with Cluster(1, "groups: kv,app\napp {\napplication: attached\n}\n") as cluster:
        host = cluster.start()
        for _ in range(2):
            result = host.ctl("backup", "/run/backups", "--keep", 1, as_json=False)
            assert result.rc == 1 and "group app is missing" in result.err, str(result)
        [file] = host.run("ls", "/run/backups").stdout.split()
        assert "partial" in file and host.status()["last_backup_ms"] == 0
        host.restore(f"/run/backups/{file}")


def test_backup_saves_the_other_groups_if_ledgers_cannot_be_opened():
    with Cluster(1, "groups: kv,jobs,mail\n") as cluster:
        host = cluster.start()
        assert host.daemon.stop() == 0
        for group in ("jobs", "mail"):
            os.truncate(f"{host.state_directory}/{group}/segment-0000000001", 0)
        host.daemon.start()
        put(host, "saved")
        result = host.ctl("backup", "/run/backups", timeout=20, as_json=False)
        assert result.rc == 1 and "group jobs is missing" in result.err, str(result)
        assert "group mail is missing" in result.err
        [file] = host.run("ls", "/run/backups").stdout.split()
        assert (
            "group kv" in host.ctl("backup", "--verify", f"/run/backups/{file}", as_json=False).out
        )


def test_failed_backup_names_the_cause_and_keeps_the_previous_backup():
    with Cluster(1) as cluster:
        host = cluster.start()

        def fail(directory="/run/small"):
            result = host.ctl("backup", directory, "--keep", 1, timeout=30, as_json=False)
            assert result.rc != 0, str(result)
            return result.err

        assert "another disk" in fail("/var/lib/assent/backups")
        host.run("mount", "--mkdir", "-t", "tmpfs", "-o", "size=1m", "none", "/run/small")
        assert host.ctl("backup", "/run/small", timeout=30).rc == 0
        files = host.run("find", "/run/small").stdout
        with open(host.namespaces.path("/run/small/.assent-node1.lock"), "wb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            assert "another backup" in fail()
        # The first value leaves no room for the archive, and the second none for the snapshot.
        for key in ("a", "b"):
            assert host.ctl("put", key, "-", input=os.urandom(450_000).hex()).rc == 0
            assert "No space left" in fail()
            assert host.run("find", "/run/small").stdout == files
        host.run("mkdir", "-p", "/run/backups/assent-node1-20000101T000000.000Z.tar/obstacle")
        assert "was saved, but" in fail("/run/backups")


def test_last_machine_is_restored_without_quorum():
    with start_pair() as (cluster, arbiter, backup):
        for process in (arbiter.daemon, cluster[2].daemon, cluster[2].corosync):
            process.kill()
        wait_alone(cluster[1])
        assert cluster[1].try_restore(backup).rc == 107
        assert cluster[1].try_restore(backup, "--force").rc == 0
        assert cluster[1].get("k") == "saved"
        put(cluster[1], "new")
        cluster.wait_corosync([1])


def test_concurrent_restores_leave_one_cluster():
    with start_pair() as (cluster, _, backup):
        commands = [jobs.start_restore(host, backup) for host in cluster]
        for command in commands:
            command.wait_exit(120)
        clusters = {status["cluster_id"] for host in cluster if (status := host.status())["master"]}
        assert len(clusters) <= 1
        cluster[1].restore(backup)
        assert cluster[2].get("k") == "saved"


def test_node_with_damaged_retirement_record_returns_as_its_message_advises():
    with Cluster(2) as cluster:
        host = cluster.start()
        put(host, "saved")
        backup = host.back_up()
        host.restore(backup)
        voters = cluster.wait_voters()
        assert host.daemon.stop() == 0
        record = pathlib.Path(host.state_directory, "kv/retirement")
        record.write_bytes(record.read_bytes()[:-1])
        host.daemon.start()
        assert host.daemon.wait_exit(30) == 1
        assert "remove the file and restart assentd" in "".join(host.daemon.log_tail(5))
        record.unlink()
        host.daemon.start()
        put(host, "later")
        wait_for(record.exists, 30, "the other node to send the record")
        assert cluster.wait_voters() == voters
        host.restore(backup)
        assert host.get("k") == "saved"


def test_node_without_cluster_is_neither_saved_nor_repaired():
    with Cluster(1) as cluster:
        host = cluster.start()
        backup = host.back_up()
        assert host.daemon.stop() == 0
        shutil.rmtree(f"{host.state_directory}/kv")
        host.permit_bootstrap(False)
        host.daemon.start()
        wait_for(lambda: host.status()["view"]["members"], 30, "assentd to start")
        for command in (("backup", "--stale", "/run/backups"), ("repair", "replica", backup)):
            assert "not part of a cluster" in host.ctl(*command, timeout=20).err


def test_backup_that_cannot_be_synced_is_not_kept():
    with Cluster(1) as cluster:
        host = cluster.start()
        argv = [host.build.program("assentctl"), "backup", "/run/backups"]
        command = Process("the backup", host.namespaces, argv, f"{host.directory}/log/backup.log")
        Shim(host, command, "/run/backups/.assent-node1/backup.tar").sync(SYNC_FAILS)
        command.start()
        assert command.wait_exit(60) == 1 and "Input/output" in "".join(command.log_tail(5))
        assert not host.run("ls", "/run/backups").stdout and not host.status()["last_backup_ms"]
