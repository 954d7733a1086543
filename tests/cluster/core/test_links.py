"""Tests the peer connections: authentication, encryption, and the loss of a network or an address.
"""

import os
import re
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import TOP
from assentcluster.capture import Capture
from assentcluster.corosync_conf import address
from assentcluster.installer import wait_no_findings

# Simulates an unprivileged local user who knows the addresses, the node IDs, the cluster name and
# the protocol. The program connects to the address sys.argv[1], claims to be the node sys.argv[2],
# and prints the response in hexadecimal.
IMPOSTOR_PROGRAM = r"""
import os, socket, struct, sys

def field(number, value):
    if isinstance(value, int):
        return bytes([number << 3]) + varint(value)
    return bytes([number << 3 | 2]) + varint(len(value)) + value

def varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)

def frame(kind, payload):
    return struct.pack("<I", len(payload) + 1) + bytes([kind]) + payload

def forwarded(key, operation):
    request = field(1, key) + field(2, b"kv") + field(6, 5000) + operation
    return frame(5, field(1, b"kv") + field(2, key) + field(3, request))

assert os.getuid() != 0
link = socket.create_connection((sys.argv[1], 5407), 5)
hello = field(1, int(sys.argv[2])) + b"\x11" + os.urandom(8) + field(3, os.urandom(32))
put = field(1, field(1, b"stolen") + field(2, b"by nobody"))
proof = os.urandom(32) + field(1, 1) + field(2, 1)
link.sendall(frame(1, hello) + frame(6, proof) + forwarded(1, field(7, field(1, put)))
             + forwarded(2, field(11, field(1, int(sys.argv[2])))))
link.settimeout(5)
got = b""
try:
    while more := link.recv(4096):
        got += more
except ConnectionError:
    pass
print(got.hex())
"""


def impersonate_node(host, node):
    """
    Connects to `host` as its local user nobody, claims to be `node`, and returns the response.
    """
    result = host.run(
        "setpriv",
        "--reuid=65534",
        "--regid=65534",
        "--clear-groups",
        "/usr/bin/python3",
        "-c",
        IMPOSTOR_PROGRAM,
        host.address,
        str(node),
    )
    return bytes.fromhex(result.stdout.strip())


def check_impostor_is_refused(cluster, master):
    before = master.status()
    for host in cluster:
        for node in cluster.hosts:
            response = impersonate_node(host, node)
            # The response is a HELLO (a random number, a nonce and the TLS flag) and an empty
            # PROOF.
            assert len(response) == 4 + 1 + 9 + 34 + 2 + 4 + 1 and response.endswith(
                b"\x01\0\0\0\x06"
            ), response
    after = master.status()
    assert (after["epoch"], after["master"]) == (before["epoch"], before["master"]), (before, after)
    assert master.get("stolen") is None


def put_large(host, key):
    return host.ctl("put", key, "-", input="x" * 200_000, timeout=20)


def cut_network(cluster, network):
    """Disconnects all hosts from `network`. Returns the seconds until a large and a small write
    through each node are confirmed.
    """
    for host in cluster:
        cluster.switches[network].cut(host.node)
    began = time.monotonic()
    for host in cluster:
        result = put_large(host, f"large{network}-{host.node}")
        assert result.rc == 0, f"switch {network} is down: {result}"
        result = host.put(f"small{network}-{host.node}", "v")
        assert result.rc == 0, f"switch {network} is down: {result}"
    return time.monotonic() - began


def link_addresses(host):
    """
    Returns the addresses of the host's peer connections. Raises LookupError unless all are up.
    """
    links = host.status()["connections"]
    if not all(link["up"] for link in links):
        raise LookupError(f"node {host.node}: {links}")
    return {link["address"] for link in links}


def renumber(cluster, host):
    """Gives the host new addresses and returns them.
    corosync is restarted on all hosts, because it cannot change addresses in a reload. assentd
    keeps running.
    """
    for other in cluster:
        other.corosync.kill()
    changes = {address(host.node, network): address(host.node + 30, network) for network in (0, 1)}
    for network, new in enumerate(changes.values()):
        host.run("ip", "addr", "flush", "dev", f"eth{network}")
        host.run("ip", "addr", "add", f"{new}/24", "dev", f"eth{network}")
    for other in cluster:
        path = os.path.join(other.directory, "etc/corosync.conf")
        with open(path) as conf:
            text = conf.read()
        for old, new in changes.items():
            text = text.replace(f"{old}\n", f"{new}\n")
        other.write_conf(text)
    cluster.start_corosync()
    return set(changes.values())


