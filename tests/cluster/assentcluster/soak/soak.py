"""Runs the events of the soak test in an order that the seed determines."""

import itertools
import pathlib
import random
import re
import subprocess
import time
from contextlib import ExitStack, closing, suppress

from ..arbiters import Arbiters
from ..cluster import Cluster
from ..episode import FAULT_LINES
from . import checks, events
from .load import GROUPS
from .site import Site

# Maps each deliberate bug to a part of the message with which the test must fail.
PLANTED_BUGS = {
    "lost-write": "lost write|lost or repeated write",
    "repeated-write": "^repeated write",
    "stale-read": "stale read",
    "lost-message": "lost message",
    "two-holders": "two holders",
    "no-recovery": "the recovery of",
    "false-redundancy": "the promised survival",
    "memory-leak": "earlier level.*of memory",
    "descriptor-leak": "earlier level.*descriptors",
    "disk-leak": "earlier level.*on disk",
}
# The commands of assentctl that do not administer a cluster.
OTHER_COMMANDS = "get put del cas scan txn watch lock lease send subscribe call try debug"


def list_commands(assentctl, *words):
    """Returns the administrative commands that assentctl's help lists, such as "node drain"."""
    text = subprocess.check_output([assentctl, *words, "--help"], text=True)
    names = set(re.findall(r"^  ([a-z][a-z-]*)   ", text, re.M)) - {"completion"}
    names -= set(() if words else OTHER_COMMANDS.split())
    commands = [item for name in sorted(names) for item in list_commands(assentctl, *words, name)]
    return commands or [" ".join(words)]


class Soak:
    def __init__(self, seed, size, seconds, event_names=(), planted_bug="", keep=False):
        """With `event_names`, exactly those events run, and `seconds` has no effect."""
        self.seed, self.size, self.seconds = seed, size, seconds
        self.event_names, self.planted_bug, self.keep = event_names, planted_bug, keep
        self._trace = None

    def log(self, text):
        line = f"{time.strftime('%T')} {text}"
        print(line, flush=True)
        print(line, file=self._trace, flush=True)

    def run(self):
        """Raises AssertionError or TimedOut on failure, and keeps the logs in that case."""
        with ExitStack() as stack:
            cluster = stack.enter_context(Cluster(self.size, keep_directory=self.keep))
            [arbiter] = stack.enter_context(Arbiters(cluster, 1))
            self._trace = stack.enter_context(open(f"{cluster.directory}/nemesis.log", "w"))
            self.log(f"seed {self.seed}, {self.size} nodes, logs in {cluster.directory}")
            site = stack.enter_context(closing(Site(cluster, arbiter, self.log, self.planted_bug)))
            try:
                self._run(site)
            except Exception as error:
                self.log(f"FAILED: {error}")
                save_state(site)
                raise

    def plan_passes(self):
        """Yields lists of (event, seed), each with a flag that tells whether a node is spared."""
        if self.event_names:
            # The log names each event as NAME:SEED, so that it can be repeated alone.
            words = [word.partition(":") for word in self.event_names]
            yield [
                (events.EVENTS_BY_NAME[name], seed or f"{self.seed}.{position}")
                for position, (name, _, seed) in enumerate(words)
            ], False
            return
        for number in itertools.count(1):
            spares_node = number % 3 == 2
            deck = list(events.LOCAL_EVENTS if spares_node else events.ALL_EVENTS)
            random.Random(f"{self.seed}/{number}").shuffle(deck)
            seeds = (f"{self.seed}.{number}.{position}" for position in itertools.count(1))
            yield list(zip(deck, seeds)), spares_node

    def _run(self, site):
        events.set_up_cluster(site)
        site.load.start()
        checks.check_recovery(site)
        resources = checks.measure_resources(site)
        self._plant_bug(site)
        end_time = time.monotonic() + self.seconds
        for deck, spares_node in self.plan_passes():
            site.spared_node = site.nodes[0] if spares_node else None
            while deck and (self.event_names or time.monotonic() < end_time):
                self._run_event(site, *deck.pop(0))
            checks.check_resources(site, resources)
            if deck:
                break
            if not self.event_names:
                check_all_commands_ran(site)
        check_logs(site)
        self.log(f"passed: {dict(sorted((site.counts + site.load.counts).items()))}")

    def _run_event(self, site, event, seed):
        self.log(f"{event.__name__}:{seed}")
        site.counts[event.__name__] += 1
        site.rng = random.Random(seed)
        witness, victim = site.choose_node(), site.choose_victim()
        tests_survival = site.rng.random() < 0.5 or self.planted_bug == "false-redundancy"
        event(site)
        if tests_survival:
            # The first report after the event is the one that is most likely to be premature.
            checks.wait_healthy(site, witness)
            checks.check_survival(site, witness, victim)
        checks.check_recovery(site)

    def _plant_bug(self, site):
        def break_locks():
            while not site.has_ended.wait(0.5):
                site.nodes[0].host.ctl("lock", "--release", "lock", "--force", limit=60)

        if self.planted_bug == "two-holders":
            site.start_thread(break_locks)
        for node in site.nodes:
            node.path("/run/armed").touch()


def check_all_commands_ran(site):
    missing = [
        name
        for name in list_commands(site.cluster.build.program("assentctl"))
        if not any(f" {name} " in f" {command} " for command in site.completed_commands)
    ]
    assert not missing, f"no event runs the commands {missing}"


def check_logs(site):
    for path in pathlib.Path(site.cluster.directory).glob("*/**/*.log"):
        if path.name != "corosync.log":
            match = FAULT_LINES.search(path.read_text("utf-8", "replace"))
            assert not match, f"{path} contains '{match[0]}'"


def save_state(site):
    """Saves each node's view of the failure in its file log/state."""
    assentctl = site.cluster.build.program("assentctl")
    commands = ["status", *(f"-g {group} status" for group in GROUPS)]
    for node in site.nodes:
        script = "".join(f"{assentctl} -t 3 {command}; " for command in commands)
        script += f"find {' '.join(node.disk_paths)} -type f -printf '%k KiB %p\\n'; "
        with suppress(subprocess.TimeoutExpired):
            node.shell(f"{{ {script}}} >/var/log/state 2>&1 || :")
