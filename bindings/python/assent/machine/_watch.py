"""The watches of the blocking client and of the client for asyncio."""

from __future__ import annotations

import asyncio
import math
import time
from typing import Callable, Generic, TypeVar

from . import _native
from ._errors import CallError, TaskCancelled
from ._native import Reply

_R = TypeVar("_R")


class Result(Generic[_R]):
    """One result of a watch."""

    def __init__(self, reply: Reply, decode: Callable[[Reply], _R]) -> None:
        self.index = reply.write_index
        """The index of the last write that the query saw."""
        self.is_restored = bool(reply.flags & _native.RESULT_RESTORED)
        """Whether the group was restored since the previous result, so that this one may be older.
        """
        self.is_contact_lost = bool(reply.flags & _native.RESULT_CONTACT_LOST)
        """Whether the watch cannot reach a current replica, so that its previous result may be out
        of date. `error` is then a NotDone, and the watch continues.
        """
        self.is_contact_regained = bool(reply.flags & _native.RESULT_CONTACT_REGAINED)
        """Whether this is the first result after such an outage. The value may be unchanged."""
        self.error: CallError | None = None
        """The error of the query, or None."""
        try:
            self._value = decode(reply)
        except CallError as error:
            self.error = error

    @property
    def value(self) -> _R:
        """The result of the query. Raises `error` if the query failed."""
        if self.error is not None:
            raise self.error
        return self._value


class _BaseWatch(Generic[_R]):
    def __init__(self, decode: Callable[[Reply], _R], cancel: Callable[[], object]) -> None:
        self._decode, self._cancel = decode, cancel
        self._is_closed = False

    def _make_result(self, reply: Reply) -> Result[_R]:
        result = Result(reply, self._decode)
        if reply.flags & _native.RESULT_FINAL and result.error is not None:
            self.close()
            raise result.error
        return result

    def close(self) -> None:
        """Ends the watch and its iteration."""
        if not self._is_closed:
            self._is_closed = True
            self._cancel()

    def __del__(self) -> None:
        self.close()

    def __exit__(self, *_: object) -> None:
        self.close()


class Watch(_BaseWatch[_R]):
    """Iterates over the results of a query: first the current one, and then each changed one.

    A result that changes and changes back can go unnoticed, so a worker must use wait_until().
    A slow reader misses intermediate results, but never the latest one. The watch continues through
    failovers. The iteration ends when any thread closes the watch or its client, and raises a
    CallError if the watch cannot continue.
    """

    def __init__(
        self,
        decode: Callable[[Reply], _R],
        cancel: Callable[[], object],
        fetch: Callable[[float], Reply | None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`fetch` waits up to the given seconds, and raises EOFError if no reply can follow."""
        super().__init__(decode, cancel)
        self._fetch, self._clock = fetch, clock
        self._is_task_cancelled = False

    def get(self, timeout: float = math.inf) -> Result[_R] | None:
        """Returns the next result, or None after `timeout` seconds or at the end of the watch."""
        deadline = self._clock() + timeout
        while not self._is_closed:
            try:
                reply = self._fetch(max(deadline - self._clock(), 0))
            except EOFError:
                break
            except TaskCancelled:
                # A loop that ignores the end of the watch would otherwise spin.
                if self._is_task_cancelled:
                    raise
                self._is_task_cancelled = True
                break
            if reply is not None:
                return self._make_result(reply)
            if self._clock() >= deadline:
                break
        return None

    def __iter__(self) -> Watch[_R]:
        return self

    def __next__(self) -> Result[_R]:
        if result := self.get():
            return result
        raise StopIteration

    def __enter__(self) -> Watch[_R]:
        return self


class Mailbox:
    """Holds the latest reply of a watch until it is taken."""

    def __init__(self) -> None:
        self.reply: Reply | None = None
        # The flags that the reader has not seen yet, and that the next result inherits.
        self._unseen_flags = 0
        self.is_closed = False
        self.changed = asyncio.Event()

    def put(self, reply: Reply) -> None:
        if not reply.flags & _native.RESULT_CONTACT_LOST:
            self._unseen_flags |= reply.flags
            reply = reply._replace(flags=self._unseen_flags)
        self.reply = reply
        self.changed.set()

    def take(self) -> Reply | None:
        reply, self.reply = self.reply, None
        if reply:
            self._unseen_flags &= ~reply.flags
        self.changed.clear()
        return reply

    def close(self) -> None:
        self.is_closed = True
        self.changed.set()


class AsyncWatch(_BaseWatch[_R]):
    """Like Watch, but for `async for` in the event loop of its client."""

    def __init__(
        self,
        decode: Callable[[Reply], _R],
        cancel: Callable[[], object],
        mailbox: Mailbox,
        request: Callable[[], None],
    ) -> None:
        super().__init__(decode, cancel)
        self._mailbox, self._request = mailbox, request

    def __aiter__(self) -> AsyncWatch[_R]:
        return self

    async def __anext__(self) -> Result[_R]:
        while not self._mailbox.is_closed:
            if reply := self._mailbox.take():
                return self._make_result(reply)
            self._request()
            await self._mailbox.changed.wait()
        raise StopAsyncIteration

    def __enter__(self) -> AsyncWatch[_R]:
        return self
