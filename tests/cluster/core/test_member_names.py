"""Tests listeners, the marks of repetitions, the names of CPG groups, and single CPG calls."""

import json
import shutil

import pytest

from assentcluster import wait_for
from assentcluster.cpg_members import Members, subscriber_cluster, wait_view
from assentcluster.process import ProcessGroup, output_lines
from assentcluster.state_backup import restore_state


ALL = 3
OK, INVALID, BAD_HANDLE, NO_SECTIONS = 1, 7, 9, 27
NAME_ONLY, ONE_GROUP, ALL_GROUPS = 1, 2, 3


def list_marks(member):
    return {item["message"]: item["repeated"] for item in member.read("message")}


def list_received(listener):
    events = [json.loads(line) for line in output_lines(listener) if line[0] == "{"]
    return [event["data"] for event in events if event["event"] == "message"]


def wait_refusal(member):
    errors = wait_for(lambda: member.read("error"), 30, "the refusal")
    assert errors == [{"error": INVALID, "call": "join"}]


def test_subscribe_acknowledges_only_on_request():
    with subscriber_cluster() as cluster, Members() as members, ProcessGroup() as processes:
        master = cluster.start()
        host = cluster.others(master.node)[0]
        sender, worker = members.start(master), members.start(host, redelivery="r")
        wait_view([sender, worker])
        assert sender.ask(f"acked {ALL} 30000 handled", "receipts")["code"] == 0
        worker.kill()
        sender.wait_members([sender])
        views = sender.read("members")

        # The backlog exceeds the number of events that may be in flight.
        backlog = [f"task {number}" for number in range(4200)]
        sender.send_line(f"burst task {len(backlog)}")
        named = processes.ctl(host, "-o", "json", "subscribe", "r")
        wait_for(lambda: list_received(named) == backlog, 90, "the backlog")
        unnamed = processes.ctl(host, "-o", "json", "subscribe")
        wait_for(lambda: output_lines(unnamed), 30, "the start")
        assert master.ctl("send", "--acks", str(host.node), "seen", timeout=3).rc == 113
        assert sender.read("members") == views
        assert host.ctl("subscribe", "unknown").rc == 105
        assert host.ctl("subscribe", "--now", "r").rc == 64

        worker = members.start(host, redelivery="r")
        worker.wait_message("seen")
        assert list_marks(worker) == dict.fromkeys([*backlog, "seen"], 0)
        worker.kill()
        sender.wait_members([sender])

        host.daemon.stop()
        sender.send_line("send late")
        host.daemon.start()
        wait_for(lambda: list_received(unnamed) == ["seen", "late"], 60, "the resumption")
        processes.ctl(host, "subscribe", "--acknowledge", "r")
        assert master.ctl("send", "--acks", str(host.node), "consumed", timeout=30).rc == 0


@pytest.mark.parametrize("ending", ["crash", "power failure"])
def test_marks_end_at_the_departure_of_the_predecessor(ending):
    with subscriber_cluster() as cluster, Members() as members:
        host = cluster.start()
        sender = members.start(cluster.others(host.node)[0])
        worker = members.start(host, redelivery="r")
        wait_view([sender, worker])
        if ending == "crash":
            worker.ask("crash-on old", "armed")
            sender.send_line("send old")
            sender.wait_members([sender])
        else:
            worker.pause()
            sender.ask("send old", "message")
        for process in (host.daemon, host.corosync, worker):
            process.kill()
        sender.wait_members([sender])
        sender.ask("send new", "message")
        host.corosync.start()
        host.daemon.start()
        cluster.wait_master()
        successor = members.start(host, redelivery="r")
        successor.wait_message("new")
        assert list_marks(successor) == {"old": 1, "new": 0}


def test_marks_cover_a_predecessor_that_a_rollback_has_erased():
    with subscriber_cluster(size=1) as cluster, Members() as members:
        host, copy = cluster.start(), f"{cluster.directory}/copy"
        members.start_joined([host], redelivery="r")[0].ask("leave", "left")
        assert host.ctl("send", "--acks", "none", "old").rc == 0
        host.daemon.stop()
        members.started[0].kill()
        shutil.copytree(host.state_directory, copy, symlinks=True)
        host.daemon.start()
        members.start_joined([cluster.wait_master()], redelivery="r")[0].kill()
        host.daemon.stop()
        restore_state(host, copy)
        host.erase_watermarks()
        host.daemon.start()
        assert cluster.wait_master().ctl("repair", "new-history", "--yes").rc == 0
        assert host.ctl("send", "--acks", "none", "new").rc == 0
        assert list_marks(members.start_joined([host], redelivery="r")[0]) == {"old": 1, "new": 0}


