"""Tests that the commands which change the nodes finish, or leave a working cluster working."""

import glob
import pathlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from assentcluster import Load, jobs, wait_for, wait_stable
from assentcluster.build import PROGRAMS
from assentcluster.cluster import move_master
from assentcluster.diagnostics import find_outage_risks
from assentcluster.installer import (
    KILLED,
    boot,
    confirm_after,
    fresh_hosts,
    lose_host,
    power_off,
    replace_program,
    set_up_nodes,
    set_up_pair,
    wait_no_findings,
)
from assentcluster.process import Process

pytestmark = pytest.mark.time_limit(400)

# Lists cmap during a reload, so that votequorum of corosync 3.1.7 keeps a deleted quorum_votes.
RELOAD_DURING_LISTING = """
import subprocess
from ctypes import CDLL, byref, c_uint64, create_string_buffer
cmap = CDLL("libcmap.so.4")
handle, iterator, name = c_uint64(), c_uint64(), create_string_buffer(256)
cmap.cmap_initialize(byref(handle))
cmap.cmap_iter_init(handle, b"nodelist.", byref(iterator))
while cmap.cmap_iter_next(handle, iterator, name, None, None) == 1:
    if name.value.endswith(b".quorum_votes"):
        subprocess.run(["corosync-cfgtool", "-R"], check=True)
"""
# Sends only the decisive request of `repair accept-loss`, like a command that is killed afterwards.
ACCEPT_LOSS = """
import socket, sys
sys.path.insert(0, sys.argv[1])
from raw_session import SOCKET, frame, greet, message, read_frame
connection = socket.socket(socket.AF_UNIX)
connection.connect(SOCKET)
greet(connection, b"test")
connection.sendall(frame(message(_2=message(_1=1, _2=b"_settings", _46=message(_1=1)))))
read_frame(connection)
"""


def wait_writable(host):
    wait_for(lambda: host.put("later", "value").rc == 0, 20, f"a write on node {host.node}")
    assert host.get("color") == "green"


def list_nodes(host):
    return [node["name"] for node in host.ctl("check").json["nodes"]]


def test_every_interrupted_command_can_be_repeated():
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, gamma):

        def interrupt(host, arguments):
            return operator.interrupt_everywhere(host, arguments, lambda: wait_writable(alpha))

        assert operator.interrupt_everywhere(alpha, "cluster create") >= 2
        assert alpha.put("color", "green").rc == 0
        operator.ctl(alpha, "cluster token")
        assert interrupt(beta, "cluster join TOKEN") >= 2
        operator.run(arbiter, "assent-arbiterctl token\n")
        assert interrupt(alpha, f"arbiter add {arbiter.address} TOKEN") >= 1
        assert interrupt(beta, "group add jobs") == 1
        before = operator.cluster.wait_voters([1, 2])
        operator.ctl(alpha, "cluster token")
        assert interrupt(beta, "cluster join --replace --yes TOKEN") >= 1
        after = operator.cluster.wait_voters([1, 2])
        assert after[2] != before[2]
        operator.ctl(alpha, "cluster create --yes")
        operator.ctl(beta, "cluster join --replace --yes TOKEN")
        assert operator.cluster.wait_voters([1, 2]) == after and beta.get("color") == "green"
        assert interrupt(beta, "node drain") == 1
        operator.ctl(beta, "node resume")
        operator.join(gamma)
        assert interrupt(gamma, "cluster leave --yes") >= 3
        assert interrupt(alpha, "cluster remove node2 --yes") == 2
        wait_no_findings(alpha)


def test_resumed_replacement_leaves_the_ports_to_the_starting_services():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(alpha, "cluster token")
        join, probe = "cluster join --replace --yes TOKEN", "Testing the connections"
        assert probe in operator.ctl(beta, f"{join} --dry-run")
        assert operator.interrupt(beta, join, 2)
        assert probe not in operator.ctl(beta, join)
        wait_writable(beta)


