"""Tests that a revocation holds on a connected node that cannot store it (rule R27)."""

import contextlib
import shutil

import pytest

from assentcluster import Cluster, TimedOut, small_disk, wait_for, wait_stable
from assentcluster.cluster import move_master
from assentcluster.cpg_members import Members, check_order, subscriber_cluster, wait_view
from assentcluster.diagnostics import count_log_lines, wait_config_problem
from assentcluster.installation import NOBODY
from assentcluster.process import Process
from assentcluster.shim import Shim

SETTINGS = "client_port: 5408\nkv.write: nobody\nledger_segment_bytes: 1M\nmax_write_bytes: 64k"
LOCAL_READ = ("get", "--level", "local", "k")
EXIT_UNCONFIRMED = 113
# These options of setpriv let a program load its libraries from a private build directory.
READ_ALL_FILES = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")
pytestmark = pytest.mark.default_timeouts


def as_nobody(host):
    return (*NOBODY, host.build.program("assentctl"))


def add_client(administrator, host):
    """Adds the key web, and returns the command that uses it through `host`."""
    added = administrator.ctl("key", "add", "web", "--write", "kv", timeout=30)
    host.write_secret("web.key", added.json["key"].encode() + b"\n")
    options = ("-s", f"{host.address}:5408", "--key-file", "/etc/corosync/web.key")
    return (host.build.program("assentctl"), *options)


def succeeds(host, client, *arguments):
    return host.run(*client, "-t", "2", *arguments, check=False).returncode == 0


def wait_access(host, client, is_granted):
    wait_for(
        lambda: succeeds(host, client, *LOCAL_READ) == is_granted,
        20,
        f"the access of {client} to become {is_granted}",
        interval=0.2,
    )


@pytest.mark.parametrize("fault", ["stalled_follower", "stalled_master", "full", "no_reserve"])
def test_revoked_key_and_user_are_refused_despite_a_disk_fault(fault):
    with Cluster(assent=SETTINGS) as cluster:
        healthy, _, faulty = cluster
        disk = small_disk.mount(faulty, 200) if fault == "full" else Shim(faulty)
        cluster.start()
        for group in ("kv", "_settings"):
            move_master(cluster, 3 if fault == "stalled_master" else 1, group)
        clients = (add_client(healthy, faulty), as_nobody(faulty))
        assert healthy.put("k", "before").rc == 0
        for client in clients:
            wait_access(faulty, client, True)
        if fault == "full":
            small_disk.fill(faulty)
        elif fault == "no_reserve":
            disk.disk_full()
        else:
            disk.sync_delay(120)
        for command in ("key revoke web", "config set --unset kv.write"):
            result = healthy.ctl(*command.split(), "--yes", timeout=30, limit=90)
            report = (result.rc, result.json.get("unconfirmed_nodes"))
            assert report in ((0, None), (EXIT_UNCONFIRMED, ["node3"])), str(result)
        for client in clients:
            wait_access(faulty, client, False)
            assert not succeeds(faulty, client, "put", "k", "after")
        assert healthy.get("k") == "before"


def test_master_without_the_new_permissions_serves_only_root_until_it_has_them():
    with Cluster(assent=SETTINGS) as cluster, contextlib.ExitStack() as stack:
        healthy, _, faulty = cluster
        cluster.start()
        web, nobody = add_client(healthy, faulty), as_nobody(faulty)
        with faulty.block_settings():
            move_master(cluster, 3, "kv")
            healthy.change_settings("startup_wait_ms=29000")
            assert succeeds(faulty, web, "put", "k", "before"), "no permission has changed"
            watches = [
                Process(name, faulty.namespaces, [*client, "watch", "--from", "1"], log)
                for name, client in (("web", web), ("nobody", nobody))
                for log in [f"{faulty.directory}/log/{name}.log"]
            ]
            for watch in watches:
                stack.callback(watch.kill)
                watch.start()

            def count_watches_with(text):
                return sum(text in "".join(watch.log_tail(0)) for watch in watches)

            assert healthy.put("public", "v").rc == 0
            wait_for(lambda: count_watches_with("public") == 2, 20, "the watches to start")
            result = healthy.ctl("key", "revoke", "web", "--yes", as_json=False, limit=60)
            assert result.rc == EXIT_UNCONFIRMED and "node3" in result.err, str(result)
            wait_config_problem(faulty, "newer permissions")
            assert faulty.put("confidential", "v").rc == 0
            for client in (web, nobody):
                assert not succeeds(faulty, client, *LOCAL_READ)
                assert not succeeds(faulty, client, "put", "k", "after")
            assert count_watches_with("confidential") == 0

            cluster.switch.cut(3)
            wait_stable(*cluster.others(3))
            assert not succeeds(faulty, web, *LOCAL_READ)
            assert faulty.ctl("key", "trust-local", "--yes").rc == 0
            assert succeeds(faulty, nobody, *LOCAL_READ)
            cluster.switch.heal()
            cluster.wait_corosync([1, 2, 3])
            healthy.change_settings("kv.read=games")
            wait_access(faulty, nobody, False)
        wait_access(faulty, nobody, True)
        assert not succeeds(faulty, web, *LOCAL_READ)


