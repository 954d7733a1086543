"""Tests settings in /etc/assent/assent.conf, and the loss of settings that another tool removes."""

import os
import pathlib
import signal

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.diagnostics import count_log_lines, wait_config_problem
from assentcluster.runbook import Operator

ASSENT_CONF = "/etc/assent/assent.conf"
EXIT_CONFIG = 78


def write_assent_conf(host, lines):
    path = host.namespaces.path(ASSENT_CONF)
    with open(path + ".new", "w", encoding="utf-8") as file:
        file.write(f"assent {{\n{lines}\n}}\n")
    os.replace(path + ".new", path)


def findings(host):
    """Returns the IDs of the findings about the configuration."""
    relevant = {
        "assent-conf-broken",
        "conf-broken",
        "conf-not-portable",
        "files-differ",
        "not-reloaded",
        "settings-rejected",
        "settings-lost",
        "stale-cmap-keys",
    }
    return {finding["id"] for finding in host.ctl("check").json["findings"]} & relevant


def wait_findings(host, *ids):
    wait_for(
        lambda: findings(host) == set(ids), 20, f"node {host.node} to report {ids}", interval=0.2
    )


def wait_group(host, group):
    wait_for(
        lambda: host.ctl("status", group=group).json["can_write"],
        30,
        f"group {group} to accept writes on node {host.node}",
        interval=0.1,
    )


def restart_corosync(host):
    """Restarts corosync, which then forgets the keys that were removed from its file."""
    host.corosync.kill()
    host.corosync.start()


def check_start_is_refused(host, *parts):
    tested = host.run(host.build.program("assentd"), "-t", check=False)
    assert tested.returncode == EXIT_CONFIG and all(part in tested.stderr for part in parts), tested
    before = [count_log_lines(host, part) for part in parts]
    host.daemon.start()
    assert host.daemon.wait_exit(30) == EXIT_CONFIG
    assert all(
        count_log_lines(host, part) > count for part, count in zip(parts, before)
    ), host.daemon.log_tail(5)


@pytest.mark.time_limit(150)
def test_migration_to_assent_conf_needs_no_restart():
    with Cluster(2, assent="groups: kv,jobs\nkv {\n    read: nobody,games\n}") as cluster:
        node1, node2 = cluster
        operator = Operator(cluster)
        (create_file,) = operator.steps("The settings are lost", 1)
        node2.write_conf(node2.read_conf().replace(",", " "))
        cluster.start()
        wait_group(node1, "jobs")
        assert node1.ctl("put", "k", "v", group="jobs").rc == 0
        wait_findings(node1)
        wait_findings(node2, "conf-not-portable")

        # A node without the section agrees with a node that has no assent.conf yet.
        create_file(node1)
        with_section = node1.read_conf()
        node1.write_conf(with_section[: with_section.index("assent {")])
        wait_findings(node1)
        wait_findings(node2, "conf-not-portable")
        create_file(node2)
        cluster.write_conf(assent="")
        node1.reload_corosync()
        for host in cluster:
            wait_config_problem(host)
            wait_findings(host)
            assert count_log_lines(host, "group jobs is open") == 1
        assert (
            "groups: kv,jobs"
            in node1.ctl("report", "-", as_json=False, timeout=20).out.split("==== assent.conf")[1][
                :200
            ]
        )

        write_assent_conf(node2, "groups: kv,jobs")
        # A node's own report is never outdated, because the setup commands compare all with it.
        assert "files-differ" in findings(node2)
        wait_findings(node1, "files-differ")
        operator.systemctl(node2, "reload", "assentd")
        write_assent_conf(node1, "groups: kv,jobs")
        operator.systemctl(node1, "reload", "assentd")
        wait_findings(node1)

        assert node2.daemon.stop(30) == 0
        restart_corosync(node2)
        node2.daemon.start()
        wait_group(node2, "jobs")
        assert node2.ctl("get", "k", group="jobs").json["value"] == "v"


@pytest.mark.time_limit(120)
def test_reload_applies_valid_settings_and_rejects_others():
    with Cluster(1) as cluster:
        host = cluster[1]
        write_assent_conf(host, "groups: kv,jobs")
        cluster.start()
        wait_group(host, "jobs")

        write_assent_conf(host, "groups: kv,jobs\nlog_level: debug")
        wait_config_problem(host, "systemctl reload assentd")
        assert count_log_lines(host, "log level: debug") == 0
        host.daemon.signal(signal.SIGHUP)
        wait_config_problem(host)
        assert count_log_lines(host, "log level: debug") == 1

        for lines, error in (
            ("groups: kv,jobs\nlease_ms: soon", "lease_ms"),
            ("groups", "line 2"),
            ("groups: kv", "/var/lib/assent/jobs"),
        ):
            write_assent_conf(host, lines)
            tested = host.run(host.build.program("assentd"), "-t", check=False)
            assert tested.returncode == EXIT_CONFIG and error in tested.stderr, tested
            host.daemon.signal(signal.SIGHUP)
            wait_config_problem(host, "still using its previous settings", error)
        assert count_log_lines(host, "log level: ") == 1
        assert host.ctl("put", "k", "v", group="jobs").rc == 0

        write_assent_conf(host, "groups: kv,jobs")
        host.daemon.signal(signal.SIGHUP)
        wait_config_problem(host)
        cluster.write_conf(assent="groups: kv,jobs\nlease_ms: 200")
        wait_config_problem(host, "differ in lease_ms")
        wait_findings(host, "assent-conf-broken")
        assert host.daemon.stop(30) == 0
        check_start_is_refused(host, "differ in lease_ms")