@pytest.mark.parametrize("steps", [1, 2, 3, 4])
def test_single_node_keeps_writing_if_a_joining_host_dies(steps):
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha)
        operator.ctl(alpha, "cluster token")
        assert operator.interrupt(beta, "cluster join TOKEN", steps)
        for process in beta.processes():
            process.kill()
        wait_writable(alpha)
        wait_for(lambda: "node2" not in alpha.read_conf(), 60, "the agent to undo the join")
        wait_writable(alpha)
        assert alpha.expected_votes() == 1


@pytest.mark.parametrize("steps", [1, 2])
def test_abandoned_removal_returns_the_vote(steps):
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        assert operator.interrupt(alpha, "cluster remove node2 --yes", steps)
        wait_writable(alpha)
        wait_for(lambda: "quorum_votes: 0" not in alpha.read_conf(), 60, "the agent to undo it")
        operator.cluster.wait_voters()
        wait_no_findings(alpha, beta)


def test_failed_join_and_failed_removal_are_undone():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha)
        operator.ctl(alpha, "cluster token")
        # The command cannot test this direction in advance.
        rule = f"ip saddr {beta.address} udp dport 5405 drop"
        alpha.run(
            "nft", f"table ip t {{ chain c {{ type filter hook input priority 0; {rule}; }}; }}"
        )
        assert "has not joined" in operator.ctl(beta, "-t 5 cluster join TOKEN", 124)
        assert "node2" not in alpha.read_conf()
        wait_writable(alpha)
        alpha.run("nft", "delete table ip t")
        operator.ctl(beta, "cluster join --yes TOKEN")

        obstacle = "/etc/corosync/corosync.conf.replaced-next"
        beta.run("mkdir", obstacle)
        output = operator.ctl(alpha, "-t 5 cluster remove node2 --yes", 124)
        assert "no node was removed" in output
        beta.run("rmdir", obstacle)
        operator.cluster.wait_voters([1, 2])
        wait_no_findings(alpha, beta)


@pytest.mark.ci
def test_two_nodes_shrink_to_one_and_the_removed_host_changes_nothing():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        operator.ctl(beta, "group add jobs")
        move_master(operator.cluster, 2)
        conf = alpha.read_conf()
        operator.ctl(alpha, "cluster remove node2 --dry-run")
        assert alpha.read_conf() == conf
        with Load(operator.cluster, nodes=[1], clients=2, rate=50) as load:
            operator.ctl(alpha, "cluster remove node2 --yes")
            load.wait_confirmed(time.monotonic())
        assert beta.ctl("group", "remove", "jobs", "--yes", timeout=2).rc in (77, 106)
        # The agent can close the groups of the removed host first, so the test asks corosync.
        operator.cluster.wait_corosync([2], is_quorate=False)
        assert "assentctl cluster leave" in str(find_outage_risks(beta))
        operator.ctl(beta, "cluster leave --yes")
        wait_writable(alpha)
        assert alpha.ctl("put", "k", "v", group="jobs").rc == 0 and list_nodes(alpha) == ["node1"]
        assert "last-node" in operator.ctl(alpha, "cluster leave --yes", 107)


@pytest.mark.parametrize("has_device", [pytest.param(True, marks=pytest.mark.ci), False])
def test_agent_restores_a_vote_that_corosync_ignores_after_a_reload(has_device):
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        if has_device:
            set_up_pair(operator, arbiter)
        else:
            set_up_nodes(operator, alpha, beta)

        def has_all_votes():
            status = alpha.run("corosync-quorumtool", "-s", check=False).stdout
            keys = alpha.run("corosync-cmapctl", "runtime.votequorum.").stdout
            return f"Total votes: {2 + has_device}" in " ".join(status.split()) and (
                "qdevice_can_operate (u8) = 0" not in keys
            )

        wait_for(has_all_votes, 30, "all votes")
        operator.systemctl(alpha, "stop", "assent-agent")
        conf, line = alpha.read_conf(), f"nodeid: {beta.node if has_device else alpha.node}\n"
        alpha.write_conf(conf.replace(line, line + "quorum_votes: 0\n"))
        alpha.run("corosync-cfgtool", "-R")
        alpha.write_conf(conf)
        alpha.run(sys.executable, "-c", RELOAD_DURING_LISTING)
        assert not has_all_votes()
        operator.systemctl(alpha, "start", "assent-agent")
        wait_for(has_all_votes, 30, "the agent to restore the vote")
        wait_no_findings(alpha, beta)


