"""One episode of the claims nemesis.

The episode injects faults into the cluster and into claim holders in rounds. After each round,
every contender must acquire its claim at least once.
"""

import random
import signal
import time

from . import small_disk
from .contenders import NAMES, TTLS_S, Contenders, freeze, send
from .episode import DISK_MEGABYTES, RECOVERY_TIMEOUT_S, VALUE_BYTES, Episode
from .faults import schedule
from .shim import Shim
from .context import Fault, FaultContext
from .wait import wait_for
from .writer import Load

ROUND_S = 10


def assentctl_of(run, pids):
    """Returns the assentctl processes among `pids`.

    With a command, assentctl is the parent of the writer. Otherwise, it is a child of the writer.
    """
    return pids[:1] if run.name == "lock" else pids[1:]


# The faults for claim holders. Each function takes the holder's Run and its process IDs.
HOLDER_FAULTS = {
    "kill-assentctl": lambda run, pids: send(assentctl_of(run, pids), signal.SIGKILL),
    "kill-writer": lambda run, pids: send(
        [pid for pid in pids if pid == run.writer], signal.SIGKILL
    ),
    "stop-assentctl": lambda run, pids: send(assentctl_of(run, pids), signal.SIGSTOP),
    "stop-writer": lambda run, pids: send(
        [pid for pid in pids if pid == run.writer], signal.SIGSTOP
    ),
    "freeze-holder": freeze,
}


class ClaimsEpisode(Episode):
    def __init__(self, seed, seconds, **options):
        super().__init__(seed, 3, seconds, **options)
        self.contenders = None

    def command(self):
        mode = f"ASSENT_REPLICATION={self.replication} " if self.replication else ""
        options = f"--seconds {self.seconds} --seed {self.seed}"
        return f"{mode}tests/cluster/nemesis --focus claims {options}"

    def _plan(self):
        """Returns one list of (kind, Fault) pairs per round, sorted by start time."""
        rounds = []
        for number in range(max(1, round(self.seconds / ROUND_S))):
            rng = random.Random(f"{self.seed}/holders/{number}")
            faults = schedule(f"{self.seed}/{number}", self.size, ROUND_S)
            faults += [self._holder_fault(rng) for _ in range(4)]
            rounds.append(sorted(faults, key=lambda entry: entry[1].at))
        return rounds

    def _holder_fault(self, rng):
        kind, name = rng.choice(sorted(HOLDER_FAULTS)), rng.choice(NAMES)
        victim = []

        def begin(_):
            victim.extend(self.contenders.pin_holder(name) or ())
            if victim:
                self.log(f"      affected holder: {victim[0]}")
                self.contenders.counts[f"holders hit by {kind}"] += 1
                HOLDER_FAULTS[kind](*victim)

        def end(_):
            if victim:
                send(reversed(victim[1]), signal.SIGCONT)
                victim[0].pinned = False

        seconds = 0 if kind.startswith("kill") else rng.uniform(0.1, max(TTLS_S) + 1)
        # The fault reserves no resources. It therefore conflicts only with faults that reserve all
        # resources because they need a healthy cluster.
        return kind, Fault(
            rng.uniform(0, ROUND_S - seconds), seconds, f"{kind} of {name}", frozenset(), begin, end
        )

    def _start_cluster(self):
        cluster = self.cluster
        self.shims = {host.node: Shim(host) for host in cluster}
        for host in cluster:
            small_disk.mount(host, DISK_MEGABYTES)
        self.context = FaultContext(cluster, self.shims, self.log)
        self.context.wait_caught_up = self._wait_caught_up
        cluster.start(deadline=90)
        # The background load causes ledger compaction, so that claims are also transferred in
        # snapshots.
        self.load = self.context.load = Load(
            cluster, clients=self.size, rate=10, value_bytes=VALUE_BYTES
        )

    def _run(self, plan):
        cluster = self.cluster
        self._start_cluster()
        with self.load, Contenders(cluster, self.seed) as self.contenders:
            for host in cluster:
                self.context.copy_ledger(host.node)
            for faults in plan:
                self._inject_faults(faults, self.contenders)
                self._recover()
                began = time.monotonic()
                self.contenders.wait_turns(RECOVERY_TIMEOUT_S)
                self.log(f"all contenders held their claim within {time.monotonic() - began:.1f} s")
            for name in NAMES:
                wait_for(
                    lambda name=name: self._is_paused_holder_refused(name),
                    RECOVERY_TIMEOUT_S,
                    f"a write of a paused holder of {name} to be refused",
                )
            self.contenders.finish(RECOVERY_TIMEOUT_S)
        statistics = self.contenders.check()
        self.load.check()
        self._compare_ledgers()
        self._check_logs()
        self.log(f"passed: {statistics}")
        return {"faults": self.faults, "claims": statistics}

    def _check_clients_alive(self, clients):
        clients.check_alive()

    def _is_paused_holder_refused(self, name):
        """Pauses a holder until its successor has written, and returns whether it is then refused.

        The writer resumes before assentctl, so it does not know that the claim was lost. Returns
        False if the claim has no holder at the moment, or if the holder was about to finish.
        """
        holder = self.contenders.pin_holder(name)
        if not holder:
            return False
        run, pids = holder
        freeze(run, pids)
        try:
            wait_for(
                lambda: self.contenders.latest[name].number > run.number,
                RECOVERY_TIMEOUT_S,
                f"a successor of the paused holder {run}",
            )
            send([pid for pid in pids if pid == run.writer], signal.SIGCONT)
            resumed_at = time.monotonic()
            wait_for(
                lambda: run.refused or time.monotonic() > resumed_at + 2,
                10,
                "the resumed holder to write",
            )
            return run.refused
        finally:
            send(pids, signal.SIGCONT)
            run.pinned = False
