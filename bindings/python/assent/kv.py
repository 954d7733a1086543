"""Claims and transactions of the built-in key-value store. See assent_claims(7).

    async with Claim(client, "backup") as claim:
        await txn(client, [if_claim(claim), put(b"last-backup", b"today")])
"""

from __future__ import annotations

import asyncio
import ctypes
import enum
import math
import threading
import time
from ctypes import (
    CFUNCTYPE,
    POINTER,
    byref,
    c_char_p,
    c_int,
    c_int32,
    c_size_t,
    c_uint32,
    c_uint64,
    c_void_p,
)
from dataclasses import dataclass
from types import TracebackType
from typing import Any, Optional, Sequence, Type

from assent import (
    _DEFAULT_TIMEOUT_MS,
    Client,
    ErrorCode,
    LibraryError,
    Outcome,
    Reply,
    _check,
    _library,
    _Reply,
    _text,
)

__all__ = [
    "Claim",
    "ClaimLost",
    "ClaimTaken",
    "Claimant",
    "EndsWith",
    "Found",
    "Op",
    "TxnResult",
    "claims",
    "delete",
    "get",
    "if_absent",
    "if_claim",
    "if_value",
    "if_version",
    "put",
    "txn",
]

_DEFAULT_TTL_MS = 10_000
_EXIT_CLAIM_ENDED = 109
_NO_WAIT = 1


class EndsWith(enum.IntEnum):
    """The event that ends an unreleased claim. See assent_claims(7)."""

    SESSION = 0
    PROCESS = 1
    HOST = 2
    BOOT = 3


class _Stage(enum.IntEnum):
    WAITING = 0
    HELD = 1
    IN_DOUBT = 2
    ENDED = 3


class ClaimTaken(LibraryError):
    """Raised if another client holds the claim and `wait` is False."""


class ClaimLost(LibraryError):
    """The claim could no longer be relied on while the body of `async with` was running."""


# ---- The C interface


class _Options(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("flags", c_uint32),
        ("name", c_char_p),
        ("holder", c_char_p),
        ("ends_with", c_int),
        ("ttl_ms", c_uint32),
    ]


class _State(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("stage", c_int),
        ("fencing_number", c_uint64),
        ("valid_for_ms", c_uint32),
        ("error", c_int),
        ("exit_code", c_int32),
        ("reason", c_char_p),
    ]


class _Claimant(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("ends_with", c_int),
        ("name", c_char_p),
        ("holder", c_char_p),
        ("fencing_number", c_uint64),
        ("since_ms", c_uint64),
        ("node", c_uint32),
        ("ttl_ms", c_uint32),
    ]


class _Op(ctypes.Structure):
    _fields_ = [
        ("kind", c_int),
        ("key", c_void_p),
        ("key_length", c_size_t),
        ("value", c_void_p),
        ("value_length", c_size_t),
        ("number", c_uint64),
    ]


_ChangedFn = CFUNCTYPE(None, c_uint64, c_uint64, POINTER(_State), c_void_p)
# All claims share one callback object, because the library may call it for as long as any client
# exists.
_claims: dict[tuple[int, int], "Claim"] = {}
_changed = _ChangedFn(lambda handle, name, _state, _user: _claims[handle, name]._report_change())


def _address(data: bytes) -> Optional[int]:
    return ctypes.cast(c_char_p(data), c_void_p).value


def _each(function: Any, reply: Reply, kind: Any, convert: Any) -> list[Any]:
    found: list[Any] = []
    raw = _Reply(
        size=ctypes.sizeof(_Reply),
        outcome=reply.outcome,
        error=reply.error,
        data=_address(reply.data),
        length=len(reply.data),
    )
    _check(
        function(
            byref(raw),
            CFUNCTYPE(None, POINTER(kind), c_void_p)(
                lambda one, _: found.append(convert(one.contents))
            ),
            None,
        )
    )
    return found


# ---- Claims