def test_agents_postpone_a_repeated_reload_of_the_same_file():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        conf = alpha.read_conf()

        def make_cmap_differ(host):
            operator.systemctl(host, "stop", "assent-agent")
            host.write_conf(conf.replace("nodeid: 1\n", "nodeid: 1\nquorum_votes: 1\n"))
            host.run("corosync-cfgtool", "-R")
            host.write_conf(conf)
            operator.systemctl(host, "start", "assent-agent")

        def is_loaded(host):
            return "quorum_votes" not in host.run("corosync-cmapctl", "nodelist.").stdout

        make_cmap_differ(alpha)
        wait_for(lambda: is_loaded(alpha), 40, "the first reload")
        make_cmap_differ(beta)
        wait_for(lambda: "reloads it again" in "".join(beta.agent.log_tail(5)), 30, "the delay")
        assert not is_loaded(beta)
        wait_for(lambda: is_loaded(beta), 40, "the second reload")
        wait_no_findings(alpha, beta)


def test_only_current_copy_is_not_removed():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        lose_host(alpha, beta)
        assert beta.put("only", "here").rc == 0
        for process in beta.processes():
            process.kill()
        operator.systemctl(alpha, "start", "assent-agent", "assentd")
        wait_for(lambda: alpha.status()["in_sync"] == [2], 30, "the arbiter's in-sync set")
        refusal = operator.ctl(alpha, "-t 3 cluster remove node2 --yes", 106)
        assert "only-copy" in refusal and "node2" in alpha.read_conf()
        operator.systemctl(beta, "start", "assent-agent", "assentd")
        wait_writable(alpha)
        assert alpha.get("only") == "here"


def test_only_one_of_two_nodes_is_drained_until_the_reservation_expires():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        with ThreadPoolExecutor() as pool:
            results = list(pool.map(lambda h: h.ctl("node", "drain"), (alpha, beta)))
        assert sorted(result.rc for result in results) == [0, 107], results
        drained, other = (alpha, beta) if results[0].rc == 0 else (beta, alpha)
        assert "reserved" in operator.ctl(other, "cluster leave --yes", 107)
        assert "reserved" in operator.ctl(other, f"arbiter remove {arbiter.address} --yes", 107)
        operator.ctl(drained, "node drain --ttl 2")
        operator.ctl(other, "-t 30 node drain")


def test_flipped_bit_in_the_state_of_an_agent_sets_no_data_aside():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(alpha, "group add jobs")
        operator.systemctl(beta, "stop", "assent-agent")
        state = pathlib.Path(beta.namespaces.path("/etc/assent/agent/state"))
        contents = bytearray(state.read_bytes())
        contents[-1] ^= 1
        state.write_bytes(contents)
        operator.systemctl(beta, "start", "assent-agent")
        operator.ctl(beta, "group add other")
        wait_writable(beta)
        for host in (alpha, beta):
            assert not glob.glob(f"{host.state_directory}/*.re*")
        voters = operator.cluster.wait_voters()
        assert "Delete it, and run 'assentctl cluster join'" in operator.join(beta, code=78)
        state.unlink()
        operator.join(beta)
        assert operator.cluster.wait_voters() == voters


