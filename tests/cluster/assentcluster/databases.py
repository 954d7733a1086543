"""Helpers for PostgreSQL on two hosts, independent of the cluster manager.

A writer on each host inserts rows, which show when each host was a writable primary.
"""

import os
import re
import signal
import time
from contextlib import suppress
from typing import NamedTuple

from .build import PROGRAMS
from .process import Process
from .wait import wait_for

NAMES = {1: "alpha", 2: "beta"}
AS_POSTGRES = [
    "setpriv",
    "--reuid",
    "postgres",
    "--regid",
    "postgres",
    "--clear-groups",
    "--pdeathsig",
    "KILL",
]


class Row(NamedTuple):
    began: float
    ended: float
    node: int
    number: int


class Databases:
    def __init__(self, cluster):
        self.cluster = cluster
        # If this is True, check_rows() fails when an acknowledged row is lost.
        self.synchronous = False
        self.writers = {}

    def start_writers(self, password):
        for host in self.cluster:
            self.writers[host.node] = Process(
                "writer",
                host.namespaces,
                [
                    "/usr/bin/python3",
                    "-B",
                    f"{PROGRAMS}/row_writer.py",
                    str(host.node),
                    host.address,
                    password,
                ],
                f"{host.directory}/log/rows.log",
            )
            self.writers[host.node].start()

    def sql(self, node, *statements):
        """Runs the statements with psql on a node. Returns the output, or None on failure."""
        result = self.cluster[node].namespaces.run(
            [*AS_POSTGRES, "psql", "-Atq", *(f"--command={statement}" for statement in statements)],
            timeout=30,
            check=False,
        )
        return result.stdout.strip() if result.returncode == 0 else None

    def rows(self, since=0):
        rows = []
        for node, writer in self.writers.items():
            with open(writer.log, encoding="ascii", errors="replace") as log:
                lines = re.findall(r"^(\d+) ([\d.]+) ([\d.]+)\n", log.read()[-400_000:], re.M)[1:]
            rows += [
                Row(float(began), float(ended), node, int(number))
                for number, began, ended in lines
                if float(began) > since
            ]
        return sorted(rows)

    def has_accepted_rows(self, node, since):
        """Returns whether `node` has acknowledged a row whose insert began after `since`.

        Other nodes are ignored, because a primary may begin one more insert while it is powered
        off.
        """
        return any(row.node == node for row in self.rows(since))

    def first_row(self, since, nodes):
        """Waits for a row that began after `since` and that one of `nodes` acknowledged.

        Returns the seconds from `since` to the acknowledgement.
        """
        return (
            wait_for(
                lambda: [row for row in self.rows(since) if row.node in nodes],
                120,
                f"a row of nodes {nodes}",
                interval=0.5,
            )[0].ended
            - since
        )

    def check_rows(self, since, primary):
        """Checks that the primary changed at most once after `since` and that two never overlapped.

        Returns the number of acknowledged rows that are missing on `primary`.
        """
        rows = self.rows(since)
        changes = [
            (earlier, later) for earlier, later in zip(rows, rows[1:]) if earlier.node != later.node
        ]
        assert len(changes) <= 1 and all(
            earlier.ended < later.ended for earlier, later in changes
        ), f"two writable primaries: {changes[:4]}"
        stored = set(
            self.sql(
                primary, f"SELECT node, number FROM rows WHERE number > {int((since - 1) * 1e9)}"
            ).split()
        )
        lost = [row for row in rows if f"{row.node}|{row.number}" not in stored]
        assert not (
            self.synchronous and lost
        ), f"{len(lost)} acknowledged rows are lost, the first: {lost[0]}"
        return len(lost)

    def kill_all(self, node):
        """Kills all processes of a host."""

        def kill_remaining():
            killed_any = False
            for pid in self.cluster[node].namespaces.processes():
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
                    killed_any = True
            return not killed_any

        wait_for(kill_remaining, 30, f"the processes of node {node} to exit")

    def power_off(self, node):
        """Simulates a power failure and returns its time (time.monotonic).

        The network is cut first, so that peers do not even receive TCP resets.
        """
        self.cluster.switch.cut(node)
        moment = time.monotonic()
        self.kill_all(node)
        self.cluster[node].erase_watermarks()
        return moment
