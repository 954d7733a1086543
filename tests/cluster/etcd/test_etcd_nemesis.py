"""Injects faults into assent-etcd, and checks the history of its clients for linearizability, for
gaps in watches and for leases that end early. Set ASSENT_NEMESIS_ROUNDS for a longer run.
"""

import json
import os
import pathlib
import random
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from assentcluster import wait_for
from assentcluster.etcd import EVERYTHING, Client, Refused, Pair, text
from assentcluster.etcd_grpc import GrpcClient

ROUNDS = int(os.environ.get("ASSENT_NEMESIS_ROUNDS", 1))
KEYS = [f"key{number}" for number in range(8)]
# The number of writes that every client and watcher must see between two faults.
WRITES_PER_STEP = 10
TTL_S = 2


def now_us():
    return time.monotonic_ns() // 1000


class Workload:
    """Clients that put, get and compare-and-swap shared keys, and watchers that resume."""

    def __init__(self):
        self.stopping = threading.Event()
        # The operations in the format of tests/lincheck.
        self.history = []
        # Maps the revision of each confirmed write to its value.
        self.writes = {}
        self.write_counts = {}
        # For each watcher, the (revision, value) of every event that it has received.
        self.events = {}
        self.ended_lease_count = 0

    def run_client(self, number, client):
        last_seen, self.write_counts[number] = {}, 0
        while not self.stopping.wait(0.02):
            key, kind = random.choice(KEYS), random.choice(["put", "get", "cas"])
            operation = {"client": number, "op": kind, "key": key, "invoked_us": now_us()}
            if kind != "get":
                operation["value"] = f"{number}.{operation['invoked_us']}"
            if kind == "cas":
                operation["old"] = last_seen.get(key) or "never written"
            try:
                revision = self._perform(client, operation)
            except (OSError, Refused):
                if kind != "get":
                    self.history.append({**operation, "outcome": "unknown"})
                # Pause, because each write with an unknown outcome slows the checker down.
                self.stopping.wait(0.3)
                continue
            self.history.append({**operation, "returned_us": now_us(), "outcome": "confirmed"})
            last_seen[key] = operation.get("result") or operation.get("value")
            if revision:
                value = text(operation["value"])
                assert self.writes.setdefault(revision, value) == value, "a revision was reused"
                self.write_counts[number] += 1

    @staticmethod
    def _perform(client, operation):
        """Adds the result to `operation`. Returns the revision of the write, if there was one."""
        key = operation["key"]
        if operation["op"] == "put":
            return client.put(key, operation["value"])
        if operation["op"] == "get":
            value = client.get(key)
            operation.update(
                {"found": False} if value is None else {"found": True, "result": value}
            )
            return None
        response = client.call(
            "kv/txn",
            compare=[{"key": text(key), "target": "VALUE", "value": text(operation["old"])}],
            success=[{"request_put": {"key": text(key), "value": text(operation["value"])}}],
        )
        operation["swapped"] = response.get("succeeded", False)
        return int(response["header"]["revision"]) if operation["swapped"] else None

    def run_watcher(self, number, client):
        events = self.events[number] = []
        while not self.stopping.wait(0.05):
            with suppress(OSError, Refused):
                start = events[-1][0] + 1 if events else 2
                for response in client.watch(**EVERYTHING, start_revision=start):
                    assert "compact_revision" not in response, response
                    for event in response.get("events", []):
                        events.append((int(event["kv"]["mod_revision"]), event["kv"].get("value")))
                    if self.stopping.is_set():
                        return

    def run_holder(self, number, client):
        """Renews a lease at random times, often too late, and observes when its key is deleted."""
        key, lease, renewed_at, next_renewal = f"held{number}", None, 0, 0
        while not self.stopping.wait(0.05):
            with suppress(OSError, Refused):
                began = time.monotonic()
                if not lease:
                    # An earlier attempt may still take effect, so each one has its own key.
                    key = f"held{number}.{began}"
                    lease, renewed_at = client.hold(key, TTL_S), began
                elif began >= next_renewal and client.renew(lease):
                    renewed_at, next_renewal = began, began + random.uniform(0, 1.5 * TTL_S)
                elif client.get(key) is None:
                    assert time.monotonic() >= renewed_at + TTL_S, "a lease has ended early"
                    self.ended_lease_count += 1
                    lease = None

    def wait_for_progress(self, futures):
        counts, revision = dict(self.write_counts), max(self.writes.copy(), default=1)

        def has_progressed():
            for future in futures:
                assert not future.done(), future.result()
            return all(
                self.write_counts[number] >= count + WRITES_PER_STEP
                for number, count in counts.items()
            ) and all(events[-1][0] >= revision for events in self.events.values())

        wait_for(has_progressed, 90, "all clients and watchers to make progress")

    def check_watchers(self):
        for events in self.events.values():
            revisions = [revision for revision, _ in events]
            assert revisions == list(range(2, len(events) + 2)), "a watch has a gap or a duplicate"
            assert all(self.writes.get(revision, value) == value for revision, value in events)

    def check_linearizability(self, cluster):
        path = pathlib.Path(cluster.directory, "history.jsonl")
        path.write_text("".join(json.dumps(operation) + "\n" for operation in self.history))
        checker = os.path.join(cluster.build.directory, "tests/lincheck/lincheck")
        result = subprocess.run(
            [checker, "--seconds", "120", path], capture_output=True, text=True, check=False
        )
        assert result.returncode == 0, result.stdout + result.stderr
        print(result.stdout)