def test_live_member_of_another_cluster_is_refused():
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        set_up_nodes(operator, alpha)
        operator.ctl(beta, "cluster create")
        operator.ctl(beta, "cluster token")
        operator.ctl(gamma, "cluster join TOKEN")
        assert "other-cluster" in operator.join(gamma, "--yes", 108)
        assert gamma.put("k", "v").rc == 0 and list_nodes(alpha) == ["node1"]


@pytest.mark.parametrize("is_interrupted", [pytest.param(False, marks=pytest.mark.ci), True])
def test_one_command_recovers_all_groups_after_the_loss_of_the_majority(is_interrupted):
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        operator.ctl(alpha, "group add jobs")
        assert alpha.ctl("put", "job", "old", group="jobs").rc == 0
        for process in beta.processes():
            process.kill()
        wait_stable(alpha, is_quorate=False)
        operator.ctl(alpha, "repair recover", 64)
        if is_interrupted:
            assert operator.interrupt_everywhere(alpha, "repair recover --yes") >= 2
        else:
            operator.ctl(alpha, "repair recover --yes")
        wait_writable(alpha)
        assert alpha.ctl("get", "job", group="jobs").json["value"] == "old"
        assert list_nodes(alpha) == ["node1"]
        jobs.reinstall_host(operator, beta)
        operator.join(beta)
        wait_no_findings(alpha, beta)


def test_recovery_takes_the_newer_copy_of_a_node_that_has_lost_its_ledger():
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        set_up_nodes(operator, alpha, beta, gamma)
        operator.ctl(alpha, "key add leaked")
        operator.systemctl(alpha, "stop", "assentd")
        operator.ctl(beta, "-t 10 key revoke leaked --yes", 113)
        operator.systemctl(beta, "stop", "assentd")
        beta.run("rm", "-r", "/var/lib/assent/_settings")
        for process in gamma.processes():
            process.kill()
        operator.cluster.wait_corosync([1, 2])
        for host in (alpha, beta):
            operator.systemctl(host, "start", "assentd")
        wait_stable(alpha, beta, has_master=False)
        operator.ctl(alpha, "-t 30 repair recover --yes")
        assert alpha.ctl("key", "list").json["keys"] == []


@pytest.mark.parametrize("wiped_count, node", [(1, 1), (2, 1), (2, 3)])
def test_one_recovery_covers_the_groups_that_a_wiped_node_does_not_know(wiped_count, node):
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        set_up_nodes(operator, alpha, beta, gamma)
        operator.ctl(alpha, "key add web --read kv")
        # This value makes a wiped node reopen its groups when it receives the settings.
        operator.ctl(alpha, "config set max_write_bytes=262144 --yes")
        operator.ctl(alpha, "group add jobs")
        assert gamma.ctl("put", "job", "old", group="jobs").rc == 0
        read_job = ("get", "job", "--level", "local")
        wait_for(lambda: gamma.ctl(*read_job, group="jobs").rc == 0, 20, "node 3 to have the write")
        power_off(alpha, beta, gamma)
        wiped = [alpha, beta][:wiped_count]
        for host in wiped:
            host.run("sh", "-c", "rm -r /var/lib/assent/*")
        boot(operator, *wiped, gamma)
        wait_stable(*wiped, gamma, has_master=False)
        assert "In group jobs" in operator.ctl(operator.cluster[node], "-t 30 repair recover --yes")
        wait_writable(alpha)
        assert alpha.ctl("get", "job", group="jobs", timeout=20).json["value"] == "old"
        assert [key["name"] for key in alpha.ctl("key", "list").json["keys"]] == ["web"]


def test_wiped_node_that_had_the_only_current_copy_recovers_from_its_peer():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(alpha, "group add jobs")
        wait_no_findings(alpha, beta)
        lose_host(beta, alpha)
        operator.ctl(alpha, "-t 30 key add lost")
        operator.ctl(alpha, "-t 30 -g jobs put job lost")
        power_off(alpha)
        alpha.run("sh", "-c", "rm -r /var/lib/assent/*")
        boot(operator, alpha, beta)
        wait_stable(alpha, beta, has_master=False)
        wait_for(lambda: beta.status()["in_sync"] == [1], 30, "the arbiter's in-sync set")
        assert "In group jobs" in operator.ctl(alpha, "-t 30 repair recover --yes")
        wait_no_findings(alpha, beta)
        wait_writable(alpha)


