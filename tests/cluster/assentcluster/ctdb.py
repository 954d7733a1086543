"""Runs Samba's CTDB on the hosts of a cluster, with integrations/ctdb/ctdb-lock as cluster lock."""

import contextlib
import os
import select
import shutil
import signal
import sys
import threading
import time

from .build import TOP
from .process import Process
from .wait import wait_for

HELPER = f"{TOP}/integrations/ctdb/ctdb-lock"
CONF = """\
[logging]
    log level = NOTICE
[cluster]
    cluster lock = !{helper} {lock_options}
    {cluster_options}
[legacy]
    realtime scheduling = false
"""


class Ctdb:
    """The CTDB daemons of a cluster. Use it as a context manager, nested inside that of the
    cluster.

    All timers have their defaults unless the arguments change them. The block fails if two nodes
    ever held the cluster lock at the same time.
    """

    # Messages in CTDB's log.
    TAKEN = "Cluster lock taken successfully"
    LOST = "Cluster lock helper terminated"
    RELEASED = "Releasing cluster lock"
    STARTED = "Starting CTDBD"
    RECOVERING = "Recovery mode set to ACTIVE"
    RECOVERED = "Recovery complete"
    RECOVERY_FAILED = "database recovery failed"
    BANNED = "Banning this node"

    def __init__(self, cluster, lock_options="", cluster_options="", tunables="", addresses=()):
        self.cluster = cluster
        self.by_node = {}
        conf = CONF.format(
            helper=HELPER, lock_options=lock_options, cluster_options=cluster_options
        )
        files = {
            "ctdb.conf": conf,
            "ctdb.tunables": tunables,
            "notify.sh": "#!/bin/sh\n",
            "nodes": "".join(f"{host.address}\n" for host in cluster),
        }
        if addresses:
            files["public_addresses"] = "".join(f"{address}/24 eth0\n" for address in addresses)
        for host in cluster:
            directory = os.path.join(host.directory, "lib/ctdb")
            for name in ("etc/events/legacy", "persistent", "state", "volatile", "scripts"):
                os.makedirs(os.path.join(directory, name))
            for name, text in files.items():
                with open(os.path.join(directory, "etc", name), "w") as file:
                    file.write(text)
            os.chmod(os.path.join(directory, "etc/notify.sh"), 0o755)
            if addresses:
                shutil.copy("/etc/ctdb/functions", os.path.join(directory, "etc"))
                shutil.copy(
                    "/etc/ctdb/events/legacy/10.interface.script",
                    os.path.join(directory, "etc/events/legacy"),
                )
            host.run("sh", "-ec", "mount --bind /var/lib/ctdb/etc /etc/ctdb; mkdir /run/ctdb")
            self.by_node[host.node] = Process(
                f"ctdbd of node {host.node}",
                host.namespaces,
                ["ctdbd", "--interactive"],
                os.path.join(host.directory, "log/ctdbd.log"),
                env={"PATH": f"{host.build.search_path()}:{os.environ['PATH']}"},
            )
        self._log_offsets = dict.fromkeys(self.by_node, 0)
        self._log_lines = []  # (time.monotonic(), node, text)
        self._holders = set()
        self._simultaneous_holders = set()
        self._mutex = threading.Lock()
        self._stopping = threading.Event()
        self._monitor = threading.Thread(target=self._monitor_logs, daemon=True)

    def __enter__(self):
        for process in self.by_node.values():
            process.start()
        self._monitor.start()
        return self

    def __exit__(self, kind, *_):
        self._stopping.set()
        self._monitor.join()
        for node, process in self.by_node.items():
            self.kill(node)
            if kind:
                print(f"==== {process.name}, {process.log}")
                sys.stdout.writelines(process.log_tail(25))
        assert (
            not self._simultaneous_holders
        ), f"nodes {self._simultaneous_holders} held the cluster lock at the same time"

    def _read_logs(self):
        """Records the new lines of all logs. Returns the running nodes that hold the lock."""
        with self._mutex:
            for node, process in self.by_node.items():
                with open(process.log, "rb") as log:
                    log.seek(self._log_offsets[node])
                    complete, newline, _ = log.read().rpartition(b"\n")
                self._log_offsets[node] += len(complete) + len(newline)
                for line in complete.decode(errors="replace").splitlines():
                    self._log_lines.append((time.monotonic(), node, line))
                    if self.TAKEN in line:
                        self._holders.add(node)
                    elif any(text in line for text in (self.LOST, self.RELEASED, self.STARTED)):
                        self._holders.discard(node)
                if not process.alive:
                    self._holders.discard(node)
            return set(self._holders)

    def _monitor_logs(self):
        while not self._stopping.wait(0.1):
            # The logs are read one at a time, so a second pass must confirm an overlap.
            holders = self._read_logs() & self._read_logs()
            if len(holders) > 1:
                self._simultaneous_holders |= holders

    def log_times(self, nodes, text, since=0):
        """Returns the times (time.monotonic) at which `nodes` logged `text`."""
        self._read_logs()
        return [
            moment
            for moment, node, line in self._log_lines
            if node in nodes and text in line and moment >= since
        ]

    def logged(self, nodes, text):
        """Returns how often `nodes` have logged `text`."""
        return len(self.log_times(nodes, text))

    def wait_logged(self, nodes, text, since, deadline=90):
        """Waits until one of `nodes` logs `text`. Returns the number of seconds after `since`."""
        return (
            wait_for(
                lambda: self.log_times(nodes, text, since),
                deadline,
                f"one of the nodes {nodes} to log '{text}'",
                interval=0.2,
            )[0]
            - since
        )

    def processes(self, node):
        """Returns the pids of all processes on the host except those of corosync and assentd."""
        host = self.cluster[node]
        others = {process.pid for process in host.processes()} | set(host.watchdogs())
        return set(host.namespaces.processes()) - others

    def kill(self, node):
        def kill_remaining():
            remaining = self.processes(node)
            for pid in remaining:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            return not remaining

        self.by_node[node].kill()
        wait_for(kill_remaining, 20, f"the CTDB processes of node {node} to exit")

    def run_tool(self, node, *arguments):
        return self.cluster[node].run("ctdb", "-t", "2", "-T", "5", *arguments, check=False).stdout

    def wait_leader(self, nodes, deadline=90, claims_from=None):
        """Waits until `nodes` have recovered, are healthy and agree on a leader among them that
        holds the claim. Returns the leader. The claim is read on node `claims_from`, by default the
        first of `nodes`."""

        def find_agreed_leader():
            leaders = set()
            for node in nodes:
                status = self.run_tool(node, "status")
                if "Recovery mode:NORMAL" not in status or "OK (THIS NODE)" not in status:
                    raise ValueError(status)
                leaders.add(int(status.rpartition("Leader:")[2]) + 1)
            claims = self.cluster[claims_from or nodes[0]].ctl("lock", "--list").json["locks"]
            holders = [claim["node"] for claim in claims]
            if list(leaders) != holders or holders[0] not in nodes:
                raise ValueError(f"leaders {leaders}, holders of the claim {holders}")
            return holders[0]

        return wait_for(
            find_agreed_leader, deadline, f"ctdb of nodes {nodes} to have one leader", interval=0.5
        )

    def recover(self, node):
        """Requests a recovery on `node` and waits until the leader has completed it."""
        began = time.monotonic()
        self.cluster[node].run("ctdb", "recover", timeout=60)
        return self.wait_logged(list(self.by_node), self.RECOVERED, began, 60)


def read_helper_status(helper):
    """Returns the helper's next status code, or "" at end of file.
    CTDB interprets the end of file as the loss of the lock.
    """
    assert select.select([helper.stdout], [], [], 30)[0], "the helper wrote no status within 30 s"
    return os.read(helper.stdout.fileno(), 10).decode()
