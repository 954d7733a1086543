"""Runs the clients of all applications on every node, and checks their results."""

import collections
import itertools
import json
import random
import threading
import time
from contextlib import ExitStack, closing, contextmanager, suppress

from .clients import CLIENTS, LOCK_TTL_S
from .models import LockRecord, MessageOrder, Register

GROUPS = (*CLIENTS, "cpg")
KEYS_PER_CLIENT = 24
# Some keys are rarely written, so that their values pass through compactions and snapshots.
KEY_WEIGHTS = [0.7**rank for rank in range(KEYS_PER_CLIENT)]
INTERVAL_S = 0.25
GAP_ERROR = 22  # CS_ERR_MESSAGE_ERROR


class Load:
    def __init__(self, site):
        self.site = site
        self.counts = collections.Counter()
        self._registers = {
            (group, server): [Register(group, f"{server}-{n}") for n in range(KEYS_PER_CLIENT)]
            for group in CLIENTS
            for server in site.nodes
        }
        # These map (activity, server) to the start of the last success, and to the last error.
        self._success_times = collections.defaultdict(float)
        self._errors = {}
        self._lock_permits = []
        self._order = MessageOrder(site.nodes)

    def start(self):
        for (group, server), registers in self._registers.items():
            with closing(CLIENTS[group](server)) as client:
                for register in registers:
                    self.site.wait(lambda: register.write(client) or True, f"a write to {group}")
        for group, server in self._registers:
            self.site.start_thread(self._use_registers, group, server)
        for record in map(LockRecord, ("kv", "etcd")):
            for server in self.site.nodes:
                self._lock_permits.append(threading.Lock())
                self.site.start_thread(self._use_lock, record, server, self._lock_permits[-1])
        self.site.start_thread(self._exchange_messages)

    def _list_registers(self, groups):
        registers = itertools.chain(*self._registers.values())
        return [register for register in registers if register.group in groups]

    @contextmanager
    def _attempt(self, activity, server):
        start_time = time.monotonic()
        try:
            yield
            self._success_times[activity, server] = start_time
            self.counts[activity] += 1
        except OSError as error:
            self._errors[activity, server] = error

    def _use_registers(self, group, server):
        rng = random.Random(f"{group}/{server}")
        with closing(CLIENTS[group](server)) as client:
            while not self.site.has_ended.wait(rng.uniform(0, 2 * INTERVAL_S)):
                with self._attempt(f"{group} writes", server):
                    rng.choices(self._registers[group, server], KEY_WEIGHTS)[0].write(client)
                registers = self._registers[group, rng.choice(self.site.nodes)]
                with self._attempt(f"{group} reads", server):
                    rng.choices(registers, KEY_WEIGHTS)[0].read(client)

    def _use_lock(self, record, server, permit):
        with closing(CLIENTS[record.group](server)) as client:
            while not self.site.has_ended.wait(INTERVAL_S):
                with permit, self._attempt(f"{record.group} locks", None):
                    client.hold_lock(record)

    def _exchange_messages(self):
        offsets = collections.Counter()
        while not self.site.has_ended.wait(2 * INTERVAL_S):
            for server in self.site.nodes:
                program = server.units["cpg"]
                with suppress(BrokenPipeError):
                    program.send_line(f"try {server}@{time.monotonic():.3f}")
                with open(program.log, encoding="ascii") as log:
                    log.seek(offsets[server])
                    for line in itertools.takewhile(lambda line: line.endswith("\n"), log):
                        offsets[server] += len(line)
                        if line.startswith("{"):
                            self._record_event(server, json.loads(line))

    def _record_event(self, server, event):
        if event.get("error") == GAP_ERROR or "is_new_member" in event:
            self._order.record_gap(server)
            self.counts["cpg gaps"] += 1
        if message := event.get("message"):
            self._order.record_message(server, message, event["repeated"])
            sender, send_time = message.split("@")
            if sender == server.name:
                self._success_times["cpg writes", server] = float(send_time)
                self.counts["cpg writes"] += 1

    @staticmethod
    def forget_position(server):
        """Permits the stopped CPG program of `server` to continue at the present."""
        with open(server.units["cpg"].log, "a", encoding="ascii") as log:
            log.write('{"is_new_member": 1}\n')

    def wait_progress(self, servers, deadline_s, what):
        """Waits until every client on `servers` has completed a new request."""
        start_time = time.monotonic()
        activities = [f"{group} writes" for group in GROUPS]
        activities += [f"{group} reads" for group in CLIENTS]
        clients = [*itertools.product(activities, servers)]
        clients += [("kv locks", None), ("etcd locks", None)]

        def have_succeeded():
            if late := [client for client in clients if self._success_times[client] < start_time]:
                raise ValueError({client: self._errors.get(client) for client in late})
            return True

        self.site.wait(have_succeeded, what, deadline_s)

    def read_everything(self):
        for group, server in self._registers:
            with closing(CLIENTS[group](server)) as client:
                for register in self._list_registers([group]):
                    self.site.wait(lambda: register.read(client), f"a read of {group}")

    def open_windows(self, groups=GROUPS):
        """Begins a period to which permit_return() can refer."""
        return {register: register.open_window() for register in self._list_registers(groups)}

    @staticmethod
    def close_windows(windows):
        for register, window in windows.items():
            register.close_window(window)

    @staticmethod
    @contextmanager
    def permit_return(windows):
        """Permits the block to undo writes, which is the exception "Accepted by the operator"."""
        for register, window in windows.items():
            register.begin_restore(window)
        yield
        for register in windows:
            register.end_restore()

    @contextmanager
    def stop_lock_holders(self):
        """Stops the holders as the runbook requires, and lets their leases expire."""
        with ExitStack() as stack:
            for permit in self._lock_permits:
                stack.enter_context(permit)
            self.site.pass_time(LOCK_TTL_S)
            yield
