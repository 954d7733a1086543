"""Tests the return of hosts that have missed their removal."""

import glob
import re

import pytest

from assentcluster import wait_for, wait_stable
from assentcluster.corosync_conf import OWNERSHIP_LINE
from assentcluster.diagnostics import find_outage_risks
from assentcluster.installer import (
    boot,
    fresh_hosts,
    power_off,
    set_up_nodes,
    set_up_pair,
    wait_no_findings,
)

pytestmark = pytest.mark.time_limit(400)

HOST_DIRECTORIES = "/etc/assent /etc/corosync /var/lib/assent"


def wait_finding(host, name):
    return wait_for(
        lambda: find_outage_risks(host).get(name), 40, f"{name} on node {host.node}", interval=0.5
    )


def recover(operator, host, is_quorate=False):
    wait_stable(host, is_quorate=is_quorate, has_master=False)
    operator.ctl(host, "repair recover --yes")


def is_closed(host):
    result = host.ctl("get", "color", "--level", "local", as_json=False)
    return result.rc != 0 and "was removed" in result.err


def wait_closed(*hosts):
    wait_for(lambda: all(map(is_closed, hosts)), 40, "the hosts to close", interval=0.3)


def wait_loss(host, group):
    """Returns the first loss that the group reports."""

    def list_losses():
        return host.ctl("status", group=group).json["losses"]

    return wait_for(list_losses, 40, f"a loss in {group}", interval=0.3)[0]


def save_disk(host):
    host.run("sh", "-c", f"tar -cSf /run/disk.tar {HOST_DIRECTORIES}", timeout=60)


def restore_disk(host):
    script = f"find {HOST_DIRECTORIES} -mindepth 1 -delete; tar -C / -xf /run/disk.tar"
    host.run("sh", "-ec", script, timeout=60)


@pytest.mark.parametrize("is_managed", [True, False])
def test_lost_hosts_stay_closed_until_they_join_again(is_managed):
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        set_up_nodes(operator, alpha, beta, gamma)
        for host in () if is_managed else operator.cluster:
            host.write_conf(host.read_conf().replace(OWNERSHIP_LINE, ""))
        ledgers = operator.cluster.wait_voters()
        power_off(beta, gamma)
        wait_stable(alpha, is_quorate=False)
        # The repeated command no longer finds the lost voters in the ledger of the settings.
        assert operator.interrupt(alpha, "repair recover --yes", 2)
        recover(operator, alpha, is_quorate=True)
        boot(operator, beta, gamma)
        assert beta.put("color", "red", timeout=5).rc != 0
        assert ledgers[2] in wait_finding(beta, "host-removed")["cause"]
        assert "second quorum" in wait_finding(alpha, "host-removed")["cause"]

        power_off(alpha, beta, gamma)
        boot(operator, beta, gamma)
        wait_closed(beta, gamma)
        boot(operator, alpha)
        operator.ctl(alpha, "-t 60 wait writable")
        for host in (beta, gamma):
            operator.join(host, "--yes")
            assert glob.glob(f"{host.state_directory}/kv.replaced-*/segment-*")
        wait_no_findings(alpha, beta, gamma)
        assert beta.get("color") == "green"


def test_second_cluster_with_newer_settings_closes_when_it_reaches_the_survivor():
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        set_up_nodes(operator, alpha, beta, gamma)
        power_off(beta, gamma)
        recover(operator, alpha)
        conf = alpha.read_conf()
        power_off(alpha)
        boot(operator, beta, gamma)
        operator.ctl(beta, "-t 90 wait writable")
        for name in ("first", "second", "third"):
            operator.ctl(beta, f"key add {name}")
        operator.systemctl(alpha, "start", "assent-agent")
        wait_closed(beta, gamma)
        operator.systemctl(alpha, "start", "assentd")
        operator.ctl(alpha, "-t 60 wait writable")
        assert alpha.read_conf() == conf
        wait_loss(alpha, "_settings")
        operator.ctl(gamma, "cluster leave --yes")
        operator.join(beta, "--yes")
        assert not alpha.status()["losses"], "the second cluster has only held an election in kv"
        operator.ctl(alpha, "repair accept-loss --yes")
        wait_no_findings(alpha, beta)


