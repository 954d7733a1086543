"""Tests ordered membership, subscribers, acknowledgements and libassent-cpg (rules R28 and R29)."""

import asyncio
import contextlib
import json
import pathlib
import shutil

import pytest

from assentcluster import Cluster, example, small_disk, wait_for, wait_stable, KnownFault, TimedOut
from assentcluster.cluster import move_master
from assentcluster.cpg_members import (
    LEAVE,
    NODEDOWN,
    NODEUP,
    PROCDOWN,
    Members,
    check_order,
    subscriber_cluster,
    wait_view,
)
from assentcluster.process import Process, ProcessGroup, output_lines
from assentcluster.state_backup import restore_state


MAJORITY, LOCAL, ALL = 0, 1, 3
CONFIRMED = 1
OK, LIBRARY, TRY_AGAIN, INVALID, NOT_EXIST, EXIST = 1, 2, 6, 7, 12, 14
FAILED_OPERATION, MESSAGE_ERROR = 21, 22
SMALL_LEDGER = "max_write_bytes: 262144\nledger_segment_bytes: 1M\nledger_retain_bytes: 1M\n"
SMALL_QUOTA = SMALL_LEDGER + "ledger_quota_bytes: 71M\n"


def list_departures(member):
    return [item for change in member.read("left") for item in change["left"]]


def list_members(host):
    return host.ctl("member", "list").json["members"]


@pytest.mark.ci
@pytest.mark.parametrize("library", ["libcpg", "libassent-cpg"])
def test_both_libraries_have_the_same_ordering_properties(library):
    with subscriber_cluster() as cluster, Members(library) as members:
        cluster.start()
        first, second, third = members.start_joined(cluster)
        first.send_line("send old")
        third.wait_message("old")

        # Processes join, leave and crash while three others send.
        for number, member in enumerate((first, second, third)):
            member.send_line(f"burst burst{number} 2000")
        late, crashing, hasty = (members.start(host) for host in cluster)
        wait_view([first, second, third, late, crashing, hasty])
        assert len(late.ask("list", "listed")["listed"]) == 6
        crashing.send_line("burst burst-crashing 100000")
        first.wait_message("burst-crashing 0")
        crashing.kill()
        hasty.send_line("exit last words")
        late.send_line("burst burst-late 300")
        late.send_line("leave")
        if library == "libcpg":
            # With corosync 3.1.7, a handle that has left gets CS_ERR_EXIST from cpg_join().
            returning = members.start(cluster[1])
        else:
            late.send_line("join")
            returning = late
        wait_for(lambda: late.address + [LEAVE] in list_departures(first), 60, "the departure")
        survivors = [first, second, returning]
        wait_view([*survivors, third])

        # A message from a callback follows its cause.
        first.send_line("send ping 1")
        wait_for(lambda: second.messages().count("pong 1") == 4, 60, "all responses")
        assert second.messages().index("ping 1") < second.messages().index("pong 1")
        cluster[3].daemon.kill()
        cluster[3].corosync.kill()
        third.kill()
        wait_view(survivors)

        check_order(members.started)
        received = set(first.messages())
        assert {"burst-late 299", *(f"burst{n} 1999" for n in range(3))} <= received
        # A busy corosync can drop the last message of a process that exits.
        assert "last words" in received or library == "libcpg"
        assert "old" not in late.messages()
        for member, reason in ((crashing, PROCDOWN), (hasty, PROCDOWN), (third, NODEDOWN)):
            assert member.address + [reason] in list_departures(second)
        assert not [error for member in survivors for error in member.read("error")]


