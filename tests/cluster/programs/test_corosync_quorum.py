"""Tests corosync's quorum during restarts and restores, when forced, and without assent (R31)."""

import pathlib
import re
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, jobs, wait_for, wait_stable, KnownFault
from assentcluster.arbiters import Arbiters
from assentcluster.build import TOP
from assentcluster.cluster import move_master
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.installer import Installer, fresh_hosts, lose_host, power_off, set_up_pair
from assentcluster.quorum import expect_steady_quorum, quorum_changes
from assentcluster.shim import Shim


# For each step of a restore, the text that announces it in the log of assentctl or of an assentd.
STEPS = {
    "stop": "stops writes",
    "save": "the current data is saved",
    "retire": "setting this node's data aside",
    "wait": "until earlier leases",
    "bootstrap": "bootstrapping the group from a snapshot",
    "join": "Wait for the other nodes",
}


@contextmanager
def start_site(size=2, **options):
    """Yields a cluster with the quorum device, its arbiter, and the disk of node 1."""
    with Cluster(size, Arbiters.conf(1), quorum=QUORUM_DEVICE, **options) as cluster:
        with Arbiters(cluster, 1) as arbiters:
            disk = Shim(cluster[1])
            arbiters.start(cluster.start())
            assert cluster[1].ctl("wait", "redundant", timeout=60).rc == 0
            arbiters.wait_agreed()
            yield cluster, arbiters[0], disk


def back_up_with_lease(host):
    """Returns a backup whose restore leaves the group without a master for several seconds."""
    backup = host.back_up()
    assert host.ctl("put", "--lease", "12", "leased", "value", timeout=20).rc == 0
    return backup


def start_restore_until(cluster, step):
    """Returns the paused command of a restore on node 1."""
    command = jobs.start_restore(cluster[1], back_up_with_lease(cluster[1]))
    logs = [pathlib.Path(process.log) for process in (command, *(h.daemon for h in cluster))]
    wait_for(lambda: any(STEPS[step] in log.read_text("utf-8") for log in logs), 60, step, 0.005)
    command.pause()
    return command


def wait_vote_reported(host, vote):
    """Waits for seven periodic reports of this vote, which outlast assentd's grace periods."""
    ticks = set()

    def has_outlasted_timeouts():
        keys = host.run("corosync-cmapctl", "runtime.assent.", check=False).stdout
        if f"device.cast (u8) = {vote}" in keys:
            ticks.update(re.findall(r"assent.updated_ms .* = (\d+)", keys))
        return len(ticks) >= 7

    wait_for(has_outlasted_timeouts, 60, f"reports of the vote {vote}", interval=0.3)


@pytest.mark.ci
@pytest.mark.parametrize("size", [2, 3])
def test_survivors_keep_quorum_while_all_programs_restart(size):
    with start_site(size) as (cluster, arbiter, _):
        *survivors, lost = cluster
        power_off(lost)
        wait_stable(*survivors)
        with expect_steady_quorum(*survivors):
            arbiter.daemon.stop()
            survivors[0].daemon.stop()
            for host in survivors[1:]:
                host.daemon.kill()
            survivors[0].daemon.start()
            wait_vote_reported(survivors[0], 1)
            assert not survivors[0].status()["master"]
            arbiter.daemon.start()
            for host in survivors[1:]:
                host.daemon.start()
            wait_stable(*survivors)


@pytest.mark.parametrize("paths", [None, "corosync"], ids=["link", "only-corosync"])
def test_restart_of_the_winner_gives_the_loser_no_quorum(paths):
    with start_site() as (cluster, _, _):
        if paths:
            cluster.switch.cut(1, paths)
        else:
            cluster.switch.cut(1, peer=2)
        [loser] = wait_for(
            lambda: [host for host in cluster if host.corosync_view() == (False, [host.node])],
            30,
            "a node to lose quorum",
        )
        [winner] = cluster.others(loser.node)
        wait_stable(winner)
        changes = quorum_changes(loser)
        with expect_steady_quorum(winner):
            winner.daemon.stop()
            wait_vote_reported(loser, 0)
            winner.daemon.start()
            wait_stable(winner)
        assert quorum_changes(loser) == changes


