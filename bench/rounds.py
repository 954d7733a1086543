"""Runs the loads in short rounds that alternate between the systems, and isolates failures."""

import subprocess
import time

from loads import FAILOVER, README_LOADS, SUSTAINED, fill_store, measure_load, needs_store
from modelled_disk import attach_disks, find_program, settle_disks

WARM_UP_S = 0.5
MAX_ERROR_FRACTION = 0.01
IDLE_TIMEOUT_S = 60
MAX_REASON_LENGTH = 250


class DidNotFinish(Exception):
    """A system could not complete a load. The message gives the reason."""


def describe_error(error):
    """Returns the reason for a failure as a single line."""
    if isinstance(error, subprocess.TimeoutExpired):
        return f"timed out after {error.timeout:.0f} s"
    return " ".join(str(error).split())[:MAX_REASON_LENGTH] or type(error).__name__


def rotate(items, steps):
    steps %= max(len(items), 1)
    return items[steps:] + items[:steps]


def settle(system, disk):
    """Waits for background work and writeback, and applies the model `disk` unless it is None."""
    system.wait_until_idle(IDLE_TIMEOUT_S)
    if disk:
        system.apply(settle_disks, disk)


def count_rounds(load, requested):
    """Returns the number of rounds for a load: `requested`, or the default if that is None.

    The sustained load always has one round.
    """
    if load == SUSTAINED:
        return 1
    return requested or (1 if load == FAILOVER else 5 if load in README_LOADS else 3)


class Participant:
    """One system in the comparison, together with its current cluster.

    A cluster that fails is destroyed at once, so that it cannot use CPU time or the disk while the
    other systems are measured. The next load gets a new cluster. `disk` is the model of the
    servers' disks, or None for the disk of this machine.
    """

    def __init__(self, name, make_system, skips, results, disk=None):
        self.name = name
        self.skips = skips
        self._make_system = make_system
        self._results = results
        self._disk = disk
        self._system = None
        self._is_filled = False
        # A failed start or fill is not retried, because each attempt can take minutes.
        self._start_error = None
        self._fill_error = None

    def start(self):
        """Starts and warms up a cluster unless one is running. Remembers the error on failure."""
        if self._system or self._start_error:
            return
        self._results.log(f"{self.name}: starting and warming up")
        began = time.monotonic()
        try:
            self._system = self._make_system()
            if self._disk:
                self._system.apply(attach_disks, find_program())
            self._system.start()
            self._system.warm_up()
            self._results.add_system(self.name, self._system.settings())
            settle(self._system, self._disk)
            self._results.log(f"{self.name}: ready after {time.monotonic() - began:.0f} s")
        except Exception as error:
            self._start_error = f"failed to start: {describe_error(error)}"
            self._results.log(f"{self.name}: {self._start_error}")
            self.stop(save_logs=True)

    def stop(self, save_logs=False):
        """Destroys the cluster, if any. Reports errors but does not raise them."""
        system, self._system, self._is_filled = self._system, None, False
        if system:
            try:
                system.close(self._results.new_log_directory(self.name) if save_logs else None)
            except Exception as error:
                self._results.log(f"{self.name}: cleanup failed: {describe_error(error)}")

    def prepare(self, load, fill_timeout):
        """Ensures that a cluster is running and has the data for `load`. Raises DidNotFinish."""
        if needs_store(load) and self._fill_error:
            raise DidNotFinish(self._fill_error)
        self.start()
        if self._start_error:
            raise DidNotFinish(self._start_error)
        if not needs_store(load) or self._is_filled:
            return
        self._results.log(f"{self.name}: filling the store (at most {fill_timeout:.0f} s)")
        try:
            fill_store(self._system, fill_timeout)
            settle(self._system, self._disk)
        except Exception as error:
            self._fill_error = f"failed to fill the store: {describe_error(error)}"
            self.stop(save_logs=True)
            raise DidNotFinish(self._fill_error) from error
        self._is_filled = True

    def measure(self, load, seconds, seed):
        """Runs `load` once and returns the client's report. Raises DidNotFinish."""
        system = self._system
        try:
            system.check_alive()
            common = ("-d", seconds, "-w", WARM_UP_S, "--seed", seed)
            report = system.apply(measure_load, load, common)
            if load != FAILOVER:
                system.check_alive()
                errors = sum(report["errors"].values())
                if errors > MAX_ERROR_FRACTION * report["operations"]:
                    raise DidNotFinish(f"{errors} requests failed: {report['first_error']}")
        except Exception as error:
            self.stop(save_logs=True)
            raise DidNotFinish(describe_error(error)) from error
        return report

    def finish_round(self, load):
        """Waits for the background work that `load` caused, or destroys the cluster."""
        if load == FAILOVER:
            self.stop()
            return
        try:
            settle(self._system, self._disk)
        except Exception as error:
            self._results.log(f"{self.name}: discarding the cluster: {describe_error(error)}")
            self.stop(save_logs=True)


def run_load(load, participants, results, options, progress):
    """Runs all rounds of one load. A system that fails is left out of the remaining rounds."""
    active = [participant for participant in participants if load not in participant.skips]

    def attempt(participant, step, *arguments):
        try:
            return step(*arguments)
        except DidNotFinish as error:
            active.remove(participant)
            results.add_failure(participant.name, load, str(error))
            return None

    rounds = count_rounds(load, options.repeat)
    for number in range(rounds):
        # Slow preparation comes first, so that the runs of one round are close together in time.
        for participant in list(active):
            attempt(participant, participant.prepare, load, options.fill_timeout)
        results.log(f"{progress()} {load}, round {number + 1} of {rounds}")
        for participant in rotate(active, number):
            report = attempt(participant, participant.measure, load, options.seconds, number + 1)
            if report:
                results.add_run(participant.name, load, number, report)
                participant.finish_round(load)


def run_all(loads, participants, results, options):
    """Runs the loads and adds every outcome to `results`. Always destroys all clusters."""
    began = time.monotonic()
    try:
        for index, load in enumerate(loads, 1):

            def progress(index=index):
                return f"[{time.monotonic() - began:3.0f} s, load {index} of {len(loads)}]"

            run_load(load, participants, results, options, progress)
    finally:
        for participant in participants:
            participant.stop()
