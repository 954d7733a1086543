"""Tests that all six views of a node show the same findings, for each source of facts."""

import json
import pathlib
import re
import shutil
from contextlib import contextmanager

import pytest

from assentcluster import Cluster, jobs, wait_for
from assentcluster.arbiters import Arbiters
from assentcluster.diagnostics import wait_outage_risks
from assentcluster.exporter import Exporter, fetch
from assentcluster.installer import Installer, boot, power_off, replace_program
from assentcluster.process import Process
from assentcluster.shim import Shim

pytestmark = pytest.mark.default_timeouts

AS_EXPORTER = ["setpriv", "--clear-groups", "--reuid=assent-exporter", "--regid=nogroup"]
CIB = """<cib validate-with="pacemaker-3.0" epoch="1" num_updates="0" admin_epoch="0">
<configuration><crm_config>
<cluster_property_set id="site">
<nvpair id="overridden" name="no-quorum-policy" value="{}"/></cluster_property_set>
<cluster_property_set id="cib-bootstrap-options">
<nvpair id="effective" name="no-quorum-policy" value="{}"/></cluster_property_set>
</crm_config><nodes/><resources/><constraints/></configuration></cib>"""


def read_views(host):
    """Returns the IDs of the findings that are worse than advice in each view."""

    def select(findings):
        return [finding["id"] for finding in findings if finding["severity"] != "advice"]

    serious = "(?:outage|danger|warning)"
    status = host.ctl("status", as_json=False).out
    check = host.ctl("check")
    cmap = host.run("corosync-cmapctl", "-g", "runtime.assent.health.findings", check=False)
    code, health = fetch(host, "/health")
    views = {
        "status": re.findall(r"^  (?!Advice).*\[(\S+)\]$", status, re.M),
        "check": select(check.json["findings"]),
        "cmap": re.findall(rf"{serious}:(\S+)", cmap.stdout) if cmap.returncode == 0 else ["?"],
        "page": re.findall(rf"<code>{serious}: (\S+?)</code>", fetch(host, "/")[1]),
        "health": select(json.loads(health)["findings"]),
        "metrics": re.findall(rf'id="(\S+)",severity="{serious}"', fetch(host, "/metrics")[1]),
    }
    assert check.rc == bool(views["check"]) and code == (503 if views["health"] else 200), views
    if not host.corosync.alive:
        del views["cmap"]
    return views


def wait_views(hosts, *ids):
    """Waits until each view on `hosts` shows these findings once, and no others."""

    def agree(host):
        views = read_views(host)
        if any(sorted(found) != sorted(ids) for found in views.values()):
            raise ValueError(f"{views}\n{host.ctl('status', as_json=False).out}")
        return True

    for host in hosts:
        wait_for(lambda host=host: agree(host), 60, f"node {host.node} to show {ids}", interval=0.5)
        if ids:
            print(host.ctl("status", as_json=False).out)


@contextmanager
def run_site():
    """Yields two nodes with two links, two groups, an arbiter, and exporters without a grant."""
    with Cluster(2, networks=2) as cluster, Arbiters(cluster, 1) as arbiters:
        operator, (alpha, beta) = Installer(cluster), cluster
        cluster.start()
        jobs.adopt_cluster(operator)
        operator.systemctl(arbiters[0], "start", "assent-arbiterd")
        jobs.add_arbiter(operator, arbiters[0])
        for host in cluster:
            host.run("sh", "-c", "echo assent-exporter:x:54100:65534::/:/bin/false >>/etc/passwd")
        with Exporter(alpha, before=AS_EXPORTER), Exporter(beta, before=AS_EXPORTER):
            operator.ctl(alpha, "group add jobs")
            wait_views(cluster)
            assert 'group="jobs"' in fetch(beta, "/metrics")[1]
            yield operator, arbiters[0], alpha, beta


