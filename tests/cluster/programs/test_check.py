"""Tests that `assentctl check` reports real configuration problems, and nothing else."""

import pathlib
import re

import pytest

from assentcluster import Cluster, jobs, wait_for, wait_stable
from assentcluster.runbook import Operator


def get_finding_ids(host):
    result = host.ctl("check", timeout=10)
    assert result.rc in (0, 1), str(result)
    return {finding["id"] for finding in result.json["findings"]} - {"no-backup"}


def wait_findings(host, *ids):
    """Waits for exactly these findings. The daemons compare their files only once a second."""
    wait_for(
        lambda: get_finding_ids(host) == set(ids),
        20,
        f"node {host.node} to report {' '.join(ids) or 'nothing'}",
    )


def replace_in_conf(hosts, old, new):
    for host in hosts:
        text = host.read_conf()
        assert old in text
        host.write_conf(text.replace(old, new, 1))


def reload(host, accepted=True):
    error = host.request_reload()
    assert (not error) == accepted, error


@pytest.mark.quick
def test_check_reports_configuration_problems():
    with Cluster(assent="port: 5407") as cluster:
        cluster.start()
        node1, _, node3 = cluster
        wait_findings(node1)

        replace_in_conf([node3], "quorum {\n", "quorum {\n    expected_votes: 5\n")
        wait_findings(node1, "not-reloaded")
        reload(node1)
        wait_findings(node1, "not-reloaded", "expected-votes")
        cluster.write_conf()
        reload(node1)
        wait_findings(node1)

        replace_in_conf(cluster, "quorum {\n", "quorum {\n    two_node: 1\n")
        reload(node1)
        wait_findings(node1, "quorum-unsupported")
        cluster.switch.cut(node3.node)
        # Both partitions are quorate, as the finding predicts.
        for ring in ([3], [1, 2]):
            cluster.wait_corosync(ring)
        cluster.switch.heal()
        wait_stable(*cluster)
        cluster.write_conf()
        reload(node1)
        wait_findings(node1)

        replace_in_conf(cluster, "ring0_addr: 10.77.0.3", "ring0_addr: 10.77.0.33")
        wait_findings(node1, "not-reloaded")
        reload(node1, accepted=False)
        wait_findings(node1, "not-reloaded")
        cluster.write_conf()
        reload(node1)

        replace_in_conf([node1], "totem {\n", "totem {{\n")
        reload(node1, accepted=False)
        wait_findings(node1, "conf-broken")

        cluster.write_conf()
        wait_findings(node1, "not-reloaded")
        reload(node1)
        wait_findings(node1)


def test_options_that_would_keep_assentd_from_restarting_are_reported():
    def check_with(line):
        defaults = pathlib.Path(host.namespaces.path("/etc/default/assentd"))
        defaults.write_text(f"#ASSENTD_OPTIONS=-x\n{line}\n", "ascii")
        health = host.ctl("check", timeout=20, env={"PATH": host.build.search_path()}).json
        return [item["cause"] for item in health["findings"] if item["id"] == "conf-broken"]

    with Cluster(1) as cluster:
        cluster.start()
        host = cluster[1]
        [cause] = check_with('ASSENTD_OPTIONS="--log-level verbose"')
        assert "invalid value 'verbose'" in cause
        assert check_with("ASSENTD_OPTIONS=--watchdgo=30")
        assert not check_with("ASSENTD_OPTIONS='--log-level debug'")
        assert not check_with('ASSENTD_OPTIONS=""')
        assert not check_with('LEVEL=debug\nASSENTD_OPTIONS="--log-level $LEVEL"')


def wait_finding(host, name):
    """Waits until `check` on `host` reports the finding, and returns it."""

    def find():
        findings = host.ctl("check", timeout=20).json["findings"]
        return next((finding for finding in findings if finding["id"] == name), None)

    return wait_for(find, 60, f"node {host.node} to report {name}", interval=0.3)


def wait_gone(host, name):
    wait_for(
        lambda: name not in host.ctl("check", timeout=20).out,
        60,
        f"node {host.node} to stop reporting {name}",
        interval=0.3,
    )


def run_remedy(operator, host, finding):
    """Runs the first command of a remedy on `host`, and waits until the finding disappears."""
    command = re.search(r"Run '(.*?)'", finding["remedy"])[1]
    operator.run(host, command + "\n")
    wait_gone(host, finding["id"])


@pytest.mark.time_limit(300)
def test_check_sees_the_hazards_on_other_hosts_and_its_remedies_work():
    with Cluster(2, networks=2) as cluster:
        operator, (alpha, beta) = Operator(cluster), cluster
        cluster.start()
        jobs.adopt_cluster(operator)
        run_remedy(operator, alpha, wait_finding(alpha, "no-backup"))
        wait_gone(beta, "no-backup")

        beta.agent.kill()
        run_remedy(operator, beta, wait_finding(alpha, "agent-stopped"))

        beta.write_secret("authkey", bytes(256))
        wait_finding(alpha, "files-differ")
        beta.write_secret("authkey", bytes(range(256)))
        wait_gone(alpha, "files-differ")

        cluster.switches[1].cut(2)
        assert "link 1" in wait_finding(alpha, "link-down")["cause"]
        assert "node2  online  1 of 2" in alpha.ctl("status", as_json=False).out
        cluster.switches[1].heal()

        options = "-x509 -newkey ed25519 -nodes -subj /CN=beta -days 1 -keyout /run/key"
        beta.run("openssl", "req", *options.split(), "-out", "/etc/assent/gateway.crt")
        beta.write_assent_conf("assent-gateway {\n    certificate: /etc/assent/gateway.crt\n}\n")
        wait_finding(alpha, "certificate-expires")


def test_check_reports_hung_corosync():
    with Cluster(1) as cluster:
        host = cluster.start()
        host.corosync.pause()
        assert "no-corosync" in get_finding_ids(host)
        host.corosync.resume()
        assert "no-corosync" not in get_finding_ids(host)
