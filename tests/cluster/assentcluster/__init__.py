"""Runs clusters of real corosync and assentd processes on one machine, for tests and benchmarks.

Each host is a process that holds a network, a mount and a UTS namespace, in which the host's
corosync and assentd run. The switch between the hosts has its own network namespace. The machine's
own network is not changed, and the namespaces are anonymous, so the kernel removes everything when
the program that created the cluster exits, even after a crash.
"""

from .build import Build
from .cluster import Cluster, KnownFault, wait_stable
from .host import CtlResult, Host
from .wait import TimedOut, wait_for
from .writer import Load

__all__ = [
    "CtlResult",
    "Build",
    "Cluster",
    "Host",
    "KnownFault",
    "Load",
    "TimedOut",
    "wait_for",
    "wait_stable",
]
