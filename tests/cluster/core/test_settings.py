"""Tests the cluster's settings and keys (rule R27), and a host's own settings in assent.conf."""

import os
import pathlib
import shutil
import signal
import time

import pytest

from assentcluster import Cluster, Load, wait_for, wait_stable
from assentcluster.arbiters import Arbiters
from assentcluster.cluster import move_master
from assentcluster.corosync_conf import assent_conf
from assentcluster.diagnostics import count_log_lines, wait_config_problem

EXIT_CONFIG = 78


def wait_group(host, group):
    wait_for(
        lambda: host.ctl("status", group=group).json["can_write"],
        30,
        f"group {group} to accept writes on node {host.node}",
        interval=0.1,
    )


def run_ctl(host, *arguments, code=0, **options):
    result = host.ctl(*arguments, **{"timeout": 30, **options})
    assert result.rc == code, str(result)
    return result


def add_key(host, name, *options):
    """Adds a key, and returns the line for the client's key file."""
    return run_ctl(host, "key", "add", name, *options).json["key"]


def read_with_key(server, line):
    server.write_secret("client.key", f"{line}\n".encode())
    options = ("-s", f"{server.address}:5408", "--key-file", "/etc/corosync/client.key")
    return server.ctl(*options, "get", "--level", "local", "k", timeout=2, group="kv")


