"""Tests the clients of the key-value store in C++ and Python."""

import os
import signal
import sys
import time

import pytest

from assentcluster import Cluster, wait_for
from assentcluster.build import PROGRAMS
from assentcluster.process import ProcessGroup, output_lines

pytestmark = pytest.mark.ci

LOSER = """
import assent
with assent.Store() as store, store.lock("job", ttl=4) as lock:
    print("held", flush=True)
    lock.wait_lost()
    print("lost", flush=True)
    while True:
        try:
            store.get("key")
            break
        except assent.NotDone:
            pass
    print("held again" if lock.is_held else "still lost", flush=True)
"""


def run_on_follower(make_argv):
    with Cluster() as cluster, ProcessGroup() as processes:
        master = cluster.start()
        program = processes.start(cluster.others(master.node)[0], *make_argv(cluster.build))
        assert program.wait_exit(100) == 0, "\n".join(output_lines(program))


def test_cpp_client():
    """The stages asan and tsan set ASSENT_TEST_STORE to their own build of the program."""
    run_on_follower(lambda build: [build.program("assent-test-store")])


def test_python_clients():
    run_on_follower(lambda _: [sys.executable, os.path.join(PROGRAMS, "store_in_python.py")])


def test_lock_that_was_not_renewed_in_time_remains_lost():
    """The lease survives, because a restarted daemon counts the whole TTL again."""
    with Cluster(size=1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        holder = processes.python(host, LOSER)
        wait_for(lambda: "held" in output_lines(holder), 30, "the lock to be held")
        host.daemon.kill()
        wait_for(lambda: "lost" in output_lines(holder), 30, "the loss to be reported")
        host.daemon.start()
        assert holder.wait_exit(60) == 1
        lines = output_lines(holder)
        assert (
            "still lost" in lines and "LockLost" in lines[-1] and "no renewal" in lines[-1]
        ), lines


RELEASER = """
import os, signal, assent
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
with assent.Store(timeout=1) as store:
    with store.lock("job", ttl=600):
        print("held", os.getpid(), flush=True)
        signal.sigwait([signal.SIGUSR1])
    print("left", flush=True)
    signal.pause()
"""


def test_release_during_an_outage_takes_effect_afterwards():
    with Cluster(size=1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        holder = processes.python(host, RELEASER)
        [line] = wait_for(lambda: output_lines(holder), 30, "the lock to be held")
        host.daemon.kill()
        os.kill(int(line.split()[1]), signal.SIGUSR1)
        wait_for(lambda: "left" in output_lines(holder), 30, "the release to time out")
        host.daemon.start()
        assert host.ctl("lock", "job", "--", "true", timeout=30, limit=60).rc == 0


WAITER = """
import signal, assent
with assent.Store() as store:
    try:
        store.lock("job", ttl=600, timeout=10).acquire()
    except assent.Error:
        print("gave up", flush=True)
    signal.pause()
"""
# libassent's timeout for the write that withdraws a request for a lock.
WITHDRAWAL_TIMEOUT_S = 30


def test_request_that_was_withdrawn_during_a_long_outage_does_not_get_the_lock():
    with Cluster(size=1) as cluster, ProcessGroup() as processes:
        host = cluster.start()
        holder = processes.python(host, RELEASER)
        [line] = wait_for(lambda: output_lines(holder), 30, "the lock to be held")
        waiter = processes.python(host, WAITER)
        wait_for(
            lambda: host.ctl("lock", "--list").json["locks"][0]["waiting"], 30, "a waiting client"
        )
        host.daemon.kill()
        wait_for(lambda: output_lines(waiter), 30, "the waiter to give up")
        time.sleep(WITHDRAWAL_TIMEOUT_S + 1)
        os.kill(int(line.split()[1]), signal.SIGUSR1)
        host.daemon.start()
        assert host.ctl("lock", "job", "--", "true", timeout=30, limit=60).rc == 0
