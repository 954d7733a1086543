"""Tests the delegated read lease (rule R17) with tests/cluster/lease_application.c."""

import signal
import time
from typing import NamedTuple

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.example import SOCKET, Example

# The lease is long, so that it outlasts an election even on an overloaded machine.
LONG_LEASE = "lease_ms: 2500\nmaster_timeout_ms: 2600"


class Event(NamedTuple):
    time_us: int
    index: int


def make_cluster(settings: str = "", **options) -> Cluster:
    return Cluster(assent=f"groups: kv\n{settings}\nkv {{\napplication: attached\n}}", **options)


def make_applications(cluster: Cluster, *arguments: str) -> Example:
    program = cluster.build.program("assent-test-lease-application")
    return Example(cluster, "lease", lambda _: [program, SOCKET, *arguments])


def read_events(applications: Example, node: int, kind: str) -> list[Event]:
    with open(applications.by_node[node].log, encoding="utf-8") as log:
        lines = [line.split() for line in log if line.startswith(kind) and line.endswith("\n")]
    return [Event(int(time_us), int(index)) for _, time_us, index in lines]


def wait_event(applications: Example, node: int, kind: str, after_us: int = 0) -> Event:
    """Returns the first event of this kind that is later than `after_us`."""

    def find_event():
        events = read_events(applications, node, kind)
        return next((event for event in events if event.time_us > after_us), None)

    return wait_for(find_event, 20, f"the event '{kind}' on node {node}", interval=0.05)


def now_us() -> int:
    return time.monotonic_ns() // 1000


def write(host) -> int:
    """Writes and returns the index."""
    result = host.ctl("debug", "write", timeout=8, input="x")
    assert result.rc == 0, result
    return result.json["index"]


@pytest.mark.parametrize(
    "failure", [pytest.param(signal.SIGKILL, marks=pytest.mark.quick), signal.SIGSTOP]
)
def test_application_that_outlives_its_daemon_misses_no_confirmed_write(failure):
    with make_cluster(LONG_LEASE) as cluster:
        with make_applications(cluster, "delegate", "write") as applications:
            cluster.start()
            applications.wait_healthy()
            old = cluster.wait_master()
            wait_event(applications, old.node, "read", now_us())
            applications.by_node[old.node].signal(signal.SIGUSR1)
            wait_event(applications, old.node, "frozen")
            old.daemon.kill() if failure == signal.SIGKILL else old.daemon.pause()
            failed_at_us = now_us()

            new = cluster.wait_master([host.node for host in cluster.others(old.node)])
            write(new)
            wait_event(applications, new.node, "read", failed_at_us)
            wait_event(applications, old.node, "refused", now_us())
            reads = read_events(applications, old.node, "read")
            confirmations = [
                event
                for host in cluster
                for event in read_events(applications, host.node, "confirmed")
            ]

    assert reads[-1].time_us > failed_at_us, "the application did not read after the failure"
    assert max(event.index for event in confirmations) > reads[-1].index
    # For each index, only the last read has to be checked.
    for read in {read.index: read for read in reads}.values():
        missed = [c for c in confirmations if c.time_us < read.time_us and c.index > read.index]
        assert not missed, f"the read {read} missed the write {missed[0]}"


def test_idle_application_gets_index_of_last_write_after_restart_of_daemon():
    """The new EPOCH entry follows the last write, and the new daemon has not delivered a write."""
    with make_cluster(size=1) as cluster:
        with make_applications(cluster, "delegate", "idle") as applications:
            host = cluster.start()
            index = write(host)
            assert wait_event(applications, host.node, "read", now_us()).index == index
            host.daemon.kill()
            wait_event(applications, host.node, "refused", now_us())
            host.daemon.start()
            assert wait_event(applications, host.node, "read", now_us()).index == index


@pytest.mark.parametrize("settings, mode", [("lease_ms: 0", "delegate"), ("", "plain")])
def test_lease_is_not_delegated_unless_both_sides_allow_it(settings, mode):
    with make_cluster(settings, size=1) as cluster:
        with make_applications(cluster, mode, "idle") as applications:
            host = cluster.start()
            write(host)
            # This period includes several heartbeats.
            wait_event(applications, host.node, "refused", now_us() + 500_000)
            assert not read_events(applications, host.node, "read")