def test_commands_verify_the_cluster_again_after_the_answer():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        operator.ctl(alpha, "config set groups=kv,jobs,other")

        def replace_jobs():
            operator.ctl(beta, "group remove jobs --yes")
            operator.ctl(beta, "group add jobs")
            operator.ctl(beta, "config set groups=kv,jobs,other")

        def remove_other():
            operator.ctl(beta, "group remove other --yes")

        assert "was not 'yes'" in confirm_after(alpha, "group remove other", lambda: None, "y")[1]
        assert confirm_after(alpha, "group remove other", replace_jobs)[0] != 0
        assert "has changed while" in confirm_after(alpha, "group remove other", remove_other)[1]
        _, output = confirm_after(alpha, "cluster rekey", lambda: operator.ctl(beta, "key add web"))
        assert "the key was not changed, because another command" in output
        code, output = confirm_after(
            alpha, "cluster leave", lambda: operator.ctl(beta, "cluster leave --yes")
        )
        assert code == 107 and "last-node" in output, output
        wait_writable(alpha)


@pytest.mark.parametrize("state", ["leaving", "without_settings"])
def test_survivor_in_an_unusual_state_recovers(state):
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        if state == "leaving":
            assert operator.interrupt(alpha, "cluster remove node2 --yes", 1)
        for process in alpha.processes():
            process.kill()
        if state == "without_settings":
            operator.systemctl(beta, "stop", "assentd")
            beta.run("rm", "-r", "/var/lib/assent/_settings")
            operator.systemctl(beta, "start", "assentd")
        wait_stable(beta, is_quorate=False)
        if state == "leaving":
            kill_command = "! grep -q assentctl /proc/$PPID/comm || kill -9 $PPID; exit 1"
            with replace_program(beta, "corosync-cfgtool", kill_command):
                operator.ctl(beta, "-t 30 repair recover --yes", KILLED)
        with replace_program(beta, "corosync-cfgtool", "mkdir /run/failed-once && exit 1"):
            operator.ctl(beta, "-t 30 repair recover --yes")
        wait_writable(beta)
        assert list_nodes(beta) == ["node2"]


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_accepted_loss_of_the_settings_revives_no_key(is_interrupted):
    with fresh_hosts(1) as (operator, _, alpha):
        set_up_nodes(operator, alpha)
        for command in ("key add leaked", "key add marker", "key revoke leaked --yes"):
            operator.ctl(alpha, command)
        operator.systemctl(alpha, "stop", "assentd")
        ledger = pathlib.Path(alpha.state_directory, "_settings")
        segment = ledger / "segment-0000000001"
        segment.write_bytes(segment.read_bytes().replace(b"marker", b"XXXXXX"))
        (ledger / "cut-damaged.once").touch()
        operator.systemctl(alpha, "start", "assentd")

        def accept_loss():
            if is_interrupted:
                alpha.run(sys.executable, "-Bc", ACCEPT_LOSS, PROGRAMS, check=False)
                return alpha.ctl("status", group="_settings").json["can_write"]
            return alpha.ctl("repair", "accept-loss", "--yes", timeout=20).rc == 0

        wait_for(accept_loss, 60, "the loss to be accepted", interval=0.5)
        wait_stable(alpha)
        assert [key["name"] for key in alpha.ctl("key", "list").json["keys"]] == ["marker"]
        operator.ctl(alpha, "group add jobs")


