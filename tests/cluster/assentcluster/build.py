"""Locates the programs under test."""

import os

TOP = os.path.realpath(os.path.join(os.path.dirname(__file__), "..", "..", ".."))
TEST_DIRECTORY = os.path.join(TOP, "tests", "cluster")
# The directory of the Python programs that run on the hosts, such as greedy.py.
PROGRAMS = os.path.dirname(os.path.realpath(__file__))
# The directory in which optional tests keep the programs that they have downloaded.
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "assent")
DIRECTORIES = (
    "",
    "src/daemon/assentd",
    "src/admin/assentctl",
    "src/admin/agent",
    "bench/generator",
    "src/arbiter/arbiterd",
    "src/arbiter/arbiterctl",
    "src/admin/exporter",
    "src/machine/gateway",
    "src/etcd/program",
    "tests/cluster",
    "bench",
    "examples",
    "examples/allocator",
    "examples/port-from-cpg",
)


class Build:
    """A build directory: $ASSENT_BUILD, or build/ in the checkout by default.

    An environment variable named after a program, such as $ASSENTD, overrides that program's path.
    """

    def __init__(self, directory=None):
        self.directory = os.path.realpath(
            directory or os.environ.get("ASSENT_BUILD") or os.path.join(TOP, "build")
        )

    def program(self, name):
        """Returns the absolute path of a program. Raises FileNotFoundError if it is not built."""
        override = os.environ.get(name.upper().replace("-", "_"))
        if override:
            return os.path.realpath(override)
        for directory in DIRECTORIES:
            path = os.path.join(self.directory, directory, name)
            if os.path.isfile(path) and os.access(path, os.X_OK):
                return path
        raise FileNotFoundError(
            f"cannot find {name} in {self.directory}: run ./configure && make, "
            "or set ASSENT_BUILD to the build directory"
        )

    def python_environment(self):
        """Returns the environment that makes the Python binding use the library of this build."""
        return {
            "PYTHONPATH": os.path.join(TOP, "bindings/python"),
            "PYTHONDONTWRITEBYTECODE": "1",
            "LD_LIBRARY_PATH": os.path.join(self.directory, "src/client/libassent/.libs"),
        }

    def search_path(self):
        """Returns a value for PATH that lists the built programs before the system directories."""
        directories = [
            os.path.normpath(os.path.join(self.directory, directory)) for directory in DIRECTORIES
        ]
        return ":".join(directories + ["/usr/sbin:/usr/bin:/sbin:/bin"])
