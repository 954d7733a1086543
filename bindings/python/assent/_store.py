"""The blocking client of the key-value store, and the parts that assent.asyncio shares."""

from __future__ import annotations

import ctypes
import enum
import functools
import math
import os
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
from typing import Any, Callable, Generator, Generic, Iterable, Iterator, Literal, TypeVar

from . import (
    CallError,
    ErrorCode,
    LibraryError,
    Outcome,
    OutcomeUnknown,
    Reply,
    _bytes,
    _library,
    _make_error,
    _Model,
    _Reply,
    _reply,
    _ReplyFn,
    _text,
)

_R = TypeVar("_R")
# Signal handlers run only between calls to the library, so each wait there is short.
_WAIT_S = 0.2
_WAITING, _HELD, _ENDED = range(3)
_NO_WAIT = 1
_POSITION_SIZE = 144


class _Omitted(enum.Enum):
    """The default of a condition. None is refused instead, because it is usually a mistake."""

    OMITTED = 0


_OMITTED = _Omitted.OMITTED


class CompareFailed(CallError):
    """A condition does not hold, so nothing was changed."""

    exit_code = 108


class LockTaken(CallError):
    """The lock was not acquired within its timeout, because it is in use."""

    exit_code = 108
    _cause = "lock_held"


class LockLost(CallError):
    """The lock is no longer held. A write that raises this has changed nothing."""

    exit_code = 109
    _cause = "lease_ended"


class PositionLost(CallError):
    """The watch cannot continue, because its position has been compacted or the group was restored
    from a backup. Scan the keys again, and start a new watch.
    """

    exit_code = 105


class EndsWith(enum.IntEnum):
    """The events that end a lock if it is not released. See assent_locks(7)."""

    PROCESS = 0
    SESSION = 1
    HOST = 2
    BOOT = 3


@dataclass(frozen=True)
class Item:
    """A key with its value. `version` changes with each write to the key, and is never 0."""

    key: bytes
    value: bytes
    version: int


class Scan(list[Item]):
    """The keys with one prefix, in byte order and from one state of the store."""

    position: str
    """Pass this to Store.watch() to receive exactly the changes after the scan."""


@dataclass(frozen=True)
class Change:
    """A put or a deletion that has taken effect."""

    key: bytes
    value: bytes | None
    """None if the key was deleted."""
    version: int
    """The version of the value, or 0 if the key was deleted."""
    index: int
    """The index of the write in the ledger."""
    has_expired: bool
    """Whether the key was deleted because its lock or lease ended."""
    has_more: bool
    """Whether the next change belongs to the same transaction, or to the end of the same lock."""
    position: str
    """Pass this to Store.watch() to resume with the next change, in any process and on any node."""


@dataclass(frozen=True)
class TxnResult:
    """The result of a write or a transaction whose conditions have held."""

    index: int
    """The index of the write in the ledger, or that of the state that was read."""
    items: tuple[Item | None, ...]
    """For each get, the key as it was before the transaction, or None if it did not exist."""


@dataclass(frozen=True)
class LockInfo:
    """A client that holds a lock or is waiting for it. See assent_locks_each(3)."""

    name: str
    holder: str
    fencing_number: int
    """0 if the client is waiting."""
    since_ms: int
    node: int


# ---- The C interface


class _Op(ctypes.Structure):
    _fields_ = [
        ("kind", c_int),
        ("key", c_char_p),
        ("key_length", c_size_t),
        ("value", c_char_p),
        ("value_length", c_size_t),
        ("number", c_uint64),
    ]


class _Item(ctypes.Structure):
    _fields_ = [
        ("key", c_void_p),
        ("key_length", c_size_t),
        ("value", c_void_p),
        ("value_length", c_size_t),
        ("version", c_uint64),
    ]


class _Range(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("limit", c_uint32),
        ("prefix", c_char_p),
        ("prefix_length", c_size_t),
        ("start_after", c_char_p),
        ("start_after_length", c_size_t),
    ]