@pytest.mark.parametrize("event", ["new-ring", "boot"])
def test_vote_without_master_ends_with_its_ring(event):
    with start_site() as (cluster, arbiter, _):
        alpha, beta = cluster
        lose_host(beta, alpha)
        arbiter.daemon.kill()
        alpha.daemon.stop()
        if event == "boot":
            alpha.corosync.kill()
            alpha.corosync.start()
        else:
            beta.corosync.start()
            cluster.wait_corosync()
            beta.corosync.kill()
        cluster.wait_corosync([1], is_quorate=False)
        changes = quorum_changes(alpha)
        alpha.daemon.start()
        wait_vote_reported(alpha, 0)
        assert quorum_changes(alpha) == changes


@pytest.mark.parametrize("fault", ["none", "slow-disk", "lost-arbiter"])
def test_survivor_keeps_quorum_during_restore(fault):
    with start_site() as (cluster, arbiter, disk):
        alpha, beta = cluster
        lose_host(beta, alpha)
        backup = back_up_with_lease(alpha)
        disk.sync_delay(0.3 if fault == "slow-disk" else 0)
        options = []
        if fault == "lost-arbiter":
            arbiter.daemon.kill()
            options = ["--force=absent-nodes"]
        with expect_steady_quorum(alpha):
            result = alpha.try_restore(backup, *options)
            assert result.rc == 0, str(result)
            assert alpha.put("k", "v", timeout=30).rc == 0


@pytest.mark.xfail(
    strict=True, raises=KnownFault, reason="a new ring during a restore pauses the vote (rule R31)"
)
def test_survivor_keeps_quorum_if_the_ring_changes_during_a_restore():
    """assentd continues alone as soon as its peer leaves the CPG group. With this token timeout,
    corosync notices the loss only after the restore has retired the old data.
    """
    with start_site(token=6000) as (cluster, _, _):
        alpha, beta = cluster
        backup = back_up_with_lease(alpha)
        beta.daemon.kill()
        wait_for(lambda: alpha.status()["view"]["members"] == [1], 30, "the peer to leave")
        cluster.wait_master()
        changes = quorum_changes(alpha)
        beta.corosync.kill()
        result = alpha.try_restore(backup)
        assert result.rc == 0, str(result)
        wait_stable(alpha)
        if quorum_changes(alpha) != changes:
            raise KnownFault("the survivor lost corosync's quorum")


def test_survivor_keeps_quorum_during_repairs():
    with start_site() as (cluster, _, disk):
        alpha, beta = cluster
        lose_host(beta, alpha)
        backup = back_up_with_lease(alpha)
        disk.sync_delay(0.3)
        with expect_steady_quorum(alpha):
            for arguments in (("replica", backup), ("new-history", "--yes")):
                result = alpha.ctl("repair", *arguments, timeout=60)
                assert result.rc == 0, str(result)
                # The daemon notices only at its next tick that the store has finished loading.
                wait_for(lambda: alpha.status()["can_write"], 30, "writes to resume")
                assert alpha.put("k", "v", timeout=30).rc == 0


@pytest.mark.parametrize("master", [1, 2])
@pytest.mark.parametrize("step", STEPS)
def test_partition_during_restore_leaves_quorum_on_one_side(step, master):
    with start_site() as (cluster, _, _):
        move_master(cluster, master)
        command = start_restore_until(cluster, step)
        before = {host: len(quorum_changes(host)) for host in cluster}
        cluster.switch.cut(1, peer=2)
        command.resume()

        def find_winners():
            views = {host: host.corosync_view() for host in cluster}
            winners = [host for host in cluster if views[host] == (True, [host.node])]
            if len(winners) > 1:
                pytest.fail("both sides have quorum")
            return (
                not command.alive and all(len(view[1]) == 1 for view in views.values()) and winners
            )

        [winner] = wait_for(find_winners, 90, "the command to end with one winner", interval=0.1)
        wait_for(lambda: winner.status()["master"] == winner.node, 30, "the winner to be master")
        assert (winner.node == 1) == (command.exit_code == 0), command.log_tail()
        if winner.node == 2:
            # Only a master whose arbiter the failed restore has left alone can end this lease.
            wait_for(lambda: winner.ctl("get", "leased").rc == 105, 40, "the lease to end", 0.5)
        loser = cluster[3 - winner.node]
        assert quorum_changes(loser)[before[loser] :] == [False]
        if step in ("wait", "bootstrap"):
            assert winner.node == 1 and not quorum_changes(winner)[before[winner] :]


