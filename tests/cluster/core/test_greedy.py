"""Tests clients that try to exhaust the daemon's resources. Other clients must make progress, the
daemon's memory must stay bounded, and the administrator must be able to connect.
"""

import json
import os
import sys
import threading
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import PROGRAMS
from assentcluster.process import Process

PROGRAM = os.path.join(PROGRAMS, "greedy.py")
SECONDS = 2
MB = 1 << 20


class GreedyClient:
    """Runs a greedy client. Entering the `with` block waits until all its sessions are open."""

    def __init__(self, host, kind, sessions):
        self.kind = kind
        self.log = os.path.join(host.directory, f"log/greedy-{kind}-{sessions}")
        self.process = Process(
            f"greedy client ({kind})",
            host.namespaces,
            [sys.executable, "-B", PROGRAM, "/run/assent/assentd.sock", kind, str(sessions)],
            self.log,
        )

    def __enter__(self):
        self.process.start()
        wait_for(
            lambda: "ready\n" in self.process.log_tail(3000), 30, f"{self.process.name} to be ready"
        )
        return self

    def __exit__(self, *_):
        self.process.kill()

    def refused(self):
        return [line for line in self.process.log_tail(3000) if line.startswith("refused")]


def bench(host, outstanding=16):
    result = host.run(
        host.build.program("assent-bench"),
        "put",
        "-o",
        "json",
        "-n",
        str(outstanding),
        "-w",
        "0.5",
        "-d",
        str(SECONDS),
        timeout=60,
    )
    return json.loads(result.stdout)


def format_measurement(measured):
    latency = measured["puts"]["latency_us"]
    return (
        f"{measured['per_second']:.0f} puts/s, p99 {latency['p99'] / 1000:.1f} ms, longest "
        f"{latency['max'] / 1000:.0f} ms"
    )


@pytest.mark.heavy
def test_other_clients_progress_next_to_greedy_client():
    """Measures puts on the master while one greedy client of each kind is running."""
    with Cluster() as cluster:
        master = cluster.start()
        epoch = master.status()["epoch"]
        fill_store(master, 20)
        baseline = bench(master)
        print(f"# baseline: {format_measurement(baseline)}")
        for kind, sessions in (
            ("status", 4),
            ("outcome", 4),
            ("scan", 4),
            ("wait", 16),
            ("watch", 200),
        ):
            with GreedyClient(master, kind, sessions):
                cpu_before_ns = master.daemon.main_thread_cpu_ns()
                contended = bench(master)
                cpu_s = (master.daemon.main_thread_cpu_ns() - cpu_before_ns) / 1e9
                result = master.put("k", kind)
                assert result.rc == 0, str(result)
            print(f"# with {sessions} greedy {kind} sessions: {format_measurement(contended)}")
            assert not contended["errors"], contended
            # Unlike the rate, the puts' share of the daemon's work does not depend on other load.
            assert contended["per_second"] * SECONDS > 50 * cpu_s, (contended, cpu_s)
        assert master.status()["epoch"] < epoch + 2, "the master changed repeatedly"
        assert os.path.getsize(master.daemon.log) < 100_000, "the greedy clients filled the log"
        check_scans(cluster, master)


def check_scans(cluster, master):
    """Checks that every scan contains a key that is renamed continuously, even across a change of
    master. At any time the key exists under at least one of its two names.
    """
    host = cluster.others(master.node)[0]
    host.fill_store(keys=25000, value_bytes=16, outstanding=256)
    names = ["before", "zzz"]
    moving, moves = True, 0
    assert host.put(names[0], "v").rc == 0

    def move():
        nonlocal moves
        while moving:
            old, new = names[moves % 2], names[(moves + 1) % 2]
            if host.put(new, "v").rc == 0 and host.ctl("del", old).rc == 0:
                moves += 1

    mover = threading.Thread(target=move)
    mover.start()
    try:
        scans, began = 0, time.monotonic()
        while time.monotonic() < began + 2 * SECONDS or moves < 20:
            result = host.ctl("scan", "--keys-only", timeout=20)
            assert result.rc == 0, str(result)[:300]
            keys = [entry["key"] for entry in result.json["entries"]]
            assert len(keys) > 25000 and keys == sorted(keys)
            assert set(names) & set(
                keys
            ), f"scan {scans} at index {result.json['index']} missed the renamed key"
            scans += 1
            if scans == 5:
                wait_for(
                    lambda: host.ctl("master", "move", timeout=20).rc == 0, 60, "mastership to move"
                )
    finally:
        moving = False
        mover.join()
    print(f"# {scans} scans while a key moved {moves} times")


@pytest.mark.heavy
def test_memory_and_session_count_stay_bounded():
    """With a low limit on file descriptors, opens sessions that never read their replies, and then
    more sessions than the daemon allows.
    """
    with Cluster(size=1) as cluster:
        daemon = cluster[1].daemon
        daemon.argv = ["prlimit", "--nofile=256:1024"] + daemon.argv
        host = cluster.start()
        with open(f"/proc/{daemon.pid}/limits", encoding="ascii") as limits:
            (soft,) = [line.split()[3] for line in limits if line.startswith("Max open files")]
        assert soft == "1024", f"the daemon's soft limit on open files is {soft}, expected 1024"
        fill_store(host, 30)
        before = host.memory()
        with GreedyClient(host, "deaf", 24):
            assert bench(host)["per_second"] > 0
            growth = host.memory() - before
            print(f"# 24 sessions that do not read use {growth // MB} MB of memory")
            assert growth < 500 * MB
        with GreedyClient(host, "idle", 400) as idle:
            refused = idle.refused()
            assert refused and "uid 1000 already has" in refused[0], refused[:1]
            print(f"# of 400 sessions {len(refused)} were refused")
            result = host.put("k", "v")
            assert result.rc == 0, str(result)


def fill_store(host, megabytes):
    """Writes `megabytes` of 100 kB values for the greedy clients to scan."""
    host.fill_store(keys=megabytes * 10, value_bytes=100000)
