"""Tests that compaction, rebuilds and backups keep the backlogs of subscribers (rule R30)."""

import os
import shutil

import pytest

from assentcluster import Cluster, small_disk, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.cpg_members import Members, subscriber_cluster, wait_view
from assentcluster.diagnostics import find_outage_risks

pytestmark = pytest.mark.time_limit(300)

SMALL_LEDGER = "max_write_bytes: 524288\nledger_segment_bytes: 1M\nledger_retain_bytes: 1M\n"
SMALL_LIMIT = SMALL_LEDGER + "backlog_limit_bytes: 16M\n"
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


def test_forgotten_name_causes_a_warning_and_later_a_gap_only_for_itself():
    with subscriber_cluster(SMALL_LIMIT, size=1) as cluster, Members() as members:
        host = cluster.start()
        leave_name(members, host, "forgotten")
        first = send(host, 0)
        assert "subscriber-backlog" not in host.ctl("check", timeout=20).out
        send(host, *range(24))
        assert [item["name"] for item in host.status()["backlog"]["lagging"]] == ["forgotten"]
        assert [item["warning"] for item in list_members(host)] == ["behind"]
        assert "subscriber-backlog" in host.ctl("check", timeout=20).out
        assert "'forgotten' on node1 is" in "".join(host.daemon.log_tail(50))

        leave_name(members, host, "recent")
        send(host, *range(24))
        wait_compacted([host], first)
        assert [item["warning"] for item in list_members(host)] == ["gap", "behind"]
        recent = members.start(host, redelivery="recent")
        assert wait_labels(recent, 23) == list(range(24))

        # The dropped backlog does not grow again, and the backups omit it.
        later = send(host, 0)
        send(host, *range(15))
        wait_compacted([host], later)
        assert os.path.getsize(host.back_up()) < 4_000_000
        forgotten = members.start(host, redelivery="forgotten")
        wait_view([recent, forgotten])
        assert GAP in forgotten.read("error") and not recent.read("error")

        # After its return, the name has a backlog again.
        forgotten.kill()
        wait_view([recent])
        send(host, *range(20))
        successor = members.start(host, redelivery="forgotten")
        assert (wait_labels(successor, 19), successor.read("error")) == (list(range(20)), [])


def wait_short_of_space(host):
    """Waits until the node would free space if a subscriber did not need its oldest entries."""
    wait_for(
        lambda: "a subscriber" in host.status()["ledger"]["retention_reason"]
        and "disk-full" in find_outage_risks(host),
        30,
        f"node {host.node} to run out of space",
    )


@pytest.mark.parametrize("size", [3, 2])
def test_full_disk_of_one_node_drops_no_backlog(size):
    settings = SMALL_LEDGER + (Arbiters.conf(1) + "\n" if size == 2 else "")
    with subscriber_cluster(settings, size=size) as cluster, Members() as members, Arbiters(
        cluster, 3 - size
    ) as arbiters:
        small_disk.mount(cluster[2], 96)
        cluster.start()
        if size == 2:
            arbiters.start(cluster[1])
            arbiters.wait_agreed()
        leave_name(members, cluster[2], "r")
        send(cluster[1], *range(20))
        small_disk.fill(cluster[2])
        wait_short_of_space(cluster[2])
        send(cluster[1], *range(20, 40))
        small_disk.empty(cluster[2])
        member = members.start(cluster[2], redelivery="r")
        assert (wait_labels(member, 39), member.read("error")) == (list(range(40)), [])


def test_full_disks_that_delay_no_write_drop_no_backlog():
    with subscriber_cluster(SMALL_LEDGER, size=1) as cluster, Members() as members:
        small_disk.mount(cluster[1], 96)
        host = cluster.start()
        leave_name(members, host, "r")
        send(host, *range(20))
        small_disk.fill(host)
        wait_short_of_space(host)
        # The outage outlasts the time after which a waiting write would cause the drop.
        assert host.ctl("wait", timeout=5).rc != 0
        small_disk.empty(host)
        member = members.start(host, redelivery="r")
        assert (wait_labels(member, 19), member.read("error")) == (list(range(20)), [])


def test_backlog_of_an_idle_group_does_not_stop_another_group():
    groups = "groups: kv,b\nkv {\napplication: subscribers\n}\nb {\napplication: subscribers\n}"
    with Cluster(1, SMALL_LEDGER + groups) as cluster, Members() as members:
        small_disk.mount(cluster[1], 96)
        host = cluster.start()
        leave_name(members, host, "r")
        send(host, *range(50))
        small_disk.fill(host)
        wait_short_of_space(host)
        assert host.ctl("-g", "b", "send", "--acks", "none", "x", timeout=60).rc == 0
        wait_for(lambda: list_members(host)[0]["warning"] == "gap", 30, "the drop")


