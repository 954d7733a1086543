"""A test cluster: hosts that are connected by a switch and run corosync and assentd."""

import json
import os
import shutil
import sys
import tempfile
import threading

from .build import Build
from .corosync_conf import assent_conf, corosync_conf
from .host import Host
from .switch import Switch
from .wait import wait_for

# With the product's default, a stall of a second causes an election.
STEADY_MASTER = "master_timeout_ms: 5000"


class KnownFault(Exception):
    """A test has met the fault of the product for which it is an expected failure."""


def describe_difference(first, second):
    """Describes the first few differences between two lists of key-value entries."""
    first_entries, second_entries = (
        {(entry.get("key"), entry.get("value")) for entry in entries} for entries in (first, second)
    )
    return (
        f"{len(first)} and {len(second)} entries; "
        f"{sorted(first_entries ^ second_entries)[:5]} are in only one list"
    )


def describe_status(status):
    """Summarizes why a node can or cannot write, for the message of a failed test."""
    if not status:
        return "no response"
    fields = ("master", "epoch", "can_write", "reason", "view", "voters")
    return json.dumps({name: status.get(name) for name in fields})


class Cluster:
    """A cluster of hosts. Use it as a context manager.

    On exit, all processes and namespaces are removed. The directory is removed too, unless
    `keep_directory` is set or the block failed, in which case the location of the logs is printed.

    Start processes in the thread that created the cluster, because a process is killed when the
    thread that started it exits. With several `networks`, corosync has one link on each network.
    """

    # Whether clusters get STEADY_MASTER. conftest.py sets this for each test that lacks the marker
    # default_timeouts, so benchmarks and other scripts measure the product's defaults.
    is_steady = False

    def __init__(
        self,
        size=3,
        assent="",
        build=None,
        directory=None,
        keep_directory=False,
        token=1000,
        make_switch=None,
        networks=1,
        replication=None,
        **conf,
    ):
        self.build = build or Build()
        self.token = token
        # Additional arguments for corosync_conf().
        self.conf = dict(conf, networks=networks)
        self.keep_directory = keep_directory
        self.directory = directory or tempfile.mkdtemp(
            prefix="assent-", dir=os.environ.get("ASSENT_TEST_DIR", "/var/tmp")
        )
        self.hosts = {}
        self.switches = []
        self.writers = []
        self.thread = threading.get_ident()
        try:
            for network in range(networks):
                self.switches.append(make_switch(self.build) if make_switch else Switch(network))
            for node in range(1, size + 1):
                self.hosts[node] = Host(
                    node, os.path.join(self.directory, f"node{node}"), self.build, self.switches
                )
            self.write_conf()
            self.write_assent_conf(
                f"replication: {replication}\n{assent}" if replication else assent
            )
        except BaseException:
            self.close()
            raise

    @property
    def switch(self):
        """Returns the switch of the first network."""
        return self.switches[0]

    def __getitem__(self, node):
        return self.hosts[node]

    def __iter__(self):
        return iter(self.hosts.values())

    def __len__(self):
        return len(self.hosts)

    def others(self, *nodes):
        """Returns all hosts except those of `nodes`."""
        return [host for host in self if host.node not in nodes]

    def __enter__(self):
        return self

    def __exit__(self, kind, value, trace):
        failed = kind is not None and issubclass(kind, Exception)
        if failed:
            print(f"{kind.__name__}: {value}")
            self.print_logs()
        leftover_pids = self.close(keep_logs=failed and kind is not KnownFault)
        if leftover_pids and kind is None:
            raise AssertionError(f"processes {leftover_pids} were still running after the test")

    def write_conf(self, nodes=None, **changes):
        """Writes corosync.conf on all hosts, with `nodes` (default: all) in the nodelist.

        Keyword arguments are passed to corosync_conf().
        """
        text = corosync_conf(
            nodes or list(self.hosts), **{"token": self.token, **self.conf, **changes}
        )
        for host in self:
            host.write_conf(text)

    def write_assent_conf(self, lines):
        """Writes assent.conf on all hosts, with `lines` in its `assent` section.

        Once the cluster has been bootstrapped, assentd takes only a host's own settings from the
        file. Use Host.change_settings() for the others.
        """
        self.assent = lines
        # The timeouts of assent's quorum device must exceed two master timeouts.
        has_device = "model: assent" in self.conf.get("quorum", "")
        if self.is_steady and not has_device and "master_timeout_ms" not in lines:
            lines += f"\n{STEADY_MASTER}"
        for host in self:
            host.write_assent_conf(assent_conf(lines))

    def start_corosync(self, nodes=None, deadline=30):
        """Starts corosync on `nodes` (default: all) and waits until they form one membership."""
        for node in nodes or self.hosts:
            self[node].corosync.start()
        self.wait_corosync(nodes, deadline=deadline)

    def wait_corosync(self, nodes=None, deadline=30):
        """
        Waits until `nodes` (default: all) are quorate and are exactly the members of the ring.
        """
        nodes = sorted(nodes or self.hosts)
        for node in nodes:
            host = self[node]
            wait_for(
                lambda host=host: self._assert_alive(host.corosync)
                and host.corosync_view() == (True, nodes),
                deadline,
                f"node {node}'s corosync to be quorate with members {nodes}",
                interval=0.05,
            )

    def start(self, nodes=None, deadline=30):
        """Starts corosync and assentd on `nodes` (default: all).

        Returns the master's host as soon as the master accepts writes and no ledger is empty. A
        node that is cut off before it has received its first entry does not know the voters.
        """
        self.start_corosync(nodes, max(deadline, 30))
        hosts = [self[node] for node in nodes or self.hosts]
        for host in hosts:
            host.daemon.start()
        master = self.wait_master(deadline=deadline)
        wait_for(
            lambda: all(host.indexes()["last"] for host in hosts),
            deadline,
            "every node to receive the first entry",
        )
        self.wait_settings(nodes, deadline)
        return master

    def wait_settings(self, nodes=None, deadline=30):
        """Waits until `nodes` (default: all) have confirmed settings, which grant permissions."""
        for node in nodes or self.hosts:
            # Only the host itself sees a disk that a test has mounted there.
            path = self[node].namespaces.path("/var/lib/assent/settings.copy")
            wait_for(
                lambda path=path: os.path.exists(path),
                deadline,
                f"node {node} to save the cluster's settings",
            )

    def bootstrap_from_snapshot(self, file, start):
        """Deletes all ledgers, bootstraps node 2 from the snapshot `file`, and lets the others
        join.

        No daemon may be running. `start(node)` must start a node's daemon and its dependencies.
        """
        for host in self:
            shutil.rmtree(f"{host.state_directory}/kv")
        start(2)
        wait_for(lambda: self[2].status()["view"]["members"], 20, "assentd to start")
        assert self[2].try_restore(file).rc == 107
        restored = self[2].try_restore(file, "--force")
        assert restored.rc == 0, str(restored)
        self.wait_master([2])
        for host in self.others(2):
            start(host.node)
        self.wait_voters()

    @staticmethod
    def _assert_alive(process):
        if not process.alive:
            raise AssertionError(
                f"{process.name} exited with code {process.exit_code}: "
                + "".join(process.log_tail(5))
            )
        return True

    def wait_master(self, nodes=None, deadline=15):
        """Waits until `nodes` agree on a master among them and can write. Returns the master's
        host.

        By default, `nodes` are all nodes whose assentd is running.
        """
        hosts = (
            [self[node] for node in nodes]
            if nodes
            else [host for host in self if host.daemon.alive]
        )
        node_ids = [host.node for host in hosts]

        def find_agreed_master():
            statuses = [self._assert_alive(host.daemon) and host.status() for host in hosts]
            masters = {status["master"] if status else None for status in statuses}
            master = masters.pop() if len(masters) == 1 else None
            if master in node_ids and all(status["can_write"] for status in statuses):
                return self[master]
            # wait_for() retries after this exception, and reports its text if the deadline passes.
            raise LookupError(
                "; ".join(
                    f"node {host.node}: " + describe_status(status)
                    for host, status in zip(hosts, statuses)
                )
            )

        return wait_for(
            find_agreed_master,
            deadline,
            f"nodes {node_ids} to agree on a master that can write",
            interval=0.05,
        )

    def wait_voters(self, nodes=None, deadline=60):
        """Waits until `nodes` (default: all) agree that they are the voters.

        No voter change may be pending for an existing node in `nodes`. Returns a dictionary that
        maps each node to its ledger ID.
        """
        nodes = sorted(nodes or self.hosts)
        absent = set(self.hosts) - set(nodes)

        def find_stable_voters():
            views = [self[node].show_group().json for node in nodes]
            voters = [
                {voter["node"]: voter["ledger_id"] for voter in view["voters"]} for view in views
            ]
            has_pending_change = any(
                item.get("node") not in absent
                for view in views
                for item in view["voter_changes"] + view["observers"]
            )
            if (
                has_pending_change
                or sorted(voters[0]) != nodes
                or any(view != voters[0] for view in voters)
            ):
                raise ValueError(f"members are {views}")
            return voters[0]

        return wait_for(
            find_stable_voters, deadline, f"nodes {nodes} to be the voters", interval=0.1
        )

    def wait_converged(self, nodes=None, deadline=30):
        """Waits until `nodes` (default: all) have confirmed and applied the same last entry.

        Returns the index of that entry.
        """
        hosts = [self[node] for node in (nodes or self.hosts)]

        def find_common_index():
            indexes = [host.indexes() for host in hosts]
            numbers = {
                index[name] for index in indexes for name in ("last", "confirmed", "applied")
            }
            if len(numbers) != 1:
                raise ValueError(f"indexes {indexes}")
            return numbers.pop()

        return wait_for(
            find_common_index,
            deadline,
            "all nodes to have applied the same last index",
            interval=0.05,
        )

    def check_same_contents(self, nodes=None):
        """Checks that local reads on `nodes` (default: all) return the same keys and values.

        Returns the entries.
        """
        contents = {}
        for host in (self[node] for node in nodes or self.hosts):
            result = host.ctl("scan", "--level", "local", timeout=30)
            assert result.rc == 0, f"node {host.node}: scan: exit {result.rc}: {result.err}"
            contents[host.node] = result.json["entries"]
        first, *others = contents
        for other in others:
            assert (
                contents[other] == contents[first]
            ), f"nodes {first} and {other} differ: " + describe_difference(
                contents[first], contents[other]
            )
        return contents[first]

    def print_logs(self, lines=5):
        for host in self:
            for line in host.log_tails(lines):
                sys.stdout.write(line)
        sys.stdout.flush()

    def close(self, keep_logs=False):
        """Stops all processes. Returns the PIDs of unexpected processes that had to be killed."""
        leftover_pids = []
        for writer in self.writers:
            writer.kill()
        for host in self:
            leftover_pids += host.close()
        for switch in self.switches:
            leftover_pids += switch.close()
        if keep_logs and not self.keep_directory:
            for host in self:
                shutil.rmtree(os.path.join(host.directory, "lib"), ignore_errors=True)
            print(f"logs and histories are in {self.directory}", flush=True)
        elif not self.keep_directory:
            shutil.rmtree(self.directory, ignore_errors=True)
        return leftover_pids


def move_master(cluster, node, group="kv"):
    def moved():
        cluster[node].ctl("master", "move", node, group=group)
        return all(host.ctl("status", group=group).json["master"] == node for host in cluster)

    wait_for(moved, 30, f"node {node} to be the master of {group}", interval=0.2)