def test_all_nodes_on_the_coordinators_side_keep_quorum_after_the_command_is_killed():
    with start_site(4) as (cluster, _, _):
        start_restore_until(cluster, "wait").kill()
        with expect_steady_quorum(cluster[1], cluster[2]):
            for node in (1, 2):
                for peer in (3, 4):
                    cluster.switch.cut(node, peer=peer)
            cluster.wait_corosync([1, 2])
            cluster.wait_corosync([3, 4], is_quorate=False)
        with expect_steady_quorum(cluster[1]):
            cluster.switch.cut(1, peer=2)
            cluster.wait_corosync([2], is_quorate=False)
            cluster.wait_corosync([1])


def test_restore_that_would_take_the_quorum_from_another_ring_is_refused():
    with start_site() as (cluster, _, _):
        backup = cluster[1].back_up()
        cluster.switch.cut(1, "corosync")
        [loser] = wait_for(
            lambda: [host for host in cluster if host.corosync_view() == (False, [host.node])],
            30,
            "a node to lose quorum",
        )
        result = loser.try_restore(backup)
        assert result.rc == 107 and "quorum-pause" in result.out, str(result)


def test_quorum_group_must_be_writable_while_corosync_needs_its_vote():
    with Cluster(3, quorum=QUORUM_DEVICE) as cluster:
        cluster.start()
        operator = Installer(cluster)
        operator.ctl(cluster[1], "config set groups=kv,jobs jobs.application=attached")
        move_master(cluster, 1)
        operator.systemctl(cluster[3], "stop", "assentd", "corosync")
        wait_stable(cluster[1], cluster[2])
        for command in ("config set quorum_group=jobs", "group remove kv"):
            assert "quorum-group" in operator.ctl(cluster[1], f"{command} --yes", 78)


def is_forced(host):
    return pathlib.Path(host.namespaces.path("/run/assent/forced-quorum")).exists()


def test_forced_quorum_outlasts_restarts_until_it_is_ended():
    with start_site() as (cluster, _, _):
        alpha, beta = cluster
        operator = Installer(cluster)
        force, end = operator.steps("Force corosync's quorum", 2)
        confirmed = {"force-quorum": "force-quorum --yes"}
        force(beta)
        assert not is_forced(beta)
        lose_host(beta, alpha)
        assert alpha.put("k", "latest").rc == 0
        cluster.switch.cut(2, "corosync")
        operator.systemctl(beta, "start", "assentd")
        wait_stable(beta, is_quorate=False)
        assert "node-alive" in operator.ctl(beta, "repair force-quorum --yes", 106)
        power_off(alpha)
        cluster.switch.heal()
        assert "may fence" in operator.ctl(beta, "repair force-quorum", 64)
        assert not is_forced(beta)

        force(beta, words=confirmed)
        with expect_steady_quorum(beta):
            operator.systemctl(beta, "restart", "assentd")
            wait_for(beta.status, 20, "assentd to restart")
            assert beta.put("k", "stale", timeout=5).rc != 0 and not beta.status()["quorate"]
        operator.systemctl(beta, "restart", "corosync")
        cluster.wait_corosync([2])
        end(beta, words=confirmed)
        wait_stable(beta, is_quorate=False)

        force(beta, words=confirmed)
        with expect_steady_quorum(beta):
            operator.systemctl(alpha, "start", "assentd")
            wait_for(lambda: not is_forced(beta) and beta.status()["quorate"], 40, "normal quorum")
            assert beta.get("k", timeout=30) == "latest"
        cluster.switch.cut(2)
        wait_stable(beta, is_quorate=False)


