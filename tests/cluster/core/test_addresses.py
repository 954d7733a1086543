"""assentd connects over the addresses that corosync uses, for every file in corosync-conf/."""

import re
import time

import pytest

from assentcluster import Load, wait_for, wait_stable
from assentcluster.named_cluster import NamedCluster, list_files, make_hosts_file


def find_problems(host):
    """Returns the IDs of the findings of `assentctl check` that are worse than advice. Omits
    no-crypto, which is true of every udp and udpu cluster."""
    findings = host.ctl("check", timeout=20).json["findings"]
    return [
        finding["id"]
        for finding in findings
        if finding["severity"] != "advice" and finding["id"] != "no-crypto"
    ]


def expect_problems(host, *expected):
    def matches():
        found = find_problems(host)
        if found != list(expected):
            raise ValueError(found)
        return True

    wait_for(matches, 20, f"assentctl check to report {list(expected)}", interval=0.1)


def write_through_followers(cluster):
    master = cluster.wait_master()
    for follower in cluster.others(master.node):
        result = follower.put(f"key{follower.node}", "value", timeout=20)
        assert result.rc == 0, str(result)


def start_and_verify(cluster):
    cluster.start()
    cluster.wait_addresses(cluster.expected)
    write_through_followers(cluster)
    expect_problems(cluster[2])


def reload(cluster, pattern, replacement):
    """Replaces a regular expression in corosync.conf on all hosts and reloads the file."""
    cluster.text, count = re.subn(pattern, replacement, cluster.text)
    assert count, pattern
    for host in cluster:
        host.write_conf(cluster.text)
    cluster[1].reload_corosync()


def wait_knet_link(cluster, link, connected):
    def is_in_state(host, other):
        key = f"stats.knet.node{other.node}.link{link}.connected"
        output = host.run("corosync-cmapctl", "-m", "stats", "-g", key, check=False).stdout
        return output.strip().endswith(f"= {int(connected)}")

    wait_for(
        lambda: all(
            is_in_state(host, other) for host in cluster for other in cluster.others(host.node)
        ),
        30,
        f"knet link {link} to be {'up' if connected else 'down'}",
        interval=0.2,
    )


def cut_network(cluster, network):
    for host in cluster:
        cluster.switches[network].cut(host.node)


def check_link_priorities(cluster):
    """Link 1 is preferred. The connections leave it only while it is down, and the loss of the
    spare link causes no election."""
    cut_network(cluster, 1)
    cluster.wait_addresses("192.168.77.{n}")
    wait_knet_link(cluster, 1, connected=False)
    wait_stable(*cluster)
    write_through_followers(cluster)
    with Load(cluster, clients=3, rate=20) as load:
        epoch = cluster.wait_master().status(timeout=10)["epoch"]
        cluster.switches[1].heal()
        cluster.wait_addresses(cluster.expected)
        wait_knet_link(cluster, 1, connected=True)
        cut_network(cluster, 0)
        wait_knet_link(cluster, 0, connected=False)
        load.wait_confirmed(time.monotonic())
        assert cluster.wait_master().status(timeout=10)["epoch"] == epoch, "an election was held"
    assert set(load.counts()) == {"confirmed"}, load.counts()
    load.check()


def check_reloads(cluster):
    """A reload changes a priority and then removes the preferred link."""
    reload(cluster, "    linknumber: 1\n", "    knet_link_priority: 3\n    linknumber: 1\n")
    cluster.wait_addresses("192.168.78.{n}")
    reload(cluster, r"ring1_addr: .*|interface \{[^}]*linknumber: 1\s*\}", "")
    cluster.wait_addresses("192.168.77.{n}")
    write_through_followers(cluster)
    expect_problems(cluster[2])


def check_changed_names(cluster):
    """The names resolve to other addresses, and later not at all. A restarted assentd continues
    to use corosync's addresses, and check reports the difference."""
    moved_peer = make_hosts_file().replace("192.168.77.3", "192.168.77.33")
    for hosts_file, finding in ((moved_peer, "not-reloaded"), ("", "conf-broken")):
        cluster.write_hosts_file(hosts_file)
        expect_problems(cluster[2], finding)
        restart_daemon(cluster)


def check_refused_reload(cluster):
    """A refused reload removes the generated node IDs from cmap."""
    cluster.write_hosts_file("")

    def is_refused():
        error = cluster[1].request_reload()
        return error and "CS_ERR_TRY_AGAIN" not in error

    wait_for(is_refused, 20, "corosync to refuse the reload", interval=0.2)
    wait_for(
        lambda: "nodeid" not in cluster[2].run("corosync-cmapctl", "nodelist.").stdout,
        20,
        "the refused reload to remove the node IDs",
    )
    restart_daemon(cluster)
    for host in cluster:
        assert len(host.show_group(timeout=20).json["voters"]) == 3


def restart_daemon(cluster):
    follower = cluster.others(cluster.wait_master().node)[0]
    follower.daemon.kill()
    follower.daemon.start()
    cluster.wait_addresses(cluster.expected)
    write_through_followers(cluster)


def check_source_addresses(cluster):
    """The kernel prefers a floating address as the source, but assentd uses corosync's address."""
    for host in cluster:
        host.run("ip", "addr", "add", f"fd00:77::10{host.node}/64", "dev", "eth0", "nodad")
        host.run(
            "ip",
            "-6",
            "route",
            "add",
            "fd00:77::/65",
            "dev",
            "eth0",
            "src",
            f"fd00:77::10{host.node}",
        )
    restart_daemon(cluster)
    for host in cluster:
        sockets = host.run("ss", "-Htn", "state", "established").stdout
        assert ":5407" in sockets and "fd00:77::10" not in sockets, sockets


# Further checks that reuse the cluster of a file.
EXTRA_CHECKS = {
    "crmsh-udpu-high-bit": check_refused_reload,
    "pcs-names": check_source_addresses,
    "pcs-names-ipv4": check_changed_names,
    "proxmox-names": check_reloads,
    "proxmox-two-families": check_link_priorities,
}


assert set(EXTRA_CHECKS) <= set(list_files())


@pytest.mark.parametrize("file", list_files())
def test_cluster_starts_from_generated_configuration(file):
    with NamedCluster(file) as cluster:
        start_and_verify(cluster)
        if file in EXTRA_CHECKS:
            EXTRA_CHECKS[file](cluster)