def flip_bit(path):
    contents = bytearray(pathlib.Path(path).read_bytes())
    contents[len(contents) // 2] ^= 1
    pathlib.Path(path).write_bytes(contents)


@pytest.mark.quick
@pytest.mark.default_timeouts
def test_settings_change_on_all_nodes_and_need_a_quorum():
    with Cluster(assent="request_timeout_ms: 4000") as cluster:
        master = cluster.start()
        first, second = cluster.others(master.node)
        first.change_settings("groups=kv,jobs", "jobs.read=nobody")
        assert run_ctl(second, "put", "k", "v", group="jobs")
        exported = run_ctl(second, "config", "export", as_json=False).out
        version = run_ctl(master, "config", "get").json["version"]
        run_ctl(master, "config", "apply", "-", input=exported)
        shown = run_ctl(master, "config", "get").json
        assert shown["settings"].pop("replication", "") == os.environ.get("ASSENT_REPLICATION", "")
        assert shown == {
            "schema": 1,
            "version": version,
            "settings": {"groups": "kv,jobs", "jobs.read": "nobody", "request_timeout_ms": "4000"},
        }
        run_ctl(master, "config", "apply", "-", input="", code=65)
        assert (
            "did you mean heartbeat_ms"
            in run_ctl(master, "config", "set", "heartbet_ms=1", code=78).err
        )
        as_nobody = ("setpriv", "--clear-groups", "--reuid=nobody", "--regid=nogroup")
        for command in ("config export", "-g _settings read", "-g _settings watch"):
            argv = (*as_nobody, cluster.build.program("assentctl"), *command.split())
            assert master.run(*argv, check=False).returncode == 77, command

        first.daemon.kill()
        second.daemon.kill()
        refused = master.ctl("config", "set", "jobs.read=games", timeout=2)
        assert refused.rc == 106 and "settings-quorum" in refused.err, str(refused)


@pytest.mark.ci
def test_key_that_was_revoked_while_a_node_was_down_does_not_work_there():
    with Cluster(assent="client_port: 5408") as cluster:
        cluster.start()
        node1, node2, node3 = cluster
        assert node1.put("k", "v").rc == 0
        revoked, kept = (add_key(node1, name, "--read", "kv") for name in ("old", "kept"))
        cluster.wait_converged()
        assert read_with_key(node3, revoked).rc == 0
        node3.daemon.stop()
        run_ctl(node2, "key", "revoke", "old", "--yes", code=113)
        cluster.switch.cut(3)
        node3.daemon.start()
        local_read = ("get", "--level", "local", "k")
        wait_for(lambda: node3.ctl(*local_read).rc == 0, 30, "node 3 to serve local clients")
        assert read_with_key(node3, revoked).rc != 0 and read_with_key(node3, kept).rc != 0
        run_ctl(node3, "key", "trust-local", code=64)
        run_ctl(node3, "key", "trust-local", "--yes")
        assert read_with_key(node3, kept).rc == 0

        cluster.switch.heal()
        wait_for(lambda: read_with_key(node3, revoked).rc == 69, 60, "the revocation to arrive")
        assert read_with_key(node3, kept).rc == 0


def test_node_with_outdated_or_lost_settings_does_not_deny_that_a_group_exists():
    with Cluster() as cluster:
        cluster.start()
        node = cluster[3]
        node.daemon.stop()
        run_ctl(cluster[1], "group", "add", "jobs", "--force=absent-nodes")
        cluster.switch.cut(3)
        for _ in ("outdated", "lost"):
            node.daemon.start()
            wait_for(lambda: node.ctl("status", group="_settings").json["node"], 30, "the start")
            error = node.ctl("get", "job", group="jobs", timeout=1).json["error"]
            assert error["cause"] == "settings_not_current", error
            node.daemon.stop()
            node.run("find", "/var/lib/assent", "-mindepth", "1", "-delete")


def test_backup_is_partial_while_its_node_may_not_know_all_groups():
    with Cluster() as cluster:
        cluster.start()
        node, directory = cluster[3], pathlib.Path(cluster.directory, "backups")
        node.daemon.stop()
        run_ctl(cluster[1], "group", "add", "jobs", "--force=absent-nodes")
        settings = pathlib.Path(node.state_directory, "_settings")
        hidden = settings.rename(settings.with_name("hidden"))
        settings.touch()
        node.daemon.start()
        wait_for(lambda: node.put("k", "v").rc == 0, 30, "the start")
        result = node.ctl("backup", str(directory), timeout=20)
        assert result.rc != 0 and list(directory.glob("assent.partial-*")), result

        settings.unlink()
        hidden.rename(settings)
        wait_for(lambda: node.ctl("get", "k", group="jobs").rc == 105, 30, "the new group")
        assert node.ctl("backup", str(directory), timeout=20).json["groups"] == ["jobs", "kv"]


def test_groups_start_and_fail_over_without_the_quorum_of_the_settings():
    with Cluster(assent="groups: jobs") as cluster:
        cluster.start()
        assert cluster[1].put("k", "v").rc == 0
        for host in cluster:
            host.daemon.stop()
        for host in cluster.others(1):
            shutil.rmtree(f"{host.state_directory}/_settings")
        for host in cluster:
            host.write_assent_conf("")
            host.daemon.start()
        master = cluster.wait_master()
        master.daemon.kill()
        assert cluster.wait_master().get("k") == "v"
        master.daemon.start()
        cluster.wait_master()
        assert cluster[1].ctl("config", "set", "jobs.read=games").rc == 106


@pytest.mark.default_timeouts
def test_settings_are_not_handed_over_to_the_master_that_has_just_failed():
    with Cluster() as cluster:
        master = cluster.start()
        survivors = cluster.others(master.node)
        line = f"_settings: handing over to node{master.node}"
        before = [count_log_lines(host, line) for host in survivors]
        # The writes make the group kv notice the failure later than the settings do.
        with Load(cluster, nodes=[survivors[0].node], clients=2, patient=True) as load:
            load.wait_confirmed(time.monotonic())
            cluster.switch.cut(master.node)
            wait_stable(*survivors)
        assert [count_log_lines(host, line) for host in survivors] == before


@pytest.mark.ci
def test_damaged_copy_of_the_settings_loses_no_group():
    with Cluster(2) as cluster:
        cluster.start().change_settings("groups=kv,jobs")
        run_ctl(cluster[1], "put", "k", "v", group="jobs")
        for host in cluster:
            host.daemon.stop()
            flip_bit(f"{host.state_directory}/settings.copy")
            host.daemon.start()
        for host in cluster:
            wait_group(host, "jobs")
            assert run_ctl(host, "get", "k", group="jobs").json["value"] == "v"
            assert count_log_lines(host, "ignoring a copy of the settings")


def test_node_with_an_empty_disk_and_no_file_receives_the_groups_and_keeps_the_arbiters():
    settings = f"groups: jobs\n{Arbiters.conf(1)}"
    with Cluster(3, assent=settings) as cluster, Arbiters(cluster, count=1) as arbiters:
        node1, _, node3 = cluster
        arbiters.start(cluster.start())
        wait_for(lambda: node1.status()["in_sync"], 30, "the arbiter to count")
        node3.daemon.stop()
        node3.run("sh", "-c", "rm -r /var/lib/assent/* /etc/assent/assent.conf")
        node3.daemon.start()
        wait_group(node3, "jobs")
        cluster.wait_voters()
        move_master(cluster, 3, "jobs")
        # A master proposes a change of the arbiters as soon as its epoch is confirmed.
        for number in range(10):
            assert node3.put("k", str(number)).rc == 0
        assert [len(host.status()["arbiters"]) for host in cluster] == [1, 1, 1]


@pytest.mark.default_timeouts
def test_nodes_with_different_initial_settings_report_the_difference():
    with Cluster(2, assent="request_timeout_ms: 4000") as cluster:
        cluster[2].write_assent_conf(assent_conf("request_timeout_ms: 4500"))
        cluster.start_corosync()
        for host in cluster:
            host.daemon.start()
        cluster.wait_master()
        wait_config_problem(cluster[1], "initial settings", "differ")
        cluster[2].write_assent_conf(assent_conf("request_timeout_ms: 4000"))
        cluster[2].daemon.signal(signal.SIGHUP)
        wait_stable(*cluster)
        wait_config_problem(cluster[1])


def test_reload_applies_valid_settings_of_the_host_and_rejects_others():
    with Cluster(1, assent="groups: kv,jobs") as cluster:
        host = cluster.start()
        cluster.write_assent_conf("log_level: debug")
        host.daemon.signal(signal.SIGHUP)
        wait_for(lambda: count_log_lines(host, "log level: debug"), 30, "the new log level")

        for lines, error in (("port: soon", "port"), ("groups", "line 2")):
            cluster.write_assent_conf(lines)
            tested = host.run(host.build.program("assentd"), "-t", check=False)
            assert tested.returncode == EXIT_CONFIG and error in tested.stderr, tested
            host.daemon.signal(signal.SIGHUP)
            wait_config_problem(host, "still using its previous settings", error)
        assert count_log_lines(host, "log level: ") == 1

        cluster.write_assent_conf("groups: kv")
        host.daemon.signal(signal.SIGHUP)
        wait_config_problem(host)
        assert "settings-ignored" in host.ctl("check", timeout=20).out
        assert host.daemon.stop(30) == 0
        host.daemon.start()
        wait_group(host, "jobs")