def test_forced_vote_is_withheld_once_the_other_node_has_run():
    with start_site() as (cluster, _, _):
        (alpha, beta), operator = cluster, Installer(cluster)
        lose_host(beta, alpha)
        power_off(alpha)
        cluster.switch.cut(1, peer=2)
        operator.systemctl(beta, "start", "assentd")
        wait_stable(beta, is_quorate=False)
        operator.ctl(beta, "repair force-quorum --yes")

        operator.systemctl(alpha, "start", "assentd")
        cluster.wait_corosync([2], is_quorate=False)
        cluster.wait_corosync([1])
        assert "is suspended" in beta.ctl("check", timeout=20).out
        changes = quorum_changes(beta)
        operator.systemctl(alpha, "stop", "assentd")
        operator.systemctl(beta, "restart", "assentd")
        wait_vote_reported(beta, 0)
        assert quorum_changes(beta) == changes and is_forced(beta)
        power_off(alpha)
        operator.ctl(beta, "repair force-quorum --yes")
        cluster.wait_corosync([2])


def test_node_that_reaches_only_the_arbiter_is_not_taken_for_lost():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.cluster.switch.cut(1, peer=2)
        [loser] = wait_for(
            lambda: [host for host in (alpha, beta) if not host.corosync_view()[0]], 40, "a loser"
        )
        wait_stable(loser, is_quorate=False)
        assert "although it reaches the arbiter" in loser.ctl("status", as_json=False).out
        for command, code in (("force-quorum", 106), ("recover", 107)):
            assert "node-alive" in operator.ctl(loser, f"repair {command} --yes", code)


def test_forced_quorum_ends_if_normal_quorum_returns_while_assentd_is_stopped():
    with start_site() as (cluster, arbiter, _):
        operator, (alpha, beta) = Installer(cluster), cluster
        beta.start_monitor()
        arbiter.daemon.kill()
        power_off(alpha)
        wait_stable(beta, is_quorate=False)
        operator.ctl(beta, "repair force-quorum --yes")
        assert "quorum-forced" in beta.ctl("check").out
        operator.systemctl(beta, "stop", "assentd")
        operator.systemctl(alpha, "start", "corosync")
        wait_for(lambda: "quorum-forced" not in beta.ctl("check").out, 40, "the override to end")


def test_nodes_with_forced_quorum_lose_it_if_they_split_and_can_be_recovered():
    with start_site(4) as (cluster, arbiter, _):
        operator = Installer(cluster)
        arbiter.daemon.kill()
        power_off(cluster[3], cluster[4])
        wait_stable(cluster[1], cluster[2], is_quorate=False)
        for node in (1, 2):
            operator.ctl(cluster[node], "repair force-quorum --yes")
        cluster.switch.cut(2)
        for node in (1, 2):
            wait_stable(cluster[node], is_quorate=False)
        power_off(cluster[2])
        operator.ctl(cluster[1], "repair force-quorum --yes")
        with expect_steady_quorum(cluster[1]):
            operator.ctl(cluster[1], "repair recover --yes")
            wait_for(lambda: not is_forced(cluster[1]), 20, "the end of the override")


def test_without_the_device_the_override_names_corosyncs_own_command():
    with Cluster(2) as cluster:
        cluster.start()
        power_off(cluster[2])
        wait_stable(cluster[1], is_quorate=False)
        output = Installer(cluster).ctl(cluster[1], "repair force-quorum --yes", 78)
        cluster[1].run(*re.search("'(corosync-quorumtool.*)'", output)[1].split())
        cluster.wait_corosync([1])


def test_cluster_survives_a_failure_after_assent_is_removed():
    def can_remove_package(host):
        return not host.run("sh", f"{TOP}/debian/assent.prerm", "remove", check=False).returncode

    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        disown, reload, leave = operator.steps("Remove assent and keep the cluster", 3)
        assert "keep the cluster" in operator.ctl(beta, "cluster leave", 64)
        with expect_steady_quorum(alpha, beta):
            for host in (alpha, beta):
                disown(host)
            for host in (alpha, beta):
                assert "quorum-device" in operator.ctl(host, "cluster leave --yes", 107)
                host.write_conf(re.sub(r"device \{[^}]*\}", "two_node: 1", host.read_conf()))
            assert "quorum-device" in operator.ctl(beta, "cluster leave --yes", 107)
            assert not can_remove_package(beta)
            reload(alpha)
            for host in (beta, alpha):
                leave(host)
                assert can_remove_package(host) and not host.daemon.alive
        with expect_steady_quorum(alpha):
            power_off(beta)
            operator.cluster.wait_corosync([1])
