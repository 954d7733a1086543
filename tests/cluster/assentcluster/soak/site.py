"""The hosts of the soak test, and an operator whose commands meet faults and interruptions."""

import collections
import json
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from ..runbook import Operator
from ..wait import wait_for
from .checks import apply_remedies
from .faults import DISK_FAULTS, TRANSIENT_FAULTS
from .load import GROUPS, Load
from .servers import create_arbiter, create_node

DEADLINE_S = 120
COMMAND_LIMIT_S = 240


class Site(Operator):
    def __init__(self, cluster, arbiter, log, planted_bug):
        super().__init__(cluster)
        self.backups()
        self.log = log
        self.nodes = [create_node(host, cluster.switch, log, planted_bug) for host in cluster]
        self.arbiter = create_arbiter(arbiter, cluster.switch, log)
        self.needs_arbiter = len(cluster) == 2
        self.servers = self.nodes + [self.arbiter] * self.needs_arbiter
        self.load = Load(self)
        self.counts = collections.Counter()
        # The generator of the current event, or None while no command is to be disturbed.
        self.rng = None
        # A node whose processes keep running, so that their leaks accumulate.
        self.spared_node = None
        # True while no command or fault has followed the last successful check.
        self.is_intact = False
        # The words of every command that has succeeded.
        self.completed_commands = set()
        self.has_ended = threading.Event()
        # The threads of a pool live on, and therefore so do the processes that they have started.
        self._pool = ThreadPoolExecutor(40)
        self._futures = []
        for server in (*self.nodes, self.arbiter):
            self.start_thread(self._supervise, server)

    def close(self):
        self.has_ended.set()
        self._pool.shutdown()
        for server in (*self.nodes, self.arbiter):
            server.kill_all()

    def start_thread(self, function, *arguments):
        """Returns a Future. If the function raises an exception, wait() raises one too."""
        self._futures.append(self._pool.submit(function, *arguments))
        return self._futures[-1]

    def _supervise(self, server):
        while not self.has_ended.wait(0.2):
            server.restart_exited_units()

    def wait(self, condition, what, deadline_s=DEADLINE_S, interval_s=0.2):
        def poll():
            for future in self._futures:
                if future.done() and (error := future.exception()):
                    raise AssertionError(str(error)) from error
            return condition()

        return wait_for(poll, deadline_s, what, interval_s)

    def pass_time(self, seconds):
        """Lets a fault or the load continue for a duration that is part of the schedule."""
        self.has_ended.wait(seconds)

    # ---- Hosts

    def list_victims(self):
        return [server for server in self.servers if server is not self.spared_node]

    def choose_victim(self, rng=None):
        return (rng or self.rng).choice(
            [node for node in self.nodes if node is not self.spared_node]
        )

    def choose_node(self, excluded=None):
        return self.rng.choice(self.list_others(excluded))

    def list_others(self, excluded):
        return [node for node in self.nodes if node is not excluded]

    def systemctl(self, host, verb, *units):
        self.nodes[host.node - 1].systemctl(verb, *units)

    @staticmethod
    def read_status(node, group="kv"):
        """Returns the status, or an object that only has the key "error"."""
        return node.host.ctl("status", group=group, limit=60).json

    def wait_in_sync(self):
        def is_redundant():
            statuses = (self.read_status(self.nodes[0], group) for group in GROUPS)
            return all(status["tolerated_failures"] for status in statuses)

        self.wait(is_redundant, "all groups to be redundant", interval_s=1)

    # ---- Faults

    @contextmanager
    def inject(self, fault, rng):
        self.is_intact = False
        self.counts[fault.__name__] += 1
        with fault(self, rng) as description:
            self.log(f"  begin {fault.__name__}: {description}")
            yield
        self.log(f"  end {fault.__name__}")

    def _inject_later(self, fault, rng, delay_s):
        self.pass_time(delay_s)
        with self.inject(fault, rng):
            self.pass_time(rng.uniform(0, 8))

    # ---- Commands

    def try_command(self, node, command, prefix=""):
        """Runs assentctl once. Returns the exit code, or None after a power cut, and the output."""
        node.wait_on()
        start_time = time.monotonic()
        script = f'{prefix} assentctl {command} && :\necho " $?"\n'
        try:
            output, code = self.run(node.host, script, deadline=COMMAND_LIMIT_S).rsplit(" ", 1)
            code = int(code)
        except AssertionError as error:
            assert time.monotonic() - start_time < COMMAND_LIMIT_S, f"a command hangs: {error}"
            output, code = "", None
        error = " ".join(output.split("assentctl: ", 1)[-1].split())
        summary = {0: "", 137: ": killed"}.get(code, f": exit {code}: {error}")
        self.log(f"  {node}# {prefix}assentctl {command}{summary}")
        assert code in (None, 137) or code < 128, f"assentctl has crashed: {output}"
        if code == 0:
            self.completed_commands.add(command)
        return code, output

    def complete(self, node, command, done_codes=()):
        """Repeats a command until it succeeds or exits with one of `done_codes`."""

        def attempt():
            code, output = self.try_command(node, command)
            if code not in (0, *done_codes):
                apply_remedies(self)
                raise ValueError(output)
            # An earlier attempt may have taken effect just before it was killed.
            self.completed_commands.add(command)
            return [output]

        return self.wait(attempt, f"'assentctl {command}' to succeed", 60, 3)[0]

    def query(self, node, command):
        return json.loads(self.complete(node, f"-o json {command} 2>/dev/null"))

    def administer(self, node, command, done_codes=()):
        """Like complete(), but the first attempt may meet a fault and may be interrupted.

        `done_codes` are the exit codes with which a repetition reports that nothing is left to do.
        """
        if not self.rng:
            return self.complete(node, command)
        rng = random.Random(self.rng.random())
        fault = rng.choice(TRANSIENT_FAULTS + DISK_FAULTS * self.is_intact)
        self.is_intact = False
        interruptions = (
            f"ASSENT_STOP_AFTER_STEP={rng.choice((1, 1, 2, 2, 3, 4, 5, 6))} ",
            f"timeout -s KILL {10 ** rng.uniform(-1.7, 0.8):.2f} ",
        )
        prefix = rng.choice(("", "", *interruptions))
        injection = None
        if rng.random() < 0.6:
            lead_s = rng.choice((0.2, 2)) * rng.uniform(-1, 1)
            injection = self.start_thread(self._inject_later, fault, rng, max(0, -lead_s))
            self.pass_time(max(0, lead_s))
        code, output = self.try_command(node, command, prefix)
        self.counts["interrupted commands"] += code in (None, 137)
        if injection:
            injection.result()
        return output if code == 0 else self.complete(node, command, done_codes)
