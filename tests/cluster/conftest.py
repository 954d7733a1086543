"""Runs each cluster test in a process of its own, with a time limit.

The kernel kills a cluster's daemons and removes its namespaces when the process that created them
exits, so a test that fails or hangs cannot affect the next one.

The tests need corosync, iproute2, nftables and a build. Most of them also need the privileges to
create network namespaces, and are skipped otherwise. These environment variables apply:

  ASSENT_BUILD        the build directory (default: build/ in the checkout)
  ASSENT_TEST_DIR     the directory for the clusters' data (default: /var/tmp); choose a real disk
  ASSENT_REPLICATION  "cpg" or "tcp" runs the clusters in that replication mode
  ASSENT_TEST_SEED    any text, which replaces the fixed seeds of random faults and requests
  CI                  if not empty, a skipped test counts as a failure
"""

import ctypes
import functools
import importlib.util
import json
import multiprocessing
import os
import random
import shlex
import signal
import subprocess
import sys
import tempfile
import traceback

import pytest

from assentcluster import Build, Cluster, KnownFault

DEFAULT_TIME_LIMIT_S = 240
# The time that a terminated test has to print its logs and to stop its cluster.
CLEANUP_TIME_S = 30
PR_SET_PDEATHSIG = 1
TEST_DIRECTORY = os.path.dirname(os.path.realpath(__file__))


class Terminated(Exception):
    """Raised in a test that receives SIGTERM. Unlike TimeoutError, wait_for() does not retry it."""


@functools.cache
def find_namespace_problem():
    """Returns the reason why test hosts cannot be created here, or None if they can."""
    if os.geteuid() != 0:
        return "network namespaces for the test hosts require root"
    script = "mount -t tmpfs tmpfs /run && ip link add name one type veth peer name two"
    probe = subprocess.run(
        ["unshare", "--net", "--mount", "--uts", "sh", "-c", script],
        capture_output=True,
        text=True,
        check=False,
    )
    if probe.returncode != 0:
        return f"cannot create network namespaces for the test hosts ({probe.stderr.strip()})"
    return None


def describe_failure(error):
    """Returns the exception's message, followed by the calls that led to it, innermost first."""
    frames = [
        frame
        for frame in traceback.extract_tb(error.__traceback__)
        if os.path.realpath(frame.filename).startswith(TEST_DIRECTORY)
        and frame.filename != __file__
    ]
    lines = [f"{type(error).__name__}: {error}"]
    lines += [
        f"  at {os.path.basename(frame.filename)}:{frame.lineno}: {frame.line}"
        for frame in reversed(frames)
    ]
    earlier = error.__cause__ or error.__context__
    if earlier:
        lines.append(f"  after {describe_failure(earlier)}")
    return "\n".join(lines)


def run_in_child(test, result_file):
    """Calls `test` and writes its outcome and a message to `result_file` as JSON."""

    def fail_test(*_):
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        raise Terminated("the test exceeded its time limit or was interrupted")

    # SIGTERM unwinds the test, so that its cluster is stopped. The kernel also sends the signal if
    # pytest dies.
    os.setsid()
    signal.signal(signal.SIGTERM, fail_test)
    # A shell ignores SIGINT in background jobs, and nohup ignores SIGHUP. The programs under test
    # would inherit that.
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    random.seed(os.environ.get("ASSENT_TEST_SEED", ""))
    try:
        test()
        result = ("passed", "")
    except pytest.skip.Exception as skipped:
        result = ("skipped", skipped.msg)
    except KnownFault as fault:
        result = ("known fault", describe_failure(fault))
    except (Exception, pytest.fail.Exception) as error:
        result = ("failed", describe_failure(error))
    json.dump(result, result_file)
    result_file.flush()


def run_isolated(test, time_limit_s):
    """Calls `test` in a child process. Returns its outcome and a message.

    The outcome is "passed", "skipped", "known fault" or "failed".
    """
    with tempfile.TemporaryFile("w+") as result_file:
        child = multiprocessing.get_context("fork").Process(
            target=run_in_child, args=(test, result_file)
        )
        child.start()
        try:
            child.join(time_limit_s)
        finally:
            child.terminate()
            child.join(CLEANUP_TIME_S)
            child.kill()
            child.join()
        result_file.seek(0)
        if result := result_file.read():
            return json.loads(result)
        return "failed", f"the test exited with status {child.exitcode} and reported no result"