@pytest.mark.ci
def test_successor_receives_what_was_not_acknowledged():
    with subscriber_cluster(SMALL_QUOTA) as cluster, Members() as members:
        cluster.start()
        sender = members.start(cluster[1])
        listener, neighbour = (members.start(cluster[2], redelivery=name) for name in "ab")
        wait_view([sender, listener, neighbour])
        rival = members.start(cluster[2], redelivery="a")
        assert wait_for(lambda: rival.read("error"), 30, "the refusal")[0]["error"] == EXIST

        listener.ask("crash-on fatal", "armed")
        for text in ("handled", "fatal"):
            sender.send_line(f"send {text}")
        listener.wait_exit(30)
        sender.wait_members([sender, neighbour])
        sender.send_line("send while down")
        neighbour.wait_message("while down")
        successor = members.start(cluster[2], redelivery="a")
        successor.wait_message("while down")
        assert [(item["message"], item["repeated"]) for item in successor.read("message")] == [
            ("fatal", 1),
            ("while down", 0),
        ]

        # A restart of the daemons is invisible, and the position survives it.
        successor.kill()
        sender.wait_members([sender, neighbour])
        for host in cluster:
            assert host.daemon.stop() == 0
        sender.send_line("send during the restart")
        for host in cluster:
            host.daemon.start()
        neighbour.wait_message("during the restart")
        assert neighbour.messages() == ["handled", "fatal", "while down", "during the restart"]
        assert neighbour.address + [NODEDOWN] not in list_departures(neighbour)
        successor = members.start(cluster[2], redelivery="a")
        successor.wait_message("during the restart")
        assert "handled" not in successor.messages()

        # What the ledger has dropped is reported as a gap, once.
        successor.kill()
        missed = cluster[1].ctl("send", "--acks", "none", "lost").json["index"]

        def write_ballast():
            cluster[1].ctl("send", "--acks", "none", "-", input="x" * 200_000)
            return cluster[2].indexes()["first"] > missed + 60

        wait_for(write_ballast, 120, "the ledger to drop the message", interval=0)
        cluster[2].daemon.stop()
        cluster[2].daemon.start()
        cluster.wait_master()
        successor = members.start(cluster[2], redelivery="a")
        wait_view([sender, neighbour, successor])
        assert successor.read("error") == [{"error": MESSAGE_ERROR, "call": "dispatch"}]

        assert cluster[2].ctl("member", "forget", "a").rc == 108
        successor.kill()
        wait_for(lambda: cluster[2].ctl("member", "forget", "a").rc == 0, 30, "the name to be free")
        assert cluster[2].ctl("member", "forget", "a").json["changed"] is False


@pytest.mark.ci
def test_sender_learns_who_has_processed_a_message():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        nobody = cluster[1].ctl("send", "--acks", "all", "to nobody")
        assert (nobody.rc, nobody.json["outcome"]) == (113, "confirmed")
        for refused in (("put", "key", "value"), ("send", "--acks", "7", "to an unknown node")):
            assert cluster[1].ctl(*refused).rc == 65
        assert cluster[1].indexes()["last"] <= nobody.json["index"]

        # One member can send, but is not a majority.
        first = members.start_joined([cluster[1]])[0]
        assert first.ask(f"acked {LOCAL} 20000 alone", "receipts")["code"] == 0
        assert first.ask(f"acked {MAJORITY} 700 alone", "receipts")["code"] == 113

        second, third = (members.start(host, redelivery="r") for host in cluster.others(1))
        wait_view([first, second, third])
        third.pause()
        assert first.ask(f"acked {MAJORITY} 20000 most", "receipts")["code"] == 0
        assert first.ask(f"acked {ALL} 1500 all", "receipts") == {
            "outcome": CONFIRMED,
            "code": 113,
            "receipts": [first.address + [1], second.address + [1], third.address + [0]],
        }
        named = cluster[2].ctl("send", "--acks", "1,3", "named", timeout=1.5, as_json=False)
        assert named.rc == 113 and f"process {third.pid} on node3" in named.err, str(named)

        # A wait delays no other message, and a successor can complete it after the sender has left.
        first.send_line(f"acked {ALL} 60000 patient")
        first.send_line("send overtaking")
        second.wait_message("overtaking")
        assert len(first.read("receipts")) == 4
        first.ask("leave", "left")
        third.kill()
        members.start(cluster[3], redelivery="r")
        assert wait_for(lambda: first.read("receipts")[4], 60, "the reply")["code"] == 0