class _Change(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("exit_code", c_int32),
        ("index", c_uint64),
        ("item", _Item),
        ("has_expired", c_int),
        ("has_more", c_int),
        ("position", c_char_p),
    ]


class _LockOptions(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("flags", c_uint32),
        ("name", c_char_p),
        ("holder", c_char_p),
        ("ends_with", c_int),
        ("ttl_ms", c_uint32),
        ("timeout_ms", c_uint32),
        ("reserved", c_uint32),
    ]


class _LockState(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("stage", c_int),
        ("fencing_number", c_uint64),
        ("valid_for_ms", c_uint32),
        ("error", c_int),
        ("exit_code", c_int32),
        ("reason", c_char_p),
    ]


class _LockInfo(ctypes.Structure):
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


_ReadyFn = CFUNCTYPE(None, c_uint64, c_uint64, c_void_p)
_LockFn = CFUNCTYPE(None, c_uint64, c_uint64, c_void_p, c_void_p)


@functools.cache
def _store_library() -> ctypes.CDLL:
    library, h, out = _library(), c_uint64, POINTER(c_uint64)
    prototypes: dict[str, list[Any]] = {
        "watch_keys": [h, c_char_p, c_size_t, c_char_p, _ReadyFn, c_void_p, out],
        "change_take": [h, c_uint64, c_uint32, POINTER(_Change)],
        "lock": [h, POINTER(_LockOptions), _LockFn, c_void_p, out],
        "lock_check_wait": [h, c_uint64, c_int, c_uint32, POINTER(_LockState)],
        "unlock": [h, c_uint64, c_uint32, _ReplyFn, c_void_p],
        "unlock_wait": [h, c_uint64, c_uint32],
    }
    requests: dict[str, list[Any]] = {
        "txn": [POINTER(_Op), c_size_t],
        "scan": [POINTER(_Range)],
        "locks": [c_char_p],
    }
    for name, arguments in requests.items():
        prototypes[name] = [h, *arguments, c_uint32, _ReplyFn, c_void_p]
        prototypes[name + "_wait"] = [h, *arguments, c_uint32, POINTER(POINTER(_Reply))]
    for name, arguments in prototypes.items():
        getattr(library, "assent_" + name).argtypes = arguments
    return library


def _error_detail() -> str:
    return _text(_library().assent_error_detail())


def _check_call(error: int) -> None:
    """Raises the error of a function that has not produced a reply."""
    if error == ErrorCode.NOT_EXIST:
        raise LockLost(_error_detail())
    if error != ErrorCode.OK:
        raise _make_error(error, _error_detail())


def _check_reply(reply: Reply) -> Reply:
    if reply.ok:
        return reply
    if reply.cause == LockLost._cause:
        raise LockLost(reply.reason)
    if reply.error == ErrorCode.EXIST:
        raise CompareFailed(reply.reason)
    # Without the result of a confirmed transaction, it is unknown whether its conditions held.
    if reply.outcome in (Outcome.UNKNOWN, Outcome.CONFIRMED):
        unknown = OutcomeUnknown(reply.reason)
        unknown._cause = reply.cause
        raise unknown
    raise _make_error(reply.error, reply.reason, reply.exit_code, reply.cause)


# ---- Arguments. ctypes would silently truncate numbers, and strings with a null byte.


def _encode(data: str | bytes) -> bytes:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"expected str or bytes, got {type(data).__name__}")


def _encode_text(text: str | bytes) -> bytes:
    if b"\0" in (encoded := _encode(text)):
        raise ValueError(f"a name or an option must not contain a null byte: {text!r}")
    return encoded


def _require_unsigned(number: int, bits: int) -> int:
    if not isinstance(number, int) or isinstance(number, bool):
        raise TypeError(f"expected an int, got {type(number).__name__}")
    if not 0 <= number < 1 << bits:
        raise ValueError(f"expected a number from 0 to 2**{bits} - 1, got {number}")
    return number


def _to_ms(seconds: float) -> int:
    if not 0 < seconds < 4_000_000:
        raise ValueError(f"expected a duration between 0 and 4000000 seconds, got {seconds}")
    return math.ceil(seconds * 1000)


