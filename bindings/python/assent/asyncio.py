"""The client of the key-value store for asyncio. It has the methods of assent.Store as coroutines,
except for lock(), and uses the results and exceptions of the module assent.

    async with assent.asyncio.Store() as store:
        async with store.lock("nightly") as lock:
            await store.put("last-run", "today", if_held=lock)
        async for change in await store.watch("jobs/"):
            print(change.key)
"""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress
from typing import Any, Iterable, Literal, TypeVar

from . import Client, ErrorCode, LibraryError
from ._store import (
    _HELD,
    _OMITTED,
    _WAITING,
    Change,
    EndsWith,
    Item,
    LockInfo,
    LockLost,
    Op,
    Scan,
    TxnResult,
    _add_conditions,
    _BaseLock,
    _BaseWatch,
    _check_call,
    _check_reply,
    _encode_text,
    _LockFn,
    _LockState,
    _make_lock_list,
    _make_scan,
    _make_txn,
    _Omitted,
    _ReadyFn,
    _Request,
    _store_library,
    _to_ms,
)

__all__ = ["KeyWatch", "Lock", "Store"]

_R = TypeVar("_R")


class _Session(Client):
    """A client that also wakes the tasks that wait for its watches and locks."""

    def __init__(self, group: str, address: str, timeout_ms: int, key_file: str) -> None:
        super().__init__(group, address, timeout_ms, key_file)
        self._waiters: dict[tuple[type, int], set[asyncio.Future[None]]] = {}
        wrap = self._wrap_callback
        self.on_ready = _ReadyFn(wrap(lambda _h, watch, *_: self.wake(KeyWatch, watch)))
        self.on_lock = _LockFn(wrap(lambda _h, lock, *_: self.wake(Lock, lock)))
        self._open()
        self.number = self._handle.value

    async def wait(self, kind: type, number: int) -> None:
        """Waits until the watch or lock with this ID may have changed."""
        future = self._require_loop().create_future()
        waiters = self._waiters.setdefault((kind, number), set())
        waiters.add(future)
        try:
            await future
        finally:
            waiters.discard(future)
            if not waiters:
                del self._waiters[kind, number]

    def wake(self, kind: type, number: int) -> None:
        for future in self._waiters.get((kind, number), ()):
            if not future.done():
                future.set_result(None)

    def _on_closed(self) -> None:
        super()._on_closed()
        for key in self._waiters:
            self.wake(*key)

    async def perform(self, request: _Request[_R]) -> _R:
        function = getattr(_store_library(), "assent_" + request.name)

        def submit(*arguments: Any) -> int:
            error = int(function(*arguments))
            if error != ErrorCode.TRY_AGAIN:
                _check_call(error)
            return error

        return request.decode(_check_reply(await self._request(submit, *request.arguments, 0)))


class KeyWatch(_BaseWatch):
    """Like assent.KeyWatch, but for `async for`. A cancellation loses no change."""

    def __init__(self, session: _Session, prefix: str | bytes, after: str) -> None:
        super().__init__(session.number, prefix, after, session.on_ready)
        self._session = session

    async def next(self, timeout: float | None = None) -> Change | None:
        """Waits for the next change. Returns None after `timeout` seconds, or after close()."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while not (change := self._take(0)) and self._id:
                    await self._session.wait(KeyWatch, self._id)
                return change
        return None

    def close(self) -> None:
        """Ends the watch, and every iteration over it."""
        self._session.wake(KeyWatch, self._id)
        super().close()

    def __aiter__(self) -> KeyWatch:
        return self

    async def __anext__(self) -> Change:
        # Other tasks can then run even if the changes arrive faster than they are handled.
        await asyncio.sleep(0)
        if change := await self.next():
            return change
        raise StopAsyncIteration

    async def __aenter__(self) -> KeyWatch:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class Lock(_BaseLock):
    """A distributed lock. `async with` acquires it, and releases it at the end of the block.

    A thread of the library renews the lock, even while the event loop is blocked. If the lock is
    lost, the block is cancelled at its next `await`, and again after each tenth of the TTL. The
    statement then raises LockLost.

    Tasks may share the object like an asyncio.Lock. The lock is not recursive.
    """

    def __init__(self, session: _Session, *options: Any) -> None:
        super().__init__(session.number, *options)
        self._session = session

    async def _wait_for_change(self, lock_id: int, known: int) -> _LockState:
        while (state := self._get_state(lock_id)).stage == known:
            await self._session.wait(Lock, lock_id)
        return state

    async def acquire(self) -> Literal[True]:
        """Like assent.Lock.acquire(). A cancellation withdraws the request."""
        lock_id = self._request(self._session.on_lock)
        try:
            self._accept(lock_id, await self._wait_for_change(lock_id, _WAITING))
        except BaseException:
            self._unlock_in_background(lock_id)
            raise
        return True

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Returns True as soon as the lock is not held, or False after `timeout` seconds."""
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._wait_for_change(self._id, _HELD)
                return True
        return False

    async def release(self) -> bool:
        """Like assent.Lock.release(). A cancellation does not prevent the release."""
        lock_id, loss = self._take_acquisition()
        session, unlock = self._session, _store_library().assent_unlock
        try:
            if loss:
                raise loss
            return (await session._request(unlock, lock_id, 0)).ok
        except LibraryError:  # The store has been closed.
            return False
        finally:
            self._unlock_in_background(lock_id)
            session.wake(Lock, lock_id)

    async def __aenter__(self) -> Lock:
        async def cancel_on_loss(task: asyncio.Task[Any]) -> None:
            await self.wait_lost()
            # asyncio.wait_for() swallows a cancellation that coincides with its result.
            while task.cancel():
                self._cancel_count += 1
                await asyncio.sleep(self._options.ttl_ms / 10_000)

        await self.acquire()
        self._is_in_block = True
        holder = asyncio.current_task()
        assert holder is not None
        self._holder, self._cancel_count = holder, 0
        self._guard = asyncio.create_task(cancel_on_loss(holder))
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self._is_in_block = False
        self._guard.cancel()
        if not self._cancel_count:
            try:
                await self.release()
            except LockLost:
                if error is None:
                    raise
            return
        for _ in range(self._cancel_count):
            self._holder.uncancel()
        is_only_cancellation = not self._holder.cancelling()
        lock_id, loss = self._take_acquisition()
        # A cancellation does not stop work in other threads, such as that of asyncio.to_thread(),
        # so that work gets the second half of the TTL.
        delay_s = self._options.ttl_ms / 2000
        asyncio.get_running_loop().call_later(delay_s, self._unlock_in_background, lock_id)
        is_caused_by_loss = isinstance(error, asyncio.CancelledError) and is_only_cancellation
        if loss and (error is None or is_caused_by_loss):
            raise loss from error