def test_oldest_backlog_is_dropped_if_it_stops_the_group():
    with subscriber_cluster(SMALL_LEDGER) as cluster, Members() as members:
        for host in cluster:
            small_disk.mount(host, 48)
        host = cluster.start()
        assert "too small for a backlog" in find_outage_risks(host)["subscriber-backlog"]["cause"]
        leave_name(members, cluster[2], "old")
        send(host, *range(70))
        leave_name(members, cluster[2], "recent")
        send(host, *range(50))
        wait_for(lambda: list_members(cluster[3])[0]["warning"] == "gap", 30, "the drop")
        recent = members.start(cluster[2], redelivery="recent")
        assert (wait_labels(recent, 49), recent.read("error")) == (list(range(50)), [])
        old = members.start(cluster[2], redelivery="old")
        wait_view([old, recent])
        assert old.read("error") == [GAP]


@pytest.mark.parametrize("remedy", ["acknowledge", "forget", "lose-node"])
def test_node_that_a_backlog_has_filled_recovers(remedy):
    """The node is too far behind to store the entry that would let it free the space."""
    with subscriber_cluster(SMALL_LEDGER) as cluster, Members() as members:
        small_disk.mount(cluster[3], 32)
        cluster.start()
        leave_name(members, cluster[1], "r")
        last = send(cluster[1], *range(100))
        wait_short_of_space(cluster[3])
        assert cluster[3].indexes()["last"] < last
        if remedy == "acknowledge":
            member = members.start(cluster[1], redelivery="r")
            assert (wait_labels(member, 99), member.read("error")) == (list(range(100)), [])
        elif remedy == "forget":
            assert cluster[1].ctl("member", "forget", "r").rc == 0
        else:
            cluster[2].daemon.kill()
            wait_for(lambda: cluster[1].ctl("send", "--acks", "none", "x").rc == 0, 60, "a write")
        wait_for(lambda: cluster[3].indexes()["applied"] >= last, 60, "node 3 to catch up")


def test_acknowledgements_and_forget_work_on_full_disks():
    with subscriber_cluster(SMALL_LEDGER) as cluster, Members() as members:
        for host in cluster:
            small_disk.mount(host, 48)
        follower = cluster.others(cluster.start().node)[0]
        leave_name(members, follower, "unused")
        member = members.start_joined([follower], redelivery="r")[0]
        member.pause()
        last = send(follower, 0)
        for host in cluster:
            small_disk.fill(host)
        wait_for(lambda: not follower.status()["can_write"], 30, "the writes to stop")
        member.resume()
        wait_for(lambda: list_members(follower)[0]["position"] >= last, 30, "the position")
        assert follower.ctl("member", "forget", "unused", timeout=20).rc == 0
        assert [item["name"] for item in list_members(follower)] == ["r"]


def test_nothing_is_retained_for_a_removed_node():
    with subscriber_cluster(SMALL_LEDGER) as cluster, Members() as members:
        cluster.start()
        leave_name(members, cluster[3], "r")
        first = send(cluster[1], 0)
        send(cluster[1], *range(15))
        cluster[3].daemon.kill()
        cluster[3].corosync.kill()
        cluster.wait_corosync([1, 2])
        assert cluster[1].indexes()["first"] <= first
        cluster.write_conf(nodes=[1, 2])
        cluster[1].reload_corosync()
        cluster.wait_voters([1, 2])
        wait_compacted(cluster.others(3), first)
        assert os.path.getsize(cluster[1].back_up()) < 400_000
        assert "subscriber-backlog" not in cluster[1].ctl("check", timeout=20).out


def test_hung_subscribers_cause_a_warning_on_every_node():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        healthy, unnamed = members.start(cluster[1]), members.start(cluster[2])
        named = members.start(cluster[3], redelivery="r")
        wait_view([healthy, unnamed, named])
        unnamed.pause()
        named.pause()
        healthy.ask("send one message", "message")

        def list_warnings(host):
            return [item["warning"] for item in list_members(host)]

        restart(cluster, cluster[1])
        for host in cluster:
            wait_for(lambda: list_warnings(host) == [None, "stalled", "stalled"], 60, "the warning")
            assert "not acknowledged" in find_outage_risks(host)["subscriber-backlog"]["cause"]
        unnamed.resume()
        named.resume()
        wait_for(lambda: not any(list_warnings(cluster[1])), 60, "the end of the warning")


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


def test_restored_backlog_does_not_count_against_another_name():
    with subscriber_cluster(SMALL_LIMIT, size=1) as cluster, Members() as members:
        host = cluster.start()
        leave_name(members, host, "early")
        send(host, *range(35))
        leave_name(members, host, "late")
        host.restore(host.back_up())
        send(host, *range(25))
        member = members.start(host, redelivery="late")
        assert wait_labels(member, 24) == list(range(25))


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
