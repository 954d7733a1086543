"""Locates the programs under test."""

import functools
import glob
import os
import pathlib

TOP = os.path.realpath(os.path.join(os.path.dirname(__file__), "..", "..", ".."))
TEST_DIRECTORY = os.path.join(TOP, "tests", "cluster")
# The directory of the Python programs that run on the hosts, such as greedy.py.
PROGRAMS = os.path.dirname(os.path.realpath(__file__))
# The directory in which optional tests keep the programs that they have downloaded.
CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "assent")
# The patterns also match the builds of earlier releases, with which tests and benchmarks compare.
DIRECTORIES = ("", "src/*/*/", "tests/cluster/", "bench/", "bench/*/", "examples/", "examples/*/")
SQLITE_LIBRARY = "src/client/sqlite/.libs/libassent-sqlite.so"


def is_program(path):
    return os.path.isfile(path) and os.access(path, os.X_OK)


class Build:
    """A build directory: $ASSENT_BUILD, or build/ in the checkout by default.

    An environment variable named after a program, such as $ASSENTD, overrides that program's path.
    """

    def __init__(self, directory=None):
        self.directory = os.path.realpath(
            directory or os.environ.get("ASSENT_BUILD") or os.path.join(TOP, "build")
        )

    @functools.cached_property
    def program_directories(self):
        files = (path for pattern in DIRECTORIES for path in self._find(pattern + "*"))
        return list(dict.fromkeys(map(os.path.dirname, filter(is_program, files))))

    @functools.cached_property
    def library_directory(self):
        """The directory of libassent.so, or of the whole build if the library is not built."""
        return (self._find("src/**/libassent/.libs") or [self.directory])[0]

    def _find(self, pattern):
        return sorted(glob.glob(f"{glob.escape(self.directory)}/{pattern}", recursive=True))

    def is_omitted(self, part):
        """Returns whether the build was configured without the part "machine" or "etcd"."""
        return any(
            f'S["WITH_{part.upper()}_TRUE"]="#"' in pathlib.Path(path).read_text(encoding="utf-8")
            for path in self._find("config.status")
        )

    def program(self, name):
        """Returns the absolute path of a program. Raises FileNotFoundError if it is not built."""
        override = os.environ.get(name.upper().replace("-", "_"))
        if override:
            return os.path.realpath(override)
        for directory in self.program_directories:
            if is_program(path := os.path.join(directory, name)):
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
            "LD_LIBRARY_PATH": self.library_directory,
            "ASSENT_SQLITE_LIBRARY": os.path.join(self.directory, SQLITE_LIBRARY),
        }

    def search_path(self):
        """Returns a value for PATH that lists the built programs before the system directories."""
        return ":".join(self.program_directories + ["/usr/sbin:/usr/bin:/sbin:/bin"])
