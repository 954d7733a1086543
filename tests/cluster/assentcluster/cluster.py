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


def assert_alive(process):
    assert process.alive, f"{process.name} exited with code {process.exit_code}: " + "".join(
        process.log_tail(5)
    )


def read_statuses(hosts):
    """Returns the status of each host, or None in its place. All daemons must be running."""
    for host in hosts:
        assert_alive(host.daemon)
    return {host: host.status() for host in hosts}


def find_agreed_master(statuses):
    """Returns the master's host if all hosts follow it and can write, or raises LookupError."""
    masters = {status and status["can_write"] and status["master"] for status in statuses.values()}
    for host, status in statuses.items():
        if status and masters == {status["node"]}:
            return host
    raise LookupError(
        "; ".join(f"node {host.node}: {describe_status(statuses[host])}" for host in statuses)
    )


def check_ring(host, nodes, is_quorate):
    """Raises LookupError unless the host's corosync has this ring and this quorum state."""
    assert_alive(host.corosync)
    if (view := host.corosync_view()) != (is_quorate, nodes):
        raise LookupError(f"corosync of node {host.node} reports {view}")


def check_agent_reports(host, nodes):
    """Raises LookupError unless the host has current reports from exactly these nodes."""
    health = host.ctl("check").json
    states = {node["node"]: node["state"] for node in health["nodes"]}
    connected = [node for node in sorted(states) if states[node] in ("online", "not joined")]
    findings = [finding["id"] for finding in health["findings"]]
    if connected != nodes or "agent-stopped" in findings:
        raise LookupError(f"node {host.node} reports {states} and {findings}")


def wait_stable(*hosts, is_quorate=True, has_master=True, deadline=60):
    """Waits until corosync, assentd and the agents (if each host runs one) see exactly `hosts`.

    Each of these layers notices a change at its own time. If the hosts are quorate and should have
    a master, the function also waits until they can write and have saved the cluster's settings,
    and returns the master's host. If they are not quorate, it waits until none of them is master.
    """

    def check_layers():
        statuses = read_statuses(hosts)
        if silent := [host.node for host in hosts if not statuses[host]]:
            raise LookupError(f"assentd of the nodes {silent} does not respond")
        nodes = sorted(status["node"] for status in statuses.values())
        master = find_agreed_master(statuses) if is_quorate and has_master else None
        if not is_quorate and any(status["state"] == "master" for status in statuses.values()):
            raise LookupError("the master has not stepped down")
        for host, status in statuses.items():
            # A node that is cut off before it has received an entry does not know the voters.
            is_ready = not master or (status["index"]["last"] and host.has_settings())
            if sorted(status["view"]["members"]) != nodes or not is_ready:
                raise LookupError(f"node {host.node} is not ready: {describe_status(status)}")
        for host in hosts:
            check_ring(host, nodes, is_quorate)
        if all(host.agent and host.agent.alive for host in hosts):
            for host in hosts:
                check_agent_reports(host, nodes)
        return [master]

    what = f"nodes {[host.node for host in hosts]} to be stable"
    return wait_for(check_layers, deadline, what)[0]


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

    def start_corosync(self, nodes=None, deadline=60):
        """Starts corosync on `nodes` (default: all) and waits until they form one membership."""
        for node in nodes or self.hosts:
            self[node].corosync.start()
        self.wait_corosync(nodes, deadline=deadline)

    def wait_corosync(self, nodes=None, deadline=60, is_quorate=True):
        """Waits until `nodes` (default: all) are exactly the members of their ring.

        Use wait_stable() instead, unless assentd is absent or must not be waited for.
        """
        nodes = sorted(nodes or self.hosts)
        for node in nodes:
            wait_for(
                lambda node=node: check_ring(self[node], nodes, is_quorate) or True,
                deadline,
                f"a ring of {nodes} {'with' if is_quorate else 'without'} quorum",
            )

    def start(self, nodes=None, deadline=60):
        """Starts corosync and assentd on `nodes` (default: all), and returns wait_stable()."""
        self.start_corosync(nodes, deadline)
        hosts = [self[node] for node in nodes or self.hosts]
        for host in hosts:
            host.daemon.start()
        return wait_stable(*hosts, deadline=deadline)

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

    def wait_master(self, nodes=None, deadline=60):
        """Waits until `nodes` agree on a master among them and can write, and returns its host.

        By default, `nodes` are all nodes whose assentd is running. Unlike wait_stable(), this does
        not wait for corosync.
        """
        running = [host for host in self if host.daemon.alive]
        hosts = [self[node] for node in nodes] if nodes else running
        return wait_for(
            lambda: find_agreed_master(read_statuses(hosts)),
            deadline,
            f"nodes {[host.node for host in hosts]} to agree on a master that can write",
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

        return wait_for(find_stable_voters, deadline, f"nodes {nodes} to be the voters")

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
            find_common_index, deadline, "all nodes to have applied the same last index"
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