def test_settings_that_would_stop_the_cluster_are_refused():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        without_key = f"-t 3 config set arbiters={arbiter.address}"
        assert "previous arbiters remain" in operator.ctl(alpha, without_key, 124)
        jobs.add_arbiter(operator, arbiter)
        for _ in range(45):
            assert alpha.ctl("put", "big", "-", input="x" * 1_000_000).rc == 0
        small = "ledger_segment_bytes=2M ledger_retain_bytes=1M ledger_quota_bytes=80M"
        assert "quota-too-small" in operator.ctl(alpha, f"config set {small}", 107)
        conf = beta.read_conf()
        refusal = operator.ctl(alpha, "config set master_timeout_ms=2000 --yes", 78)
        assert "device-timeout" in refusal and "SBD" in refusal, refusal
        operator.ctl(alpha, "config set master_timeout_ms=1400", 64)
        operator.ctl(alpha, "config set master_timeout_ms=1400 --yes")
        for host in (alpha, beta):
            operator.systemctl(host, "restart", "assentd")
        wait_no_findings(alpha, beta)
        assert beta.read_conf() == conf

        for host in (alpha, beta):
            host.write_conf(conf.replace("sync_timeout: 3000", "sync_timeout: 5000"))
        operator.ctl(alpha, "config set master_timeout_ms=2000 --yes", 78)
        alpha.reload_corosync()
        operator.ctl(alpha, "config set master_timeout_ms=2000 --yes")
        for host in (alpha, beta):
            operator.systemctl(host, "restart", "assentd")
        wait_no_findings(alpha, beta)
        assert "sync_timeout: 5000" in beta.read_conf()


def test_port_in_use_is_refused_and_unknown_user_is_reported():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        argv = [sys.executable, "-m", "http.server", "-d", "/run", "8000"]
        server = Process("a web server", beta.namespaces, argv, f"{beta.directory}/log/web.log")
        server.start()
        wait_for(lambda: beta.run("ss", "-Hltn", "sport = 8000").stdout, 30, "the web server")
        assert "port 8000 of node2" in operator.ctl(alpha, "config set client_port=8000", 107)
        server.kill()
        operator.ctl(alpha, "config set client_port=8000")
        assert "does not know @wbe, wbe" in operator.ctl(alpha, "config set kv.read=wbe,@wbe,games")
        assert "another disk" in operator.ctl(alpha, "backup /var/lib/assent/kv/new", 64)


def read_authkeys(*hosts):
    return {host.run("cksum", "/etc/corosync/authkey").stdout for host in hosts}


def test_interrupted_rekey_finishes_or_changes_nothing():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        [first] = read_authkeys(alpha, beta)
        for steps in (1, 2):
            assert operator.interrupt(beta, "cluster rekey --yes", steps)
            wait_no_findings(alpha)
            assert read_authkeys(alpha, beta) == {first}
        assert operator.interrupt(beta, "cluster rekey --yes", 3)
        wait_for(lambda: first not in read_authkeys(alpha, beta), 60, "the agents to continue")
        wait_no_findings(alpha, beta)
        wait_for(
            lambda: alpha.ctl("cluster", "rekey", "--dry-run", timeout=20).rc == 0,
            60,
            "the agents to finish the change",
        )
        [second] = read_authkeys(alpha, beta)
        operator.ctl(alpha, "cluster rekey --yes")
        [third] = read_authkeys(alpha, beta)
        assert third != second
        operator.systemctl(beta, "restart", "corosync")
        wait_no_findings(alpha, beta)
        wait_writable(beta)