@pytest.mark.ci
def test_member_in_a_minority_is_told_and_cannot_send():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        first, second, third = members.start_joined(cluster, redelivery="r")
        leaving = members.start(cluster[3])
        wait_view([first, second, third, leaving])
        first.send_line("send before")
        third.wait_message("before")
        cluster.switch.cut(3)
        assert third.ask("try outdated", "tried")["tried"] == OK
        wait_view([third, leaving])
        assert third.ask("try refused", "tried")["tried"] == TRY_AGAIN
        assert "outdated" in cluster[3].ctl("member", "list", as_json=False).err
        # pmxcfs leaves after an error, and then waits for the callback.
        assert leaving.ask("leave", "left")["left"] == [leaving.address + [LEAVE]]
        # pmxcfs then joins again, and would repeat a failed join without serving its clients.
        leaving.send_line("join")
        assert leaving.ask("try refused", "tried")["tried"] == TRY_AGAIN
        wait_view([first, second])
        first.send_line("send during")
        second.wait_message("during")
        cluster.switch.heal()
        wait_view([first, second, third, leaving])
        assert third.ask("try overtaking", "tried")["tried"] == FAILED_OPERATION
        third.send_line("send after")
        for member in (first, third):
            member.wait_message("after")
            assert member.messages() == ["before", "during", "after"]
        assert third.address + [NODEDOWN] in list_departures(first)
        assert third.address not in [item[:2] for item in list_departures(third)]
        for member, other in ((first, third), (third, first)):
            assert any(other.address + [NODEUP] in view["joined"] for view in member.read("joined"))

        stranger = members.start(cluster[1], group="missing")
        assert wait_for(lambda: stranger.read("error"), 30, "the error")[0]["error"] == NOT_EXIST


def test_master_with_a_hung_corosync_does_not_readmit_its_members():
    with subscriber_cluster() as cluster, Members() as members:
        master = cluster.start()
        lost, *others = members.start_joined([master, *cluster.others(master.node)])
        master.corosync.pause()
        wait_view(others), wait_view([lost])
        assert (
            cluster[others[0].address[0]].ctl("send", "--acks", str(master.node), "x", timeout=2).rc
        )
        assert lost.ask("try refused", "tried")["tried"] == TRY_AGAIN
        master.corosync.resume()
        wait_view([lost, *others])
        assert list_departures(others[0]) == [lost.address + [NODEDOWN]]


def test_removed_member_receives_the_ring_while_it_cannot_join_again():
    with subscriber_cluster() as cluster, Members() as members:
        master = cluster.start()
        lost, *others = members.start_joined([master, *cluster.others(master.node)])
        lost.pause()
        cluster.switch.cut(master.node, "corosync")
        wait_view(others)
        cluster.switch.heal()
        wait_for(lambda: len(list_members(master)) == 2, 60, "the removal on the member's node")
        cluster.switch.cut(master.node, "corosync")
        cluster.wait_corosync([master.node], is_quorate=False)
        lost.resume()
        wait_for(
            lambda: [ring["nodes"] for ring in lost.read("ring")].count([master.node]) == 2,
            30,
            "the ring of the second cut",
        )
        cluster.switch.heal()
        wait_view([lost, *others])


def test_loss_that_is_recorded_after_the_return_is_seen_once_by_both_sides():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        witness, lost = members.start_joined(cluster.others(1))
        cluster[1].daemon.stop()
        for count in (1, 2, 3):
            cluster.wait_master([2, 3])
            cluster.switch.cut(3, "corosync")
            wait_view([lost])
            cluster.wait_corosync([1, 2])
            cluster.switch.heal()
            wait_for(lambda count=count: list_departures(witness)[count - 1], 60, "the departure")
            wait_view([witness, lost])
            witness.send_line(f"send round {count}")
            lost.wait_message(f"round {count}")
            assert list_departures(witness) == [lost.address + [NODEDOWN]] * count
            assert list_departures(lost) == [witness.address + [NODEDOWN]] * count


@pytest.mark.xfail(
    strict=True, raises=KnownFault, reason="a late report of a loss repeats a departure (rule R28)"
)
def test_loss_that_is_reported_late_is_seen_once_by_both_sides():
    """Only the witness's node sees the loss in a ring with a majority. The lost node returns as the
    master, and the report needs a peer connection, which returns later than the ring.
    """
    with subscriber_cluster(
        "master_timeout_ms: 60000\nreplication: cpg\n"
    ) as cluster, Members() as members:
        cluster.start()
        move_master(cluster, 3)
        witness, lost = members.start_joined(cluster.others(1))
        cluster[1].daemon.stop()
        rules = "type filter hook input priority 0; tcp dport 5407 drop; tcp sport 5407 drop;"
        cluster[3].run("nft", f"table ip t {{ chain c {{ {rules} }}; }}")
        cluster.switch.cut(3)
        wait_view([lost])
        cluster.wait_corosync([1, 2])
        cluster.switch.heal()
        cluster.wait_corosync()
        # A node without the fault may delay the return until it has the report.
        with contextlib.suppress(TimedOut):
            wait_for(lambda: len(lost.read("members")[-1]["members"]) == 2, 30, "the return")
        cluster[3].run("nft", "delete table ip t")

        wait_for(lambda: list_departures(witness), 60, "the departure")
        wait_view([witness, lost])
        witness.send_line("send last")
        lost.wait_message("last")
        assert list_departures(witness) == [lost.address + [NODEDOWN]]
        departure = witness.address + [NODEDOWN]
        if list_departures(lost) == [departure] * 2:
            raise KnownFault("the lost process saw the witness leave twice")
        assert list_departures(lost) == [departure]


