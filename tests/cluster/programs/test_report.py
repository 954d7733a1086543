"""Tests which logs the reports of nodes and arbiters contain."""

import pathlib

from assentcluster import Cluster, wait_for
from assentcluster.arbiters import Arbiters

# The identifier and the unit of each program that can hold the cause of an outage.
SOURCES = {
    "assentd": "assentd",
    "assent-arbiterd": "assent-arbiterd",
    "assent-etcd": "assent-etcd",
    "assentctl": "assent-backup",
    "pacemaker-controld": "pacemaker",
    "sbd": "sbd",
    "systemd": "init.scope",
}


def run_with_journal(host, program, *arguments):
    """Runs a program with a journalctl that has one line for each source, because the hosts of the
    tests have no systemd. Checks that the output has all lines, and returns it.
    """
    script = pathlib.Path(host.namespaces.path("/run/bin/journalctl"))
    script.parent.mkdir(exist_ok=True)
    cases = [
        f'case "$* " in *"-t {name} "* | *"-u {unit} "*) echo "<{name}>" ;; esac'
        for name, unit in SOURCES.items()
    ]
    script.write_text("\n".join(["#!/bin/sh", *cases, ""]), "ascii")
    script.chmod(0o755)
    argv = ["sh", "-c", 'PATH=/run/bin:$PATH exec "$@"', "sh", program, *arguments]
    output = host.namespaces.run(argv).stdout
    assert [name for name in SOURCES if f"<{name}>" not in output] == [], output
    return output


def test_reports_of_a_node_and_an_arbiter_contain_all_logs():
    with Cluster(size=1) as cluster, Arbiters(cluster, 1) as (arbiter,):
        host = cluster.start()
        run_with_journal(host, host.build.program("assentctl"), "report", "-")
        command = (arbiter, host.build.program("assent-arbiterctl"), "report")
        assert "This arbiter serves" not in run_with_journal(*command)
        arbiter.daemon.start()
        wait_for(lambda: arbiter.ctl("status", check=False).returncode == 0, 30, "the arbiter")
        assert "This arbiter serves 0 clusters" in run_with_journal(*command)
