"""Generates write load and verifies that no confirmed write is lost or changed on any node.

Each host runs one assent-test-writer process (writer.cc), which appends a line `START_US END_US
OUTCOME KEY VALUE INDEX` to its history file for every write. The times use CLOCK_MONOTONIC, like
time.monotonic().
"""

import os
import sys
from dataclasses import dataclass

from .build import PROGRAMS
from .process import Process
from .wait import wait_for

PROGRAM = "assent-test-writer"


@dataclass
class Confirmed:
    """A write that was confirmed to its client. Times are in seconds, as from time.monotonic()."""

    start: float
    end: float
    key: str
    value: str
    index: int
    node: int


class Writer:
    """Runs `clients` closed-loop clients on one host. Each writes the keys w<client>-<n> once.

    `rate` is the maximum number of writes per second and client, or 0 for no limit. With `patient`,
    the clients retry refused writes.
    """

    def __init__(self, host, clients, first_client, rate, value_bytes, patient):
        self.host = host
        self.history = os.path.join(host.directory, f"log/history-{first_client}")
        argv = [
            host.build.program(PROGRAM),
            "--clients",
            str(clients),
            "--first",
            str(first_client),
            "--rate",
            str(rate),
            "--value-bytes",
            str(value_bytes),
            "--history",
            self.history,
            *(["--patient"] if patient else []),
        ]
        self.process = Process(
            f"writer of node {host.node}",
            host.namespaces,
            argv,
            os.path.join(host.directory, "log/writer.log"),
        )
        self.records = []
        self.counts = {}
        self._read_to = 0

    def read(self):
        """Reads the lines that were appended to the history file since the previous call."""
        try:
            with open(self.history) as history:
                history.seek(self._read_to)
                for line in iter(history.readline, ""):
                    if not line.endswith("\n"):
                        break
                    self._read_to += len(line)
                    self._parse_line(line.split())
        except FileNotFoundError:
            pass

    def _parse_line(self, fields):
        start, end, outcome, key, value, index = fields
        self.counts[outcome] = self.counts.get(outcome, 0) + 1
        if outcome == "confirmed":
            self.records.append(
                Confirmed(int(start) / 1e6, int(end) / 1e6, key, value, int(index), self.host.node)
            )

    def first_confirmed(self, moment):
        """Returns the first confirmed write that began after `moment`, or None."""
        self.read()
        later = [record for record in reversed(self.records) if record.start > moment]
        return min(later, key=lambda record: record.end, default=None)


class Load:
    """Writers on `nodes` (default: all hosts). They run for the duration of a `with` block."""

    def __init__(self, cluster, clients=16, rate=100, value_bytes=64, nodes=None, patient=False):
        self.cluster = cluster
        self.writers = []
        hosts = [cluster[node] for node in nodes or cluster.hosts]
        first = len(cluster.writers) * 1000
        for position, host in enumerate(hosts):
            share = clients // len(hosts) + (1 if position < clients % len(hosts) else 0)
            self.writers.append(
                Writer(host, share, first + position * 1000, rate, value_bytes, patient)
            )
        cluster.writers += [writer.process for writer in self.writers]

    def __enter__(self):
        for writer in self.writers:
            writer.process.start()
        self.wait_confirmed(0, deadline=60)
        return self

    def __exit__(self, *_):
        self.stop()

    def stop(self):
        for writer in self.writers:
            if writer.process.alive:
                code = writer.process.stop(limit=30)
                assert (
                    code == 0
                ), f"{writer.process.name}: exit {code}: {''.join(writer.process.log_tail(5))}"
        self.read()

    def read(self):
        for writer in self.writers:
            writer.read()

    def wait_confirmed(self, moment, nodes=None, deadline=60):
        """Waits until each of `nodes` (default: all) confirms a write that began after `moment`.

        Returns the time of the earliest of these confirmations.
        """
        chosen = [writer for writer in self.writers if nodes is None or writer.host.node in nodes]
        first = [
            wait_for(
                lambda writer=writer: writer.first_confirmed(moment),
                deadline,
                f"a confirmed write through node {writer.host.node}",
            )
            for writer in chosen
        ]
        return min(record.end for record in first)

    def confirmed(self):
        self.read()
        return [record for writer in self.writers for record in writer.records]

    def counts(self):
        """Returns the number of writes per outcome."""
        self.read()
        total = {}
        for writer in self.writers:
            for outcome, number in writer.counts.items():
                total[outcome] = total.get(outcome, 0) + number
        return total

    def check(self, nodes=None):
        """Verifies the confirmed writes after stop(), and returns their number.

        Every confirmed write must have a unique index and must be readable with its value on each
        of `nodes` (default: all). All these nodes must also have the same contents.
        """
        nodes = nodes or list(self.cluster.hosts)
        self.cluster.wait_converged(nodes)
        confirmed = self.confirmed()
        assert confirmed, "no write was confirmed"
        indexes = {record.index for record in confirmed}
        assert len(indexes) == len(confirmed), "two writes were confirmed with the same index"
        expected = os.path.join(self.cluster.directory, "expected")
        with open(expected, "w") as file:
            file.writelines(f"{record.key} {record.value}\n" for record in confirmed)
        for host in (self.cluster[node] for node in nodes):
            for level in ("local", "linearizable"):
                result = host.run(
                    host.build.program(PROGRAM),
                    "--verify",
                    expected,
                    "--level",
                    level,
                    timeout=60,
                    check=False,
                )
                assert (
                    result.returncode == 0
                ), f"node {host.node}, {level} reads: {result.stdout}{result.stderr}"
        self.cluster.check_same_contents(nodes)
        return len(confirmed)


class RemoteLoad(Load):
    """Clients on `host` that write through libassent to the client_port of `nodes`.

    `rate` is the total number of writes per second. The clients authenticate with the host's
    /etc/assent/client.key.
    """

    # pylint: disable-next=super-init-not-called
    def __init__(self, cluster, host, nodes, clients, rate):
        self.cluster = cluster
        writer = Writer(host, clients, 0, rate, 0, False)
        writer.process.argv = [
            sys.executable,
            os.path.join(PROGRAMS, "remote_writer.py"),
            writer.history,
            str(clients),
            str(rate),
            *(f"{cluster[node].address}:5408" for node in nodes),
        ]
        writer.process.env = host.build.python_environment()
        self.writers = [writer]
        cluster.writers.append(writer.process)