class Claim:
    """A distributed lock. If `name` is None, it is only a lease to which keys can be attached.

    `async with` waits for the claim and releases it after the body. A thread renews it meanwhile,
    so the body may block. If the claim is lost, the body is cancelled at its next `await`, and
    `async with` raises ClaimLost. Blocking code cannot be cancelled, so it must check
    `valid_for_ms`.

    After a plain take(), the claim is renewed only while the event loop runs.
    """

    def __init__(
        self,
        client: Client,
        name: Optional[str],
        ends_with: EndsWith = EndsWith.PROCESS,
        ttl_ms: int = 0,
        holder: Optional[str] = None,
        wait: bool = True,
    ) -> None:
        self.name = name
        self.fencing_number = 0
        """A number above that of every earlier holder, or 0 until the claim is held."""
        self._client = client
        self._options = _Options(
            ctypes.sizeof(_Options),
            0 if wait else _NO_WAIT,
            None if name is None else name.encode(),
            None if holder is None else holder.encode(),
            ends_with,
            ttl_ms,
        )
        self._claim_id = c_uint64(0)
        self._stage_changed = asyncio.Event()
        self._ttl_s = (ttl_ms or _DEFAULT_TTL_MS) / 1000
        self._body: Optional[_BodySupervisor] = None

    async def take(self) -> None:
        """Waits until the claim is granted. Raises LibraryError if the claim is refused.

        With `wait`, there is no time limit, so use asyncio.wait_for() to set one. Otherwise, the
        method raises ClaimTaken if another client holds the claim, and a LibraryError with
        ErrorCode.TIMEOUT if the group has not decided within the client's timeout.
        """
        _check(
            _library().assent_claim(
                self._client._handle, byref(self._options), _changed, None, byref(self._claim_id)
            )
        )
        _claims[self._client._handle.value, self._claim_id.value] = self
        try:
            state = await self._wait_until_held()
        except BaseException:
            self._release(None, 0)
            raise
        self.fencing_number = state.fencing_number

    async def _wait_until_held(self) -> _State:
        timeout_s = (self._client._model.timeout_ms or _DEFAULT_TIMEOUT_MS) / 1000
        deadline = time.monotonic() + (timeout_s if self._options.flags & _NO_WAIT else math.inf)
        while (state := self._state()).stage != _Stage.HELD:
            reason = _text(state.reason)
            if state.stage == _Stage.ENDED:
                if state.error == ErrorCode.EXIST:
                    raise ClaimTaken(state.error, reason, state.exit_code, "claim_held")
                raise LibraryError(state.error, reason, state.exit_code)
            if (remaining_s := deadline - time.monotonic()) <= 0:
                reason = reason or "timed out waiting for the claim"
                raise LibraryError(ErrorCode.TIMEOUT, reason, state.exit_code)
            await self._wait_for_change(remaining_s)
        return state

    @property
    def valid_for_ms(self) -> int:
        """How long the claim is guaranteed to be held. At 0, stop using the protected resource."""
        return int(self._state().valid_for_ms) if self._claim_id.value else 0

    async def lost(self) -> None:
        """Waits until the claim is no longer guaranteed to be held."""
        while self._claim_id.value and self._state().stage == _Stage.HELD:
            await self._wait_for_change()

    async def release(self, timeout_ms: int = 0) -> bool:
        """Releases the claim. Returns False if the release was not confirmed, in which case the
        claim ends as `ends_with` specifies.
        """
        if not self._claim_id.value:
            return True
        return (
            await self._client._request(lambda n: self._release(self._client._done, n, timeout_ms))
        ).ok

    async def __aenter__(self) -> Claim:
        await self.take()
        try:
            self._body = _BodySupervisor(self)
        except BaseException:
            self._release(None, 0)
            raise
        return self

    async def __aexit__(
        self,
        kind: Optional[Type[BaseException]],
        value: Optional[BaseException],
        trace: Optional[TracebackType],
    ) -> None:
        assert self._body is not None
        body, self._body = self._body, None
        only_cancelled_by_loss = body.finish()
        lost = body.lost or self._loss()
        if body.lost and self._claim_id.value:
            # Cancellation does not stop work in other threads, such as that of asyncio.to_thread(),
            # so that work gets the second half of the ttl.
            name, self._claim_id = self._claim_id, c_uint64(0)
            asyncio.get_running_loop().call_later(
                self._ttl_s / 2, self._release_by_id, name, None, 0, 0
            )
        elif lost and self._claim_id.value:
            self._release(None, 0)
        else:
            await self.release()
        if lost and (
            value is None or (isinstance(value, asyncio.CancelledError) and only_cancelled_by_loss)
        ):
            raise lost from value

    def _loss(self) -> Optional[ClaimLost]:
        """Returns the exception to raise if the claim was neither released nor is still held."""
        if not self._claim_id.value:
            return None
        try:
            state = self._state()
            if state.stage == _Stage.HELD:
                return None
            reason = (
                _text(state.reason)
                if state.stage == _Stage.ENDED
                else "no renewal was confirmed in time"
            )
        except LibraryError as error:
            reason = str(error)
        subject = "the lease" if self.name is None else f"the claim {self.name}"
        detail = f"{subject} was lost while it was in use: {reason}"
        return ClaimLost(ErrorCode.FAILED_OPERATION, detail, _EXIT_CLAIM_ENDED)

    def _report_change(self) -> None:
        """Wakes the tasks that wait for a change of stage. The library calls this method."""
        self._stage_changed.set()
        self._stage_changed = asyncio.Event()

    async def _wait_for_change(self, limit_s: float = 1) -> None:
        """Waits for a change of stage, for at most `limit_s`. The wait also ends after a second,
        because a closed client reports no change.
        """
        timer = asyncio.get_running_loop().call_later(min(limit_s, 1), self._report_change)
        try:
            await self._stage_changed.wait()
        finally:
            timer.cancel()

    def _state(self) -> _State:
        state = _State(size=ctypes.sizeof(_State))
        _check(_library().assent_claim_check(self._client._handle, self._claim_id, byref(state)))
        return state

    def _release(self, done: Any, number: int, timeout_ms: int = 0) -> int:
        name, self._claim_id = self._claim_id, c_uint64(0)
        return self._release_by_id(name, done, number, timeout_ms)

    def _release_by_id(self, name: c_uint64, done: Any, number: int, timeout_ms: int) -> int:
        _claims.pop((self._client._handle.value, name.value), None)
        self._report_change()
        return int(
            _library().assent_release(
                self._client._handle, name, timeout_ms, done, c_void_p(number)
            )
        )