def test_second_spelling_is_refused():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        host = cluster[1]
        winner = members.start_joined([host], group="KV", redelivery="r")[0]
        for other in cluster:
            wait_refusal(members.start(other))
        assert len(winner.read("members")) == 1

        # A kept position reserves the spelling, because its backlog would mix the two groups.
        winner.ask("leave", "left")
        winner.kill()
        wait_refusal(members.start(host))
        assert host.ctl("member", "forget", "r").rc == 0
        members.start_joined([host])


def test_master_admits_one_of_two_simultaneous_spellings():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        for host in cluster.others(1):
            host.daemon.stop()
        rivals = [members.start(cluster[1], name) for name in ("KV", "Kv")]
        for rival in rivals:
            rival.ask("try early", "tried")
        cluster[2].daemon.start()
        wait_for(lambda: all(rival.read("error", "members") for rival in rivals), 60, "the joins")
        winner, loser = sorted(rivals, key=lambda rival: len(rival.read("error")))
        assert [view["members"] for view in winner.read("members")] == [[winner.address]]
        assert not loser.read("members")


def test_check_reports_a_group_that_also_has_members_on_libcpg():
    def list_findings(host):
        findings = host.ctl("check", timeout=30).json["findings"]
        return [finding for finding in findings if finding["id"] == "cpg-group-split"]

    with subscriber_cluster() as cluster, Members("libcpg") as plain, Members() as switched:
        cluster.start()
        old = plain.start_joined([cluster[2]], group="KV")[0]
        assert not list_findings(cluster[1])
        switched.start_joined([cluster[1]], group="KV")
        cluster.wait_converged()
        for host in cluster:
            (finding,) = list_findings(host)
            assert finding["severity"] == "danger" and f"process {old.pid} " in finding["cause"]
        old.kill()
        wait_for(lambda: not list_findings(cluster[1]), 60, "the finding to disappear")


@pytest.mark.parametrize("library", ["libcpg", "libassent-cpg"])
def test_members_can_be_listed_without_a_join(library):
    with subscriber_cluster() as cluster, Members(library) as members:
        master = cluster.start()
        long_name = "181d4fae-7dec-11d0-a765-00a0c91e6bf6"
        group = "cpg-181d4fae-7dec-11d0--d31b8c12"
        assert master.ctl("group", "add", group, "application=subscribers", timeout=60).rc == 0
        addresses = [item.address for item in members.start_joined(cluster.others(3), group="KV")]
        other = members.start_joined([cluster[1]], group=long_name)[0]

        def list_members(name):
            return other.ask(f"list-of {name}", "listed")["listed"]

        def iterate(arguments):
            result = other.ask(f"iterate {arguments}", "items")
            items = sorted(item for item in result["items"] if not item[0].startswith("assent."))
            return items if result["codes"] == [NO_SECTIONS, OK, BAD_HANDLE] else result["codes"][0]

        assert list_members("KV") == addresses
        rows = [["KV", *address] for address in addresses]
        assert iterate(f"{ONE_GROUP} KV") == rows
        assert iterate(ALL_GROUPS) == [[long_name, *other.address], *rows]
        assert iterate(NAME_ONLY) == [[long_name, 0, 0], ["KV", 0, 0]]
        for name in ("kv", "unknown", "_settings", long_name.upper()):
            assert list_members(name) == iterate(f"{ONE_GROUP} {name}") == []
        for arguments in (ONE_GROUP, f"{ALL_GROUPS} KV", 0):
            assert iterate(arguments) == INVALID

        cluster.switch.cut(1)
        wait_for(lambda: list_members("KV") == addresses[:1], 60, "the view of the minority")
        assert list_members("unknown") == [] and not other.read("error")


@pytest.mark.parametrize("library", ["libcpg", "libassent-cpg"])
def test_callback_can_dispatch_and_finalize(library):
    with subscriber_cluster(size=1) as cluster, Members(library) as members:
        host = cluster.start()
        first, second = members.start_joined([host, host])
        # Both members wait inside the callback until the third one joins.
        first.send_line("send nest")
        second.wait_message("nest")
        wait_view([first, second, members.start(host)])
        if library == "libassent-cpg":
            assert first.ask(f"acked {ALL} 30000 later", "receipts")["code"] == 0
        first.send_line("send close")
        second.wait_exit(30)
        assert second.read("error") == [{"error": BAD_HANDLE, "call": "dispatch"}]
