"""Tests the procedures in doc/how-to/runbook.md by running the commands that it contains.
Other test files run further procedures. To find them, search for Operator.
"""

import glob
import os
import re
import signal
import tarfile
import threading
import time
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, Load, jobs, runbook, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.attached import Applications
from assentcluster.build import TEST_DIRECTORY, TOP
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.quorum import quorum_changes
from assentcluster.runbook import Operator
from assentcluster.shim import Shim
from assentcluster.writer import RemoteLoad

DEFAULT_TOKEN_MS = 3000


@pytest.mark.ci
def test_every_runbook_procedure_has_a_test():
    """
    Every runbook section with commands is run by a test, and every internal link has a target.
    """
    code = ""
    for path in glob.glob(f"{TEST_DIRECTORY}/**/*.py", recursive=True):
        with open(path, encoding="utf-8") as file:
            code += file.read()
    sections = runbook.sections()
    untested = [
        title
        for title, blocks in sections.items()
        if blocks and f'steps("{title}"' not in re.sub(r"\(\s+", "(", code) and title != "Upgrade"
    ]
    assert not untested, untested
    with open(runbook.PATH, encoding="utf-8") as file:
        text = file.read()
    titles = re.findall(r"^###? (.*)$", text, flags=re.M)
    anchors = {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles}
    links = set(re.findall(r"\]\(#([^)]*)\)", text))
    assert links and links <= anchors, links - anchors


def test_setting_and_client_key_change_on_all_nodes():
    """Remote clients are enabled without a restart, and a key is rotated under their load."""
    with Cluster() as cluster:
        operator, client = Operator(cluster), cluster[3]
        cluster.start()
        [enable_clients] = operator.steps("Change a setting", 1)
        enable_clients(cluster[1])
        jobs.add_client_key(cluster[2], client)
        with RemoteLoad(cluster, client, [1, 2], clients=2, rate=50) as load:
            jobs.rotate_client_key(operator, cluster, client, sessions=2)
            load.wait_confirmed(time.monotonic())
        assert set(load.counts()) == {"confirmed"}, load.counts()
        load.check()


# ---- Nodes, addresses, restarts


def change_address(cluster, host, address):
    host.run(
        "sh", "-ec", f"ip addr del {host.address}/24 dev eth0; ip addr add {address}/24 dev eth0"
    )
    host.address = cluster.conf.setdefault("moved", {})[host.node] = address


def check_restarts(operator, load, host):
    """Checks that restarts of assentd and corosync on `host` never cost quorum, both when the host
    is the master and when it is a follower.
    The check reads corosync's log, so it cannot miss a brief loss of quorum.
    """
    for unit in ("assentd", "corosync"):
        watched = [other for other in operator.cluster if other is not host or unit == "assentd"]
        for master in (host, operator.cluster.others(host.node)[0]):
            wait_for(
                lambda master=master: master.ctl("master", "move", master.node).rc == 0,
                30,
                f"node {master.node} to be master",
            )
            before = [quorum_changes(other) for other in watched]
            assert all(history[-1] for history in before), before
            jobs.restart(operator, host, unit)
            load.wait_confirmed(time.monotonic())
            assert [
                quorum_changes(other) for other in watched
            ] == before, f"{unit} of node {host.node}, master {master.node}: quorum was lost"


def rotate_authkey_and_wait(operator):
    """Rotates the key and waits until a later message has reached every node, because corosync
    occasionally loses a member for a few seconds while it changes the key.
    """

    def count_reloads(host):
        with open(host.corosync.log, errors="replace") as log:
            return log.read().count("Config reload requested")

    before = {host: count_reloads(host) for host in operator.cluster}
    jobs.rotate_authkey(operator)

    def has_second_reload_arrived():
        operator.names["alpha"].reload_corosync()
        return all(count_reloads(host) >= count + 2 for host, count in before.items())

    wait_for(has_second_reload_arrived, 30, "all nodes to share a ring", interval=0.5)


@pytest.mark.default_timeouts
def test_node_procedures_lose_no_writes():
    """Under load, a third node is added, removed and added again. The node is
    restarted and the authkey is rotated. Finally all nodes get new addresses.
    """
    with Cluster() as cluster:
        operator = Operator(cluster)
        cluster.write_conf(nodes=[1, 2])
        cluster.start([1, 2])
        with Load(cluster, clients=4, rate=20, nodes=[1, 2], patient=True) as load:
            jobs.add_node(operator, cluster[3], [1, 2, 3])
            jobs.remove_node(operator, cluster[3], [1, 2])
            jobs.add_node(operator, cluster[3], [1, 2, 3])
            check_restarts(operator, load, cluster[3])
            rotate_authkey_and_wait(operator)
            # The restarted node can rejoin only if the other nodes use the new key.
            jobs.restart(operator, cluster[3], "corosync")
            load.wait_confirmed(time.monotonic())
        assert set(load.counts()) == {"confirmed"}, load.counts()

        stop, start = operator.steps("Change an address", 2)
        for host in cluster:
            stop(host)
            change_address(cluster, host, f"10.77.0.{50 + host.node}")
        cluster.write_conf()
        for host in cluster:
            start(host)
        cluster.wait_master()
        print(f"# {load.check()} confirmed writes are on all nodes")


