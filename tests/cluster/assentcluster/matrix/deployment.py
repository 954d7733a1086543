"""A cluster that runs one application, together with a record of what its clients were told."""

import copy
import itertools
import os
import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

from ..arbiters import Arbiters
from ..cluster import Cluster
from ..host import Host
from ..runbook import Operator
from ..shim import Shim
from ..wait import wait_for
from .contents import Contents, WrongContents
from .disks import ARBITER_DISK, NODE_DISKS, Disks

# Maps each topology to its numbers of nodes and arbiters.
TOPOLOGIES = {"three_nodes": (3, 0), "arbiter": (2, 1)}
# The ledger is small so that it is compacted soon. The disks cannot hold the default backlog.
SETTINGS = """
max_write_bytes: 262144
ledger_segment_bytes: 1M
ledger_retain_bytes: 1M
backlog_limit_bytes: 32M
"""
BALLAST = "0123456789" * 20_000
DEADLINE_S = 60
HEALTHY_STATUS = r"the loss of any.*application: \w+, healthy"


@contextmanager
def deploy(application, topology, can_skip_syncs=False, startup_wait=None):
    """Yields a healthy Deployment that contains some keys.

    `startup_wait` is the value of startup_wait_ms, or None for the default.
    """
    node_count, arbiter_count = TOPOLOGIES[topology]
    settings = Arbiters.conf(arbiter_count) + SETTINGS
    # The timeout is long because several clusters share the machine, but it must fit the quorum
    # device that a pair gets when its second node joins.
    settings += f"master_timeout_ms: {1400 if arbiter_count else 2000}\n"
    settings += f"startup_wait_ms: {startup_wait}\n" if startup_wait else ""
    settings += f"kv {{\n{application.settings}}}\n" if application.settings else ""
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(node_count, settings, application.build))
        arbiters = stack.enter_context(Arbiters(cluster, arbiter_count))
        deployment = Deployment(application, cluster, arbiters, can_skip_syncs)
        stack.push(deployment.close)
        deployment.bootstrap()
        yield deployment