def test_lost_version_locks_no_node_out_and_confirms_no_revocation():
    with Cluster(assent=SETTINGS) as cluster:
        first, second, ahead = cluster
        cluster.start()
        web = add_client(first, ahead)
        assert first.put("k", "v").rc == 0

        def restart_pair(change):
            for host in (first, second):
                host.daemon.stop()
            for host in (first, second):
                change(host.state_directory, f"{host.directory}/saved")
                host.erase_watermarks()
                host.daemon.start()
            wait_for(lambda: first.ctl("config", "export").rc == 0, 90, "a quorum")

        def save(state, saved):
            shutil.copytree(f"{state}/_settings", f"{saved}/_settings")
            shutil.copy(f"{state}/settings.copy", saved)

        def revert(state, saved):
            shutil.rmtree(f"{state}/_settings")
            shutil.copytree(saved, state, dirs_exist_ok=True)

        restart_pair(save)
        for users in ("games", "games,man", "games,man,lp"):
            first.change_settings(f"kv.read={users}")
        with ahead.block_settings():
            ahead.daemon.stop()
            restart_pair(revert)
            ahead.daemon.start()
            wait_for(lambda: ahead.put("k", "v").rc == 0, 60, "the node to return")
            wait_config_problem(ahead, "newer permissions")
            assert ahead.ctl("key", "trust-local", "--yes").rc == 0
            wait_access(ahead, web, True)
            result = first.ctl("key", "revoke", "web", "--yes", limit=60)
            assert result.json["unconfirmed_nodes"] == ["node3"], str(result)
            wait_access(ahead, web, False)
            for host in (first, second):
                assert succeeds(host, as_nobody(host), *LOCAL_READ)
                assert not count_log_lines(host, "newer permissions")


def test_outdated_peer_does_not_lock_out_a_node_that_restarts_without_a_quorum():
    with Cluster(assent=SETTINGS) as cluster:
        lost, restarted, outdated = cluster
        disk = Shim(outdated)
        cluster.start()
        assert lost.put("k", "v").rc == 0
        cluster.wait_converged()
        cluster.switch.cut(3)
        wait_stable(*cluster.others(3))
        lost.change_settings("kv.read=games")
        for host in (lost, restarted):
            host.daemon.stop()
        disk.sync_delay(120)
        cluster.switch.heal()
        cluster.wait_corosync()
        restarted.daemon.start()
        wait_access(outdated, as_nobody(outdated), False)
        with pytest.raises(TimedOut):
            wait_for(lambda: count_log_lines(restarted, "newer permissions"), 5, "a refusal", 0.5)
        assert succeeds(restarted, as_nobody(restarted), *LOCAL_READ)


@pytest.mark.parametrize("is_revoked", [False, True])
def test_cpg_program_starts_without_the_settings_group_and_waits_for_newer_permissions(is_revoked):
    with subscriber_cluster("kv.write: nobody\n") as cluster, Members() as members:
        cluster.start()
        with cluster[3].block_settings():
            first, second = members.start_joined(cluster.others(3))
            refused = members.start(cluster[3], launcher=(*NOBODY, *READ_ALL_FILES))
            wait_view([first, second, refused])
            change = "kv.write=games" if is_revoked else "kv.read=games"
            result = cluster[1].ctl("config", "set", "--yes", change, limit=60)
            assert result.rc == (113 if is_revoked else 0), result
            ask_status = [*NOBODY, cluster.build.program("assentctl"), "-g", "kv", "status"]
            wait_for(
                lambda: cluster[3].run(*ask_status, check=False).returncode,
                60,
                "node 3 to refuse its clients",
            )
            first.send_line("send confidential")
            second.wait_message("confidential")
            cluster.wait_converged()
            assert not refused.messages()
        if is_revoked:
            wait_view([first, second])
            assert not refused.messages()
        else:
            refused.wait_message("confidential")
        check_order([first, second, refused])


def test_key_that_is_added_again_loses_the_permissions_that_are_not_named():
    with Cluster(1, SETTINGS) as cluster:
        host = cluster.start()
        client = add_client(host, host)
        assert succeeds(host, client, "put", "k", "v")
        narrow = ("key", "add", "web", "--read", "kv", "--secret-file", "/etc/corosync/web.key")
        assert host.ctl(*narrow, timeout=30).rc == 64
        result = host.ctl(*narrow, "--yes", timeout=30)
        assert result.rc == 0 and "key" not in result.json
        assert host.run(*client, "put", "k", "v", check=False).returncode == 77
        assert succeeds(host, client, "get", "k")
        host.write_secret("web.key", b"other:" + b"00" * 32)
        assert host.ctl("key", "add", "other", *narrow[3:]).rc == 65


def test_repetition_does_not_confirm_a_narrowing_that_a_node_has_missed():
    with Cluster(assent=SETTINGS) as cluster:
        cluster.start()
        host = cluster[1]
        add_client(host, host)
        cluster[3].daemon.kill()
        narrow = "key add web --read kv --secret-file /etc/corosync/web.key --yes"
        for _ in range(2):
            assert host.ctl(*narrow.split(), timeout=30, limit=90).rc == EXIT_UNCONFIRMED
