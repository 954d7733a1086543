"""Processes on all hosts that compete for two claims, and the file server that they write to.

Each write carries the fencing number of the holder's claim.
"""

import collections
import contextlib
import glob
import os
import random
import selectors
import signal
import socket
import sys
import threading
import time
from dataclasses import dataclass

from .build import PROGRAMS
from .process import Process
from .wait import wait_for

# The names of the claims. Each claim is acquired with the assentctl command of the same name.
NAMES = ("lock", "claim")
TTLS_S = (1, 1, 2, 3)
AFTER_FAILURE_S = 0.5
# The expected exit codes of assentctl: success (0), assentd unreachable (69), busy (75), no quorum
# (106), claim lost (109), outcome unknown (112), no master (114), timeout (124), SIGTERM (143) and
# SIGKILL (137).
EXIT_CODES = {0, 69, 75, 106, 109, 112, 114, 124, 143, 137}


@dataclass
class Run:
    """One invocation of assentctl. Times are in CLOCK_MONOTONIC seconds, which all hosts share."""

    name: str
    node: int
    ttl_s: int
    turn_s: float  # how long the holder may write
    pid: int
    started: float
    number: int = 0
    writer: int = 0  # PID of the writing process
    # The times of the first and the last write, as measured by the writer.
    first: float = 0
    last: float = 0
    refused: bool = False
    # True while a fault is applied to the holder. Its turn does not end during that time.
    pinned: bool = False
    guard_stopped: bool = False


def family(pid):
    """Returns `pid` followed by the PIDs of all its descendants."""
    pids = [pid]
    for path in glob.glob(f"/proc/{pid}/task/*/children"):
        with contextlib.suppress(OSError), open(path, encoding="ascii") as children:
            pids += [
                descendant for child in children.read().split() for descendant in family(int(child))
            ]
    return pids


