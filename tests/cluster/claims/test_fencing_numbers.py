"""Tests that fencing numbers grow when the clock cannot help (rule R19)."""

import os
import shutil

import pytest

from assentcluster import Cluster, runbook, wait_for
from assentcluster.faulty_replicas import start_faulty_service

# The clock reaches this number in the year 2128.
AHEAD = 5 * 10**15


def take_number(host):
    locked = host.ctl("lock", "x", "--", "printenv", "ASSENT_FENCING_NUMBER", as_json=False)
    assert locked.rc == 0, str(locked)
    return int(locked.out)


def declare_history(host, minimum):
    return host.ctl("repair", "new-history", "--yes", "--min-fencing-number", minimum).rc


def restore_cluster(cluster, backup, *options):
    host = cluster[1]
    host.daemon.kill()
    shutil.rmtree(f"{host.state_directory}/kv")
    host.daemon.start()
    wait_for(lambda: host.status()["view"]["members"], 20, "assentd to start")
    host.restore(backup, "--force", *options)
    cluster.wait_master()


@pytest.mark.ci
def test_numbers_exceed_the_snapshot_and_the_minimum_although_the_clock_is_behind():
    with Cluster(1) as cluster:
        host = cluster.start()
        history = host.status()["history_id"]
        assert host.ctl("repair", "new-history").rc == 64
        assert declare_history(host, 2**53) == 65
        assert host.ctl("repair", "skip", 1, "--force").rc == 65
        assert host.status()["history_id"] == history
        (declare,) = runbook.Operator(cluster).steps("All disks were rolled back", 1)
        declare(host)
        assert host.status()["history_id"] != history

        assert declare_history(host, AHEAD) == 0
        backup = os.path.join(cluster.directory, "backup")
        assert host.save_snapshot(backup).rc == 0
        lost = take_number(host)
        assert lost > AHEAD

        restore_cluster(cluster, backup)
        assert take_number(host) > lost
        restore_cluster(cluster, backup, "--min-fencing-number", AHEAD + 10**12)
        lost = take_number(host)
        assert lost > AHEAD + 10**12
        # A running cluster knows its own numbers, so it needs no minimum.
        host.restore(backup, "--force")
        assert take_number(host) > lost


def test_recovery_accepts_a_minimum():
    with Cluster(2) as cluster:
        cluster.start()
        host = cluster[1]
        cluster[2].daemon.kill()
        cluster[2].corosync.kill()
        host.daemon.kill()
        host.corosync.kill()
        cluster.write_conf([1])
        cluster.start_corosync([1])
        host.daemon.start()
        wait_for(lambda: host.ctl("repair", "recover", "--dry-run").rc == 0, 20, "the plan")
        assert host.ctl("repair", "recover", "--yes", "--min-fencing-number", AHEAD).rc == 0
        cluster.wait_master()
        assert take_number(host) > AHEAD


def test_new_history_restarts_the_master_task_of_an_idle_group():
    with start_faulty_service() as service:

        def find_highest_number():
            return max(map(int, service.search_logs(r"fencing number (\d+)")), default=0)

        wait_for(find_highest_number, 20, "the first master task")
        assert declare_history(service.find_follower(), AHEAD) == 0
        wait_for(lambda: find_highest_number() > AHEAD, 20, "the next master task")