def test_removed_member_that_is_behind_cannot_send_without_an_error():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        sender, behind = members.start_joined(cluster.others(2))
        sender.send_line("send job 1")
        behind.wait_message("job 1")
        token = wait_for(lambda: sender.read("token")[0], 30, "the token")["token"]
        sender.send_line(f"finish {token} done\nburst filler 6000")
        sender.wait_message("filler 5999")
        cluster.wait_converged()
        cluster.switch.cut(3)
        wait_view([sender])
        cluster.switch.heal()
        wait_for(lambda: behind.ask("try x", "tried")["tried"] == FAILED_OPERATION, 30, "the error")


def restart_daemon(cluster, host):
    host.daemon.stop()
    host.daemon.start()
    cluster.wait_master()


def test_membership_lasts_as_long_as_the_handle():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        sleeper = members.start(cluster[2], redelivery="r")
        sender, killed, replaced = (members.start(cluster[node]) for node in (1, 2, 2))
        wait_view([sender, sleeper, killed, replaced])
        sleeper.pause()
        cluster[2].daemon.kill()
        killed.kill()
        replaced.send_line("exec")
        sender.ask("send waiting", "message")
        cluster[2].daemon.start()
        sender.wait_members([sender, sleeper])
        assert {item[2] for item in list_departures(sender)} == {PROCDOWN}
        rival = members.start(cluster[2], redelivery="r")
        assert wait_for(lambda: rival.read("error"), 30, "the refusal")[0]["error"] == EXIST
        sleeper.resume()
        sleeper.wait_message("waiting")
        wait_view([sender, sleeper])
        check_order([sender, sleeper])


def test_process_that_started_before_the_group_keeps_its_next_membership_in_a_restart():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start_corosync()
        cluster[3].daemon.start()
        wait_for(cluster[3].status, 20, "assentd to start")
        early = members.start(cluster[3], redelivery="r")
        assert early.ask("try refused", "tried")["tried"] == TRY_AGAIN
        for host in cluster.others(3):
            host.daemon.start()
        cluster.wait_master()
        witness = members.start(cluster[1])
        wait_view([witness, early])
        cluster.switch.cut(3)
        wait_view([witness])
        cluster.switch.heal()
        wait_view([witness, early])
        cluster[3].daemon.stop()
        cluster[3].daemon.start()
        early.send_line("send restarted")
        witness.wait_message("restarted")
        assert list_departures(witness) == [early.address + [NODEDOWN]]


def test_replaced_process_sees_the_messages_of_its_successor_as_repeated():
    with subscriber_cluster() as cluster, Members() as members:
        cluster.start()
        sender = members.start(cluster[1])
        sleeper = members.start(cluster[2], redelivery="r")
        wait_view([sender, sleeper])
        sleeper.pause()
        cluster[2].daemon.stop()
        sender.ask("send handled", "message")
        cluster[2].corosync.stop()
        sender.wait_members([sender])
        cluster[2].corosync.start()
        cluster[2].daemon.start()
        cluster.wait_converged()
        successor = members.start(cluster[2], redelivery="r")
        wait_view([sender, successor])
        successor.ask("crash-on fatal", "armed")
        sender.send_line("send fatal")
        sender.wait_members([sender])
        restart_daemon(cluster, cluster[2])
        sleeper.resume()
        sleeper.wait_message("fatal")
        assert {item["repeated"] for item in sleeper.read("message")} == {1}


def test_timeout_of_a_wait_does_not_drop_the_message():
    with subscriber_cluster(size=1) as cluster, Members() as members:
        (member,) = members.start_joined([cluster.start()])
        cluster[1].daemon.stop()
        assert member.ask(f"acked {ALL} 300 first", "receipts")["code"] == 112
        member.send_line("send second")
        cluster[1].daemon.start()
        member.wait_message("second")
        assert member.messages() == ["first", "second"]


