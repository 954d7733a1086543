"""The context of a command."""

from __future__ import annotations

import functools
import random
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Callable, Concatenate, ParamSpec, TypeVar, overload

import assent

from . import _native
from ._codec import Mismatch
from ._marks import get_mark
from ._types import EPOCH

_P = ParamSpec("_P")
_S = TypeVar("_S")


def _encode_name(name: str, kind: str = "timer") -> bytes:
    if not isinstance(name, str):
        raise TypeError(
            f"the name of a {kind} must be a str, not {type(name).__name__}. Convert it with str()."
        )
    return name.encode()


@dataclass(frozen=True)
class Member:
    """A replica, or a client that has called join()."""

    id: int
    """The value of Context.sender in the member's commands."""
    node: int
    is_replica: bool


class Context:
    """The values that are equal on all replicas while a method runs.

    A context is valid only in the thread that runs the method, and only until the method returns.
    """

    def __init__(self, address: int) -> None:
        self._address = address
        # The class whose method is running.
        self._class: type = object
        # The timers that the method has set, or cancelled (None). The test kit compares them.
        self._timer_changes: dict[str, tuple[int, bool, str, bytes] | None] = {}
        # The topics that the method has used, also for the test kit.
        self._topics: set[str] = set()

    def _get_address(self) -> int:
        if not self._address:
            raise RuntimeError("a Context cannot be used after its method has returned")
        return self._address

    def _get_values(self) -> _native.Context:
        return _native.Context.from_address(self._get_address())

    def _read_caller(self, scope: int) -> _native.Context:
        """Returns the values, and keeps the watches outside `scope` from sharing the result."""
        _native.library().caller_depend(self._get_address(), scope)
        return self._get_values()

    def _get_time_us(self) -> int:
        if time_us := self._get_values().time_us:
            return int(time_us)
        raise RuntimeError(
            "a query cannot read the time, because the time of an idle group stands still. Set a "
            "timer in a command, and test it with has_timer()"
        )

    @property
    def now(self) -> float:
        """The master's time in seconds since 1970. It decreases only if a clock is corrected by
        more than a minute. Raises RuntimeError in a query; let a timer perform any expiry.
        """
        return self._get_time_us() / 1_000_000

    @property
    def time(self) -> datetime:
        """The same time as `now`, as a datetime in UTC."""
        return EPOCH + timedelta(microseconds=self._get_time_us())

    @property
    def principal(self) -> str:
        """The authenticated caller: "user:NAME" on the local socket, "key:ID" over TCP, or "" in a
        timer, an event or an upgrade. The gateway appends a colon and the name of its user.
        """
        return assent._text(self._read_caller(_native.SAME_PRINCIPAL).principal)

    @property
    def sender(self) -> int:
        """The ID of the calling client, or of the subject of an event; 0 in a timer."""
        return int(self._read_caller(_native.SAME_CLIENT).sender)

    @property
    def sender_node(self) -> int:
        """The node through which the sender is connected; 0 in a timer or a query."""
        return int(self._get_values().sender_node)

    @property
    def sender_pid(self) -> int:
        """The process ID that the sender or the subject of an event has reported, or 0."""
        return int(self._get_values().sender_pid)

    @property
    def reason(self) -> assent.MemberReason:
        """In an event handler, why the member has joined or left."""
        return assent.MemberReason(self._get_values().reason)

    @property
    def is_sender_member(self) -> bool:
        """Whether the sender has joined, so that an event will report its departure."""
        return bool(self._read_caller(_native.SAME_CLIENT).is_sender_member)

    @property
    def seed(self) -> int:
        """A 64-bit number that differs for each call. It is not suitable for secrets."""
        return int(self._read_caller(_native.SAME_CLIENT).seed)

    @functools.cached_property
    def random(self) -> random.Random:
        """A generator that is seeded with `seed`."""
        return random.Random(self.seed)

    @property
    def index(self) -> int:
        """The index of the write in the ledger. Several commands may share one write."""
        return int(self._get_values().index)

    @property
    def members(self) -> list[Member]:
        """The current members, sorted by ID."""
        values = self._get_values()
        members = values.members[: values.member_count]
        return [Member(member.id, member.node, bool(member.is_replica)) for member in members]

    @overload
    def set_timer(
        self,
        name: str,
        delay: float | timedelta,
        method: Callable[Concatenate[_S, Context, _P], object],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> None:
        ...

    @overload
    def set_timer(
        self,
        name: str,
        delay: float | timedelta,
        method: Callable[Concatenate[_S, _P], object],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> None:
        ...

    def set_timer(
        self, name: str, delay: float | timedelta, method: Any, /, *args: Any, **kwargs: Any
    ) -> None:
        """Schedules the command `method`, such as Pool.expire, to run once after `delay` seconds.

        Replaces any earlier timer of the same name. A negative delay means 0. Raises TypeError if
        `name` is not a str or the arguments do not match, and RuntimeError in a query.
        """
        self._schedule(name, delay, False, method, args, kwargs)

    @overload
    def set_periodic_timer(
        self,
        name: str,
        period: float | timedelta,
        method: Callable[Concatenate[_S, Context, _P], object],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> None:
        ...

    @overload
    def set_periodic_timer(
        self,
        name: str,
        period: float | timedelta,
        method: Callable[Concatenate[_S, _P], object],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> None:
        ...

    def set_periodic_timer(
        self, name: str, period: float | timedelta, method: Any, /, *args: Any, **kwargs: Any
    ) -> None:
        """Like set_timer(), but runs the command every `period` (at least 1 ms) until the timer is
        cancelled or replaced, even if the command fails. Missed runs are combined into one.
        """
        self._schedule(name, period, True, method, args, kwargs)

    def _schedule(
        self,
        name: str,
        delay: float | timedelta,
        repeats: bool,
        method: Any,
        args: Any,
        kwargs: Any,
    ) -> None:
        key, target = _encode_name(name), get_mark(method)
        if (override := getattr(self._class, target.name, method)) is not method:
            # Inherited code names the method of its own class, whose parameters may differ.
            args, kwargs = (), target.signature.name_arguments(args, kwargs)
            target = get_mark(override)
        try:
            arguments = target.signature.encode_arguments(args, kwargs)
            # Arguments that cannot be decoded would stop the replicas when the timer is due.
            target.signature.decode_arguments(arguments)
        except Mismatch as error:
            raise TypeError(f"invalid arguments for {target.name}: {error}") from None
        seconds = delay.total_seconds() if isinstance(delay, timedelta) else delay
        delay_us = round(min(max(seconds * 1_000_000, 0), 2**62))
        command = target.name.encode()
        library = _native.library()
        function = library.periodic_timer_set if repeats else library.timer_set
        self._check(
            function(
                self._get_address(), key, len(key), delay_us, command, arguments, len(arguments)
            )
        )
        self._timer_changes[name] = (delay_us, repeats, target.name, arguments)

    def cancel_timer(self, name: str) -> bool:
        """Cancels a timer, and returns whether it was set. Raises RuntimeError in a query."""
        key = _encode_name(name)
        error = _native.library().timer_cancel(self._get_address(), key, len(key))
        if error == assent.ErrorCode.NOT_EXIST:
            return False
        self._check(error)
        self._timer_changes[name] = None
        return True

    def has_timer(self, name: str) -> bool:
        """Returns whether a timer is set. A timer that runs once is removed before it runs."""
        key = _encode_name(name)
        return bool(_native.library().timer_exists(self._get_address(), key, len(key)))

    def depends_on(self, topic: str) -> None:
        """Makes a watch repeat this query only after a command has passed one of the query's topics
        to notify(). A query without topics is repeated after every command.
        """
        key = _encode_name(topic, "topic")
        _native.library().topic_depend(self._get_address(), key, len(key))
        self._topics.add(topic)

    def notify(self, topic: str) -> None:
        """Repeats the watches whose queries depend on `topic`, after this command."""
        key = _encode_name(topic, "topic")
        _native.library().topic_notify(self._get_address(), key, len(key))
        self._topics.add(topic)

    @staticmethod
    def _check(error: int) -> None:
        if error == assent.ErrorCode.NO_MEMORY:
            raise MemoryError(_native.get_error_detail())
        if error != assent.ErrorCode.OK:
            raise RuntimeError(_native.get_error_detail())