def test_pending_edit_on_another_node_is_not_reloaded():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        keys, conf = read_authkeys(alpha, beta), beta.read_conf()
        # Only corosync itself rejects this edit.
        beta.write_conf(conf + "system {\n    move_to_root_cgroup: sometimes\n}\n")
        assert "has not reloaded" in operator.ctl(alpha, "cluster rekey --yes", 69)
        for old, new in (("quorum {", "quorum {\nexpected_votes: 7"), ("aes256", "aes128")):
            beta.write_conf(conf.replace(old, new))
            assert "on node2, a reload would apply" in operator.ctl(
                alpha, "cluster rekey --yes", 69
            )
        assert read_authkeys(alpha, beta) == keys

        operator.run(arbiter, "assent-arbiterctl token\n")
        add = f"-t 8 arbiter add {arbiter.address} TOKEN"
        assert "could split the cluster" in operator.ctl(alpha, add, 124)
        wait_writable(beta)
        beta.write_conf(beta.read_conf().replace("aes128", "aes256"))
        wait_no_findings(alpha, beta)

        operator.run(arbiter, "assent-arbiterctl token\n")
        assert "Delete" not in operator.ctl(alpha, f"{add} --instead-of {arbiter.address}")
        assert "already belongs" in operator.ctl(alpha, "cluster create other", 108)
        key = arbiter.status()["clusters"][0]["key"]
        assert arbiter.ctl("remove", key, check=False).returncode == 75


def test_node_that_misses_a_rekey_follows_when_it_returns():
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        set_up_nodes(operator, alpha, beta, gamma)
        [old] = read_authkeys(gamma)
        # Node 3 receives the key, but can neither install it nor save the settings that name it.
        for path in ("/etc/corosync/authkey", "/var/lib/assent/settings.copy"):
            gamma.run("mount", "--bind", path, path)
        assert operator.interrupt(alpha, "cluster rekey --yes", 3)
        for process in gamma.processes():
            process.kill()
        gamma.run("umount", "/etc/corosync/authkey", "/var/lib/assent/settings.copy")

        def has_loaded_new_key(host):
            key, state = (
                pathlib.Path(host.namespaces.path(path)).read_bytes()
                for path in ("/etc/corosync/authkey", "/etc/assent/agent/state")
            )
            return read_authkeys(host) != {old} and key not in state

        wait_for(lambda: all(map(has_loaded_new_key, (alpha, beta))), 60, "the others to reload")
        assert read_authkeys(gamma) == {old}
        operator.systemctl(gamma, "start", "corosync", "assentd")
        operator.cluster.wait_corosync([3], is_quorate=False)
        operator.systemctl(gamma, "start", "assent-agent")
        wait_no_findings(alpha, beta, gamma)
        assert len(read_authkeys(alpha, beta, gamma)) == 1
        wait_writable(gamma)


def test_failing_agent_or_reload_is_named_and_changes_no_key():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        keys = read_authkeys(alpha, beta)
        with replace_program(alpha, "corosync-cfgtool", "exit 1"):
            assert "key was not changed" in operator.ctl(alpha, "cluster rekey --yes", 1)
        closed_port = f"config set arbiters={arbiter.address}:1"
        assert "on node2, cannot connect" in operator.ctl(alpha, closed_port, 107)

        operator.run(arbiter, "assent-arbiterctl token\n")
        with replace_program(alpha, "corosync-cfgtool", "exit 0"):
            with replace_program(beta, "corosync-cfgtool", "exit 0"):
                output = operator.ctl(alpha, f"-t 8 arbiter add {arbiter.address} TOKEN", 124)
                assert "has not loaded the new corosync.conf" in output
        wait_no_findings(alpha, beta)

        second = beta.run(beta.build.program("assent-agent"), check=False)
        assert second.returncode > 0 and "5406" in second.stderr
        assert beta.run(beta.build.program("assent-agent"), "-f", check=False).returncode == 64
        operator.systemctl(beta, "stop", "assent-agent")
        assert "assent-agent is not running" in operator.ctl(beta, "cluster token", 1)
        wait_for(
            lambda: "could not receive the key" in operator.ctl(alpha, "cluster rekey --yes", 69),
            30,
            "node 1 to notice the missing agent",
        )
        assert read_authkeys(alpha, beta) == keys
        assert "No group needs a recovery" in operator.ctl(alpha, "repair recover")
        beta.write_conf(beta.read_conf().replace(beta.address, "192.0.2.1"))
        assert "none of its nodes" in operator.ctl(beta, "cluster create", 78)
        assert "not a node" in operator.ctl(beta, "cluster token", 1)