@pytest.mark.ci
def test_hazards_of_the_hosts_appear_in_all_views():
    with run_site() as (operator, _, alpha, beta):
        cluster = operator.cluster
        cluster.switches[1].cut(2)
        beta.write_secret("authkey", bytes(256))
        alpha.write_conf(alpha.read_conf() + "totem {\n")
        wait_views(cluster, "link-down", "files-differ", "conf-broken")
        unprivileged = beta.run(*AS_EXPORTER, beta.build.program("assentctl"), "status").stdout
        assert "corosync cannot restart on node1" in unprivileged

        # These steps are the remedies of the three findings.
        cluster.switches[1].heal()
        authkey = pathlib.Path(alpha.namespaces.path("/etc/corosync/authkey"))
        beta.write_secret("authkey", authkey.read_bytes())
        alpha.write_conf(beta.read_conf())
        wait_views(cluster)


def test_units_and_backups_that_would_not_survive_a_power_cut_are_warnings():
    """The links are those that systemctl creates. The host has a private copy of /etc."""
    with Cluster(size=1) as cluster:
        host = cluster.start()

        def list_warnings_after(commands):
            host.run("sh", "-ec", f"cd /etc/systemd/system; {commands}")
            findings = host.ctl("check").json["findings"]
            return " ".join(item["cause"] for item in findings if item["severity"] != "advice")

        wants, timer = "multi-user.target.wants", "timers.target.wants/assent-backup.timer"
        host.run(
            "sh", "-c", "rm -rf /etc/systemd; mkdir -p /run/systemd/system /etc/systemd/system"
        )
        host.start_monitor()
        wait_outage_risks(host, "unit-disabled")
        causes = list_warnings_after(f"mkdir {wants}; ln -s unit {wants}/assentd.service")
        assert "corosync is disabled" in causes and "assentd" not in causes
        assert not list_warnings_after(f"ln -s unit {wants}/corosync.service")
        assert "assentd is disabled or masked" in list_warnings_after(
            "ln -s /dev/null assentd.service"
        )
        assert not list_warnings_after(
            f"rm assentd.service; mkdir timers.target.wants; ln -s unit {timer}"
        )
        assert "has ever succeeded" in list_warnings_after(f"touch -h -d '2 days ago' {timer}")
        assert host.ctl("backup", f"{cluster.directory}/backups").rc == 0
        wait_outage_risks(host)


def test_accepted_setting_that_needs_a_restart_is_not_called_rejected():
    with Cluster(size=1) as cluster:
        host = cluster.start()
        assert host.ctl("config", "set", "max_write_bytes=500000", "--yes").rc == 0
        wait_for(lambda: "has accepted settings" in host.ctl("check").out, 30, "the advice")
        assert host.ctl("check").json["status"] == "healthy"
        assert host.status()["config_problem"] == ""


@pytest.mark.time_limit(400)
def test_stopped_services_appear_in_all_views():
    with run_site() as (operator, arbiter, alpha, beta):
        cluster = operator.cluster
        beta.agent.kill()
        wait_views(cluster, "agent-stopped")
        beta.agent.start()

        operator.systemctl(beta, "stop", "assentd")
        wait_views([alpha], "node-missing")
        wait_views([beta], "no-assentd")
        assert beta.ctl("status").rc == 69
        operator.systemctl(beta, "start", "assentd")
        wait_views(cluster)

        operator.systemctl(beta, "stop", "corosync")
        wait_views(cluster, "no-corosync")
        assert re.search(
            r"^node2 +no corosync +(kv|jobs)", beta.ctl("status", as_json=False).out, re.M
        )
        operator.systemctl(beta, "start", "corosync")
        wait_views(cluster)

        arbiter.daemon.stop()
        wait_views(cluster, "arbiter-missing")
        shutil.rmtree(arbiter.namespaces.path("/var/lib/assent-arbiter"))
        arbiter.daemon.start()
        wait_views(cluster, "arbiter-lacks-key")
        jobs.add_arbiter(operator, arbiter)

        operator.ctl(alpha, "group add rooms application=attached")
        wait_views(cluster, "node-unhealthy")