def _split_wait(timeout: float | None) -> Iterator[int]:
    """Yields at least one short wait in milliseconds, until `timeout` seconds have passed."""
    deadline = math.inf if timeout is None else time.monotonic() + timeout
    while True:
        remaining = deadline - time.monotonic()
        yield math.ceil(max(0, min(remaining, _WAIT_S)) * 1000)
        if remaining <= _WAIT_S:
            return


@dataclass(frozen=True)
class Op:
    """A condition or an action for Store.txn(). Create it with one of the static methods.

    Conditions and gets see the state before the transaction.
    """

    _kind: int
    _key: bytes
    _value: bytes = b""
    _number: int = 0

    @staticmethod
    def if_value(key: str | bytes, value: str | bytes) -> Op:
        """Requires that the key has this value."""
        return Op(1, _encode(key), _encode(value))

    @staticmethod
    def if_version(key: str | bytes, version: int) -> Op:
        """Requires that the key has this version. Version 0 requires that it does not exist."""
        return Op(2, _encode(key), b"", _require_unsigned(version, 64))

    @staticmethod
    def if_absent(key: str | bytes) -> Op:
        """Requires that the key does not exist."""
        return Op(3, _encode(key))

    @staticmethod
    def if_held(lock: _BaseLock) -> Op:
        """Requires that the lock is still held. Raises LockLost if it is known not to be."""
        number = _require_lock(lock)._require_held_by(lock._id).fencing_number
        return Op(4, lock._options.name, b"", number)

    @staticmethod
    def get(key: str | bytes) -> Op:
        """Reads the key into TxnResult.items."""
        return Op(5, _encode(key))

    @staticmethod
    def put(
        key: str | bytes, value: str | bytes, *, attach_to: _BaseLock | _Omitted = _OMITTED
    ) -> Op:
        """Sets the key. With `attach_to`, which must be a lock of the same store, the key is
        deleted when that lock ends. Raises LockLost if that lock is known not to be held.
        """
        lock_id = 0
        if attach_to is not _OMITTED:
            lock_id = _require_lock(attach_to)._id
            attach_to._require_held_by(lock_id)
        return Op(7, _encode(key), _encode(value), lock_id)

    @staticmethod
    def delete(key: str | bytes) -> Op:
        """Deletes the key, if it exists."""
        return Op(8, _encode(key))


def _require_lock(lock: _BaseLock) -> _BaseLock:
    if not isinstance(lock, _BaseLock):
        raise TypeError(f"expected a lock, got {type(lock).__name__}")
    return lock


# ---- Requests


@dataclass(frozen=True)
class _Request(Generic[_R]):
    """A call to assent_NAME() or assent_NAME_wait(), and the decoder of its successful reply."""

    name: str
    arguments: tuple[Any, ...]
    decode: Callable[[Reply], _R]


def _collect(name: str, reply: Reply, kind: Any, copy: Callable[[Any], _R], *more: Any) -> list[_R]:
    """Returns a copy of each structure that assent_NAME_each() finds in the reply."""
    found: list[_R] = []
    errors: list[BaseException] = []

    # ctypes discards the exception of a callback, so that the list would lack an element. A signal
    # handler can raise one before a function enters its `try`, but a generator resumes inside it.
    def receive() -> Generator[None, Any, None]:
        try:
            while True:
                found.append(copy((yield).contents))
        except GeneratorExit:
            raise
        except BaseException as error:
            errors.append(error)
        while True:
            yield

    receiver = receive()
    next(receiver)
    data = ctypes.cast(c_char_p(reply.data), c_void_p)
    raw = _Reply(ctypes.sizeof(_Reply), error=reply.error, data=data, length=len(reply.data))
    each = getattr(_library(), f"assent_{name}_each")
    _check_call(each(byref(raw), CFUNCTYPE(None, POINTER(kind))(receiver.send), None, *more))
    if errors:
        raise errors[0]
    return found


