"""One episode of the nemesis.

An episode starts a cluster with clients, injects faults for a while, lets the cluster recover, and
then checks the histories, the ledgers and the logs.
"""

import contextlib
import os
import random
import re
import signal
import time

from . import arbiter_faults, small_disk
from .arbiters import STATE as ARBITER_STATE
from .arbiters import Arbiters
from .cluster import Cluster
from .history import Clients
from .faults import schedule
from .replication import wait_until_write_uses_cpg
from .shim import Shim
from .context import FaultContext
from .tapswitch import TapSwitch
from .wait import TimedOut, wait_for
from .writer import Load

# The network delay between two hosts. Without a delay, corosync's token would circulate as fast as
# the CPUs allow.
DELAY_MS = 1
# The time within which the cluster must recover after the last fault.
RECOVERY_TIMEOUT_S = 120
# If corosync's ring delivers no messages for this long, corosync is considered stuck and is
# restarted.
STUCK_RING_TIMEOUT_S = 30
FAULT_LINES = re.compile(
    r"Assertion|assertion|AddressSanitizer|runtime error:|bug in assentd|assentd: internal error"
    r"|terminate called"
)
# Small segments and large values make kv flush its write buffer, and the ledger compact, several
# times per episode.
ASSENT = """\
max_write_bytes: 65536
ledger_segment_bytes: 1048576
ledger_retain_bytes: 1048576"""
VALUE_BYTES = 4096
DISK_MEGABYTES = 192


