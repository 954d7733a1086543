"""Tests that a state machine survives bad requests, wrong clocks and divergence."""

import asyncio
import importlib
import os
import shutil
import time

import pytest

from assentcluster import small_disk, wait_for
from assentcluster.corosync_conf import SMALL_LEDGER
from assentcluster.etcd import logged
from assentcluster.faulty_replicas import start_faulty_service
from assentcluster.shim import Shim

YEAR_S = 365 * 86400


@pytest.mark.ci
@pytest.mark.default_timeouts
def test_query_costs_at_most_one_replica():
    with start_faulty_service() as service:
        client = service.clients[service.find_follower().node]
        client.call("add")
        assert client.call("count_slowly", 3) == 1
        assert len(service.search_logs("running the slow query")) == 1

        service.replicas.wait_healthy()
        client = service.clients[service.find_follower().node]
        with pytest.raises(service.api.Error, match="exited while it was running this query"):
            client.call("exit_in_query")
        assert client.call("add") == 2
        assert [process.alive for process in service.replicas.by_node.values()].count(False) == 1


@pytest.mark.ci
@pytest.mark.default_timeouts
def test_marked_commands_timers_and_departures_work_on_nearly_full_disks():
    def mount_disks(cluster):
        for host in cluster:
            small_disk.mount(host, 256)

    with start_faulty_service(mount_disks, assent=SMALL_LEDGER) as service:
        faulty = importlib.import_module("assentcluster.faulty_service").Faulty
        cluster, client, member = service.cluster, service.clients[1], service.clients[2]
        follower = service.find_follower()
        member.join(3600)
        wait_for(lambda: client.call("count_members") == 4, 30, "all members to join")
        for host in cluster:
            small_disk.fill(host, leave=9 << 20)
        wait_for(
            lambda: client.call("start_timer", "first", 0) and not cluster[1].status()["can_write"],
            30,
            "writes to be refused",
        )

        async def queue_marked_and_unmarked_command():
            address = cluster[1].unix_socket
            with service.api.AsyncClient(faulty, "kv", address=address, timeout=3) as batching:
                marked = batching.call(faulty.start_timer, "typed", 0.1)
                unmarked = batching.call(faulty.add)
                await marked
                with pytest.raises(service.api.NotDone, match="disk"):
                    await unmarked

        asyncio.run(queue_marked_and_unmarked_command())
        refused = cluster[1].ctl("call", "kv", "add", timeout=1)
        assert refused.rc == 75 and "disk" in str(refused), refused
        assert cluster[1].ctl("call", "kv", "start_timer", '["shell", 0.1]').rc == 0
        client.call("start_timer", "by name", 0.1)
        wait_for(lambda: client.call("list_timers") == [], 30, "the timers")
        member.close()
        wait_for(lambda: client.call("count_members") == 3, 30, "the client's departure")
        service.replicas.by_node[follower.node].kill()
        wait_for(lambda: client.call("count_members") == 2, 30, "the replica's removal")
        assert client.call("get_count") == 0


@pytest.mark.parametrize("has_arbiter", [False, True])
def test_task_ends_with_its_mastership_and_reports_its_faults(has_arbiter):
    with start_faulty_service(has_arbiter=has_arbiter) as service:
        old, new, client = (
            service.cluster.wait_master(),
            service.find_follower(),
            service.clients[1],
        )
        client.call("start_timer", "fail the task", 3600)
        wait_for(lambda: "task-failed" in service.list_findings(old), 30, "the finding")
        assert "OSError: the mailer is missing" in old.ctl("check").out
        client.call("start_timer", "fail the task", 0)
        wait_for(lambda: "task-failed" not in service.list_findings(old), 30, "the recovery")

        assert old.ctl("master", "move", new.node).rc == 0
        wait_for(lambda: service.search_logs("the watch has ended"), 30, "the task's end")
        client.call("start_timer", "hang the task", 3600)
        wait_for(lambda: service.search_logs("the task hangs"), 30, "the new master's task")
        assert new.ctl("master", "move", old.node).rc == 0
        wait_for(lambda: "has not returned" in new.ctl("check").out, 30, "the finding")