@pytest.mark.parametrize("count", [2, 3, 5])
def test_writes_on_the_other_side_of_a_partition_are_reported_as_lost(count):
    """The operator recovers node 1, while the other nodes continue. Two nodes have an arbiter."""
    with fresh_hosts(count) as (operator, arbiter, alpha, *others):
        if count == 2:
            set_up_pair(operator, arbiter)
            operator.ctl(alpha, "-t 60 wait redundant")
        else:
            set_up_nodes(operator, alpha, *others)
        operator.cluster.switch.cut(1)
        recover(operator, alpha)
        operator.ctl(others[0], "-t 60 wait writable")
        index = others[0].put("color", "red").json["index"]
        operator.cluster.switch.heal()
        wait_closed(*others)
        assert wait_loss(alpha, "kv")["index"] == index
        assert wait_finding(alpha, "data-lost")["severity"] == "danger"

        for host in others:
            operator.join(host, "--yes")
            assert glob.glob(f"{host.state_directory}/kv.replaced-*/segment-*")
        wait_finding(others[0], "data-lost")
        operator.ctl(alpha, "repair accept-loss --yes")
        wait_no_findings(alpha, *others)


def test_host_that_joins_again_reports_the_lost_writes_of_its_renamed_ledger():
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        set_up_nodes(operator, alpha, beta, gamma)
        operator.cluster.switch.cut(1)
        recover(operator, alpha)
        operator.ctl(beta, "-t 60 wait writable")
        # The second write takes the confirmation of the first one to the disk.
        for color in ("red", "blue"):
            assert beta.put("color", color).rc == 0
        power_off(beta, gamma)
        operator.cluster.switch.heal()
        # This host's agent never learns of the removal.
        operator.ctl(beta, "cluster leave --yes --force=still-member")
        operator.join(beta, "--yes")
        wait_loss(alpha, "kv")


def test_node_that_was_removed_while_offline_is_closed_although_its_id_was_reused():
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        set_up_nodes(operator, alpha, beta, gamma)
        power_off(gamma)
        save_disk(gamma)
        wait_stable(alpha, beta)
        assert operator.interrupt(alpha, "cluster remove node3 --yes", 2)
        operator.ctl(alpha, "cluster remove node3 --yes")
        for _ in range(2):
            power_off(gamma)
            restore_disk(gamma)
            boot(operator, gamma)
            wait_closed(gamma)
            operator.join(gamma, "--yes")
            wait_no_findings(alpha, gamma)


def test_survivor_from_an_old_backup_does_not_close_a_node_that_has_joined_again():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        power_off(beta)
        recover(operator, alpha)
        operator.systemctl(alpha, "stop", "assentd")
        save_disk(alpha)
        operator.systemctl(alpha, "start", "assentd")
        operator.ctl(alpha, "-t 60 wait writable")
        operator.join(beta, "--yes")
        power_off(alpha, beta)
        restore_disk(alpha)
        boot(operator, alpha, beta)
        wait_for(lambda: beta.status()["cluster_id"], 30, "node 2 to open its groups")


def test_hosts_that_have_removed_each_other_only_report():
    with fresh_hosts(2) as (operator, _, alpha, beta):
        set_up_nodes(operator, alpha, beta)
        operator.cluster.switch.cut(2)
        for host in (alpha, beta):
            recover(operator, host)
        operator.cluster.switch.heal()
        # The first comparison can use a request that an agent sent before its own recovery.
        for host in (alpha, beta):
            wait_for(
                lambda: "each other" in wait_finding(host, "two-clusters")["cause"],
                40,
                f"node {host.node} to report a mutual removal",
                interval=0.5,
            )
        for host in (alpha, beta):
            assert host.put("color", "red").rc == 0


@pytest.mark.parametrize("is_removed_again", [False, True])
def test_node_that_another_tool_has_added_again_with_its_ledgers(is_removed_again):
    with fresh_hosts(3) as (operator, _, alpha, beta, gamma):
        cluster = operator.cluster
        set_up_nodes(operator, alpha, beta, gamma)
        conf = alpha.read_conf().replace(OWNERSHIP_LINE, "")

        def configure(text, *hosts):
            for host in hosts:
                host.write_conf(text)
            alpha.reload_corosync()

        configure(conf, *cluster)
        ledgers = cluster.wait_voters()
        operator.ctl(alpha, "cluster remove node3 --yes")
        power_off(gamma)
        configure(re.sub(r"node \{[^}]*nodeid: 3[^}]*\}", "", conf), alpha, beta)
        wait_for(
            lambda: any("left the nodelist" in "".join(host.agent.log_tail()) for host in cluster),
            40,
            "the agents to complete the removal",
        )
        configure(conf, alpha, beta)
        boot(operator, gamma)
        operator.join(gamma, "--yes")
        assert cluster.wait_voters() == ledgers

        power_off(gamma)
        if is_removed_again:
            power_off(beta)
            recover(operator, alpha)
            boot(operator, gamma)
            wait_closed(gamma)
        else:
            gamma.run("truncate", "-s", "9", "/var/lib/assent/settings.copy")
            boot(operator, gamma)
            wait_no_findings(gamma, alpha)