class _BodySupervisor:
    """Supervises the body of `async with Claim`: renews the claim, and cancels the body on loss."""

    def __init__(self, claim: Claim) -> None:
        task = asyncio.current_task()
        assert task is not None
        self.lost: Optional[ClaimLost] = None  # set when the body is cancelled
        self._claim = claim
        self._task = task
        self._finished = threading.Event()
        threading.Thread(
            target=self._renew, args=(claim._claim_id,), name="assent claim", daemon=True
        ).start()
        self._watcher = asyncio.create_task(self._cancel_on_loss())

    def finish(self) -> bool:
        """Ends the supervision. Returns True if the loss is the only reason for a cancellation."""
        self._finished.set()
        self._watcher.cancel()
        return self.lost is not None and self._task.uncancel() == 0

    def _renew(self, name: c_uint64) -> None:
        # Each check performs one step of the library's I/O, and a reconnection takes several.
        state = _State(size=ctypes.sizeof(_State))
        is_overdue = False
        while not self._finished.wait(0.001 if is_overdue else min(self._claim._ttl_s / 50, 0.1)):
            if (
                _library().assent_claim_check(self._claim._client._handle, name, byref(state))
                != ErrorCode.OK
            ):
                return
            # The renewal or its reply may be behind megabytes of other requests or replies, and a
            # step transfers only one socket buffer.
            is_overdue = 0 < state.valid_for_ms < self._claim._ttl_s * 375

    async def _cancel_on_loss(self) -> None:
        while self._claim._claim_id.value:
            self.lost = self._claim._loss()
            if self.lost:
                self._task.cancel()
                return
            await self._claim._wait_for_change()


