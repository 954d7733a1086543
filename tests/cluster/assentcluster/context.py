"""Defines a fault and the context in which faults operate on a cluster."""

import itertools
import os
import shutil
from dataclasses import dataclass, field
from typing import Callable

from . import shim as disk
from .wait import wait_for

ALL_RESOURCES = "everything"


@dataclass
class Fault:
    """One scheduled fault. `begin` and `end` take the FaultContext, and `end` is optional."""

    at: float  # start time, in seconds since the start of the schedule
    seconds: float
    text: str
    resources: frozenset[str]
    begin: Callable
    end: Callable = field(default=lambda context: None)

    def conflicts(self, other):
        combined = self.resources | other.resources
        return ALL_RESOURCES in combined or bool(self.resources & other.resources)


class FaultContext:
    """Gives faults access to the cluster and tracks which failures are intentional."""

    def __init__(self, cluster, shims, log, arbiters=()):
        self.cluster = cluster
        self.arbiters = arbiters
        self.shims = shims
        self.log = log
        self.down = set()  # processes that a fault has stopped
        self.bad_disk = set()  # nodes whose assentd may exit because of a disk fault
        self.copies = {}  # maps a node to the directory with a copy of its ledger
        self.rules = set()  # names of the active switch rules

    def process(self, node, kind):
        host = self.cluster[node]
        return host.daemon if kind == "assentd" else host.corosync

    def heal_network(self):
        """Ends all network faults early, for a fault that must wait for corosync's ring.

        Network faults cannot end on schedule while another fault blocks the scheduler.
        """
        self.cluster.switch.heal()
        self.rules.clear()

    def kill(self, node, kind):
        process = self.process(node, kind)
        self.down.add(process)
        if process.alive:
            process.kill()

    def start(self, node, kind):
        process = self.process(node, kind)
        self.down.discard(process)
        if not process.alive:
            process.start()

    def roll_back(self, node, rng):
        dropped = self.shims[node].roll_back(rng)
        self.cluster[node].erase_watermarks()
        self.log(f"node {node}: discarded {dropped} unsynced writes")

    def ledger(self, node):
        """Returns the ledger directory through the host's mount namespace, where its disk is
        mounted.
        """
        return self.cluster[node].namespaces.path(f"{disk.STATE}/kv")

    def copy_ledger(self, node):
        """
        Copies the ledger while the daemon is paused at an arbitrary point, like a VM snapshot.
        """
        process = self.process(node, "assentd")
        self.copies[node] = os.path.join(self.cluster.directory, f"copy{node}")
        shutil.rmtree(self.copies[node], ignore_errors=True)
        process.pause()
        shutil.copytree(self.ledger(node), self.copies[node])
        process.resume()

    def restore_ledger_copy(self, node):
        """Replaces the ledger with the copy from copy_ledger(). assentd must not be running."""
        shutil.rmtree(self.ledger(node))
        shutil.copytree(self.copies[node], self.ledger(node))

    def start_or_restore_ledger(self, node, backup):
        """Starts assentd, and restores the ledger from `kept` if the daemon refuses to start.

        Skipped syncs can lose an entire segment that the state file refers to, and the daemon must
        then refuse to start. An empty ledger is not an option, because the node would be an
        observer and the next fault could cost the majority.
        """
        daemon = self.cluster[node].daemon
        self.start(node, "assentd")
        wait_for(
            lambda: not daemon.alive or self.cluster[node].status(),
            60,
            f"node {node}'s daemon to respond or to exit",
        )
        if not daemon.alive:
            # A long error message takes two lines.
            last = "".join(daemon.log_tail(2))
            cause, marker, _ = last.partition(" What to do: check the disk")
            assert daemon.exit_code > 0 and marker, f"{daemon.name} exited unexpectedly: {last}"
            self.log(
                f"node {node} rejected its damaged ledger as expected; restoring it: "
                f"{cause.splitlines()[-1][-120:]}"
            )
            shutil.rmtree(self.ledger(node))
            shutil.copytree(backup, self.ledger(node))
            daemon.start()
        shutil.rmtree(backup)


def resources_of(nodes, kinds):
    return frozenset(f"{kind} {node}" for node in nodes for kind in kinds)


def choose_nodes(rng, size):
    """Returns a random list of nodes: usually one, sometimes two, and sometimes all."""
    count = rng.choices((1, 2, size), (80, 12, 8))[0]
    return sorted(rng.sample(range(1, size + 1), min(count, size)))


def describe_nodes(nodes):
    return "node " + str(nodes[0]) if len(nodes) == 1 else "nodes " + ", ".join(map(str, nodes))


RULE_IDS = itertools.count(1)


def network(rules, text, seconds, resources=frozenset()):
    """Returns a network fault. `rules` is a list of (sender, receiver, settings)."""
    rules_by_name = {str(next(RULE_IDS)): rule for rule in rules}

    def begin(context):
        for name, (sender, receiver, settings) in rules_by_name.items():
            context.cluster.switch.rule(name, sender, receiver, **settings)
            context.rules.add(name)

    def end(context):
        for name in context.rules.intersection(rules_by_name):
            context.cluster.switch.clear(name)
            context.rules.remove(name)

    return Fault(0, seconds, text, resources, begin, end)
