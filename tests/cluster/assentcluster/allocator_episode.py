"""One episode of the allocator nemesis.

The allocator example runs on three hosts, and is upgraded to version 2 in the middle of the faults.
"""

import collections
import itertools
import os
import random
import shutil
import signal
import sys
import time

from . import allocator_history as history
from . import faults
from .build import PROGRAMS, TOP
from .cluster import Cluster
from .context import Fault, FaultContext, choose_nodes, describe_nodes
from .episode import ASSENT, DELAY_MS, RECOVERY_TIMEOUT_S, Episode
from .process import Process
from .shim import Shim
from .tapswitch import TapSwitch
from .wait import wait_for

CONF = f"{ASSENT}\ngroups: kv\nkv {{\napplication: attached\ndigest_every: 64\n}}"
# The number of outstanding calls of each client on a host.
WINDOWS = (1, 4)
# The faults of one round, which runs them in random order.
KINDS = (
    "kill-application",
    "kill-daemon",
    "kill-host",
    "pause-master",
    "isolate-master",
    "wipe-application",
    "wipe-ledger",
)
# Later rounds also have these faults of the general nemesis.
FURTHER_KINDS = ("kill", "pause", "partition", "packets", "slow-sync", "clock-rate")
MAX_FAULT_S = 4


class AllocatorEpisode(Episode):
    # The last argument of a replica before and after its upgrade.
    RELEASES = ("1", "2")

    def __init__(self, seed, seconds, language="c++", **options):
        super().__init__(seed, 3, seconds, **options)
        self.language = language
        self.rng = random.Random(f"{seed}/allocator")
        self.replicas = {}
        self.clients = []
        self.history_files = []
        # The time at which the last replica of version 1 was told to stop.
        self.upgraded_us = None

    def command(self):
        return (
            f"tests/cluster/nemesis --focus allocator --language {self.language} "
            f"--seconds {self.seconds} --seed {self.seed}"
        )

    def _plan(self):
        """Yields the kinds of faults without end."""
        kinds = KINDS
        while True:
            yield from self.rng.sample(kinds, len(kinds))
            kinds = KINDS + FURTHER_KINDS

    def _cluster(self, stack):
        return stack.enter_context(
            Cluster(
                self.size,
                assent=CONF,
                build=self.build,
                keep_directory=self.keep,
                make_switch=lambda build: TapSwitch(build, self._numeric_seed(), DELAY_MS),
            )
        )

    def _run(self, plan):
        self._start()
        began = time.monotonic()
        old_nodes = self.rng.sample(sorted(self.replicas), self.size)
        for count, kind in enumerate(plan):
            elapsed = time.monotonic() - began
            if count >= len(KINDS) and elapsed >= self.seconds and not old_nodes:
                break
            # The faults continue between the steps of the upgrade.
            if old_nodes and elapsed >= self.seconds / 3:
                self._upgrade(old_nodes.pop())
                if not old_nodes:
                    self._switch_version()
            self._inject_faults(self._make_step(kind, count >= len(KINDS)), self.clients)
            self._wait_progress()
        self._wait_healthy()
        self._wait_progress("revoke")
        statistics = self._check()
        self.log(f"passed: {statistics}")
        return statistics

    def _switch_version(self):
        self._wait_healthy()
        result = self.cluster[1].ctl("machine", "upgrade", timeout=30)
        assert result.rc == 0, str(result)

    # ---- Processes

    def _add_process(self, host, name, *arguments):
        build = self.cluster.build
        environment = build.python_environment()
        environment["PYTHONPATH"] += os.pathsep + os.path.join(TOP, "examples/allocator")
        if self.language == "python":
            program = [sys.executable, "-P", os.path.join(PROGRAMS, "allocator_program.py")]
        else:
            program = [build.program("assent-test-allocator")]
        prefix = os.path.join(host.directory, "log", name)
        self.history_files.append(f"{prefix}.json")
        process = Process(
            f"{name} of node {host.node}",
            host.namespaces,
            [*program, f"{prefix}.json", *arguments],
            f"{prefix}.log",
            env=environment,
        )
        self.cluster.writers.append(process)
        process.start()
        return process

    def _directory(self, node):
        return os.path.join(self.cluster[node].directory, "lib/pool")

    def _start(self):
        cluster = self.cluster
        self.shims = {host.node: Shim(host) for host in cluster}
        self.context = FaultContext(cluster, self.shims, self.log)
        for host in cluster:
            directory = self._directory(host.node)
            self.replicas[host.node] = self._add_process(host, "replica", "serve", directory, "1")
        cluster.start(deadline=90)
        for host, window in itertools.product(cluster, WINDOWS):
            seed = random.Random(f"{self.seed}/{host.node}/{window}").getrandbits(64)
            arguments = ("call", str(window), str(seed))
            self.clients.append(self._add_process(host, f"client{window}", *arguments))
        wait_for(
            lambda: all(host.indexes()["first"] > 1 for host in cluster),
            RECOVERY_TIMEOUT_S,
            "the first compaction of the ledgers",
            interval=0.2,
        )

    def _check_clients_alive(self, clients):
        for process in (*clients, *self.replicas.values()):
            assert (
                process.alive or process in self.context.down
            ), f"{process.name} exited with code {process.exit_code}: {process.log_tail(5)}"

    def _wait(self, condition, what):
        def supervise_and_check():
            self._supervise()
            self._check_clients_alive(self.clients)
            return condition()

        return wait_for(supervise_and_check, RECOVERY_TIMEOUT_S, what, interval=0.1)

    def _wait_progress(self, method="allocate"):
        """Waits until a call of `method` that starts from now on has succeeded."""
        now_us = time.monotonic_ns() // 1000

        def has_progress():
            calls = history.read_history(self.history_files, last_bytes=10_000)
            return any(
                (call.method, call.status) == (method, history.OK) and call.invoked_us > now_us
                for call in calls
            )

        self._wait(has_progress, f"a call of {method} to succeed")

    def _wait_healthy(self):
        """Waits until all nodes are voters whose replicas have applied the earlier writes."""
        target = self._wait(
            lambda: max(host.indexes()["confirmed"] for host in self.cluster), "all daemons"
        )
        for host in self.cluster:
            self._wait(
                lambda host=host: host.indexes()["applied"] >= target,
                f"node {host.node} to have applied entry {target}",
            )
        self.cluster.wait_voters(deadline=RECOVERY_TIMEOUT_S)

    def _upgrade(self, node):
        self.log(f"upgrade node {node} to version 2")
        replica = self.replicas[node]
        self._wait(lambda: replica.has_handler(signal.SIGTERM), f"{replica.name} to start")
        self.upgraded_us = time.monotonic_ns() // 1000
        assert replica.stop() == 0, replica.log_tail(5)
        replica.argv[-1] = self.RELEASES[1]
        replica.start()

    # ---- Faults

    def _make_step(self, kind, may_overlap):
        """Returns a plan with one fault of this kind, and possibly a concurrent partition."""
        if kind in FURTHER_KINDS:
            fault = faults.KINDS[kind][0](self.rng, self.size)
        else:
            fault = getattr(self, "_" + kind.replace("-", "_"))()
        plan = [(kind, fault)]
        if may_overlap and self.rng.random() < 0.3:
            plan.append(("partition", faults.partition(self.rng, self.size)))
        for _, fault in plan:
            fault.seconds = min(fault.seconds, MAX_FAULT_S)
        return plan

    def _make_kill(self, text, nodes, kinds, damage=lambda node: None):
        """Returns a fault that kills processes, calls `damage` for each node, and restarts them."""
        processes = [
            self.replicas[node] if kind == "replica" else self.context.process(node, kind)
            for node, kind in itertools.product(nodes, kinds)
        ]

        def begin(context):
            context.down.update(processes)
            for process in processes:
                process.kill()
            for node in nodes:
                damage(node)

        def end(context):
            context.down.difference_update(processes)
            for process in processes:
                process.start()

        text = f"{text} of {describe_nodes(nodes)}"
        return Fault(0, self.rng.uniform(0, 1), text, frozenset(), begin, end)

    def _choose_victims(self):
        """Returns the master's node half of the time, and otherwise random nodes."""
        nodes = choose_nodes(self.rng, self.size)
        return [self._find_master().node] if self.rng.random() < 0.5 else nodes

    def _find_master(self):
        def ask_any_node():
            statuses = filter(None, (host.status() for host in self.cluster))
            return next(filter(None, (status["master"] for status in statuses)), None)

        return self.cluster[self._wait(ask_any_node, "a master")]

    def _kill_application(self):
        return self._make_kill("kill -9 the replica", self._choose_victims(), ["replica"])

    def _kill_daemon(self):
        return self._make_kill("kill -9 assentd", self._choose_victims(), ["assentd"])

    def _kill_host(self):
        rng = random.Random(self.rng.random())
        return self._make_kill(
            "power failure",
            self._choose_victims(),
            ["replica", "assentd", "corosync"],
            lambda node: self.context.roll_back(node, rng),
        )

    # A wipe waits for the recovery from the previous one, because two would lose data.
    def _wipe_application(self):
        self._wait_healthy()
        return self._make_kill(
            "delete the checkpoint",
            self._choose_victims()[:1],
            ["replica"],
            lambda node: shutil.rmtree(self._directory(node)),
        )

    def _wipe_ledger(self):
        self._wait_healthy()
        keeps_checkpoint = self.rng.random() < 0.5

        def wipe(node):
            shutil.rmtree(self.context.ledger(node))
            if not keeps_checkpoint:
                shutil.rmtree(self._directory(node))

        text = "delete the ledger" + ("" if keeps_checkpoint else " and the checkpoint")
        return self._make_kill(text, self._choose_victims()[:1], ["replica", "assentd"], wipe)

    # During the next two faults, the old master's replica keeps reading under its lease.
    def _pause_master(self):
        daemon = self._find_master().daemon
        return Fault(
            0,
            self.rng.uniform(1.5, 3),
            f"SIGSTOP {daemon.name}, the master",
            frozenset(),
            lambda _: daemon.pause(),
            lambda _: daemon.resume(),
        )

    def _isolate_master(self):
        node = self._find_master().node
        rules = [(node, 0, {"drop": 1}), (0, node, {"drop": 1})]
        return faults.network(rules, f"isolate node {node}, the master", self.rng.uniform(1.5, 3))

    # ---- Checks

    def _check(self):
        for process in self.clients:
            assert process.stop() == 0, f"{process.name}: {process.log_tail(5)}"
        self._check_equal_states()
        for process in self.replicas.values():
            assert process.stop() == 0, f"{process.name}: {process.log_tail(5)}"
        calls = history.read_history(self.history_files)
        history.check_history(calls)
        for call in calls:
            if call.method == "revoke" and call.status in (history.OK, history.REFUSED):
                assert call.returned_us > self.upgraded_us, f"{call} ran before the upgrade"
        self._compare_ledgers()
        self._check_logs()

        events = collections.Counter()
        for process, text in itertools.product(
            self.replicas.values(), ("finished the checkpoint", "loading a snapshot")
        ):
            events[text] += sum(text in line for line in process.log_tail(0))
        assert all(events.values()), f"the episode lacks checkpoints or snapshots: {events}"
        statuses = collections.Counter(call.status for call in calls)
        return {
            "faults": self.faults,
            "calls with a result": statuses[history.OK] + statuses[history.REFUSED],
            "unknown outcomes": statuses[history.UNKNOWN],
            "checkpoints": events["finished the checkpoint"],
            "snapshots": events["loading a snapshot"],
        }

    def _check_equal_states(self):
        """Compares the replicas' snapshots, which also contain the timers and the new field."""

        def read_state(host):
            path = os.path.join(host.directory, f"final-{time.monotonic_ns()}.snapshot")
            result = host.save_snapshot(path)
            assert result.rc == 0, str(result)
            with open(path, "rb") as file:
                data = file.read()
            return data[data.index(b"ASSENTCP") :]

        def have_equal_states():
            self.cluster.wait_converged()
            return len({read_state(host) for host in self.cluster}) == 1

        wait_for(have_equal_states, 20, "equal snapshots from all replicas", interval=0.5)