def _copy_item(item: _Item) -> Item:
    key, value = _bytes(item.key, item.key_length), _bytes(item.value, item.value_length)
    return Item(key, value, item.version)


def _make_txn(ops: Iterable[Op]) -> _Request[TxnResult]:
    def decode(reply: Reply) -> TxnResult:
        items = _collect("txn", reply, _Item, lambda item: _copy_item(item) if item.value else None)
        return TxnResult(reply.index, tuple(items))

    raw = [_Op(o._kind, o._key, len(o._key), o._value, len(o._value), o._number) for o in ops]
    return _Request("txn", ((_Op * len(raw))(*raw), len(raw)), decode)


def _add_conditions(
    action: Op, if_version: int | _Omitted, if_held: _BaseLock | _Omitted
) -> list[Op]:
    ops = [] if if_held is _OMITTED else [Op.if_held(if_held)]
    if if_version is not _OMITTED:
        ops.append(Op.if_version(action._key, if_version))
    return [*ops, action]


def _make_scan(prefix: str | bytes, start_after: str | bytes, limit: int) -> _Request[Scan]:
    def decode(reply: Reply) -> Scan:
        position = ctypes.create_string_buffer(_POSITION_SIZE)
        scan = Scan(_collect("scan", reply, _Item, _copy_item, position))
        scan.position = position.value.decode()
        return scan

    first, after = _encode(prefix), _encode(start_after)
    size = ctypes.sizeof(_Range)
    keys = _Range(size, _require_unsigned(limit, 32), first, len(first), after, len(after))
    return _Request("scan", (byref(keys),), decode)


def _make_lock_list(prefix: str) -> _Request[list[LockInfo]]:
    def copy(c: _LockInfo) -> LockInfo:
        return LockInfo(_text(c.name), _text(c.holder), c.fencing_number, c.since_ms, c.node)

    return _Request(
        "locks", (_encode_text(prefix),), lambda reply: _collect("locks", reply, _LockInfo, copy)
    )


# ---- Watches and locks


class _BaseWatch:
    """The part of a watch that never waits by itself."""

    _id = 0

    def __init__(self, handle: int, prefix: str | bytes, after: str, ready: Any) -> None:
        self._handle, self._position = handle, after
        self._prefix, self._ready, self._process = _encode(prefix), ready, os.getpid()
        self._start()

    def _start(self) -> None:
        key, after, watch = self._prefix, _encode_text(self._position), c_uint64()
        start = _store_library().assent_watch_keys
        _check_call(start(self._handle, key, len(key), after, self._ready, None, watch))
        self._id = watch.value

    @property
    def position(self) -> str:
        """The position after the last change that was received. It also advances while only other
        keys change, so a program that saves it should do so periodically.
        """
        return self._position

    def close(self) -> None:
        """Ends the watch, and every iteration over it."""
        watch, self._id = self._id, 0
        if watch:
            _library().assent_unwatch(self._handle, watch)

    def __del__(self) -> None:
        _BaseWatch.close(self)

    def _take(self, wait_ms: int) -> Change | None:
        try:
            return self._take_from(self._id, wait_ms)
        except (PositionLost, LibraryError):
            raise
        except BaseException:
            # A signal handler has raised, possibly after the library had handed over a change.
            if interrupted := self._id:
                self._start()
                _library().assent_unwatch(self._handle, interrupted)
            raise

    def _take_from(self, watch: int, wait_ms: int) -> Change | None:
        c = _Change(ctypes.sizeof(_Change))
        error = _store_library().assent_change_take(self._handle, watch, wait_ms, c)
        if error == ErrorCode.BAD_HANDLE:
            if os.getpid() != self._process:
                raise LibraryError(error, "a child of fork() must open its own store")
            if self._id == watch:
                self._id = 0
            return None
        if error == ErrorCode.NOT_EXIST:
            raise PositionLost(_error_detail())
        if error not in (ErrorCode.OK, ErrorCode.TRY_AGAIN):
            raise LibraryError(error, _error_detail(), c.exit_code)
        position, change = _text(c.position), None
        if error == ErrorCode.OK:
            item, flags = _copy_item(c.item), (bool(c.has_expired), bool(c.has_more))
            value = item.value if c.item.value else None
            change = Change(item.key, value, item.version, c.index, *flags, position)
        self._position = position
        return change


