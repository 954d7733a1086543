"""One episode of the nemesis for watches and idempotency keys.

It has the faults of the allocator nemesis, and upgrades tenant_service.py in the middle of them.
"""

import collections
import json
import os
import signal
import sys

from .allocator_episode import AllocatorEpisode
from .build import PROGRAMS
from .context import FaultContext
from .process import Process
from .shim import Shim


def read_records(process):
    lines = process.log_tail(0)
    return [json.loads(line) for line in lines if line.startswith("[") and line.endswith("\n")]


def check_commands(records):
    """Checks that each key ran exactly once, and returns the final value of each counter."""
    results = collections.defaultdict(dict)
    for counter, result, key in (record[1:] for record in records if record[0] == "added"):
        assert results[counter].setdefault(key, result) == result, f"{key} has two results"
    for counter, by_key in results.items():
        wrong = set(by_key.values()) ^ set(range(1, len(by_key) + 1))
        assert not wrong, f"commands on {counter} were lost or repeated near {min(wrong)}"
    counts = {counter: len(by_key) for counter, by_key in results.items()}
    return counts | {"total": sum(counts.values())}


def check_watches(records):
    """Checks that each watch only advanced, and returns its last value."""
    latest = {}
    for record in records:
        assert record[0] not in ("stale", "restored", "failed"), record
        if record[0] in ("watched", "regained"):
            kind, query, value = record
            # A watch that regains contact reports its value even if the value is unchanged.
            minimum = latest.get(query, -1) + (1 if kind == "watched" else 0)
            assert value >= minimum, f"{record} follows {latest}"
            latest[query] = value
    return latest


class WatchEpisode(AllocatorEpisode):
    RELEASES = ("Release1", "Migrating")

    def command(self):
        return f"tests/cluster/nemesis --focus watches --seconds {self.seconds} --seed {self.seed}"

    def _start_program(self, host, name, program, *arguments):
        process = Process(
            f"{name} of node {host.node}",
            host.namespaces,
            [sys.executable, "-P", os.path.join(PROGRAMS, program), *arguments],
            os.path.join(host.directory, f"log/{name}.log"),
            env=self.cluster.build.python_environment() | {"CHECKPOINT_BYTES": "20000"},
        )
        self.cluster.writers.append(process)
        process.start()
        return process

    def _start(self):
        self.shims = {host.node: Shim(host) for host in self.cluster}
        self.context = FaultContext(self.cluster, self.shims, self.log)
        for host in self.cluster:
            arguments = (self._directory(host.node), self.RELEASES[0])
            self.replicas[host.node] = self._start_program(
                host, "replica", "tenant_service.py", *arguments
            )
        self.cluster.start(deadline=90)
        for host in self.cluster:
            arguments = (str(host.node), f"{self.seed}/{host.node}")
            self.clients.append(self._start_program(host, "client", "watch_client.py", *arguments))
        self._wait_progress()

    def _wait_progress(self, method=None):
        def count_results():
            return sum('["added"' in line for client in self.clients for line in client.log_tail(0))

        earlier = count_results()
        self._wait(lambda: count_results() > earlier, "a command to succeed")

    def _check(self):
        for client in self.clients:
            client.signal(signal.SIGTERM)
        for client in self.clients:
            self._wait(lambda: ["done"] in read_records(client), f"{client.name} to finish")
        records = [record for client in self.clients for record in read_records(client)]
        counts = check_commands(records)
        for client in self.clients:
            check_watches(read_records(client))
            self._wait(
                lambda: check_watches(read_records(client)) == counts,
                f"the watches of {client.name} to reach {counts}",
            )
        self._check_equal_states()
        self._check_logs()
        kinds = collections.Counter(record[0] for record in records)
        assert kinds["unknown"], "the episode lacks unknown outcomes"
        return {"faults": self.faults, "keys": counts["total"], **kinds}
