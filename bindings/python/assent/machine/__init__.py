"""Replicates a Python object across the nodes of a cluster.

    @dataclass
    class Counter:
        value: int = 0

        @command
        def add(self, amount: int) -> int:
            self.value += amount
            return self.value

    Replica(Counter, group="counter", directory="/var/lib/counter").run()  # on every node
    Client(Counter, "counter").call(Counter.add, 5)                        # in any process

The module assent.machine.testing tests such a class without a daemon. The reference is
doc/reference/python-state-machine.md.
"""

from assent import Error

from ._client import AsyncClient, Client
from ._codec import was
from ._context import Context, Member
from ._definition import Event, command, on_event, on_load, on_upgrade, query
from ._errors import (
    CallError,
    Failed,
    Fenced,
    Invalid,
    NoResult,
    NotDone,
    OutcomeUnknown,
    Refused,
    Rejected,
    ReplicaError,
    Unsupported,
)
from ._replica import Mastership, Replica
from ._types import register_type
from ._watch import AsyncWatch, Change, Watch

__all__ = [
    "AsyncClient",
    "AsyncWatch",
    "CallError",
    "Change",
    "Client",
    "Context",
    "Error",
    "Event",
    "Failed",
    "Fenced",
    "Invalid",
    "Mastership",
    "Member",
    "NoResult",
    "NotDone",
    "OutcomeUnknown",
    "Refused",
    "Rejected",
    "Replica",
    "ReplicaError",
    "Unsupported",
    "Watch",
    "command",
    "on_event",
    "on_load",
    "on_upgrade",
    "query",
    "register_type",
    "was",
]