class _BaseLock:
    """The part of a lock that never waits by itself.

    Each acquisition has its own ID in the library, which grants the next one only after the
    previous one has been released. Only the current holder therefore changes the attributes.
    """

    def __init__(
        self,
        handle: int,
        name: str,
        timeout: float | None,
        ttl: float,
        holder: str,
        ends_with: EndsWith,
    ) -> None:
        self._handle = handle
        self._options = _LockOptions(
            size=ctypes.sizeof(_LockOptions),
            flags=_NO_WAIT if timeout == 0 else 0,
            name=_encode_text(name),
            holder=_encode_text(holder),
            ends_with=EndsWith(ends_with),
            ttl_ms=_to_ms(ttl),
            timeout_ms=_to_ms(timeout) if timeout else 0,
        )
        self._id = 0
        self._is_in_block = False

    @property
    def fencing_number(self) -> int:
        """A number that is greater than that of every earlier holder. Pass it to each resource
        outside the store, and let the resource reject lower numbers than the highest it has seen.
        Raises LockLost if the lock has not been acquired or has been released.
        """
        return int(
            self._get_state(self._id).fencing_number
            or self._require_held_by(self._id).fencing_number
        )

    @property
    def valid_for(self) -> float:
        """The seconds for which the lock is guaranteed to remain held, or 0 if it is not held."""
        return int(self._get_state(self._id).valid_for_ms) / 1000

    @property
    def is_held(self) -> bool:
        """Whether the lock is acquired and not lost. This is also the truth value of the lock."""
        return bool(self._get_state(self._id).stage == _HELD)

    def __bool__(self) -> bool:
        return self.is_held

    def require_held(self) -> None:
        """Raises LockLost unless the lock is held."""
        self._require_held_by(self._id)

    def _get_state(self, lock_id: int, known: int = _ENDED, wait_ms: int = 0) -> _LockState:
        state = _LockState(ctypes.sizeof(_LockState))
        error = _store_library().assent_lock_check_wait(
            self._handle, lock_id, known, wait_ms, state
        )
        # The copy outlives the next call to the library.
        state.reason = state.reason
        if error != ErrorCode.OK:
            state.stage, state.error = _ENDED, error
            state.reason = _error_detail().encode() if lock_id else b"it has not been acquired"
        return state

    def _make_loss(self, state: _LockState) -> LockLost:
        name = _text(self._options.name)
        return LockLost(f"the lock '{name}' is not held: {_text(state.reason)}")

    def _require_held_by(self, lock_id: int) -> _LockState:
        state = self._get_state(lock_id)
        if state.stage != _HELD:
            raise self._make_loss(state)
        return state

    def _request(self, changed: Any) -> int:
        lock_id = c_uint64()
        request = _store_library().assent_lock
        _check_call(request(self._handle, self._options, changed, None, lock_id))
        return lock_id.value

    def _accept(self, lock_id: int, state: _LockState) -> None:
        """Records the acquisition that has reached `state`, or raises its error."""
        if state.stage == _HELD:
            self._id = lock_id
            _held_locks.add(self)
            return
        reason = f"cannot acquire the lock '{_text(self._options.name)}': {_text(state.reason)}"
        if state.error == ErrorCode.EXIST:
            raise LockTaken(reason)
        if state.error == ErrorCode.FAILED_OPERATION:
            raise LockLost(reason)
        raise _make_error(state.error, reason, state.exit_code)

    def _take_acquisition(self) -> tuple[int, LockLost | None]:
        """Returns the ID that the caller must unlock, and the error to raise if it is lost."""
        if self._is_in_block:
            raise RuntimeError("cannot release a lock inside its 'with' block; leave the block")
        lock_id, self._id = self._id, 0
        if not lock_id:
            raise RuntimeError("cannot release a lock that has not been acquired")
        _held_locks.discard(self)
        state = self._get_state(lock_id)
        return lock_id, None if state.stage == _HELD else self._make_loss(state)

    def _unlock_in_background(self, lock_id: int) -> None:
        _store_library().assent_unlock(self._handle, lock_id, 0, _ReplyFn(0), None)


