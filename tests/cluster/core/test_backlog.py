"""Tests that compaction, rebuilds and backups keep the backlogs of subscribers (rule R30)."""

import shutil

import pytest

from assentcluster import Cluster, small_disk, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.cpg_members import Members, subscriber_cluster, wait_view

pytestmark = pytest.mark.time_limit(300)

SMALL_LEDGER = "max_write_bytes: 524288\nledger_segment_bytes: 1M\nledger_retain_bytes: 1M\n"
# The limit of a backlog is then 32.5 MiB.
SMALL_QUOTA = SMALL_LEDGER + "ledger_quota_bytes: 71M\n"
GAP = {"error": 22, "call": "dispatch"}


def send(host, *labels):
    """Sends 400 kB per label, and returns the last index."""
    for label in labels:
        sent = host.ctl("send", "--acks", "none", "-", input=f"{label:<400000}", timeout=30)
        assert sent.rc == 0, str(sent)
    return sent.json["index"]


def wait_labels(member, last):
    """Waits for the message `last`, and returns the labels of all received messages."""
    wait_for(lambda: int(member.messages()[-1]) == last, 90, f"message {last}")
    return [int(text) for text in member.messages()]


def list_members(host):
    return host.ctl("member", "list").json["members"]


def leave_name(members, host, name):
    """Creates a position whose subscriber is not running."""
    member = members.start(host, redelivery=name)
    wait_for(lambda: member.read("members"), 60, "the join")
    member.kill()
    wait_for(lambda: member.pid not in [m["pid"] for m in list_members(host)], 30, "the departure")


def restart(cluster, host, is_wiped=False):
    host.daemon.stop()
    if is_wiped:
        shutil.rmtree(f"{host.state_directory}/kv")
    host.daemon.start()
    cluster.wait_voters()
    cluster.wait_converged()


def wait_compacted(hosts, index):
    wait_for(lambda: all(host.indexes()["first"] > index for host in hosts), 30, "the compaction")


def test_paused_member_without_a_name_misses_nothing_and_then_holds_nothing():
    with subscriber_cluster(SMALL_LEDGER) as cluster, Members() as members:
        cluster.start()
        (member,) = members.start_joined([cluster[3]])
        member.pause()
        send(cluster[1], *range(20))
        cluster[3].daemon.stop()
        middle = send(cluster[1], *range(20, 25))
        send(cluster[1], *range(25, 40))
        cluster[3].daemon.start()
        cluster.wait_converged()
        member.resume()
        assert wait_labels(member, 39) == list(range(40))
        assert not member.read("error")
        wait_compacted(cluster, middle)


def test_backlog_survives_the_rebuild_of_every_node():
    with subscriber_cluster(SMALL_LEDGER) as cluster, Members() as members:
        cluster.start()
        send(cluster[1], *range(12))
        wait_compacted(cluster, 1)
        leave_name(members, cluster[3], "r")
        send(cluster[1], *range(20))
        for is_wiped in (False, True):
            for host in cluster:
                restart(cluster, host, is_wiped)
        successor = members.start(cluster[3], redelivery="r")
        assert wait_labels(successor, 19) == list(range(20))
        assert not successor.read("error")


@pytest.mark.parametrize("limit", ["quota", "disk"])
def test_forgotten_name_causes_a_warning_and_later_a_gap_only_for_itself(limit):
    settings = SMALL_QUOTA if limit == "quota" else SMALL_LEDGER
    with subscriber_cluster(settings, size=1) as cluster, Members() as members:
        if limit == "disk":
            small_disk.mount(cluster[1], 96)
        host = cluster.start()
        leave_name(members, host, "forgotten")
        first = send(host, 0)
        assert "subscriber-backlog" not in host.ctl("check", timeout=20).out
        count = host.status()["backlog"]["limit_bytes"] // 800_000
        send(host, *range(count))
        assert [item["name"] for item in host.status()["backlog"]["lagging"]] == ["forgotten"]
        assert [item["warning"] for item in list_members(host)] == ["behind"]
        assert "subscriber-backlog" in host.ctl("check", timeout=20).out
        assert "'forgotten' on node node1 is" in "".join(host.daemon.log_tail(50))

        leave_name(members, host, "recent")
        send(host, *range(count))
        wait_compacted([host], first)
        assert [item["warning"] for item in list_members(host)] == ["gap", "behind"]
        recent = members.start(host, redelivery="recent")
        assert wait_labels(recent, count - 1) == list(range(count))
        # These messages would exceed the quota or the disk.
        send(host, *range(3 * count))
        forgotten = members.start(host, redelivery="forgotten")
        wait_view([recent, forgotten])
        assert GAP in forgotten.read("error") and not recent.read("error")


