"""Discovers and runs the cluster tests: each function test_* of a file test_*.py is one test."""

import dataclasses
import importlib
import os
import signal
import subprocess
import sys
import time
import traceback

FOLDER = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))
GRACE = 15  # seconds a test that ran out of time has to print its logs and to clean up
EXIT_SKIPPED = 77
# In a test's output, this line precedes the failed assertion or the reason for skipping.
RESULT_MARKER = "---- result ----"


@dataclasses.dataclass(frozen=True)
class Test:
    name: str
    timeout_s: float
    needs_namespaces: bool


class Skipped(Exception):
    """Raised by a test that cannot run on this machine. The message gives the reason."""


def limit(seconds):
    """Decorator: the test's time limit, instead of 60 s."""
    def mark(function):
        function.limit = seconds
        return function
    return mark


def unprivileged(function):
    """Decorator for a test that also runs without the privileges to create namespaces."""
    function.needs_namespaces = False
    return function


def find_namespace_problem():
    """Returns the reason why test hosts cannot be created here, or None if they can."""
    if os.geteuid() != 0:
        return "network namespaces for the test hosts require root"
    script = "mount -t tmpfs tmpfs /run && ip link add name one type veth peer name two"
    probe = subprocess.run(["unshare", "--net", "--mount", "--uts", "sh", "-c", script],
                           capture_output=True, text=True, check=False)
    if probe.returncode != 0:
        return f"cannot create network namespaces for the test hosts ({probe.stderr.strip()})"
    return None


def discover():
    """Returns all tests, ordered by file name and then by their position in the file."""
    found = []
    for file in sorted(os.listdir(FOLDER)):
        if file.startswith("test_") and file.endswith(".py"):
            module = importlib.import_module(file[:-3])
            found += [Test(f"{file[5:-3]}.{name[5:]}", getattr(function, "limit", 60),
                           getattr(function, "needs_namespaces", True))
                      for name, function in vars(module).items()
                      if name.startswith("test_") and getattr(function, "__module__", "") == file[:-3]]
    return found


def describe_failure(error):
    """Returns the exception's message, followed by the calls that led to it, innermost first."""
    frames = [frame for frame in traceback.extract_tb(error.__traceback__)
              if frame.filename.startswith(FOLDER) and frame.filename != __file__]
    lines = [f"{type(error).__name__}: {error}"]
    lines += [f"  at {os.path.relpath(frame.filename, FOLDER)}:{frame.lineno}: {frame.line}"
              for frame in reversed(frames)]
    earlier = error.__cause__ or error.__context__
    if earlier:
        lines.append(f"  after {describe_failure(earlier)}")
    return "\n".join(lines)


def run_here(name):
    """Runs one test in this process. SIGTERM unwinds it, so that its cluster is taken down. Returns an exit code."""
    def out_of_time(*_):
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        raise TimeoutError("the test exceeded its time limit")

    signal.signal(signal.SIGTERM, out_of_time)
    file, function = name.split(".")
    try:
        getattr(importlib.import_module(f"test_{file}"), f"test_{function}")()
    except Skipped as reason:
        print(f"\n{RESULT_MARKER}\n{reason}")
        return EXIT_SKIPPED
    except Exception as error:
        print(f"\n{RESULT_MARKER}\n{describe_failure(error)}")
        return 1
    return 0


RUNNING = set()  # processes of run_apart


def stop_running():
    """Ends all that run_apart started; each takes its cluster down."""
    for test in list(RUNNING):
        test.terminate()


def run_apart(name, seconds, log):
    """Runs one test in a process of its own with its output to `log`. Returns (exit code, seconds it took)."""
    began = time.monotonic()
    test = subprocess.Popen([sys.executable, "-u", os.path.join(FOLDER, "run"), "--here", name], stdout=log, stderr=log,
                            stdin=subprocess.DEVNULL, start_new_session=True)
    RUNNING.add(test)
    try:
        test.wait(seconds)
    except subprocess.TimeoutExpired:
        test.terminate()
        try:
            test.wait(GRACE)
        except subprocess.TimeoutExpired:
            pass
    finally:
        if test.poll() is None:
            test.terminate()
            try:
                test.wait(GRACE)
            except subprocess.TimeoutExpired:
                test.kill()
                test.wait()
        RUNNING.discard(test)
    return test.returncode, time.monotonic() - began