# Keeps the stores of acquired locks from being closed by the garbage collector.
_held_locks: set[_BaseLock] = set()


class KeyWatch(_BaseWatch):
    """The changes of the keys with one prefix, each once and in order, also across failovers.

    Iterate over it. The iteration ends when the watch or its store is closed. It raises
    PositionLost, or LibraryError if the watch has ended for another reason.
    """

    def __init__(self, store: Store, prefix: str | bytes, after: str) -> None:
        super().__init__(store._handle, prefix, after, _ReadyFn(0))
        self._store = store

    def next(self, timeout: float | None = None) -> Change | None:
        """Waits for the next change. Returns None after `timeout` seconds, or after close()."""
        for wait_ms in _split_wait(timeout):
            if (change := self._take(wait_ms)) or not self._id:
                return change
        return None

    def __iter__(self) -> KeyWatch:
        return self

    def __next__(self) -> Change:
        if change := self.next():
            return change
        raise StopIteration

    def __enter__(self) -> KeyWatch:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Lock(_BaseLock):
    """A distributed lock. `with` acquires it, and releases it at the end of the block.

    A thread of the library renews the lock, so the holder may block. If the lock is lost, it
    remains lost, and `with` raises LockLost at the end of the block. Blocking code cannot be
    interrupted, so check `is_held` before each step, and write with `if_held`.

    Threads may share the object like a threading.Lock. The lock is not recursive.
    """

    def __init__(self, store: Store, *options: Any) -> None:
        super().__init__(store._handle, *options)
        self._store = store

    def acquire(self) -> Literal[True]:
        """Waits until the lock is granted, and returns it. After the lock's timeout, raises
        LockTaken if it is in use, and NotDone if the group is unavailable.
        """
        lock_id = self._request(_LockFn(0))
        try:
            for wait_ms in _split_wait(None):
                if (state := self._get_state(lock_id, _WAITING, wait_ms)).stage != _WAITING:
                    break
            self._accept(lock_id, state)
        except BaseException:
            self._unlock_in_background(lock_id)
            raise
        return True

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Returns True as soon as the lock is not held, or False after `timeout` seconds."""
        lock_id = self._id
        return any(
            self._get_state(lock_id, _HELD, ms).stage != _HELD for ms in _split_wait(timeout)
        )

    def release(self) -> bool:
        """Releases the lock after acquire(), and raises LockLost if it was lost. Returns False if
        the group has not confirmed the release in time, which is retried while the store is open.
        """
        lock_id, loss = self._take_acquisition()
        if loss:
            # The group is probably unavailable, so the holder does not wait for it.
            self._unlock_in_background(lock_id)
            raise loss
        return bool(_store_library().assent_unlock_wait(self._handle, lock_id, 0) == ErrorCode.OK)

    def __enter__(self) -> Lock:
        self.acquire()
        self._is_in_block = True
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self._is_in_block = False
        try:
            self.release()
        except LockLost:
            if error is None:
                raise


class Store:
    """A client of the key-value store. Any thread may use it. A child of fork() must open its own.

    It connects and reconnects as needed, and performs each write at most once. Reads are
    linearizable. Keys and values are bytes, and a str is encoded as UTF-8. Times are in seconds.

    A request raises NotDone if it had no effect and a retry may succeed, OutcomeUnknown if a write
    may or may not have taken effect, and LibraryError if it is invalid or not permitted.
    """

    _handle = 0

    def __init__(
        self,
        address: str = "",
        *,
        group: str = "kv",
        key_file: str | os.PathLike[str] = "",
        timeout: float = 5.0,
    ) -> None:
        """Opens a client without waiting for the daemon. `address` lists one or more daemons, by
        default the local one. `key_file` is needed for TCP addresses. `timeout` limits each
        request.
        """
        model = _Model(
            model=1,
            size=ctypes.sizeof(_Model),
            address=_encode_text(address),
            group=_encode_text(group),
            key_file=_encode_text(os.fsencode(key_file)),
            timeout_ms=_to_ms(timeout),
        )
        handle = c_uint64()
        self._finalize = _store_library().assent_finalize
        _check_call(_library().assent_model_initialize(handle, 1, model, None))
        self._handle = handle.value

    def _perform(self, request: _Request[_R]) -> _R:
        raw = POINTER(_Reply)()
        function = getattr(_store_library(), f"assent_{request.name}_wait")
        try:
            error = function(self._handle, *request.arguments, 0, raw)
            if not raw:
                _check_call(error)
            reply = _reply(raw.contents)
        finally:
            _library().assent_reply_free(raw)
        return request.decode(_check_reply(reply))

    def get(self, key: str | bytes) -> Item | None:
        """Returns the key's value and version, or None if the key does not exist."""
        return self.txn([Op.get(key)]).items[0]

    def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        if_version: int | _Omitted = _OMITTED,
        if_held: _BaseLock | _Omitted = _OMITTED,
    ) -> TxnResult:
        """Sets a key. Raises CompareFailed unless the key has the version `if_version`, where 0
        requires that it does not exist. Raises LockLost unless the lock `if_held` is still held.
        """
        return self.txn(_add_conditions(Op.put(key, value), if_version, if_held))

    def delete(
        self,
        key: str | bytes,
        *,
        if_version: int | _Omitted = _OMITTED,
        if_held: _BaseLock | _Omitted = _OMITTED,
    ) -> TxnResult:
        """Deletes a key, if it exists. The conditions are those of put()."""
        return self.txn(_add_conditions(Op.delete(key), if_version, if_held))

    def txn(self, ops: Iterable[Op]) -> TxnResult:
        """Performs 1 to 128 operations atomically. If a condition does not hold, changes nothing
        and raises CompareFailed or LockLost. A transaction without a put or a delete is a read.
        """
        return self._perform(_make_txn(ops))

    def scan(self, prefix: str | bytes, *, start_after: str | bytes = b"", limit: int = 0) -> Scan:
        """Returns the keys that start with `prefix` and sort after `start_after`, up to 256 MiB. A
        `limit` other than 0 is the maximum number of keys. See assent_scan(3).
        """
        return self._perform(_make_scan(prefix, start_after, limit))

    def watch(self, prefix: str | bytes, *, after: str | None = None) -> KeyWatch:
        """Follows the keys that start with `prefix`, from the position of a Scan, a Change or a
        KeyWatch, or else from the first change after this call. A store can have 64 watches.
        """
        return KeyWatch(
            self, prefix, self.scan(prefix, limit=1).position if after is None else after
        )

    def lock(
        self,
        name: str,
        *,
        timeout: float | None = None,
        ttl: float = 10.0,
        holder: str = "",
        ends_with: EndsWith = EndsWith.PROCESS,
    ) -> Lock:
        """Returns the lock `name`, which `with` or acquire() then acquires.

        `timeout` limits the wait, and may be 0. The lock passes to the next client when it has not
        been renewed for `ttl`, and counts as lost after half of that time. `holder` is a
        description for operators.
        """
        return Lock(self, name, timeout, ttl, holder, ends_with)

    def list_locks(self, prefix: str = "") -> list[LockInfo]:
        """Returns the holders and waiters of the locks that start with `prefix`, sorted by name,
        with each holder before its waiters. Raises LibraryError if there are more than 2000.
        """
        return self._perform(_make_lock_list(prefix))

    def close(self) -> None:
        """Closes the client and its watches. Its locks count as lost, but are left to expire,
        because their holders may still be working. Pending writes may still take effect.
        """
        if self._handle:
            self._finalize(self._handle)

    def __del__(self) -> None:
        self.close()

    def __enter__(self) -> Store:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