@pytest.mark.time_limit(300)
def test_pacemaker_decides_which_option_applies():
    with run_site() as (operator, _, alpha, _):
        cib = pathlib.Path(alpha.namespaces.path("/var/lib/pacemaker/cib/cib.xml"))
        cib.parent.mkdir(parents=True)
        cib.write_text(CIB.format("stop", "ignore"), "utf-8")
        wait_views([alpha], "fencing-ignores-quorum")
        with replace_program(alpha, "crm_mon", "exit 1"):
            cib.write_text(CIB.format("ignore", "stop"), "utf-8")
            wait_views(operator.cluster, "not-checked")
        wait_views(operator.cluster)


@pytest.mark.time_limit(400)
def test_status_follows_a_drain_a_failover_and_a_change_of_address():
    with run_site() as (operator, _, alpha, beta):
        log = pathlib.Path(alpha.directory, "log/watch.log")
        argv = [alpha.build.program("assentctl"), "status", "--watch"]
        watch = Process("status --watch", alpha.namespaces, argv, str(log))
        watch.start()

        def wait_shown(pattern):
            wait_for(lambda: re.search(pattern, log.read_text("utf-8")), 60, pattern, interval=0.2)

        beta.back_up()
        operator.ctl(alpha, "node drain")
        wait_shown("node1 +drained")
        wait_shown("backup completed on node2")
        operator.ctl(alpha, "node resume")
        power_off(beta)
        wait_shown(r"node2 has been offline for \d+ s")
        # The status omits the duration of a failover below 50 ms.
        wait_shown(r"node2 stopped responding; node1 became master( after [\d.]+ s)?\n")
        wait_views([alpha], "node-missing")
        assert "backup completed on node2" in alpha.ctl("status", as_json=False).out
        watch.kill()

        operator.systemctl(beta, "start", "corosync")
        boot(operator, beta)
        wait_views([alpha, beta])
        operator.systemctl(beta, "stop", "assentd", "corosync")
        for device in ("eth0", "eth1"):
            beta.run("ip", "address", "flush", device)
        wait_views([beta], "address-missing")


@pytest.mark.default_timeouts
def test_node_without_corosync_reports_no_false_elections():
    with Cluster(3) as cluster:
        cluster.start()
        former = cluster.wait_master()
        former.corosync.kill()
        cluster.wait_corosync([host.node for host in cluster if host is not former])
        wait_for(lambda: not former.status()["master"], 30, "the node to lose its master")
        for election in former.status()["elections"]:
            is_repeated = election["master"] == election["previous_master"]
            assert not is_repeated or election["pause_ms"] >= 300, election


def test_site_whose_group_cannot_be_opened_is_not_healthy():
    with run_site() as (operator, arbiter, *hosts):
        for host in hosts:
            operator.systemctl(host, "stop", "assentd")
            host.run("sh", "-c", "rm -r /var/lib/assent/jobs && touch /var/lib/assent/jobs")
            operator.systemctl(host, "start", "assentd")

        def shows_outage():
            [site] = arbiter.status()["sites"]
            return site["state"] == "outage" and "no-status" in site["reason"]

        wait_for(shows_outage, 30, "the arbiter to show the outage", interval=0.3)


def test_new_host_missing_key_and_hung_disk_are_named():
    with Cluster(3) as cluster:
        disk = Shim(cluster[3])
        cluster.start()
        cluster[2].run("rm", "/etc/corosync/authkey")
        wait_outage_risks(cluster[2], "conf-broken")
        disk.sync_delay(60)
        cluster[1].put("k", "v")
        assert wait_outage_risks(cluster[1], "disk-hung")["disk-hung"]["nodes"] == [3]
        jobs.reinstall_host(Installer(cluster), cluster[2])
        wait_outage_risks(cluster[2], "no-cluster")
