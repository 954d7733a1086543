"""Runs the remedies that the findings about corosync print, and checks that they end the findings.

test_tie_breakers.py replaces corosync-qdevice, and tests/package/cluster-tools covers pcs.
"""

import pathlib
import re

import pytest

from assentcluster import Cluster, wait_for, wait_stable
from assentcluster.arbiters import Arbiters
from assentcluster.corosync_conf import QUORUM_DEVICE
from assentcluster.diagnostics import wait_outage_risks
from assentcluster.installer import Installer, fresh_hosts, set_up_pair, wait_no_findings

pytestmark = pytest.mark.default_timeouts


def run_commands(host, text):
    """Runs each of corosync's commands that `text` quotes."""
    commands = re.findall(r"'(corosync[^']*)'", text)
    assert commands, text
    for command in commands:
        host.run(*command.split())


def restart_corosync(cluster):
    for host in cluster:
        host.corosync.stop()
    cluster.start_corosync()
    wait_stable(*cluster)


@pytest.mark.parametrize(
    "size, arbiter_votes, options",
    [
        (2, "", {"quorum": "two_node: 1"}),
        (2, "", {"quorum": "auto_tie_breaker: 1"}),
        (2, "", {"quorum": QUORUM_DEVICE.replace("600000", "3000")}),
        (3, "", {"quorum": "expected_votes: 5"}),
        (3, "", {"votequorum": False}),
        (3, "last_man", {}),
        (4, "", {"quorum": "last_man_standing: 1"}),
    ],
    ids=lambda value: re.sub(r"\W+", "-", str(value))[:30],
)
def test_printed_section_is_supported_and_survives_a_failure(size, arbiter_votes, options):
    with (
        Cluster(size, Arbiters.conf(1, arbiter_votes), **options) as cluster,
        Arbiters(cluster, 1) as arbiters,
    ):
        # Cluster.start() would wait for a quorum provider.
        for host in cluster:
            host.corosync.start()
            host.daemon.start()
        arbiters.start(cluster.wait_master())
        arbiters.wait_agreed()
        [finding] = wait_outage_risks(cluster[1], "quorum-unsupported").values()
        for host in cluster:
            rest = re.sub(r"^quorum \{\n.*?^\}\n", "", host.read_conf(), flags=re.M | re.S)
            host.write_conf(rest + finding["configuration"])
        if "restart corosync" in finding["remedy"]:
            restart_corosync(cluster)
        else:
            run_commands(cluster[1], finding["remedy"])
        wait_no_findings(*cluster)
        arbiters.wait_agreed()
        cluster.switch.cut(size)
        cluster.wait_corosync(list(range(1, size)))
        cluster.wait_corosync([size], is_quorate=False)


@pytest.mark.ci
def test_file_that_corosync_rejects_prevents_a_drain():
    with fresh_hosts(2) as (operator, arbiter, alpha, beta):
        set_up_pair(operator, arbiter)
        valid = beta.read_conf()
        for old, new, message in (
            ("token: 1000", "token: 10s", '"10s" was given'),
            ("crypto_hash: sha256", "crypto_hash: none", "requires crypto_hash"),
            ("corosync_votequorum", "votequorum", "does not exist"),
            ("quorum {", "quorum {\n    two_node: 1", "excludes two_node"),
        ):
            for host in (alpha, beta):
                host.write_conf(valid.replace(old, new))
            report = wait_for(
                lambda text=message: text in (out := beta.ctl("check", as_json=False).out) and out,
                30,
                "corosync's message",
            )
            assert "conf-broken" in report and "not-reloaded" not in report, report
            assert message in operator.ctl(beta, "-t 3 node drain", 107)
        for host in (alpha, beta):
            host.write_conf(valid + "logging {\n to_logfile: yes\n logfile: /var/log/ring.log\n}\n")
        wait_no_findings(alpha, beta)
        operator.ctl(beta, "-t 30 node drain")


def test_remedies_load_the_file_and_restore_the_quorum():
    with Cluster(3) as cluster:
        cluster.start()
        first = cluster[1]
        for host in cluster:
            host.write_conf(host.read_conf().replace("token: 1000", "token: 2000"))
        run_commands(first, wait_outage_risks(first, "not-reloaded")["not-reloaded"]["remedy"])
        wait_no_findings(*cluster)
        first.run("corosync-quorumtool", "-e", "5")
        run_commands(first, wait_outage_risks(first, "expected-votes")["expected-votes"]["remedy"])
        wait_no_findings(*cluster)

        first.corosync.stop()
        [finding] = [f for f in first.ctl("check").json["findings"] if f["id"] == "no-corosync"]
        Installer(cluster).run(first, re.search("'(.*)'", finding["remedy"])[1] + "\n")
        wait_no_findings(*cluster)


def test_remedy_restarts_a_hung_corosync():
    with Cluster(3) as cluster:
        cluster.start()
        first = cluster[1]
        first.corosync.pause()
        [finding] = [f for f in first.ctl("check").json["findings"] if f["id"] == "no-corosync"]
        Installer(cluster).run(first, re.search("'(.*)'", finding["remedy"])[1] + "\n")
        wait_no_findings(*cluster)


def test_remedy_turns_on_encryption():
    with Cluster(3, "tls: off", transport="udpu") as cluster:
        cluster.start()
        remedy = wait_outage_risks(cluster[1], "no-crypto")["no-crypto"]["remedy"]
        lines = "\n".join(re.findall(r"\w+: \w+", remedy))
        cluster[1].run("corosync-keygen", "--key-file", "/run/new-authkey")
        key = pathlib.Path(cluster[1].namespaces.path("/run/new-authkey")).read_bytes()
        for host in cluster:
            host.write_secret("authkey", key)
            host.write_conf(host.read_conf().replace("transport: udpu", lines))
        restart_corosync(cluster)
        wait_no_findings(*cluster)