def make_faults(pair, workload):
    """Returns functions that inject a fault into a host and repair it."""

    def wait_for_writes():
        count = len(workload.writes) + WRITES_PER_STEP
        wait_for(lambda: len(workload.writes) >= count, 60, "writes during the fault")

    def kill_daemon(host):
        host.daemon.kill()
        wait_for_writes()
        host.daemon.start()

    def kill_server(host):
        pair.servers[host.node].kill()
        pair.servers[host.node].start()

    def delete_database(host):
        pair.servers[host.node].kill()
        host.run("rm", "-r", "/var/lib/db")
        pair.servers[host.node].start()

    def isolate(host):
        pair.cluster.switch.cut(host.node)
        wait_for(lambda: pair.cluster.wait_master([3 - host.node], 60), 60, "a master")
        wait_for_writes()
        pair.cluster.switch.heal()

    def pause_daemon(host):
        host.daemon.pause()
        wait_for(lambda: pair.cluster.wait_master([3 - host.node], 60), 60, "a master")
        wait_for_writes()
        host.daemon.resume()

    return [kill_daemon, kill_server, delete_database, isolate, pause_daemon]


@pytest.mark.nemesis
@pytest.mark.default_timeouts
@pytest.mark.time_limit(400 * ROUNDS)
@pytest.mark.ci
def test_history_is_linearizable_and_watches_have_no_gaps():
    workload = Workload()
    with Pair() as pair, ThreadPoolExecutor(12) as pool:
        places = [(kind, host) for kind in (Client, GrpcClient) for host in pair.cluster]
        futures = [
            pool.submit(job, number, kind(host))
            for number, (kind, host) in enumerate(places, 1)
            for job in (workload.run_client, workload.run_watcher, workload.run_holder)
        ]
        try:
            wait_for(
                lambda: len(workload.write_counts) == len(workload.events) == len(places),
                30,
                "the clients to start",
            )
            for round_number in range(ROUNDS):
                for fault in make_faults(pair, workload):
                    workload.wait_for_progress(futures)
                    master = pair.cluster.wait_master().node
                    fault(pair.cluster[3 - master if round_number % 2 else master])
                    pair.wait_healthy()
            workload.wait_for_progress(futures)
            wait_for(lambda: workload.ended_lease_count, 60, "a lease to end")
        finally:
            workload.stopping.set()
            wait_for(lambda: Client(pair.cluster[1]).put("end"), 30, "a write for the watchers")
        for future in futures:
            future.result()
        workload.check_watchers()
        workload.check_linearizability(pair.cluster)
