"""The exceptions of calls and of replicas."""

from __future__ import annotations

from typing import Any, Iterator

from assent import CallError as CallError
from assent import Fatal as Fatal  # noqa: F401
from assent import NoResult as NoResult
from assent import NotDone as NotDone
from assent import OutcomeUnknown as OutcomeUnknown
from assent import Refused as Refused
from assent import _name_cause

from ._codec import describe_doc
from ._native import Reply, Status


class Invalid(CallError):
    """The method is unknown or the arguments are malformed, so nothing ran."""

    exit_code = 65


class Unsupported(CallError):
    """The call does not fit the group's version of the application, so it did not run."""

    exit_code = 78


class Failed(CallError):
    """The method raised an unexpected exception. Changes that it made before then remain."""


class Fenced(CallError):
    """The client's membership or fencing number has ended, so nothing ran."""

    exit_code = 108


class TaskCancelled(Fenced):
    """The error of a cancelled task's client. Programs know it only as Fenced."""

    def __init__(self) -> None:
        super().__init__("the master's task has been cancelled")


_CLASSES: dict[int, type[CallError]] = {
    Status.INVALID: Invalid,
    Status.UNSUPPORTED: Unsupported,
    Status.FAILED: Failed,
    Status.NO_RESULT: NoResult,
    Status.FENCED: Fenced,
    Status.NOT_DONE: NotDone,
    Status.UNKNOWN: OutcomeUnknown,
}


def _list_refusals(base: type[Refused]) -> Iterator[type[Refused]]:
    for subclass in reversed(base.__subclasses__()):
        yield subclass
        yield from _list_refusals(subclass)


def describe_refusals(module: str) -> list[dict[str, Any]]:
    """Returns the schema entries for all refusals that the program has defined. Among refusals that
    share a name, prefers the class that `module` defines.
    """
    classes = sorted(_list_refusals(Refused), key=lambda cls: (cls.name, cls.__module__ == module))
    return [
        {"name": name, "http_status": cls.http_status, **describe_doc(cls)}
        for name, cls in {cls.name: cls for cls in classes}.items()
    ]


def make_error(reply: Reply, module: str | None) -> CallError:
    """Returns the exception for a failed call. Among refusals that share a name, prefers the class
    that `module` defines.
    """
    error: CallError
    if reply.status == Status.REFUSED:
        named = [cls for cls in _list_refusals(Refused) if cls.name == reply.error_name]
        cls = min(named, key=lambda candidate: candidate.__module__ != module, default=Refused)
        # The constructor of the author's class may have any parameters, so it is not called.
        error = Exception.__new__(cls)
        error.args = (reply.message,)
        error.name = reply.error_name
    else:
        error = _CLASSES.get(reply.status, CallError)(reply.message)
        error.exit_code = reply.exit_code
        error._cause = _name_cause(reply.cause)
    return error
