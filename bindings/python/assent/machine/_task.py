"""The parts of the master's task that a Replica and a TestCluster share."""

from __future__ import annotations

import threading
from dataclasses import dataclass
from typing import Any, Callable, Generic, Mapping, TypeVar

import assent

from ._client import Client
from ._definition import Definition
from ._errors import Fatal

_S = TypeVar("_S")

_RETRY_SECONDS = 1.0

Handler = Callable[[Any], object]
PerClass = Mapping[type, Handler | None]


def assign_tasks(given: Handler | PerClass | None, program: Definition) -> PerClass:
    """Returns the task for each class of `program`. Raises Fatal if `given` omits a class."""
    if not isinstance(given, Mapping):
        given = {object if given is None else program.cls: given}
    tasks = {}
    for cls in (definition.cls for definition in program.list_versions()):
        owner = next((base for base in cls.__mro__ if base in given), None)
        if owner is None:
            names = [
                f"{c.__module__}.{c.__name__}".removeprefix("__main__.") for c in (cls, *given)
            ]
            raise Fatal(
                f"while_master has no function for {names[0]}, but each version runs only its own "
                f"code. Pass while_master={{{', '.join(name + ': ...' for name in names)}}}, with "
                "None for a class that needs no function.",
                assent.ErrorCode.NOT_SUPPORTED,
            )
        tasks[cls] = given[owner]
    return tasks


@dataclass(frozen=True)
class Mastership(Generic[_S]):
    """The argument of a master task.

    Another node may become master before `cancelled` is set. Pass `fencing_number` to every
    external resource that the task changes, and make the resource reject lower numbers.
    """

    fencing_number: int
    """Higher than all earlier numbers in the group."""
    cancelled: threading.Event
    """Set when this replica is no longer master, stops, or switches to another version. The task
    must then return.
    """
    client: Client[_S]
    """A client whose commands raise Fenced once a newer master exists. When the task is cancelled,
    its watches end, and all its calls raise Fenced, or OutcomeUnknown if a command is in flight.
    """


class Task(threading.Event):
    """The task during one mastership, and the event that cancels it."""

    def __init__(self, function: Handler, fencing_number: int) -> None:
        super().__init__()
        self._function, self._number = function, fencing_number
        # Keeps the client from being closed while it is being cancelled.
        self._client_lock = threading.RLock()
        self._client: Client[Any] | None = None

    def _begin_run(self) -> Client[Any]:
        """Returns the client for a new run."""
        raise NotImplementedError

    def _end_run(self, error: BaseException | None) -> None:
        raise NotImplementedError

    def set(self) -> None:
        with self._client_lock:
            super().set()
            if self._client:
                self._client._cancel()

    def run(self) -> None:
        """Runs the function until it returns or is cancelled, and restarts it after exceptions."""
        while not self.is_set():
            try:
                self._run_once()
                return self._end_run(None)
            except BaseException as error:
                self._end_run(error)
            self.wait(_RETRY_SECONDS)

    def _run_once(self) -> None:
        client = self._client = self._begin_run()
        try:
            if not self.is_set():
                self._function(Mastership(self._number, self, client))
        finally:
            with self._client_lock:
                self._client = None
            client.close()
