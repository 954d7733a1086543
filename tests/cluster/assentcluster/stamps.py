"""Runs stamp_recorder.py on the hosts of a cluster."""

import os
import sys

from . import example
from .build import PROGRAMS

RECORDER = os.path.join(PROGRAMS, "stamp_recorder.py")


def stamp_recorders(cluster):
    """Returns applications of version 1. The version is the last argument of each process."""
    return example.Example(
        cluster,
        "recorder",
        lambda store: [sys.executable, "-P", RECORDER, store, "1"],
        env=cluster.build.python_environment(),
    )