class Contenders:
    """Runs the contenders and the file server. Use it as a context manager.

    A separate thread serves writes and starts new runs, so that both continue while a fault blocks.
    """

    def __init__(self, cluster, seed):
        self.cluster = cluster
        self.runs = []
        # Maps each claim name to the run whose write was accepted most recently.
        self.latest = {}
        self.counts = collections.Counter()
        self._rng = random.Random(seed)
        self._path = os.path.join(cluster.directory, "files.sock")
        self._processes = {
            (name, host.node): Process(
                f"{name} of node {host.node}",
                host.namespaces,
                [],
                os.path.join(host.directory, f"log/{name}.log"),
            )
            for name in NAMES
            for host in cluster
        }
        self._due = dict.fromkeys(self._processes, 0.0)
        self._ending = self._ended = False
        self._failure = None
        self._thread = threading.Thread(target=self._work)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._ended = True
        self._thread.join()
        for process in self._processes.values():
            process.kill()
        with open(os.path.join(self.cluster.directory, "runs.log"), "w", encoding="ascii") as log:
            log.writelines(f"{index} {run}\n" for index, run in enumerate(self.runs))

    def _file(self, name):
        return os.path.join(self.cluster.directory, f"{name}.file")

    # The following methods run in the server thread.
    def _work(self):
        with selectors.DefaultSelector() as selector, socket.socket(
            socket.AF_UNIX, socket.SOCK_SEQPACKET
        ) as listener:
            try:
                listener.bind(self._path)
                listener.listen()
                selector.register(listener, selectors.EVENT_READ)
                while not self._ended:
                    self._start_due()
                    for key, _ in selector.select(0.05):
                        if key.fileobj is listener:
                            selector.register(listener.accept()[0], selectors.EVENT_READ)
                        elif not self._serve(key.fileobj):
                            selector.unregister(key.fileobj).fileobj.close()
            except Exception as error:  # check_alive() reports it in the main thread.
                self._failure = error

    def _start_due(self):
        for slot, process in self._processes.items():
            if slot not in self._due and not process.alive:
                code = process.exit_code if process.exit_code >= 0 else 128 - process.exit_code
                assert (
                    code in EXIT_CODES
                ), f"{process.name}: exit code {code}: {''.join(process.log_tail(5))}"
                self.counts[f"{slot[0]} exit {code}"] += 1
                self._due[slot] = time.monotonic() + (AFTER_FAILURE_S if code else 0)
            if slot in self._due and time.monotonic() >= self._due[slot] and not self._ending:
                self._start(*slot, process)
                del self._due[slot]

    def _start(self, name, node, process):
        ttl_s = self._rng.choice(TTLS_S)
        turn_s = self._rng.uniform(1, 4) if self._rng.random() < 0.15 else self._rng.uniform(0, 0.6)
        ctl = [
            self.cluster.build.program("assentctl"),
            "lock",
            name,
            "--ttl",
            str(ttl_s),
            "--holder",
            f"run{len(self.runs)}",
        ]
        holder = [
            sys.executable,
            "-ISB",
            os.path.join(PROGRAMS, "claim_holder.py"),
            self._path,
            str(len(self.runs)),
        ]
        mode = self._rng.choice(("plain", "ignore-term", "detached"))
        process.argv = [*ctl, "--", *holder, mode] if name == "lock" else [*holder, "claim", *ctl]
        started = time.monotonic()
        process.start()
        self.runs.append(Run(name, node, ttl_s, turn_s, process.pid, started))

    def _serve(self, link):
        """Handles one request of a writer. Returns False if the writer has disconnected."""
        try:
            fields = link.recv(200).split()
            if fields:
                link.send(
                    self._write(int(fields[0]), int(fields[1]), int(fields[2]), float(fields[3]))
                )
            return bool(fields)
        except ConnectionError:
            return False

    def _write(self, index, number, writer, at):
        """
        Applies the fencing rule: refuses a write whose number is below the highest accepted one.
        """
        run = self.runs[index]
        run.number, run.writer, run.first, run.last = number, writer, run.first or at, at
        if run.name in self.latest and number < self.latest[run.name].number:
            run.refused = True
            self.counts[f"{run.name} writes refused"] += 1
            return b"refused"
        with open(self._file(run.name), "a", encoding="ascii") as file:
            file.write(f"{number} {index} {at}\n")
        self.latest[run.name] = run
        self.counts["writes accepted"] += 1
        if run.pinned or (at < run.first + run.turn_s and not self._ending):
            return b"ok"
        run.writer = 0
        return b"end"

    # The following methods run in the episode's thread.
    def check_alive(self):
        if self._failure:
            raise AssertionError(f"contenders: {self._failure!r}") from self._failure

    def pin_holder(self, name):
        """Pins the current holder of a claim and returns (run, PIDs), or None if there is none.

        The holder's turn lasts until the caller resets `run.pinned`.
        """
        run = self.latest.get(name)
        if not run or run.pinned:
            return None
        run.pinned = True
        process = self._processes[name, run.node]
        pids = family(run.pid) if process.pid == run.pid and process.alive else []
        if run.writer in pids:
            return run, pids
        run.pinned = False
        return None

    def wait_turns(self, deadline):
        """Waits until every contender has had a turn that began after this call."""
        since = time.monotonic()

        def all_served():
            self.check_alive()
            waiting = set(self._processes) - {
                (run.name, run.node) for run in self.runs if run.first > since and not run.refused
            }
            if waiting:
                raise LookupError(
                    f"still waiting: {sorted(waiting)}; claims: "
                    f"{self.cluster[1].ctl('lock', '--list').out if is_near_deadline() else '…'}"
                )
            return True

        def is_near_deadline():
            return time.monotonic() > since + deadline - 1

        wait_for(all_served, deadline, "a turn for each contender", interval=0.1)

    def finish(self, deadline):
        """Stops starting runs and waits until no contender, claim or lease owner remains.

        A contender that is still waiting gets a turn of one write.
        """
        self._ending = True
        wait_for(
            lambda: self.check_alive() or len(self._due) == len(self._processes),
            deadline,
            "all contenders to exit",
        )
        wait_for(
            lambda: self.cluster[1].ctl("lock", "--list").json["locks"] == [],
            deadline,
            "all claims to be released",
            interval=0.2,
        )
        # After `assentctl lock` has reported a loss, its lease owner remains for half a ttl.
        wait_for(
            lambda: not any(host.find_processes("assentctl") for host in self.cluster),
            max(TTLS_S),
            "the lease owners to exit",
        )

    def check(self):
        holders = 0
        for name in NAMES:
            runs = sorted(
                (run for run in self.runs if run.name == name and run.number),
                key=lambda run: run.number,
            )
            check_numbers(runs)
            if name == "lock":
                check_no_overlap([run for run in runs if not run.guard_stopped])
            with open(self._file(name), encoding="ascii") as file:
                numbers = [int(line.split()[0]) for line in file]
            assert numbers == sorted(numbers), f"{self._file(name)} contains a stale fencing number"
            holders += len(runs)
        return dict(self.counts, holders=holders)


def check_numbers(runs):
    """Checks the fencing numbers of `runs`, which must be sorted by number.

    The numbers must be unique, and no run may have started after a higher number was already in
    use.
    """
    latest_started = runs[0]
    for before, run in zip(runs, runs[1:]):
        assert run.number != before.number, f"duplicate fencing number: {before} and {run}"
        assert (
            run.first > latest_started.started
        ), f"the fencing number decreased: first {run}, then {latest_started}"
        latest_started = max(latest_started, run, key=lambda candidate: candidate.started)


def check_no_overlap(runs):
    for before, run in zip(runs, runs[1:]):
        assert (
            before.last < run.first
        ), f"lock holders overlapped by {before.last - run.first:.3f} s: {before} and {run}"


def send(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def freeze(run, pids):
    """Stops all processes of a holder, as if its machine were paused.

    No process remains that could terminate the command before the claim expires.
    """
    run.guard_stopped = True
    send(pids, signal.SIGSTOP)
