"""Tests `assentctl repair skip`, the way out of a confirmed command that stops every replica."""

import asyncio
import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from assentcluster import wait_for
from assentcluster.etcd import logged
from assentcluster.faulty_replicas import start_faulty_service

pytestmark = pytest.mark.default_timeouts

NEEDS_FORCE = 107


def send_in_one_write(service, *methods):
    """Calls the methods without arguments, and returns when all replicas have exited."""

    async def send():
        address = service.cluster[1].unix_socket
        with service.api.AsyncClient(object, "kv", address=address, timeout=20) as client:
            await client.call("get_count")
            calls = [asyncio.ensure_future(client.call(method)) for method in methods]
            for process in service.replicas.by_node.values():
                assert await asyncio.to_thread(process.wait_exit, 30) == 3
            for call in calls:
                call.cancel()

    asyncio.run(send())


def wait_for_reason(host, pattern):
    return wait_for(
        lambda: re.search(pattern, host.status()["application"]["reason"]),
        20,
        f"the status of node {host.node} to match {pattern}",
    )


def find_target(host, method="exit_in_command"):
    """Returns the argument for `assentctl repair skip` that the status suggests."""
    return wait_for_reason(host, rf"\({method}\).*'assentctl -g kv repair skip ([\d.]+)'")[1]


def skip(host, *arguments, code=0, reason=""):
    result = host.ctl("repair", "skip", *arguments, as_json=False, timeout=10)
    assert result.rc == code and reason in result.err, str(result)


def restart_and_expect(service, count, nodes=None):
    """Starts the replicas that have exited, and checks that each reaches the same count."""
    replicas = {node: service.replicas.by_node[node] for node in nodes or service.clients}
    for process in replicas.values():
        if not process.alive:
            process.start()
    service.replicas.wait_healthy(nodes)
    assert service.clients[min(replicas)].call("get_count") == count
    service.cluster.wait_converged(nodes)
    for node in replicas:
        assert service.clients[node].call_local("get_count") == count


@pytest.mark.ci
def test_skip_omits_only_the_named_command_and_later_replicas_agree():
    with start_faulty_service() as service:
        cluster = service.cluster
        for _ in range(20):
            service.clients[1].call("add")
        follower = service.find_follower()
        # A replica with a checkpoint replays the ledger instead of loading a peer's snapshot.
        assert all(host.ctl("machine", "checkpoint").rc == 0 for host in cluster)
        send_in_one_write(service, "add", "exit_in_command", "add")
        (target,) = {find_target(host) for host in cluster}
        index, step = map(int, target.split("."))
        assert step == 2
        for mistake in (index, f"{index}.1"):
            skip(follower, mistake, code=NEEDS_FORCE, reason=f"has stopped at {target}")
        skip(follower, index + 1000, "--force", code=1, reason="no confirmed write")
        assert follower.ctl("repair", "skip", f"{index - 1}.1").rc in (1, NEEDS_FORCE)

        skip(follower, target)
        for host in cluster:
            host.daemon.kill()
        for host in cluster:
            host.daemon.start()
        restart_and_expect(service, 22)
        skip(follower, target)

        service.replicas.by_node[3].kill()
        cluster[3].daemon.kill()
        shutil.rmtree(service.replicas.store[3])
        shutil.rmtree(f"{cluster[3].state_directory}/kv")
        cluster[3].daemon.start()
        restart_and_expect(service, 22)
        assert len(service.search_logs("it was skipped")) == 3
        assert "loading a snapshot" in logged(service.replicas.by_node[3])


@pytest.mark.parametrize("remedy", ["snapshot", "force"])
def test_skip_is_refused_if_a_replica_has_applied_the_command(remedy):
    with start_faulty_service() as service:
        cluster, replicas = service.cluster, service.replicas.by_node
        survivor = cluster.wait_master()
        with pytest.raises(service.api.NoResult, match="confirmed"):
            service.clients[survivor.node].call("add_or_exit", replicas[survivor.node].pid)
        stopped = cluster.others(survivor.node)
        (target,) = {find_target(host, "add_or_exit") for host in stopped}
        skip(stopped[0], target, code=NEEDS_FORCE, reason=f"applied on node{survivor.node}")
        backup = os.path.join(cluster.directory, "backup")
        assert survivor.save_snapshot(backup).rc == 0
        for host in stopped:
            replicas[host.node].wait_exit(20)

        if remedy == "force":
            skip(stopped[0], target, "--force")
            restart_and_expect(service, 0)
            restored = survivor.ctl("repair", "replica", backup)
            assert restored.rc == 78 and "skipped" in restored.err, str(restored)
            return
        unanswered = stopped[0].ctl("repair", "replica", backup, timeout=3)
        assert unanswered.rc != 0 and "start it now" in unanswered.err, str(unanswered)
        for host in stopped:
            with ThreadPoolExecutor() as pool:
                restore = pool.submit(host.ctl, "repair", "replica", backup, timeout=30)
                wait_for(
                    lambda h=host: "another snapshot" in h.save_snapshot(backup, "--stale").err,
                    20,
                    "the restore to wait for the application",
                )
                replicas[host.node].start()
                assert restore.result().rc == 0, str(restore.result())
        restart_and_expect(service, 1)
        skip(survivor, target, "--force", code=1, reason="without a valid state")


def test_last_node_skips_with_the_arbiter_and_the_returning_replica_is_replaced():
    with start_faulty_service(has_arbiter=True) as service:
        replicas = service.replicas.by_node
        absent, remaining = service.cluster.wait_master(), service.find_follower()
        service.clients[absent.node].call("add_or_exit", replicas[absent.node].pid)
        target = find_target(remaining, "add_or_exit")
        absent.daemon.kill()
        replicas[remaining.node].wait_exit(20)
        skip(remaining, target, code=NEEDS_FORCE, reason="did not respond")
        skip(remaining, target, "--force")
        restart_and_expect(service, 0, [remaining.node])
        absent.daemon.start()
        restart_and_expect(service, 0)


def test_hanging_command_and_crashing_timer_are_named_and_skipped():
    with start_faulty_service(has_arbiter=True) as service:
        cluster, replicas = service.cluster, service.replicas.by_node
        assert cluster[1].ctl("call", "kv", "hang_in_command", timeout=2).rc != 0
        for host in cluster:
            index = wait_for_reason(host, r"index (\d+), step 1 \(hang_in_command\)")[1]
        skip(cluster[1], f"{index}.1", code=1, reason="still running")
        for process in replicas.values():
            process.kill()
        skip(cluster[2], find_target(cluster[2], "hang_in_command"))
        restart_and_expect(service, 0)

        send_in_one_write(service, "add", "start_exit_timer")
        skip(cluster[1], find_target(cluster[1]))
        restart_and_expect(service, 1)


def test_whole_write_is_skipped_without_the_help_of_the_application():
    with start_faulty_service() as service:
        send_in_one_write(service, "add", "exit_in_command")
        skip(service.cluster[1], find_target(service.cluster[1]).split(".")[0], "--force")
        restart_and_expect(service, 0)
        assert service.clients[1].call("add") == 1