def test_host_that_missed_its_removal_can_be_reused():
    with Cluster() as cluster:
        operator, lost = Operator(cluster), cluster[3]
        cluster.start()
        jobs.adopt_cluster(operator)
        operator.systemctl(lost, "disable", "--now", "assent-agent", "assentd", "corosync")
        cluster.wait_master([1, 2])
        operator.run(cluster[1], "assentctl cluster remove --yes node3\n")
        assert "still-member" in operator.run(lost, "assentctl cluster leave\n", allowed=[107])
        [release] = operator.steps("Reuse a host", 1)
        release(lost, words={"leave": "leave --yes"})
        operator.run(lost, "assentctl cluster create other\n")
        assert lost.status()["cluster_id"] != cluster[1].status()["cluster_id"]


def check_restarts_with_device(size, quorum, arbiter_votes=""):
    with Cluster(
        size, assent=Arbiters.conf(1, arbiter_votes), token=DEFAULT_TOKEN_MS, quorum=quorum
    ) as cluster, Arbiters(cluster, 1) as arbiters:
        operator = Operator(cluster)
        arbiters.start(cluster.start())
        arbiters.wait_agreed()
        with Load(cluster, clients=size, rate=20, patient=True) as load:
            check_restarts(operator, load, cluster[1])
        assert set(load.counts()) == {"confirmed"}, load.counts()
        load.check()


def test_restarts_keep_quorum_with_two_nodes():
    check_restarts_with_device(2, QUORUM_DEVICE)


def test_restarts_keep_quorum_with_three_nodes():
    """With last_man two nodes have no quorum without the device's votes. The votes are set
    explicitly."""
    check_restarts_with_device(
        3,
        "expected_votes: 5\n" + QUORUM_DEVICE.replace("device {", "device {\n    votes: 2"),
        "last_man",
    )


# ---- The cluster is slow


def find_voter(status, host):
    return next(entry for entry in status["voters"] if entry["node"] == host.node)


def wait_reported_slow(hosts, slow, cause):
    """Waits until all `hosts` report that `slow` delays writes."""

    def reported_reason():
        reports = [host.show_group().json["bottleneck"] for host in hosts]
        if not all(
            report and report["node"] == slow.node and cause in report["reason"]
            for report in reports
        ):
            raise ValueError(reports)
        return reports[0]["reason"]

    began = time.monotonic()
    reason = wait_for(
        reported_reason, 40, f"node {slow.node} to be reported as slow ({cause})", interval=0.5
    )
    print(f"# after {time.monotonic() - began:.0f} s: {reason}")


def wait_logged(host, line):
    wait_for(
        lambda: line in "".join(host.daemon.log_tail(200)),
        40,
        f"the log to contain: {line}",
        interval=0.2,
    )


@contextmanager
def starved(process):
    """Simulates CPU starvation by letting the process run for only 5 ms in every 200 ms."""
    stop = threading.Event()

    def starve():
        end_ns = 0
        while not stop.wait(0.005):
            # On a busy machine, the process may have spent its turn waiting for a core.
            if process.is_main_thread_runnable() and process.main_thread_cpu_ns() < end_ns:
                continue
            process.signal(signal.SIGSTOP)
            stop.wait(0.195)
            end_ns = process.main_thread_cpu_ns() + 5_000_000
            process.resume()

    thread = threading.Thread(target=starve)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def test_slow_disk_is_reported_when_it_delays_writes():
    """Every node shows the latency of the slow disk, but reports the slow node as the cause of
    delays only once the majority depends on it.
    """
    with Cluster() as cluster:
        shims = {host.node: Shim(host) for host in cluster}
        diagnose, move = Operator(cluster).steps("The cluster is slow", 2)
        master = cluster.start()
        slow, third = cluster.others(master.node)
        shims[slow.node].sync_delay(0.3)
        with Load(cluster, clients=3, rate=5, nodes=[master.node]):

            def are_latencies_shown():
                reports = [host.show_group().json for host in cluster]
                # On a busy machine, the other follower can be a bottleneck for lack of CPU time.
                blamed = [
                    report["bottleneck"]["node"] for report in reports if report["bottleneck"]
                ]
                assert slow.node not in blamed, reports
                return all(
                    find_voter(report, slow)["disk_us"]["p50"]
                    >= 300_000
                    > find_voter(report, third)["disk_us"]["p50"]
                    and find_voter(report, slow)["ack_us"]["p50"]
                    >= 300_000
                    > find_voter(report, third)["ack_us"]["p50"]
                    and find_voter(report, third)["application_us"]
                    for report in reports
                )

            wait_for(
                are_latencies_shown,
                30,
                "every node to show the latencies of all voters",
                interval=0.5,
            )

            third.daemon.stop()
            wait_reported_slow([master, slow], slow, "check its disk")
            output = diagnose(slow, allowed=[1])
            assert (
                f"node{slow.node} is delaying writes" in output
                and "p50 / p99 of the last minute" in output
            ), output
            wait_logged(master, f"kv: node{slow.node} is delaying writes: it takes")
            third.daemon.start()
            wait_logged(master, f"kv: node{slow.node} is no longer delaying writes")
            move(master)
            assert cluster.wait_master() is third