@pytest.mark.default_timeouts
def test_time_without_a_majority_does_not_count_against_a_member():
    with start_faulty_service() as service:
        master = service.cluster.wait_master()
        disconnected, other = service.cluster.others(master.node)
        member = service.clients[disconnected.node]
        member.join(10)
        # The master can still answer reads, including its own keepalives, but confirms no write.
        disconnected.daemon.kill()
        service.replicas.by_node[other.node].kill()
        end = time.monotonic() + 12
        wait_for(
            lambda: not master.status()["can_write"] and time.monotonic() >= end,
            30,
            "an outage that is longer than the member's timeout",
            interval=0.5,
        )
        service.replicas.by_node[other.node].start()
        client = service.clients[master.node]
        # The master searches for silent members several times before this timer runs.
        client.call("start_timer", "second", 1)
        wait_for(lambda: client.call("list_timers") == [], 30, "the timer")
        assert client.call("has_member", member.id)
        wait_for(lambda: not client.call("has_member", member.id), 30, "the removal", 0.2)


def test_local_query_sees_no_state_from_the_middle_of_a_replay():
    with start_faulty_service() as service:
        follower = service.find_follower()
        client = service.clients[follower.node]
        for _ in range(200):
            client.call("add_slowly")
        # The ledger learns that a write is confirmed only with the next write.
        client.call("start_timer", "later", 3600)
        service.cluster.wait_converged()
        for host in service.cluster:
            service.replicas.by_node[host.node].kill()
            host.daemon.kill()
        follower.daemon.start()
        service.replicas.by_node[follower.node].start()
        # The first client would wait for its own last command, which no master can confirm again.
        with service.api.Client(object, "kv", address=follower.unix_socket, timeout=20) as other:
            assert other.call_local("get_count") == 200


def test_replica_that_diverges_in_a_quiet_group_is_reported_and_keeps_its_state():
    with start_faulty_service() as service:
        follower = service.find_follower()
        process = service.replicas.by_node[follower.node]
        service.clients[1].call("add_in_process", process.pid)
        assert process.wait_exit(120) != 0
        assert follower.status()["application"]["state"] == "diverged"
        assert follower.ctl("check").rc == 1
        assert any(
            name.startswith("checkpoint")
            for name in os.listdir(service.replicas.store[follower.node])
        )
        assert service.clients[follower.node].call("get_count") == 0


def test_diverged_replica_saves_its_unsaved_state_for_inspection():
    with start_faulty_service(group_settings="digest_every: 1\n") as service:
        follower = service.find_follower()
        process = service.replicas.by_node[follower.node]
        service.clients[1].call("add_in_process", process.pid)
        assert process.wait_exit(60) != 0
        path = os.path.join(service.replicas.store[follower.node], "checkpoint.refused")
        assert "checkpoint.refused for inspection" in logged(process)
        with open(path, "rb") as file:
            # This is the MessagePack of the field that differs from the other replicas.
            assert b"\xa5count\x01" in file.read()


def test_new_replica_does_not_settle_a_mismatch_in_place_of_the_operator():
    with start_faulty_service(group_settings="digest_every: 1\n") as service:
        cluster, replicas = service.cluster, service.replicas.by_node
        correct = cluster.wait_master()
        wrong, new = cluster.others(correct.node)
        client = service.clients[correct.node]
        client.call("add")
        cluster.wait_converged()
        new.daemon.kill()
        # The replica's state is then newer than its ledger, so it needs a snapshot.
        shutil.rmtree(f"{new.state_directory}/kv")
        client.call("add_in_process", replicas[wrong.node].pid)
        for host in (correct, wrong):
            wait_for(lambda host=host: host.status()["mismatch"], 90, "the mismatch")
        new.daemon.start()
        wait_for(lambda: "an operator must choose" in logged(new.daemon), 30, "the refusal")

        backup = os.path.join(cluster.directory, "backup")
        assert correct.save_snapshot(backup).rc == 0
        assert wrong.ctl("repair", "replica", backup, timeout=20).rc == 0
        service.replicas.wait_healthy()
        assert service.clients[new.node].call_local("get_count") == 1


@pytest.mark.ci
def test_wrong_clock_is_reported_and_moves_no_timer():
    clocks = {}

    def install_shims(cluster):
        clocks.update({host.node: Shim(host) for host in cluster})

    with start_faulty_service(install_shims) as service:
        master, follower = service.cluster.wait_master(), service.find_follower()
        client = service.clients[follower.node]
        client.call("start_timer", "hour", 3600)
        clocks[master.node].wall_clock(YEAR_S)
        assert client.call("start_timer", "ahead", 1) > time.time() + YEAR_S / 2
        wait_for(lambda: "clocks-differ" in service.list_findings(follower), 20, "the finding")
        clocks[master.node].wall_clock(0)

        start = time.monotonic()
        assert abs(client.call("start_timer", "failover", 4) - time.time()) < 30
        master.daemon.kill()
        wait_for(lambda: client.call("list_timers") == ["hour"], 30, "the timers", interval=0.1)
        assert time.monotonic() - start >= 4
