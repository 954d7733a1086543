"""A cluster that runs one of the files in corosync-conf/. The README there describes its hosts."""

import os
import re

from .build import TEST_DIRECTORY
from .cluster import Cluster, assert_alive
from .wait import wait_for

DIRECTORY = os.path.join(TEST_DIRECTORY, "corosync-conf")
NAMES = {1: "birch", 2: "cedar", 3: "larch"}
# The files describe real hosts. These sections keep corosync from changing the test machine.
SANDBOX = "system {\n    move_to_root_cgroup: no\n}\nresources {\n    watchdog_device: off\n}\n"
# assentd refuses to send its keys over an unencrypted transport unless it is configured to.
NO_TLS = "tls: off"


def list_files():
    """Returns the names of the files, without the suffix."""
    return sorted(name[:-5] for name in os.listdir(DIRECTORY) if name.endswith(".conf"))


def make_hosts_file():
    """Returns an /etc/hosts in which every name has an IPv4 and an IPv6 address."""
    return "".join(
        f"{prefix}{node} {name}{suffix}\n"
        for node, name in NAMES.items()
        for network, suffix in ((77, ""), (78, "-b"))
        for prefix in (f"192.168.{network}.", f"fd00:{network}::")
    )


def peer_addresses(host):
    """Returns the IP addresses of a host's peer connections. Raises LookupError if one is down."""
    links = (host.status() or {}).get("connections")
    if not links or not all(link["up"] for link in links):
        raise LookupError(f"peer connections of {NAMES[host.node]}: {links}")
    return {link["address"].rsplit(":", 1)[0].strip("[]") for link in links}


class NamedCluster(Cluster):
    """Three hosts with names and both address families on two networks. `Host.node` is the number
    of the host, which differs from its node ID if corosync generates the IDs."""

    def __init__(self, file, **options):
        super().__init__(networks=2, **options)
        try:
            with open(os.path.join(DIRECTORY, file + ".conf")) as conf:
                text = conf.read()
            self.expected = re.search(r"^# expect: (\S+)$", text, re.MULTILINE)[1]
            self.text = text + SANDBOX
            self.write_assent_conf(NO_TLS if "transport: udp" in text else "")
            self.write_hosts_file(make_hosts_file())
            for host in self:
                self._configure_host(host)
        except BaseException:
            self.close()
            raise

    def _configure_host(self, host):
        node = host.node
        with open(os.path.join(host.directory, "nsswitch.conf"), "w") as nsswitch:
            nsswitch.write("passwd: files\ngroup: files\nhosts: files\n")
        script = [
            f"echo {NAMES[node]} > /proc/sys/kernel/hostname",
            f"mount --bind '{host.directory}/hosts' /etc/hosts",
            f"mount --bind '{host.directory}/nsswitch.conf' /etc/nsswitch.conf",
            f"ip addr add fe80::{node}/64 dev eth0 nodad",
        ]
        for device, network in (("eth0", 77), ("eth1", 78)):
            script += [
                f"ip -4 addr flush dev {device}",
                f"ip addr add 192.168.{network}.{node}/24 dev {device}",
                f"ip addr add fd00:{network}::{node}/64 dev {device} nodad",
            ]
        host.run("sh", "-ec", "\n".join(script))
        host.write_conf(self.text)

    def write_hosts_file(self, text):
        """Replaces /etc/hosts on all hosts."""
        for host in self:
            with open(os.path.join(host.directory, "hosts"), "w") as hosts:
                hosts.write(text)

    def wait_corosync(self, nodes=None, deadline=60):
        """Waits until corosync is quorate with three members on every host."""

        def is_complete(host):
            assert_alive(host.corosync)
            quorate, members = host.corosync_view()
            return quorate and len(members) == len(self)

        for host in self:
            wait_for(
                lambda host=host: is_complete(host),
                deadline,
                f"corosync on {NAMES[host.node]} to have all members",
                interval=0.1,
            )

    def wait_addresses(self, pattern, deadline=30):
        """Waits until every peer connection leads to `pattern`, where {n} is the host's number."""

        def check_host(host):
            addresses = peer_addresses(host)
            if addresses != {pattern.format(n=other.node) for other in self.others(host.node)}:
                raise ValueError(f"{NAMES[host.node]} is connected to {sorted(addresses)}")
            return True

        wait_for(
            lambda: all(check_host(host) for host in self),
            deadline,
            f"all peer connections to use {pattern}",
            interval=0.1,
        )
