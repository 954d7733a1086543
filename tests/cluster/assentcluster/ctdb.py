"""Samba's CTDB on the hosts of a cluster, with ctdb/ctdb-lock for its cluster lock."""

import contextlib
import os
import signal
import sys

from .build import TOP
from .process import Process
from .wait import wait_for

TTL_S = 4
CONF = f"""\
[logging]
    log level = NOTICE
[cluster]
    cluster lock = !{TOP}/ctdb/ctdb-lock --ttl {TTL_S}
    leader timeout = 3
[legacy]
    realtime scheduling = false
"""
# By default it takes 25 s to give a node up.
TUNABLES = "KeepaliveInterval=1\nKeepaliveLimit=3\nRerecoveryTimeout=1\nRecoveryBanPeriod=5\n"


class Ctdb:
    """Use it in a `with`, inside that of the cluster."""

    TAKEN, LOST = "Cluster lock taken successfully", "Cluster lock helper terminated"

    def __init__(self, cluster):
        self.cluster = cluster
        self.of = {}
        for host in cluster:
            for folder in ("etc/events/legacy", "persistent", "state", "volatile"):
                os.makedirs(os.path.join(host.folder, "lib/ctdb", folder))
            for name, text in (("ctdb.conf", CONF), ("ctdb.tunables", TUNABLES), ("notify.sh", "#!/bin/sh\n"),
                               ("nodes", "".join(f"{one.address}\n" for one in cluster))):
                with open(os.open(os.path.join(host.folder, "lib/ctdb/etc", name), os.O_WRONLY | os.O_CREAT, 0o755), "w") as file:
                    file.write(text)
            host.run("sh", "-ec", "mount --bind /var/lib/ctdb/etc /etc/ctdb; mkdir /run/ctdb")
            self.of[host.node] = Process(f"ctdbd of node {host.node}", host.namespaces, ["ctdbd", "--interactive"],
                                         os.path.join(host.folder, "log/ctdbd.log"), env={"PATH": host.build.search_path()})

    def __enter__(self):
        for process in self.of.values():
            process.start()
        return self

    def __exit__(self, kind, *_):
        for node, process in self.of.items():
            self.kill(node)
            if kind:
                sys.stdout.write(f"==== {process.name}, {process.log}\n" + "".join(process.log_tail(25)))

    def processes(self, node):
        """Pids of ctdbd and of all that it has started: all on the host but those of corosync and assentd."""
        host = self.cluster[node]
        return set(host.namespaces.processes()) - {process.pid for process in host.processes()} - set(host.guards())

    def kill(self, node):
        def gone():
            left = self.processes(node)
            for pid in left:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not left

        self.of[node].kill()
        wait_for(gone, 20, f"the end of ctdb on node {node}")

    def logged(self, nodes, text):
        """How often these have said that."""
        return sum(text in line for node in nodes for line in self.of[node].log_tail(1_000_000))

    def ask(self, node, *words):
        return self.cluster[node].run("ctdb", "-t", "2", "-T", "5", *words, check=False).stdout

    def wait_leader(self, nodes, deadline=90):
        """Until these have recovered, are healthy, and agree on one of them, whose node holds the claim. Returns that node."""
        def agreed():
            told = [self.ask(node, "status") for node in nodes]
            leaders = {text.rpartition("Leader:")[2].strip() for text in told}
            if len(leaders) != 1 or not all("Recovery mode:NORMAL" in text and "OK (THIS NODE)" in text for text in told):
                raise ValueError(told)
            leader = int(leaders.pop()) + 1
            held = [claim["node"] for claim in self.cluster[nodes[0]].ctl("claims").json["claims"]]
            return leader if leader in nodes and held == [leader] else None

        return wait_for(agreed, deadline, f"ctdb of nodes {nodes} to have one leader", interval=0.3)