@pytest.mark.parametrize("is_granted", [True, False])
def test_process_that_has_dropped_root(is_granted):
    grant = "kv {\nwrite: nobody\n}\n" if is_granted else ""
    with subscriber_cluster(grant) as cluster, Members() as members:
        cluster.start()
        first, second = members.start_joined(cluster.others(3))
        assert second.ask("setuid 65534", "setuid") == {"setuid": 0}
        cluster.switch.cut(2)
        wait_view([first]), wait_view([second])
        cluster.switch.heal()
        wait_view([first, second])
        restart_daemon(cluster, cluster[2])
        if is_granted:
            second.send_line("send reconnected")
            first.wait_message("reconnected")
        else:
            wait_view([first])
            second.wait_exit(30)
            assert second.read("error") == [{"error": LIBRARY, "call": "dispatch"}]


@pytest.mark.ci
def test_application_decides_when_it_acknowledges():
    with subscriber_cluster(size=1) as cluster, ProcessGroup() as processes, Members() as members:
        host = cluster.start()
        (worker,) = members.start_joined([host], redelivery="r")
        assert host.ctl("send", "job 1", timeout=1).rc == 113
        sender = processes.ctl(host, "-o", "json", "--timeout", "60", "send", "job 2")
        worker.wait_message("job 2")
        worker.ask("send job 3", "message")
        worker.ask("send job 4", "message")
        tokens = [item["token"] for item in worker.read("token")]
        for number, expected in ((4, OK), (2, OK), (2, NOT_EXIST), (1, OK)):
            reply = worker.ask(f"finish {tokens[number - 1]} result {number}", "finished")
            assert reply == {"finished": expected}
        worker.kill()
        assert sender.wait_exit(30) == 0
        assert json.loads("".join(output_lines(sender)))["receipts"][0]["result"] == "result 2"

        (worker,) = members.start_joined([host], redelivery="r")
        assert worker.messages() == ["job 3", "job 4"]
        for item in worker.read("token"):
            worker.ask(f"finish {item['token']} done", "finished")
        worker.ask("finalize-on stop", "armed")
        assert host.ctl("send", "stop", timeout=30).rc == 0
        assert worker.wait_exit(30) == 0
        assert members.start_joined([host], redelivery="r")[0].messages() == []


def test_member_on_a_full_disk_stays_and_catches_up():
    settings = SMALL_LEDGER.replace("retain_bytes: 1M", "retain_bytes: 32M")
    with subscriber_cluster(settings) as cluster, Members() as members:
        small_disk.mount(cluster[3], 160)
        cluster.start()
        healthy, starved = members.start_joined([cluster[1], cluster[3]])

        def fill_disk():
            cluster[3].run("sh", "-c", f"cat /dev/zero >>{small_disk.FILLER} || true")
            cluster[1].ctl("send", "--acks", "none", "-", input="x" * 250_000)
            return len(healthy.messages()) > len(starved.messages()) + 3

        wait_for(fill_disk, 120, "node 3 to fall behind", interval=0)
        # The wait outlasts the timeout that such a member used to have.
        assert healthy.ask(f"acked {ALL} 7000 last", "receipts")["code"] == 113
        small_disk.empty(cluster[3])
        starved.wait_message("last")
        assert starved.messages() == healthy.messages() and not list_departures(healthy)


def test_position_that_a_rollback_has_lost_is_a_gap():
    with subscriber_cluster(size=1) as cluster, Members() as members:
        host, copy = cluster.start(), f"{cluster.directory}/copy"
        host.daemon.stop()
        shutil.copytree(host.state_directory, copy, symlinks=True)
        host.daemon.start()
        members.start_joined([cluster.wait_master()], redelivery="r")[0].kill()
        host.daemon.stop()
        restore_state(host, copy)
        host.erase_watermarks()
        host.daemon.start()
        assert cluster.wait_master().ctl("repair", "new-history", "--yes").rc == 0
        successor = members.start_joined([host], redelivery="r")[0]
        assert successor.read("error") == [{"error": MESSAGE_ERROR, "call": "dispatch"}]