class Store:
    """Like assent.Store, but for the event loop in which it is created.

    Concurrent writes take effect in the order in which their coroutines have started. A write whose
    coroutine is cancelled may still take effect.
    """

    def __init__(
        self,
        address: str = "",
        *,
        group: str = "kv",
        key_file: str | os.PathLike[str] = "",
        timeout: float = 5.0,
    ) -> None:
        """Opens a client without waiting for the daemon. See assent.Store."""
        for text in (address, group, os.fspath(key_file)):
            _encode_text(text)
        self._session = _Session(group, address, _to_ms(timeout), os.fspath(key_file))

    async def get(self, key: str | bytes) -> Item | None:
        """Returns the key's value and version, or None if the key does not exist."""
        return (await self.txn([Op.get(key)])).items[0]

    async def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        if_version: int | _Omitted = _OMITTED,
        if_held: _BaseLock | _Omitted = _OMITTED,
    ) -> TxnResult:
        """Sets a key. See assent.Store.put()."""
        return await self.txn(_add_conditions(Op.put(key, value), if_version, if_held))

    async def delete(
        self,
        key: str | bytes,
        *,
        if_version: int | _Omitted = _OMITTED,
        if_held: _BaseLock | _Omitted = _OMITTED,
    ) -> TxnResult:
        """Deletes a key, if it exists. See assent.Store.delete()."""
        return await self.txn(_add_conditions(Op.delete(key), if_version, if_held))

    async def txn(self, ops: Iterable[Op]) -> TxnResult:
        """Performs 1 to 128 operations atomically. See assent.Store.txn()."""
        return await self._session.perform(_make_txn(ops))

    async def scan(
        self, prefix: str | bytes, *, start_after: str | bytes = b"", limit: int = 0
    ) -> Scan:
        """Returns the keys that start with `prefix`. See assent.Store.scan()."""
        return await self._session.perform(_make_scan(prefix, start_after, limit))

    async def watch(self, prefix: str | bytes, *, after: str | None = None) -> KeyWatch:
        """Follows the keys that start with `prefix`. See assent.Store.watch()."""
        if after is None:
            after = (await self.scan(prefix, limit=1)).position
        return KeyWatch(self._session, prefix, after)

    def lock(
        self,
        name: str,
        *,
        timeout: float | None = None,
        ttl: float = 10.0,
        holder: str = "",
        ends_with: EndsWith = EndsWith.PROCESS,
    ) -> Lock:
        """Returns the lock `name`, which `async with` or acquire() then acquires. See
        assent.Store.lock().
        """
        return Lock(self._session, name, timeout, ttl, holder, ends_with)

    async def list_locks(self, prefix: str = "") -> list[LockInfo]:
        """Returns the holders and waiters of locks. See assent.Store.list_locks()."""
        return await self._session.perform(_make_lock_list(prefix))

    def close(self) -> None:
        """Closes the client and its watches. See assent.Store.close()."""
        self._session.close()

    async def __aenter__(self) -> Store:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