def corosync_uses(host, network, cluster):
    """Returns whether the host's corosync is connected to every other node over `network`."""
    keys = [
        f"stats.knet.node{other.node}.link{network}.connected"
        for other in cluster.others(host.node)
    ]
    return all(
        host.run("corosync-cmapctl", "-m", "stats", "-g", key, check=False)
        .stdout.strip()
        .endswith("= 1")
        for key in keys
    )


def put_on_master(cluster, key):
    """Makes a large write directly on the current master, because followers cannot forward it."""
    masters = [host for host in cluster if (host.status() or {}).get("state") == "master"]
    return any(put_large(host, key).rc == 0 for host in masters)


def check_writes_without_peer_connections(cluster):
    """Checks that a master still accepts large writes while TCP between the nodes is blocked but
    corosync works.
    """
    for host in cluster:
        for switch in cluster.switches:
            switch.cut(host.node, "side")
    # Write several times, because the first writes may be in flight while the connections fail.
    for number in range(3):
        wait_for(
            lambda number=number: put_on_master(cluster, f"cut{number}"),
            30,
            "a master to accept 200 kB without peer connections",
        )
    for switch in cluster.switches:
        switch.heal()


def read_cmap(host, *arguments):
    return dict(
        re.findall(r"(\S+) \(\w+\) = (.*)", host.run("corosync-cmapctl", *arguments).stdout)
    )


@pytest.mark.default_timeouts
def test_timers_of_the_pcs_guide_load_and_survive_the_loss_of_each_link():
    with open(os.path.join(TOP, "doc/how-to/pcs.md"), encoding="utf-8") as page:
        timers, link = re.search(
            r"^```\n( +seqno_unchanged_const.*?\n)(.*?)^```", page.read(), flags=re.M | re.S
        ).groups()
    timers += link + link.replace("linknumber: 0", "linknumber: 1")
    with Cluster(token=None, networks=2) as cluster:
        first = cluster.start()

        def count_rings():
            return read_cmap(first, "-m", "stats")["stats.srp.operational_entered"]

        def wait_link(network):
            wait_for(
                lambda: all(corosync_uses(host, network, cluster) for host in cluster),
                30,
                f"corosync to use network {network}",
            )

        wait_link(1)
        rings = count_rings()
        for host in cluster:
            host.write_conf(host.read_conf().replace("totem {\n", "totem {\n" + timers))
        first.reload_corosync()
        wait_no_findings(*cluster)
        for host in cluster:
            loaded = read_cmap(host, "runtime.config.totem.")
            assert loaded["runtime.config.totem.seqno_unchanged_const"] == "5"
            for network in (0, 1):
                prefix = f"runtime.config.totem.interface.{network}.knet_ping_"
                assert (loaded[prefix + "interval"], loaded[prefix + "timeout"]) == ("200", "500")
        for network in (0, 1):
            cut_network(cluster, network)
            wait_for(lambda n=network: not corosync_uses(first, n, cluster), 30, "the link to fail")
            cluster.switches[network].heal()
            wait_link(network)
        assert count_rings() == rings


@pytest.mark.default_timeouts
def test_peer_connections_survive_faults_on_two_networks():
    """An unprivileged user cannot impersonate a node. Writes continue when each of the two networks
    fails in turn, when all TCP between the nodes is blocked, and after a host's addresses change.
    """
    with Cluster(networks=2) as cluster:
        master = cluster.start()
        check_impostor_is_refused(cluster, master)
        for network in (0, 1):
            seconds = cut_network(cluster, network)
            print(
                f"# switch {network} down: three large and three small writes took {seconds:.1f} s"
            )
            for host in cluster:
                other = f"10.{78 - network}.0."
                wait_for(
                    lambda host=host: all(
                        address.startswith(other) for address in link_addresses(host)
                    ),
                    30,
                    f"node {host.node}'s links to use the other network",
                )
            cluster.switches[network].heal()
            wait_for(
                lambda network=network: all(
                    corosync_uses(host, network, cluster) for host in cluster
                ),
                20,
                f"corosync to use network {network} again",
            )
        cluster.wait_master()
        check_writes_without_peer_connections(cluster)
        moved = cluster[3]
        addresses = renumber(cluster, moved)
        cluster.wait_master()
        for host in cluster.others(moved.node):
            wait_for(
                lambda host=host: addresses
                & {address.split(":")[0] for address in link_addresses(host)},
                30,
                f"node {host.node} to find node {moved.node} at a new address",
            )
        for host in cluster:
            result = put_large(host, f"renumbered-{host.node}")
            assert result.rc == 0, f"renumbered: {result}"
        cluster.wait_converged()