def make_backup(operator, host):
    operator.run(host, "rm -rf /var/backups/test\nassentctl backup /var/backups/test\n")
    return "/var/backups/test/assent*.tar"


def test_removed_host_refuses_to_restore():
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, gamma):
        set_up_pair(operator, arbiter)
        operator.join(gamma)
        backup = make_backup(operator, gamma)
        restore = f"restore {backup} --yes --force=absent-nodes"
        operator.ctl(alpha, "cluster remove --yes node3")
        # Whether the agent closes the groups depends on a race, so the test creates both states.
        gamma.agent.kill()
        for command, code in (("rm -f", 77), ("touch", 106)):
            gamma.daemon.kill()
            operator.run(gamma, f"{command} /etc/assent/removed\n")
            gamma.daemon.start()
            wait_for(
                lambda: gamma.status() or "was removed" in str(gamma.put("k", "v", 1)),
                30,
                "assentd to start",
            )
            assert "was removed" in operator.ctl(gamma, restore, code)
        lose_host(beta, alpha)


@pytest.mark.parametrize("command", ["restore", "recover"])
def test_cluster_reports_that_a_former_node_has_disabled_the_arbiter(command):
    """The former node is cut off, so it knows nothing of its removal."""
    with fresh_hosts(3) as (operator, arbiter, alpha, beta, gamma):
        set_up_pair(operator, arbiter)
        operator.join(gamma)
        backup = make_backup(operator, gamma)
        for host in (alpha, beta):
            gamma.run("ip", "route", "add", "blackhole", host.address)
        wait_stable(alpha, beta)
        operator.ctl(alpha, "cluster remove --yes node3")
        operator.ctl(alpha, "-t 30 wait redundant")
        if command == "restore":
            checks = "absent-nodes,unknown-leases,unsaved-data"
            operator.ctl(gamma, f"restore {backup} --yes --force={checks}")
        else:
            operator.ctl(gamma, "repair recover --yes --force=node-alive")
        for host in (alpha, beta):
            wait_for(lambda: "arbiter-retired" in host.ctl("check").out, 20, "the finding")
            # The finding may concern another group, and a follower reports the master's number.
            wait_for(lambda: host.status()["tolerated_failures"] == 0, 30, "the lost redundancy")
        wait_writable(alpha)

        for process in gamma.processes():
            process.kill()
        backup = make_backup(operator, alpha)
        if command == "restore":
            operator.ctl(alpha, f"restore --yes {backup}")
        else:
            operator.ctl(beta, "cluster leave --yes")
            operator.ctl(alpha, "cluster leave --yes --force=last-node")
            operator.ctl(alpha, f"cluster create --yes --backup {backup}")
            checks = "other-cluster,unknown-leases,unsaved-data"
            operator.ctl(alpha, f"restore {backup} --yes --force={checks}")
            operator.join(beta, "--yes")
            jobs.add_arbiter(operator, arbiter)
        wait_no_findings(alpha, beta)
        lose_host(beta, alpha)
        wait_writable(alpha)


def test_running_node_is_not_replaced_while_another_node_is_drained():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        operator.ctl(alpha, "-t 30 node drain")
        assert "--force=reserved" in operator.join(beta, "--replace --yes", 107)


def test_removed_group_that_cannot_be_renamed_does_not_stop_the_others():
    with fresh_hosts(1) as (operator, _, alpha):
        set_up_nodes(operator, alpha)
        operator.ctl(alpha, "group add jobs")
        alpha.run("mount", "--bind", "/var/lib/assent/jobs", "/var/lib/assent/jobs")
        operator.ctl(alpha, "group remove jobs --yes")
        operator.systemctl(alpha, "restart", "assentd")
        wait_writable(alpha)