def test_processes_with_the_same_id_in_two_containers_can_join():
    with subscriber_cluster(size=1) as cluster, Members() as members:
        host = cluster.start()
        for _ in range(2):
            members.start(host, launcher=("unshare", "--pid", "--fork", "--kill-child"))
        wait_for(lambda: [item["pid"] for item in list_members(host)] == [1, 1], 30, "both joins")


async def leave_across_a_restart(assent, cluster):
    async with assent.Client("kv", cluster[1].unix_socket, 30_000) as listener:
        await listener.join("worker", subscribe=True)
        events = listener.events()
        await anext(events)
        with pytest.raises(RuntimeError, match="another task"):
            await asyncio.wait_for(asyncio.ensure_future(anext(listener.events())), 10)
        listener.leave()
        assert (await anext(events)).membership.left
        assert cluster[1].ctl("send", "--acks", "none", "later").rc == 0
        async with assent.Client("kv", cluster[1].unix_socket, 30_000) as other:
            await other.join()
        restart_daemon(cluster, cluster[1])
        assert (await listener.write(b"after the resumption")).ok
        assert assent.MemberEventKind.MESSAGE not in [event.kind async for event in events]


def test_departure_stays_the_last_event_after_a_restart():
    with subscriber_cluster(size=1) as cluster:
        cluster.start()
        asyncio.run(leave_across_a_restart(example.python_binding(cluster.build), cluster))


def test_member_that_has_missed_changes_gets_the_current_members():
    with subscriber_cluster(SMALL_QUOTA) as cluster, Members() as members:
        cluster.start()
        sleeper, doomed = members.start_joined(cluster.others(3), redelivery="r", gap_callback=1)
        sleeper.pause()
        cluster[1].daemon.stop()
        doomed.kill()
        cluster.wait_master([2, 3])
        newcomer = members.start(cluster[3])
        missed = cluster[2].ctl("send", "--acks", "none", "lost", timeout=20).json["index"]

        def write_ballast():
            cluster[2].ctl("send", "--acks", "none", "-", input="x" * 200_000)
            return all(host.indexes()["first"] > missed + 20 for host in cluster.others(1))

        wait_for(write_ballast, 120, "the ledgers to drop the changes", interval=0)
        cluster[1].daemon.start()
        sleeper.resume()
        wait_view([sleeper, newcomer])
        assert sleeper.read("error", "gap") == [{"gap": 1}]
        assert list_departures(sleeper) == [doomed.address + [PROCDOWN]]


def test_forced_recovery_is_a_gap_and_the_membership_then_survives_a_restart():
    with subscriber_cluster() as cluster, ProcessGroup() as processes:
        cluster.start()
        subscriber = processes.ctl(cluster[1], "subscribe", "--acknowledge")
        wait_for(lambda: output_lines(subscriber), 30, "the join")
        for host in cluster.others(1):
            host.daemon.kill()
            host.corosync.kill()
        wait_stable(cluster[1], is_quorate=False)
        assert cluster[1].ctl("repair", "recover", "--yes", timeout=60).rc == 0
        cluster.write_conf(nodes=[1])
        cluster[1].reload_corosync()
        cluster.wait_master([1])
        for _ in range(2):
            assert cluster[1].ctl("send", "--acks", "all", "message", timeout=20).rc == 0
            cluster[1].daemon.stop()
            cluster[1].daemon.start()
            cluster.wait_master([1])
        events = [line.split()[1] for line in output_lines(subscriber) if line[0].isdigit()]
        assert events == ["joined", "gap", "message", "message"]


def test_stopped_node_notices_that_the_group_has_lost_its_messages():
    with subscriber_cluster("startup_wait_ms: 1000\n") as cluster:
        cluster.start()
        cluster.wait_converged()
        for node in (2, 3):
            cluster[node].daemon.stop()
        copy = f"{cluster.directory}/copy"
        shutil.copytree(cluster[2].state_directory, copy, symlinks=True)
        cluster[2].daemon.start()
        cluster.wait_master([1, 2])
        lost = cluster[1].ctl("send", "--acks", "none", "lost", timeout=20).json["index"]
        wait_for(lambda: cluster[1].indexes()["applied"] >= lost, 30, "node 1 to apply the message")
        for node in (1, 2):
            cluster[node].daemon.stop()
        restore_state(cluster[2], copy)
        cluster[2].erase_watermarks()
        for node in (2, 3):
            cluster[node].daemon.start()
        cluster.wait_master([2, 3])
        for _ in range(3):
            assert cluster[2].ctl("send", "--acks", "none", "new", timeout=20).rc == 0
        cluster[1].daemon.start()
        assert cluster[1].daemon.wait_exit(30) == 1


