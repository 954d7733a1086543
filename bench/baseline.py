"""Runs clusters of another source tree, so that a benchmark can compare two versions of assent.

The configuration differs between versions, so a worker process starts each cluster with the other
tree's own harness. The loads and the measurements come from this tree.
"""

import argparse
import contextlib
import importlib
import os
import pickle
import signal
import subprocess
import sys

# The suffix of a baseline's name in the results.
SUFFIX = "-baseline"
BUILD = "_build/release"


def add_option(parser):
    """Declares --baseline, whose value is the absolute path of a source tree with a build."""

    def parse_tree(path):
        if not os.path.isdir(os.path.join(path, BUILD)):
            raise argparse.ArgumentTypeError(
                f"{path} has no {BUILD}. Run 'tools/make-in release all bench-programs' there."
            )
        return os.path.realpath(path)

    parser.add_argument(
        "--baseline",
        type=parse_tree,
        metavar="TREE",
        help=f"also measure the assent of this source tree, which is built in TREE/{BUILD}",
    )


class Worker:
    """A process that stays inside the context `enter(*arguments)` until close() is called."""

    def __init__(self, tree, enter, *arguments):
        # The separate session keeps Ctrl-C from interrupting the worker's cleanup.
        self._process = subprocess.Popen(
            [sys.executable, "-B", __file__, tree],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=dict(os.environ, ASSENT_BUILD=os.path.join(tree, BUILD)),
            start_new_session=True,
        )
        self._is_busy = False
        send(self._process.stdin, (enter, arguments))

    def apply(self, function, *arguments):
        """Returns function(the context's value, *arguments). Raises RuntimeError if that fails."""
        self._is_busy = True
        try:
            send(self._process.stdin, (function, arguments))
            result, error = pickle.load(self._process.stdout)
        except (EOFError, BrokenPipeError):
            result, error = None, f"the worker exited with status {self._process.wait()}"
        self._is_busy = False
        if error:
            raise RuntimeError(error)
        return result

    def close(self):
        """Interrupts a call that is in progress, and waits until the worker has cleaned up."""
        if self._is_busy:
            self._process.terminate()
        self._process.communicate()


class BaselineSystem(Worker):
    """Forwards the methods of systems.System to the system `name` of another tree."""

    def __init__(self, tree, name, tls, **attributes):
        super().__init__(tree, open_system, name, tls, attributes)

    def __getattr__(self, method):
        return lambda *arguments, **options: self.apply(call_method, method, arguments, options)

    def close(self, log_directory=None):
        try:
            if log_directory:
                self.apply(call_method, "close", [log_directory], {})
        finally:
            super().close()


def open_system(name, tls, attributes):
    system = importlib.import_module("systems").SYSTEMS[name]
    return contextlib.closing(type(name, (system,), attributes)(tls))


def call_method(target, method, arguments, options):
    return getattr(target, method)(*arguments, **options)


def send(pipe, message):
    pickle.dump(message, pipe)
    pipe.flush()


def serve(tree):
    """Responds to the requests of a Worker until the standard input is closed."""
    requests, responses = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.path[:0] = [f"{tree}/bench", f"{tree}/tests/cluster"]
    importlib.import_module("systems")
    # The other modules of the benchmarks come from this tree.
    del sys.path[0]
    enter, arguments = pickle.load(requests)
    with enter(*arguments) as target, contextlib.suppress(EOFError, KeyboardInterrupt):
        while True:
            function, arguments = pickle.load(requests)
            try:
                send(responses, (function(target, *arguments), None))
            except Exception as error:
                send(responses, (None, str(error) or type(error).__name__))


if __name__ == "__main__":
    serve(sys.argv[1])
