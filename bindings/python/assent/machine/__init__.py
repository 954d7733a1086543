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

The module assent.machine.testing tests such a class without a daemon. The manual is
doc/reference/python-state-machine.md.
"""

from assent import Error

from ._client import AsyncClient, Client
from ._context import Context, Member
from ._definition import (
    command,
    on_client_joined,
    on_client_left,
    on_create,
    on_load,
    on_node_joined,
    on_node_left,
    on_upgrade,
    query,
)
from ._errors import (
    CallError,
    Failed,
    Fatal,
    Fenced,
    Invalid,
    NoResult,
    NotDone,
    OutcomeUnknown,
    Refused,
    Unsupported,
)
from ._replica import Replica
from ._task import Mastership
from ._types import Json, register_type
from ._watch import AsyncWatch, Result, Watch

__all__ = [
    "AsyncClient",
    "AsyncWatch",
    "CallError",
    "Client",
    "Context",
    "Error",
    "Failed",
    "Fatal",
    "Fenced",
    "Invalid",
    "Json",
    "Mastership",
    "Member",
    "NoResult",
    "NotDone",
    "OutcomeUnknown",
    "Refused",
    "Replica",
    "Result",
    "Unsupported",
    "Watch",
    "command",
    "on_client_joined",
    "on_client_left",
    "on_create",
    "on_load",
    "on_node_joined",
    "on_node_left",
    "on_upgrade",
    "query",
    "register_type",
]