@dataclass(frozen=True)
class Claimant:
    """A client that holds a claim or is waiting for it. See assent_claims_each(3)."""

    name: str
    holder: str
    fencing_number: int
    """0 if the client is waiting."""
    since_ms: int
    node: int


async def claims(client: Client, prefix: str = "", timeout_ms: int = 0) -> list[Claimant]:
    """Returns the claimants sorted by claim name, with each holder before the waiters."""
    reply = await client._request(
        lambda n: int(
            _library().assent_claims(
                client._handle, prefix.encode(), timeout_ms, client._done, c_void_p(n)
            )
        )
    )
    if not reply.ok:
        raise LibraryError(reply.error, reply.reason, reply.exit_code, reply.cause)
    return _each(
        _library().assent_claims_each,
        reply,
        _Claimant,
        lambda c: Claimant(_text(c.name), _text(c.holder), c.fencing_number, c.since_ms, c.node),
    )


# ---- Transactions


@dataclass(frozen=True)
class Op:
    """An operation for txn(), as functions such as get() and put() return it."""

    kind: int
    key: bytes
    value: bytes = b""
    number: int = 0


def if_value(key: bytes, value: bytes) -> Op:
    """Requires that the key has this value."""
    return Op(1, key, value)


def if_version(key: bytes, version: int) -> Op:
    """Requires the version that get(version=True) returned. Version 0 requires a missing key."""
    return Op(2, key, number=version)


def if_absent(key: bytes) -> Op:
    """Requires that the key does not exist."""
    return Op(3, key)


def if_claim(claim: Claim) -> Op:
    """Requires that `claim` is still held, so that a holder that was paused cannot write."""
    return Op(4, (claim.name or "").encode(), number=claim.fencing_number)


def get(key: bytes, version: bool = False) -> Op:
    """Reads the key as it was before the transaction, optionally with its version."""
    return Op(6 if version else 5, key)


def put(key: bytes, value: bytes, lease: Optional[Claim] = None) -> Op:
    """Sets a key. If `lease` is given, the key is deleted when that lease ends."""
    if lease and not lease._claim_id.value:
        raise ValueError("the lease has not been taken or has already been released")
    return Op(7, key, value, lease._claim_id.value if lease else 0)


def delete(key: bytes) -> Op:
    """Deletes the key."""
    return Op(8, key)


@dataclass(frozen=True)
class Found:
    """The result of one get()."""

    key: bytes
    value: Optional[bytes]
    """None if the key does not exist."""
    version: int


@dataclass(frozen=True)
class TxnResult:
    """The result of txn(). Always check `succeeded`."""

    succeeded: bool
    """False if a comparison failed, so nothing was changed."""
    found: list[Found]
    """The results of the gets, from the state before the transaction."""
    reply: Reply


async def txn(client: Client, ops: Sequence[Op], timeout_ms: int = 0) -> TxnResult:
    """Performs up to 128 operations atomically. Raises LibraryError if the transaction was not
    confirmed. If the error is ErrorCode.TIMEOUT, it may still take effect.
    """
    array = (_Op * len(ops))(
        *(
            _Op(
                op.kind, _address(op.key), len(op.key), _address(op.value), len(op.value), op.number
            )
            for op in ops
        )
    )
    reply = await client._request(
        lambda n: int(
            _library().assent_txn(
                client._handle, array, c_size_t(len(ops)), timeout_ms, client._done, c_void_p(n)
            )
        )
    )
    if reply.outcome != Outcome.CONFIRMED or reply.error not in (ErrorCode.OK, ErrorCode.EXIST):
        raise LibraryError(reply.error, reply.reason, reply.exit_code, reply.cause)
    found = _each(
        _library().assent_txn_each,
        reply,
        _Op,
        lambda f: Found(
            ctypes.string_at(f.key, f.key_length),
            None if f.value is None else ctypes.string_at(f.value, f.value_length),
            f.number,
        ),
    )
    return TxnResult(reply.ok, found, reply)