class Deployment:
    """No process is restarted automatically, so an unexpected exit fails the test."""

    def __init__(self, application, cluster, arbiters, can_skip_syncs):
        self.application, self.cluster, self.arbiters = application, cluster, arbiters
        self.hosts = list(cluster)
        self.operator = Operator(cluster)
        self.replicas = {host: application.create_process(host) for host in cluster}
        self.disks = {host: Disks(host.namespaces, NODE_DISKS) for host in cluster}
        self.disks.update({host: Disks(host.namespaces, [ARBITER_DISK]) for host in arbiters})
        self.shims = {
            host: [
                Shim(host, process, "/var/lib/" if can_skip_syncs else "", str(number))
                for number, process in enumerate(self.list_services(host))
            ]
            for host in cluster
        }
        self.contents = Contents(is_exact=application.has_store)
        self.fencing_number = 0
        self.was_clock_ahead = False
        # The keys that precede every backup, so that even a stale read must return them.
        self._initial_keys = set()
        self._serial = itertools.count(1)
        self._start_time = time.monotonic()

    def bootstrap(self):
        self.start(*self.hosts)
        self.wait(
            lambda: self.hosts[0].ctl("repair", "bootstrap", limit=DEADLINE_S).rc == 0,
            "the bootstrap",
        )
        self.install_arbiter_key()
        self.wait_healthy()
        self._initial_keys = {self.add_key(host) for host in self.hosts}
        if self.application.has_leases:
            self.application.hold(self.hosts[0], "long-lease", "held", 3600)
            self.contents.values["long-lease"] = "held"
        self.write_round()
        self.take_fencing_number(self.hosts[0])

    def close(self, has_failed, *_):
        for host, replica in self.replicas.items():
            if has_failed and self.application.is_attached:
                print(f"==== {replica.name}\n" + "".join(replica.log_tail(8)), end="")
            self._kill_all(host)

    def log(self, text):
        print(f"{time.strftime('%T')} ({time.monotonic() - self._start_time:.1f} s) {text}")

    @staticmethod
    def wait(condition, what):
        return wait_for(condition, DEADLINE_S, what, interval=0.2)

    # ---- Processes

    def list_services(self, host):
        """Returns assentd and, if the application is attached, its process."""
        return [host.daemon] + ([self.replicas[host]] if self.application.is_attached else [])

    def start_application(self, host):
        """Starts an attached application in the way that systemd does with StateDirectory."""
        if self.application.is_attached and not self.replicas[host].alive:
            if not os.path.isdir(directory := host.namespaces.path(self.application.directory)):
                os.mkdir(directory)
                host.run("sync", os.path.dirname(self.application.directory), timeout=DEADLINE_S)
            self.replicas[host].start()

    def start(self, *hosts):
        """Starts the arbiters, and all processes of `hosts` that are not running."""
        for arbiter in self.arbiters:
            self.operator.systemctl(arbiter, "start", "assent-arbiterd")
        for host in hosts:
            if host.agent:
                self.operator.systemctl(host, "start", "assent-agent")
            self.operator.systemctl(host, "start", "assentd")
            self.start_application(host)

    def stop_replica(self, host):
        replica = self.replicas[host]
        assert replica.stop(DEADLINE_S) == 0, f"{replica.name} exited with {replica.exit_code}"

    def kill(self, *hosts):
        """Kills assentd and the application, and leaves corosync running."""
        for process in self._pause(hosts):
            process.kill()

    def _pause(self, hosts):
        processes = [process for host in hosts for process in self.list_services(host)]
        for process in processes:
            assert process.alive, f"{process.name} exited with {process.exit_code}"
            process.pause()
        return processes

    @contextmanager
    def pause(self, *hosts):
        processes = self._pause(hosts)
        yield
        for process in processes:
            process.resume()

    @staticmethod
    def _signal_all(host, number):
        pids = host.namespaces.processes()
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, number)
        return pids

    @contextmanager
    def freeze(self, host):
        """Stops all processes of `host` and the clocks of its services, as a hypervisor does."""
        self._signal_all(host, signal.SIGSTOP)
        self._pause([host])
        for shim in self.shims[host]:
            shim.rate(-1_000_000)
        yield
        for shim in self.shims[host]:
            shim.rate(0)
        self._signal_all(host, signal.SIGCONT)

    @contextmanager
    def run_clone(self, host):
        """Boots a copy of `host`, which must be frozen and cut off, and then switches it off."""
        cluster, port = self.cluster, 10 + next(self._serial) % 90
        clone = Host(port, f"{cluster.directory}/clone{port}", cluster.build, cluster.switches)
        try:
            clone.node, clone.address = host.node, host.address
            self.replicas[clone] = self.application.create_process(clone)
            mac = host.run("ip", "-br", "link", "show", "eth0").stdout.split()[2]
            script = f"""hostname node{host.node}; ip link set eth0 address {mac}
                ip addr flush eth0; ip addr add {host.address}/24 dev eth0"""
            for path in (
                *NODE_DISKS,
                "/var/lib/corosync",
                "/etc/corosync",
                "/etc/assent",
                "/etc/default",
            ):
                script += f"\nmkdir -p {path}; cp -a {host.namespaces.path(path)}/. {path}"
            clone.permit_bootstrap(False)
            clone.run("sh", "-ec", script, timeout=DEADLINE_S)
            self.start(clone)
            yield
        finally:
            self._kill_all(clone)
            self.replicas.pop(clone, None)
            clone.close()

    def _kill_all(self, host):
        is_node = host in self.replicas
        for process in [*self.list_services(host), *host.processes()] if is_node else [host.daemon]:
            process.kill()
        self._signal_all(host, signal.SIGKILL)

    def cut_power(self, *hosts):
        """Cuts the power of nodes and arbiters at the same moment, and leaves them switched off."""
        for host in hosts:
            self._signal_all(host, signal.SIGSTOP)
        for host in hosts:
            self.disks[host].cut_power()
        for host in hosts:
            self._kill_all(host)
            self.disks[host].restore_power()
            if host in self.hosts:
                host.erase_watermarks()

    # ---- Administration

    def install_arbiter_key(self):
        for arbiter in self.arbiters:
            arbiter.enroll(self.find_master())

    def find_master(self):
        return self.cluster.wait_master(deadline=DEADLINE_S)

    def list_others(self, host):
        return self.cluster.others(host.node)

    def change_master(self, preferred=None):
        """Moves the master to `preferred`, or to the next node if that would change nothing."""
        old = self.find_master()
        new = self.hosts[old.node % len(self.hosts)] if preferred in (None, old) else preferred

        def request_move():
            result = new.ctl("master", "move", new.node, timeout=20, limit=DEADLINE_S)
            if result.rc != 0:
                raise ValueError(str(result))
            return self.find_master() is new

        self.wait(request_move, f"node {new.node} to become master")
        return new

    def list_problems(self, host):
        """Returns the findings of `assentctl check` that are more severe than advice, by ID."""
        result = host.ctl("check", timeout=20, limit=DEADLINE_S)
        findings = result.json["findings"]
        problems = {item["id"]: item["cause"] for item in findings if item["severity"] != "advice"}
        assert result.rc == (1 if problems else 0), str(result)
        return problems

    def wait_reported(self, host, finding):
        def is_reported():
            if finding not in (problems := self.list_problems(host)):
                raise ValueError(problems)
            return True

        self.wait(is_reported, f"check to report {finding} on node {host.node}")

    def wait_healthy(self):
        """Waits until every node reports full redundancy, and `check` finds no problem."""

        def is_healthy(host):
            for process in itertools.chain(*map(self.list_services, self.hosts)):
                assert process.alive, f"{process.name} exited with {process.exit_code}"
            result = host.show_group(as_json=False)
            if result.rc != 0 or not re.search(HEALTHY_STATUS, result.out, re.DOTALL):
                raise ValueError(str(result))
            if problems := self.list_problems(host):
                raise ValueError(problems)
            return True

        for host in self.hosts:
            self.wait(lambda host=host: is_healthy(host), f"node {host.node} to be healthy")
            self.application.wait_ready(host)

    # ---- Clients

    def put(self, host, key, value):
        self.application.put(host, key, value)
        self.contents.values[key] = value

    def add_key(self, host, client=None):
        """Writes a new key and returns it. If that raises OSError, the key may or may not exist."""
        key = f"key-{next(self._serial)}"
        self.contents.uncertain_keys.add(key)
        self.contents.values[key] = f"value-of-{key}"
        (client or self.application).put(host, key, self.contents.values[key])
        self.contents.uncertain_keys.remove(key)
        return key

    def delete(self, host, key):
        self.application.delete(host, key)
        del self.contents.values[key]

    def read(self, host):
        """Performs a linearizable read, checks its result, and returns it."""
        found = self.application.read(host, "linearizable")
        self.contents.check(found, f"a linearizable read on node {host.node}")
        return found

    def write_round(self, hosts=None):
        """Writes through each host, and checks that the next host sees the writes at once."""
        hosts = hosts or self.hosts
        self.delete(hosts[0], self.add_key(hosts[-1]))
        for writer, reader in zip(hosts, hosts[1:] + hosts[:1]):
            self.put(writer, "latest", self.add_key(writer))
            self.read(reader)

    def compact_ledgers(self, hosts=None):
        """Writes until all ledgers have dropped entries, so an empty replica needs a snapshot."""
        master = hosts[0] if hosts else self.find_master()
        index = master.indexes()["last"]

        def write_ballast():
            for _ in range(6):
                self.put(master, "ballast", BALLAST)
            return all(host.indexes()["first"] > index for host in hosts or self.hosts)

        self.wait(write_ballast, "the ledgers to be compacted")

    def start_lease(self, host, ttl_s):
        """Stores a key that must expire, but not early. Returns a function that renews its lease.

        Does nothing and returns None if the application has no leases.
        """
        if not self.application.has_leases:
            return None
        key = f"lease-{next(self._serial)}"
        self.contents.expiry_times[key] = time.monotonic() + ttl_s
        lease = self.application.hold(host, key, "held", ttl_s)
        self.contents.values[key] = "held"

        def renew():
            self.contents.expiry_times[key] = time.monotonic() + ttl_s
            self.application.renew(host, lease)

        return renew

    def wait_leases_expired(self, host):
        def have_expired():
            self.contents.settle(self.read(host))
            return not self.contents.expiry_times

        self.wait(have_expired, f"{sorted(self.contents.expiry_times)} to expire")

    def take_fencing_number(self, host):
        """Checks that a new fencing number exceeds all earlier ones. Change the master first."""
        number = self.application.take_fencing_number(host)
        assert number > self.fencing_number, f"fencing number {number} after {self.fencing_number}"
        self.fencing_number = number

    def create_impatient_client(self):
        """Returns an adapter with a short timeout, for requests that are likely to fail."""
        client = copy.copy(self.application)
        client.timeout_s = 2
        return client

    @contextmanager
    def run_clients(self, hosts, send_request, interval_s):
        """Calls `send_request(host, client)` repeatedly for each host while the block runs.

        The requests have a short timeout and may fail. Any other error fails the test.
        """
        client = self.create_impatient_client()
        has_ended = threading.Event()

        def repeat(host):
            while not has_ended.wait(interval_s):
                with suppress(OSError):
                    send_request(host, client)

        with ThreadPoolExecutor(len(hosts)) as pool:
            futures = [pool.submit(repeat, host) for host in hosts]
            try:
                yield
            finally:
                has_ended.set()
                for future in futures:
                    future.result()

    @contextmanager
    def watch_return(self, *hosts):
        """Checks that `hosts` serve no invalid state until the cluster is healthy again.

        The block must bring the hosts back, and must not change any key.
        """

        def read_linearizable(host, client):
            self.contents.check(
                client.read(host, "linearizable"), f"an early read on node {host.node}"
            )

        def read_local(host, client):
            if missing_keys := self._initial_keys - client.read(host, "local").keys():
                raise WrongContents(f"an early local read on node {host.node} lacks {missing_keys}")

        interval_s = 0.1 * len(hosts)
        with self.run_clients(hosts, read_linearizable, interval_s):
            with self.run_clients(hosts, read_local, interval_s):
                yield
                self.wait_healthy()