def test_name_of_a_lost_node_can_be_forgotten():
    with subscriber_cluster(SMALL_LEDGER) as cluster, Members() as members:
        follower, lost = cluster.others(cluster.start().node)
        forget = ("member", "forget", "--node", str(lost.node))
        members.start_joined([lost], redelivery="r")
        wait_for(lambda: follower.ctl(*forget, "r").rc == 108, 30, "the refusal")
        lost.daemon.kill()
        lost.corosync.kill()
        first = send(follower, 0)
        send(follower, *range(15))
        assert follower.indexes()["first"] <= first
        wait_for(lambda: not list_members(follower)[0]["pid"], 60, "the departure")
        assert follower.ctl(*forget, "r", timeout=20).rc == 0
        wait_compacted(cluster.others(lost.node), first)


def test_restore_delivers_the_backlog():
    with subscriber_cluster(SMALL_LEDGER) as cluster, Members() as members:
        cluster.start()
        leave_name(members, cluster[2], "early")
        send(cluster[1], *range(10))
        leave_name(members, cluster[1], "late")
        send(cluster[1], *range(10, 15))
        backup = cluster[1].back_up()
        leave_name(members, cluster[1], "after-backup")
        send(cluster[1], 99)
        cluster[1].restore(backup)
        newcomer = members.start_joined([cluster[2]], redelivery="new")[0]
        send(cluster[1], 15)
        assert (wait_labels(newcomer, 15), newcomer.read("error")) == ([15], [])
        for name, first in (("late", 10), ("after-backup", 15)):
            member = members.start(cluster[1], redelivery=name)
            assert wait_labels(member, 15) == list(range(first, 16))
            # The gap stands for the message that the restore has undone.
            assert member.read("message", "error")[-2:-1] == member.read("error") == [GAP]

        # A restored backlog survives another backup, compaction and a rebuild.
        cluster[2].restore(cluster[2].back_up())
        send(cluster[1], *range(16, 26))
        restart(cluster, cluster[2], is_wiped=True)
        member = members.start(cluster[2], redelivery="early")
        assert wait_labels(member, 25) == list(range(26))
        assert all(item["repeated"] for item in member.read("message")[:16])


def test_running_process_receives_a_restored_backlog_from_before_its_start():
    with subscriber_cluster(size=1) as cluster, Members() as members:
        host = cluster.start()
        leave_name(members, host, "r")
        send(host, 0)
        backup = host.back_up()
        assert "1 subscriber positions" in host.ctl("backup", "--verify", backup, as_json=False).out
        assert host.ctl("member", "forget", "r").rc == 0
        (member,) = members.start_joined([host], redelivery="r")
        member.ask("send 1", "message")
        host.restore(backup)
        send(host, 2)
        assert wait_labels(member, 2) == [1, 0, 2]


def test_handle_that_changes_its_name_receives_the_backlog_of_that_name():
    with subscriber_cluster(size=1) as cluster, Members() as members:
        (member,) = members.start_joined([cluster.start()], redelivery="a")
        member.ask("send 0", "message")
        member.ask("leave", "left")
        send(cluster[1], 1)
        member.ask("rename b\njoin", "joined")
        member.ask("send 2", "message")
        member.ask("leave\nrename a\njoin", "message")
        assert member.messages()[2].strip() == "1"


def test_pair_restores_the_backlog_of_a_store_while_its_arbiter_is_down():
    with Cluster(2, Arbiters.conf(1), quorum=QUORUM_DEVICE) as cluster, Arbiters(
        cluster, 1
    ) as arbiters:
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        join = ("subscribe", "--acknowledge", "r")
        wait_for(lambda: cluster[2].ctl(*join, timeout=2, as_json=False).out, 30, "the join")
        assert cluster[1].put("key", "unread").rc == 0
        backup = cluster[1].back_up()
        arbiters[0].daemon.kill()
        assert cluster[1].try_restore(backup).rc == 0
        arbiters[0].daemon.start()
        arbiters.wait_agreed(60)
        printed = cluster[2].ctl("subscribe", "--limit", "1", "r", timeout=30, as_json=False)
        assert "unread" in printed.out, str(printed)


def test_backlog_that_a_restore_has_not_loaded_becomes_a_gap():
    with subscriber_cluster(size=1) as cluster, Members() as members:
        host = cluster.start()
        leave_name(members, host, "r")
        send(host, 0)
        backup = host.back_up()
        argv = (host.build.program("assentctl"), "restore", "--yes", "--save-to", host.directory)
        killed = host.run("env", "ASSENT_STOP_AFTER_STEP=3", *argv, backup, timeout=90, check=False)
        assert killed.returncode < 0, killed.stderr
        assert host.ctl("repair", "replica", backup, timeout=30).rc == 0
        member = members.start(cluster.wait_master(), redelivery="r")
        send(host, 1)
        assert (wait_labels(member, 1), member.read("error")) == ([1], [GAP])