class Episode:
    def __init__(
        self,
        seed,
        size,
        seconds,
        build=None,
        kinds=None,
        keep=False,
        arbiters=False,
        replication=None,
    ):
        """A cluster of two hosts always has arbiters. Larger ones use them in `last_man` mode."""
        self.seed, self.size, self.seconds = seed, size, seconds
        self.with_arbiters = arbiters or size == 2
        self.kinds = kinds
        self.replication = replication or os.environ.get("ASSENT_REPLICATION")
        self.build = build
        self.keep = keep
        self.faults = {}
        self.directory = None
        # Unexpected exits and stuck rings of corosync are counted but do not fail the episode,
        # because they are not defects of assent.
        self.corosync_exits = {}
        self.stuck_rings = 0
        self._began = time.monotonic()

    def log(self, text):
        line = f"{time.strftime('%H:%M:%S')} {time.monotonic() - self._began:7.2f} {text}"
        self._trace.write(line + "\n")
        self._trace.flush()
        print(line)

    def run(self):
        """Runs the episode and returns its statistics.

        Raises AssertionError or TimedOut on failure, and keeps the cluster's directory in that
        case.
        """
        plan = self._plan()
        with contextlib.ExitStack() as stack:
            cluster = self._cluster(stack)
            self.arbiters = stack.enter_context(
                Arbiters(cluster, arbiter_faults.COUNT if self.with_arbiters else 0)
            )
            self._trace = stack.enter_context(
                open(os.path.join(cluster.directory, "nemesis.log"), "w")
            )
            self.cluster = cluster
            self.directory = cluster.directory
            try:
                return self._run(plan)
            except BaseException as error:
                cluster.keep_directory = True
                self.log(f"FAILED: {type(error).__name__}: {error}")
                print(f"the files are in {cluster.directory}; to reproduce: {self.command()}")
                raise

    def command(self):
        faults_option = f" --faults {','.join(self.kinds)}" if self.kinds else ""
        arbiters = " --arbiters" if self.with_arbiters else ""
        mode = f" --replication {self.replication}" if self.replication else ""
        return (
            f"tests/cluster/nemesis --focus kv --hosts {self.size}{arbiters}{mode} "
            f"--seconds {self.seconds} --seed {self.seed}{faults_option}"
        )

    def _plan(self):
        return schedule(self.seed, self.size, self.seconds, self.kinds, self.with_arbiters)

    def _cluster(self, stack):
        # corosync runs at normal priority because up to five hosts and the switch share two cores.
        options = {"replication": self.replication}
        if self.with_arbiters:
            options["quorum"] = "two_node: 0"
        conf = [ASSENT] + (
            [Arbiters.conf(arbiter_faults.COUNT, "1" if self.size == 2 else "last_man")]
            if self.with_arbiters
            else []
        )
        return stack.enter_context(
            Cluster(
                self.size,
                assent="\n".join(conf),
                build=self.build,
                keep_directory=self.keep,
                make_switch=lambda build: TapSwitch(build, self._numeric_seed(), DELAY_MS),
                **options,
            )
        )

    def _numeric_seed(self):
        return random.Random(str(self.seed)).getrandbits(32)

    def _run(self, plan):
        cluster = self.cluster
        self.shims = {host.node: Shim(host) for host in cluster}
        disks = {small_disk.mount(host, DISK_MEGABYTES) for host in cluster}
        self.log(
            f"seed {self.seed}, {self.size} hosts, {len(plan)} faults in {self.seconds} s; "
            f"small disks ({', '.join(disks)})"
        )
        self.context = FaultContext(cluster, self.shims, self.log, self.arbiters)
        self.context.wait_caught_up = self._wait_caught_up
        master = cluster.start(deadline=90)
        if self.with_arbiters:
            for arbiter in self.arbiters:
                arbiter.shim = Shim(arbiter, arbiter.daemon, ARBITER_STATE)
            self.arbiters.start(master)
            self.arbiters.wait_agreed(60)
        self.load = self.context.load = Load(
            cluster, clients=self.size, rate=40, value_bytes=VALUE_BYTES
        )
        clients = Clients(cluster, self._numeric_seed(), 2 * self.size + 4, rate=40)
        with self.load:
            if any(kind == "older-copy" for kind, _ in plan):
                for host in cluster:
                    self.context.copy_ledger(host.node)
            clients.start()
            self._inject_faults(plan, clients)
            self._recover()
        clients.stop()
        self.log("lincheck: " + clients.check())
        confirmed = self.load.check()
        if self.replication == "cpg":
            self._check_cpg_is_used()
        self._compare_ledgers()
        self._check_logs()
        counts = clients.counts()
        packets = cluster.switch.counts()
        self.log(
            f"passed: {confirmed} confirmed writes on all nodes; "
            f"operations {counts}; packets {packets}"
        )
        return {
            "faults": self.faults,
            "operations": counts,
            "confirmed": confirmed,
            "unexpected corosync exits": sum(self.corosync_exits.values()),
            "stuck corosync rings": self.stuck_rings,
            "packets": packets,
        }

    def _inject_faults(self, plan, clients):
        """
        Starts and ends the faults on schedule. Skips a fault whose resources are still in use.
        """
        began = time.monotonic()
        plan = list(plan)
        running = []
        while plan or running:
            now = time.monotonic() - began
            ending = [entry for entry in running if entry[0] <= now]
            for entry in sorted(ending, key=lambda entry: entry[0]):
                running.remove(entry)
                self.log(f"end   {entry[1].text}")
                entry[1].end(self.context)
            while plan and plan[0][1].at <= time.monotonic() - began:
                kind, fault = plan.pop(0)
                if any(fault.conflicts(other) for _, other in running):
                    continue
                self.log(f"begin {fault.text} ({fault.seconds:.1f} s)")
                fault.begin(self.context)
                self.faults[kind] = self.faults.get(kind, 0) + 1
                running.append((time.monotonic() - began + fault.seconds, fault))
            self._supervise()
            self._check_clients_alive(clients)
            time.sleep(0.02)

    def _supervise(self):
        """Restarts corosync if it has exited, as systemd would.

        Fails if assentd has exited, unless a disk fault is active on its node, or if an arbiter has
        exited although no fault stopped it.
        """
        for host in self.cluster:
            for process in (host.corosync, host.daemon):
                if process.alive or process in self.context.down:
                    continue
                code = process.exit_code
                if process is host.daemon:
                    if host.node not in self.context.bad_disk or not (
                        code > 0 or self._aborted_in_rocksdb(process)
                    ):
                        raise AssertionError(
                            f"{process.name} exited unexpectedly with code {code}: "
                            + "".join(process.log_tail(5))
                        )
                    continue  # The end of the disk fault restarts it.
                self.corosync_exits[process.name] = self.corosync_exits.get(process.name, 0) + 1
                self.log(f"{process.name} exited with code {code}: {''.join(process.log_tail(3))}")
                process.start()
        for arbiter in self.arbiters:
            if not arbiter.daemon.alive and arbiter.daemon not in self.context.down:
                raise AssertionError(
                    f"{arbiter.daemon.name} exited with code {arbiter.daemon.exit_code}: "
                    + "".join(arbiter.daemon.log_tail(5))
                )

    @staticmethod
    def _aborted_in_rocksdb(process):
        """Returns True if the daemon was aborted by RocksDB rather than by assent's own code."""
        return process.exit_code == -signal.SIGABRT and "rocksdb::" in "".join(process.log_tail(2))

    def _recover(self):
        self.cluster.switch.heal()
        began = time.monotonic()
        self.log("all faults have ended; waiting for recovery")
        deadline = began + RECOVERY_TIMEOUT_S
        # The seconds until corosync's ring included all hosts. assent cannot recover before that.
        ring_seconds = None
        restarted = False
        while True:
            self._supervise()
            if (
                not ring_seconds
                and not restarted
                and time.monotonic() > began + STUCK_RING_TIMEOUT_S
            ):
                self._restart_corosync()
                restarted = True
            try:
                self.cluster.wait_corosync(deadline=5)
                wait_for(
                    lambda: all(host.accepts_cpg_clients() for host in self.cluster),
                    5,
                    "corosync to accept CPG clients",
                )
                ring_seconds = ring_seconds or time.monotonic() - began
                self.cluster.wait_master(deadline=5)
                break
            except TimedOut:
                if time.monotonic() > deadline:
                    raise
        self.load.wait_confirmed(time.monotonic(), deadline=RECOVERY_TIMEOUT_S)
        if self.with_arbiters:
            self.arbiters.wait_agreed(RECOVERY_TIMEOUT_S)
        self.log(
            f"recovered after {time.monotonic() - began:.1f} s; "
            f"corosync's ring was complete after {ring_seconds:.1f} s"
        )

    def _restart_corosync(self):
        """Restarts corosync on all hosts to recover from a stuck ring.

        With corosync 3.1.7 and knet 1.25, a host that was unreachable for a while can permanently
        miss one message of a new ring. The retransmission is then requested forever, and no client
        can connect until corosync is restarted.
        """
        self.log("corosync's ring delivers no messages; restarting corosync")
        self.stuck_rings += 1
        for host in self.cluster:
            host.corosync.kill()
        for host in self.cluster:
            host.corosync.start()

    def _wait_caught_up(self, node):
        """Waits until the node has applied all entries that were confirmed before this call.

        With arbiters, it also waits until all nodes are in sync, because a node that has dropped
        out of the in-sync set could not continue after the next fault.
        """
        target = wait_for(
            lambda: max(host.indexes()["confirmed"] for host in self.cluster),
            60,
            "all nodes to report their confirmed index",
        )
        wait_for(
            lambda: self.cluster[node].indexes()["applied"] >= target,
            60,
            f"node {node} to have applied entry {target}",
        )
        if self.with_arbiters:
            self.arbiters.wait_agreed(60)

    def _check_clients_alive(self, clients):
        for process in clients.processes:
            assert process.alive, f"{process.name} exited: {''.join(process.log_tail(5))}"

    def _check_cpg_is_used(self):
        """Checks that writes return to CPG after the faults, whatever path they took meanwhile."""
        wait_until_write_uses_cpg(self.cluster, RECOVERY_TIMEOUT_S)
        self.cluster.wait_converged()

    def _compare_ledgers(self):
        """Checks that all ledgers agree on every confirmed entry that they still contain."""
        last = min(host.indexes()["confirmed"] for host in self.cluster)
        entries = {}
        for host in self.cluster:
            code = host.daemon.stop(limit=60)
            assert code == 0, f"{host.daemon.name} exited with code {code} after SIGTERM"
        for host in self.cluster:
            lines = host.run(
                host.build.program("assent-test-ledger"), "/var/lib/assent/kv", timeout=60
            ).stdout.splitlines()
            entries[host.node] = {int(line.split()[0]): line for line in lines}
        for node, ledger in entries.items():
            missing = [index for index in range(min(ledger), last + 1) if index not in ledger]
            assert not missing, f"node {node} lacks entries {missing[:5]} (confirmed: {last})"
        for index in range(1, last + 1):
            seen = {node: ledger[index] for node, ledger in entries.items() if index in ledger}
            assert len(set(seen.values())) <= 1, f"ledgers differ at entry {index}: {seen}"

    def _check_logs(self):
        for daemon in [host.daemon for host in (*self.cluster, *self.arbiters)]:
            with open(daemon.log, errors="replace") as log:
                fault_lines = [
                    line for line in log if FAULT_LINES.search(line) and "rocksdb::" not in line
                ]
            assert not fault_lines, f"{daemon.name}'s log: {fault_lines[:3]}"