def find_etcd_problem():
    """Returns the reason why the tests of assent-etcd cannot run here, or None if they can."""
    if not importlib.util.find_spec("grpc"):
        return "the tests of assent-etcd require Python's module grpc"
    try:
        Build().program("assent-etcd")
    except FileNotFoundError:
        return "assent-etcd has not been built"
    return None


class EtcdModule(pytest.Module):
    """A file of assent-etcd's tests, which is imported only if its requirements are met."""

    def collect(self):
        if not os.environ.get("CI") and (problem := find_etcd_problem()):
            pytest.skip(problem)
        return super().collect()


def pytest_ignore_collect(collection_path):
    """Ignores the directories of the optional parts that the build omits."""
    if collection_path.name not in ("etcd", "machine"):
        return None
    return Build().is_omitted(collection_path.name) or None


def pytest_pycollect_makemodule(module_path, parent):
    if module_path.name.startswith("test_etcd"):
        return EtcdModule.from_parent(parent, path=module_path)
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    """In a parallel run, gives all heavy tests to one worker, and starts the long tests first."""
    if not hasattr(config, "workerinput"):
        return
    for item in items:
        if item.get_closest_marker("heavy"):
            item.add_marker(pytest.mark.xdist_group("heavy"))
    items.sort(key=lambda item: (not item.get_closest_marker("heavy"), -get_time_limit_s(item)))


def get_time_limit_s(item):
    marker = item.get_closest_marker("time_limit")
    return marker.args[0] if marker else DEFAULT_TIME_LIMIT_S


def pytest_runtest_setup(item):
    if not item.get_closest_marker("unprivileged") and (problem := find_namespace_problem()):
        pytest.skip(problem)


def pytest_pyfunc_call(pyfuncitem):
    Cluster.is_steady = not pyfuncitem.get_closest_marker("default_timeouts")
    parameters = pyfuncitem.callspec.params if hasattr(pyfuncitem, "callspec") else {}
    outcome, message = run_isolated(
        functools.partial(pyfuncitem.obj, **parameters), get_time_limit_s(pyfuncitem)
    )
    if outcome == "skipped":
        pytest.skip(message)
    if outcome == "known fault":
        raise KnownFault(message)
    if outcome == "failed":
        pytest.fail(message, pytrace=False)
    return True


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    """Turns a skipped test into a failure in CI, where every selected test must run.

    pytest also calls an expected failure skipped, but such a test has run.
    """
    report = (yield).get_result()
    if report.skipped and not hasattr(report, "wasxfail") and os.environ.get("CI"):
        report.outcome = "failed"
        report.longrepr = f"skipped, which CI does not allow: {report.longrepr[2]}"


def pytest_terminal_summary(terminalreporter, config):
    """Prints measurements, skipped tests and the totals in the format that ./check reads.

    A test reports a measurement by printing a line that begins with "# ". An expected failure
    counts neither as passed nor as failed.
    """
    if config.option.collectonly:
        return
    passed, failed, errors, skipped, xfailed = (
        terminalreporter.stats.get(outcome, [])
        for outcome in ("passed", "failed", "error", "skipped", "xfailed")
    )
    write = terminalreporter.write_line
    for report in passed:
        for line in report.capstdout.splitlines():
            if line.startswith("# "):
                write(f"{report.nodeid}: {line[2:]}")
    for report in skipped:
        write(f"skip {report.head_line}: {report.longrepr[2].removeprefix('Skipped: ')}")
    for report in xfailed:
        write(f"xfail {report.head_line}: {report.wasxfail}")
    settings = "".join(
        f"{name}={shlex.quote(os.environ[name])} "
        for name in (
            "ASSENT_BUILD",
            "ASSENT_REPLICATION",
            "ASSENT_TEST_SEED",
            "ASSENT_MATRIX_OPERATIONS",
        )
        if os.environ.get(name)
    )
    for report in failed + errors:
        test = report.nodeid.removesuffix("@heavy")
        write(f"again: {settings}{sys.executable} -m pytest '{TEST_DIRECTORY}/{test}'")
    write(f"{len(passed)} passed, {len(failed + errors)} failed, {len(skipped)} skipped")