@pytest.mark.time_limit(120)
def test_start_is_refused_if_groups_are_missing():
    with Cluster(1, assent="groups: etcd,jobs") as cluster:
        host = cluster[1]
        operator = Operator(cluster)
        (restore,) = operator.steps("The settings are lost", 1)
        cluster.start_corosync()
        host.daemon.start()
        wait_group(host, "etcd")
        assert host.ctl("put", "k", "v", group="etcd").rc == 0
        assert host.daemon.stop(30) == 0

        cluster.write_conf(assent="")
        restart_corosync(host)
        check_start_is_refused(host, "/var/lib/assent/etcd, /var/lib/assent/jobs")
        record = f"{host.state_directory}/last-settings.conf"
        os.rename(record, record + ".hidden")
        check_start_is_refused(host, "/var/lib/assent/etcd, /var/lib/assent/jobs")
        os.rename(record + ".hidden", record)
        assert not os.path.exists(f"{host.state_directory}/kv")

        restore(host)
        wait_group(host, "etcd")
        write_assent_conf(host, "groups: etcd")
        assert host.daemon.stop(30) == 0
        check_start_is_refused(host, "settings: /var/lib/assent/jobs.")
        os.rename(f"{host.state_directory}/jobs", f"{host.state_directory}/jobs.removed")
        host.daemon.start()
        wait_group(host, "etcd")
        assert host.ctl("get", "k", group="etcd").json["value"] == "v"


@pytest.mark.time_limit(180)
def test_arbiters_survive_the_loss_of_the_section():
    with Cluster(2, assent=Arbiters.conf(1)) as cluster, Arbiters(cluster, count=1) as arbiters:
        node1, node2 = cluster
        arbiters.start(cluster.start())
        arbiters.wait_agreed()

        cluster.write_conf(assent="")
        wait_config_problem(node1, "the settings are missing (arbiter_1)")
        node1.reload_corosync()
        wait_findings(node1, "settings-lost")
        assert "corosync-cmapctl -d" not in node1.status()["config_problem"]

        # corosync forgets the section, but the running daemons keep the arbiter.
        for host in cluster:
            restart_corosync(host)
        for host in cluster:
            wait_config_problem(
                host, "still using its previous settings", "the settings are missing"
            )
        cluster.wait_corosync()
        arbiters.wait_agreed(deadline=60)
        assert len(node1.status()["arbiters"]) == 1
        assert node2.daemon.stop(30) == 0
        wait_for(lambda: node1.put("k", "v").rc == 0, 30, "a write with one node and the arbiter")
        check_start_is_refused(node2, "the settings are missing (arbiter_1)")

        cluster.write_conf(assent="lease_ms: 300")
        node1.reload_corosync()
        wait_config_problem(node1, "the arbiters are missing")
        check_start_is_refused(node2, "the arbiters are missing")

        cluster.write_conf(assent="lease_ms: 300\narbiter_1: off")
        node1.reload_corosync()
        wait_for(
            lambda: "off" in node2.run("corosync-cmapctl", "assent.").stdout,
            20,
            "node 2's corosync to reload",
        )
        node2.daemon.start()
        wait_for(
            lambda: not any(host.status()["arbiters"] for host in cluster),
            60,
            "the arbiter to be removed",
            interval=0.1,
        )
        wait_config_problem(node1)


@pytest.mark.time_limit(120)
def test_new_node_without_settings_keeps_the_arbiters():
    with Cluster(3) as cluster, Arbiters(cluster, count=1) as arbiters:
        node1, node2, node3 = cluster
        for host in node1, node2:
            write_assent_conf(host, Arbiters.conf(1))
        cluster.start()

        def move_master(host):
            wait_for(
                lambda: host.ctl("master", "move", str(host.node)).rc == 0
                and host.status()["state"] == "master",
                30,
                f"node {host.node} to be master",
            )

        move_master(node1)
        arbiters.start(node1)
        wait_for(lambda: node1.status()["in_sync"], 30, "the arbiter to count")
        move_master(node3)
        # A master proposes a change of the arbiters as soon as its epoch is confirmed.
        for number in range(10):
            assert node3.put("k", str(number)).rc == 0
        assert [len(host.status()["arbiters"]) for host in cluster] == [1, 1, 1]


@pytest.mark.time_limit(120)
def test_moving_back_to_corosync_conf_restores_no_old_permission():
    granted = "groups: kv\nkv {\n    write: nobody\n}"
    with Cluster(1, assent=granted) as cluster:
        host = cluster[1]
        write_assent_conf(host, granted)
        cluster.start()

        def wait_recorded(text):
            path = os.path.join(host.state_directory, "last-settings.conf")
            wait_for(lambda: text in pathlib.Path(path).read_text("utf-8"), 20, f"{text} in {path}")
            return pathlib.Path(path).read_text("utf-8")

        cluster.write_conf(assent="")
        write_assent_conf(host, "groups: kv\nlog_level: info")
        host.daemon.signal(signal.SIGHUP)
        assert "nobody" not in wait_recorded("log_level: info")

        os.unlink(host.namespaces.path(ASSENT_CONF))
        cluster.write_conf(assent="groups: kv\nlog_level: notice")
        host.reload_corosync()
        host.daemon.signal(signal.SIGHUP)
        assert "nobody" not in wait_recorded("log_level: notice")