def test_subscribers_continue_after_a_restore():
    with subscriber_cluster() as cluster, Members() as members:
        master = cluster.start()
        first, second = members.start_joined(cluster.others(3), redelivery="r")
        backup = master.back_up()
        first.send_line("send undone")
        second.wait_message("undone")
        master.restore(backup)
        for member in (first, second):
            errors = wait_for(lambda member=member: member.read("error"), 60, "the gap")
            assert errors == [{"error": MESSAGE_ERROR, "call": "dispatch"}]
        wait_view([first, second])
        first.send_line("send restored")
        second.wait_message("restored")
        assert second.messages() == ["undone", "restored"]


@pytest.mark.ci
def test_write_to_the_store_waits_for_the_chosen_nodes():
    with Cluster() as cluster, ProcessGroup() as processes, Members() as members:
        master = cluster.start()
        assert "subscribers" in master.ctl("send", "message").err
        stranger = members.start(master)
        assert wait_for(lambda: stranger.read("error"), 30, "the error")[0]["error"] == INVALID
        follower, stopped = cluster.others(master.node)
        subscriber = processes.ctl(
            follower, "-o", "json", "subscribe", "--acknowledge", "--limit", "1"
        )
        wait_for(lambda: output_lines(subscriber), 30, "the join")
        assert [member["pid"] for member in list_members(follower)] == [subscriber.pid]
        written = follower.ctl("put", "--acks", "all", "key", "value")
        assert [receipt["acknowledged"] for receipt in written.json["receipts"]] == [True] * 3
        assert subscriber.wait_exit(30) == 0
        events = [json.loads(line)["event"] for line in output_lines(subscriber)]
        assert events == ["joined", "message"]

        stopped.daemon.pause()
        assert follower.ctl("put", "--acks", "majority", "key", "1", timeout=20).rc == 0
        late = follower.ctl("cas", "--acks", "all", "key", "1", "2", timeout=2)
        assert (late.rc, late.json["outcome"]) == (113, "confirmed"), str(late)
        missing = [item["node"] for item in late.json["receipts"] if not item["acknowledged"]]
        assert missing == [stopped.node]
        assert follower.ctl("cas", "--acks", "all", "key", "1", "3", timeout=2).rc == 108
        stopped.daemon.resume()


async def exchange_messages(assent, cluster):
    listener, sender = (assent.Client("kv", cluster[node].unix_socket, 20_000) for node in (1, 2))
    async with listener, sender:
        own = await listener.join("worker", subscribe=True)
        other = await sender.join(keepalive=True)
        reply = asyncio.create_task(sender.write(b"job", acks=[1]))
        events = []
        async for event in listener.events():
            events.append(event)
            if event.kind == assent.MemberEventKind.MESSAGE:
                listener.acknowledge(b"done")
                assert (await reply).receipts == (
                    assent.Receipt(1, own.pid, "worker", True, b"done"),
                )
                listener.leave()
        assert [event.kind.name for event in events] == ["CHANGE", "CHANGE", "MESSAGE", "CHANGE"]
        assert (events[2].process.id, events[2].process.node) == (other.id, 2)
        assert events[3].membership.left[0].reason == assent.MemberReason.LEFT


async def wait_across_a_restart(assent, cluster):
    listener, sender = (assent.Client("kv", cluster[node].unix_socket, 30_000) for node in (1, 2))
    async with listener, sender:
        await listener.join(subscribe=True, member_timeout_ms=60_000)
        # As many waits as a handle admits do not delay a plain write.
        replies = [asyncio.create_task(sender.write(b"job", acks="all")) for _ in range(1024)]
        await asyncio.sleep(0)
        assert (await sender.write(b"last", timeout_ms=20_000)).ok
        events = listener.events()
        await anext(events), await anext(events)
        cluster[1].daemon.stop()
        cluster[1].daemon.start()
        while (await anext(events)).data != b"last":
            pass
        assert not [reply for reply in await asyncio.gather(*replies) if not reply.ok]


def test_waits_survive_a_restart_and_delay_no_write():
    with subscriber_cluster() as cluster:
        cluster.start()
        asyncio.run(wait_across_a_restart(example.python_binding(cluster.build), cluster))