@pytest.mark.ci
def test_tls_hides_writes_and_mismatch_is_reported():
    """With TLS, written values do not appear on the network. Nodes with different `tls` settings
    report the mismatch.
    """
    for tls in ("off", "on"):
        with Cluster(assent=f"tls: {tls}", replication="tcp") as cluster:
            master = cluster.start()
            with Capture(master, 5407, "a-secret-value") as capture:
                for number in range(20):
                    assert master.put(f"a-secret-value-{number}", "a-secret-value").rc == 0
                cluster.wait_converged()
            assert capture.packets > 20, capture.packets
            assert (capture.found > 0) == (
                tls == "off"
            ), f"tls {tls}: {capture.found} of {capture.packets} packets"
    with Cluster(assent="port: 5407") as cluster:
        cluster[3].write_assent_conf(
            cluster[3].read_assent_conf().replace("port: 5407", "tls: off")
        )
        cluster.start_corosync()
        for host in cluster:
            host.daemon.start()
        cluster.wait_master([1, 2])
        wait_for(
            lambda: any(
                link["node"] == 3 and "has 'tls: on', but the peer does not" in link["reason"]
                for link in cluster[1].status()["connections"]
                if not link["up"]
            ),
            30,
            "the mismatch to be reported",
        )


def use_host_names(cluster):
    """Replaces the addresses in the nodelist with names that /etc/hosts resolves."""
    names = {host.address: f"host{host.node}" for host in cluster}
    for host in cluster:
        file = os.path.join(host.directory, "hosts")
        with open(file, "w") as hosts:
            hosts.writelines(f"{ip} {name}\n" for ip, name in names.items())
        host.run("mount", "--bind", file, "/etc/hosts")
        text = host.read_conf()
        for ip, name in names.items():
            text = text.replace(f"ring0_addr: {ip}\n", f"ring0_addr: {name}\n")
        host.write_conf(text)


def test_daemon_starts_when_host_names_no_longer_resolve():
    """A restarted daemon uses the addresses that corosync resolved earlier."""
    with Cluster() as cluster:
        use_host_names(cluster)
        cluster.start()
        for host in cluster:
            host.run("umount", "/etc/hosts")
        host = cluster[2]
        host.daemon.kill()
        host.daemon.start()
        cluster.wait_master()
        assert {
            link.split(":")[0]
            for link in wait_for(lambda: link_addresses(host), 30, "the peer connections to be up")
        } == {"10.77.0.1", "10.77.0.3"}
        assert host.put("k", "v").rc == 0


def test_links_adapt_to_path_mtu_black_hole():
    """All paths silently drop packets above 1,300 bytes, as many tunnels do. The first 20 kB write
    is delayed, and the connections use small packets from then on.
    """
    with Cluster(replication="tcp") as cluster:
        master = cluster.start()
        for host in cluster:
            host.run("ip", "link", "set", "dev", "eth0", "gso_max_segs", "1")
        cluster.switch.drop_large_packets(1300)
        first = master.put("large", "x" * 20_000, timeout=20)
        assert first.rc == 0, str(first)

        def uses_small_packets():
            sockets = master.run("ss", "-Htin", "state", "established", "dport", "5407").stdout
            return [int(size) < 1300 for size in re.findall(r" mss:(\d+)", sockets)] == [True] * 2

        wait_for(uses_small_packets, 30, "both connections of the master to use small packets")
        assert master.put("large", "x" * 20_000).rc == 0
        assert "path-mtu" in master.ctl("check").out
        print(f"# the first write took {first.seconds:.1f} s")

        def count_open_probes():
            """A probe whose segments are dropped stays in the send queue."""
            sockets = master.run("ss", "-Htn", "dport", "5407").stdout
            return len(re.findall(r"^\S+ +0 +900[01] ", sockets, re.M))

        wait_for(lambda: count_open_probes() >= 2, 30, "a probe of each path")
        assert "path-mtu" in master.ctl("check").out
        # The paths are now those of a network whose packet loss has ended.
        cluster.switch.heal()
        wait_for(lambda: "path-mtu" not in master.ctl("check").out, 30, "the finding to end")