@pytest.mark.default_timeouts
def test_slow_application_is_reported():
    """In a two-node cluster every write needs both applications."""
    with Cluster(2, assent="kv {\napplication: attached\n}") as cluster, Applications(
        cluster
    ) as applications:
        master = cluster.start()
        [slow] = cluster.others(master.node)
        with starved(applications[slow.node]), Load(
            cluster, clients=3, rate=3, nodes=[master.node]
        ):
            wait_reported_slow(cluster, slow, "check its application")


@pytest.mark.default_timeouts
def test_host_short_of_cpu_is_reported():
    """The starved node's own latencies look normal, because requests wait before it reads them. The
    test starves first a follower that clients write through, and then the master.
    """
    with Cluster() as cluster:
        master = cluster.start()
        follower, third = cluster.others(master.node)
        for slow, entry_node in ((follower, follower), (master, third)):
            with Load(cluster, clients=3, rate=7, nodes=[entry_node.node]), starved(slow.daemon):
                wait_reported_slow([third], slow, "check its CPU load")
                if slow is master:
                    wait_for(
                        lambda: third.status()["master"] in (follower.node, third.node),
                        40,
                        "the starved master to be replaced",
                        interval=0.5,
                    )
        wait_logged(master, "this node is short of CPU time")


# ---- Ask for help

# A base64 key of the length that corosync requires.
TOTEM_KEY = "U2VjcmV0" * 43
SECRETS = (TOTEM_KEY[:24], "in-a-comment", "a-secret-name", "a-secret-value")


def collect_report(operator, host):
    """Creates a support report, checks that it has no secrets, and returns its files by name."""
    [report] = operator.steps("Ask for help", 1)
    began = time.monotonic()
    report(host, deadline=30)
    print(f"a report took {time.monotonic() - began:.1f} s")
    path = host.namespaces.path(f"/run/assent-node{host.node}.tar.gz")
    assert os.stat(path).st_mode & 0o077 == 0
    with tarfile.open(path) as archive:
        files = {
            os.path.basename(member.name): archive.extractfile(member).read().decode()
            for member in archive
            if member.isfile()
        }
    os.unlink(path)
    assert not [(name, word) for name, text in files.items() for word in SECRETS if word in text]
    assert "cluster_name: assent-test" in files["corosync.conf"]
    return files


def test_support_report_is_complete_and_has_no_secrets():
    """
    Creates reports on a healthy node, while assentd and corosync hang, and while both are down.
    """
    with Cluster() as cluster:
        operator = Operator(cluster)
        for host in cluster:
            host.write_conf(
                host.read_conf().replace(
                    "    version: 2\n",
                    f"    version: 2\n    # in-a-comment\n    key: {TOTEM_KEY}\n",
                )
            )
        cluster.start()
        host = cluster[3]
        assert host.put("a-secret-name", "a-secret-value").rc == 0
        with open(f"{host.directory}/log/syslog", "w") as log:
            log.write(
                "Jan  1 00:00:00 node3 assentd[7]: ours\n"
                "Jan  1 00:00:00 node3 sshd[8]: in-a-comment\n"
            )

        def complete_report():
            files = collect_report(operator, host)
            return (
                all(
                    "can write:   yes" in files[f"kv.status.node{node}.txt"]
                    for node in cluster.hosts
                )
                and files
            )

        files = wait_for(complete_report, 30, "a report with the status of all nodes", interval=1)
        for name, part in {
            "status.txt": "node2",
            "kv.ledger.txt": "entries",
            "check.txt": "Writes work",
            "syslog.txt": "ours",
            "corosync-cmap.txt": "totem.key: (redacted)",
            "corosync-quorum.txt": "Quorate",
        }.items():
            assert part in files[name], (name, files[name])
        with open(f"{TOP}/init/sos/assent") as sos:
            text = operator.run(host, sos.read())
        assert (
            "==== kv.status.node1.txt" in text
            and "ours" in text
            and not any(word in text for word in SECRETS)
        ), text

        for process in host.processes():
            process.pause()
        files = collect_report(operator, host)
        assert "ours" in files["syslog.txt"] and "assentd" in files["kv.status.txt"], files
        for process in host.processes():
            process.kill()
        files = collect_report(operator, host)
        assert "ours" in files["syslog.txt"] and "assentd" in files["kv.status.txt"], files