@pytest.mark.ci
def test_subscribers_in_cpp_and_python_return_results():
    with subscriber_cluster() as cluster:
        cluster.start()
        program = cluster.build.program("assent-test-cpp-member")
        assert cluster[3].run(program, timeout=60).stdout == "3 done\n"
        asyncio.run(exchange_messages(example.python_binding(cluster.build), cluster))


@pytest.mark.ci
def test_import_gives_all_nodes_the_data_of_one():
    with example.attached_cluster(group_settings="digest_every: 2\n") as cluster:
        programs = example.counter(cluster)
        stores = {node: pathlib.Path(path) for node, path in programs.store.items()}
        stores[1].write_text('{"sum": 1}')
        stores[2].write_text('{"sum": 10}')

        def read(path):
            return json.loads(pathlib.Path(path).read_text("ascii"))["sum"]

        with programs:
            cluster.start_corosync()
            for host in cluster:
                host.daemon.start()
            wait_for(
                lambda: "group import" in cluster[2].ctl("status", as_json=False).out,
                30,
                "the status to ask for the import",
            )
            cluster.wait_master()
            assert "group import" in cluster[2].ctl("check", as_json=False, timeout=20).out
            assert cluster[3].ctl("write", input="+1").rc == 109

            def reports_failing_writes():
                health = cluster[3].ctl("check").json
                ids = [item["id"] for item in health["findings"] if item["severity"] == "outage"]
                return ids == ["import-pending"] and "fail" in health["summary"]

            wait_for(reports_failing_writes, 30, "the summary to state that writes fail")
            group_status = cluster[3].ctl("-g", "kv", "status", as_json=False, timeout=20)
            assert group_status.out.startswith("can write:   no"), str(group_status)
            assert group_status.rc == cluster[3].ctl("status", as_json=False, timeout=20).rc == 106
            command = ("group", "import", "kv", "--save-to", f"{cluster.directory}/copy")
            assert cluster[2].ctl(*command).rc != 0, "the import needs a confirmation"
            assert cluster[3].ctl(*command, "--yes").rc == 78, "node 3 has no data"
            # This attempt is killed while the node has no history, so no application can attach.
            argv = (cluster[2].build.program("assentctl"), *command, "--yes")
            first = Process(
                "the import", cluster[2].namespaces, argv, f"{cluster.directory}/import"
            )
            first.start()
            log = pathlib.Path(cluster[2].daemon.log)
            wait_for(lambda: "data aside" in log.read_text("utf-8"), 60, "the retirement", 0.005)
            first.kill()
            wait_for(lambda: "cannot attach" in log.read_text("utf-8"), 30, "the refusal")
            refused = cluster[2].ctl(*command, "--yes")
            assert refused.rc == 107 and "unsaved-data" in refused.err, str(refused)
            # This attempt is killed after it has replaced the ledgers, before it loads the data.
            force = "--force=unsaved-data"
            killed = cluster[2].run(
                "env", "ASSENT_STOP_AFTER_STEP=4", *argv, force, timeout=90, check=False
            )
            assert killed.returncode < 0, killed.stderr
            wait_for(
                lambda: cluster[2].status()["application"]["state"] != "absent",
                30,
                "the application to attach again",
            )
            imported = cluster[2].ctl(*command, "--yes", force, timeout=90)
            assert imported.rc == 0 and "warning" not in imported.err, str(imported)
            repeated = cluster[2].ctl(*command, "--yes")
            assert repeated.rc == 0 and not repeated.json["changed"], str(repeated)
            written = cluster[3].ctl("write", "--acks", "all", input="+3", timeout=20)
            assert written.rc == 0, str(written)
            assert programs.check_same_stores(read) == 13

            # A node that has lost its store gets the imported data as well.
            programs.by_node[3].kill()
            stores[3].unlink()
            programs.by_node[3].start()
            wait_for(lambda: read(stores[3]) == 13, 60, "the snapshot")

            # The digest reveals a store that was changed behind the group's back.
            programs.by_node[3].kill()
            stores[3].write_text(json.dumps(json.loads(stores[3].read_text("ascii")) | {"sum": 99}))
            programs.by_node[3].start()

            def has_diverged():
                cluster[1].ctl("write", input="+1")
                return programs.by_node[3].exit_code == 1 or "diverged" in str(cluster[3].status())

            wait_for(has_diverged, 60, "the difference to be found", interval=0.2)
