"""Python bindings for libassent, based on ctypes.

Store is the client of the built-in key-value store, and assent.asyncio has its counterpart for
coroutines. To replicate a program with its own data, subclass SqliteApplication or Storage. Use
Client to write to such a group and read from it. Application is the low-level interface of a
replicated program. The last two need a running event loop, which polls the library's descriptor,
and they never block.

See libassent_overview(3) for errors, outcomes and the rules for applications. The environment
variable ASSENT_LIBRARY overrides the path of the C library.
"""

from __future__ import annotations

import asyncio as aio  # The name "asyncio" in this package belongs to assent.asyncio.
import ctypes
import enum
import inspect
import json
import os
import sys
import traceback
import warnings
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterable
from contextlib import suppress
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
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Any, Optional, TypeVar, Union

if sys.version_info < (3, 11):
    raise ImportError(
        f"assent needs Python 3.11 or later, but this is Python {sys.version.split()[0]}. "
        "Run the program with a newer interpreter."
    )

__all__ = [
    "Acks",
    "Application",
    "Attachment",
    "CallError",
    "Change",
    "Client",
    "ClusterId",
    "CompareFailed",
    "Damaged",
    "EndsWith",
    "Entry",
    "Error",
    "ErrorCode",
    "Fatal",
    "Item",
    "KeyWatch",
    "Later",
    "LibraryError",
    "Lock",
    "LockInfo",
    "LockLost",
    "LockTaken",
    "NoResult",
    "NotDone",
    "Op",
    "Outcome",
    "OutcomeUnknown",
    "PositionLost",
    "ReadLevel",
    "Receipt",
    "Refused",
    "Reply",
    "Scan",
    "SqliteApplication",
    "State",
    "Status",
    "Storage",
    "Store",
    "TxnResult",
    "View",
    "Watched",
    "Write",
    "WriteId",
]

_FAIL_FAST = 1
_LATE_DIGESTS = 2
_STAMP_WRITES = 4
_USE_DISK_RESERVE = 16
_EXISTING_DATA = 512
_DISPATCH_ALL = 2

_V = TypeVar("_V")
Later = Union[_V, Awaitable[_V]]
"""The return type of a method that may be either a plain function or a coroutine."""
Acks = Union[str, Iterable[int]]
"""The applications for which a write waits: "majority", "local", "all", or the IDs of nodes."""


class ErrorCode(enum.IntEnum):
    """The values of cs_error_t that libassent uses: Reply.error and LibraryError.error."""

    OK = 1
    LIBRARY = 2
    TIMEOUT = 5
    TRY_AGAIN = 6
    INVALID_PARAM = 7
    NO_MEMORY = 8
    BAD_HANDLE = 9
    BUSY = 10
    ACCESS = 11
    NOT_EXIST = 12
    EXIST = 14
    NO_RESOURCES = 18
    NOT_SUPPORTED = 19
    BAD_OPERATION = 20
    FAILED_OPERATION = 21
    TOO_BIG = 26


def _to_error(error: int) -> int:
    """Converts an error code to an ErrorCode. Codes from a newer library remain plain integers."""
    try:
        return ErrorCode(error)
    except ValueError:
        return error


class Outcome(enum.IntEnum):
    """The outcome of a request. See "Outcomes" in assent_write(3)."""

    ANSWERED = 0
    CONFIRMED = 1
    CANCELLED = 2
    UNKNOWN = 3
    NOT_DONE = 4


class ReadLevel(enum.IntEnum):
    """The consistency level of a read. See assent_read(3)."""

    LINEARIZABLE = 0
    LOCAL = 1
    APPLIED_AFTER = 2
    BARRIER = 3
    MASTER_LOCAL = 5


class Attachment(enum.IntEnum):
    """Whether a handle is attached as an application. See assent_application_attach(3)."""

    DETACHED = 0
    ATTACHED = 1
    REFUSED = 2


class MemberEventKind(enum.IntEnum):
    """The kinds of events of a member. See assent_join(3)."""

    JOINED = 1
    MESSAGE = 2
    CHANGE = 3
    GAP = 4
    CUT_OFF = 5
    RECONNECTED = 6


class MemberReason(enum.IntEnum):
    """Why a process has joined or left. See assent_member_reason_t in runtime.h."""

    UNCHANGED = 0
    JOINED = 1
    LEFT = 2
    DISCONNECTED = 3
    NODE_LOST = 4
    UNRESPONSIVE = 5
    REPLACED = 6


class Error(Exception):
    """The base of all errors of assent, assent.asyncio and assent.machine. `exit_code` is the exit
    code that a program should use for the error, as assentctl(8) does. `reply` is the Reply of a
    failed write of a Client, with its `id`, `index` and `receipts`, and otherwise None.
    """

    exit_code = 1
    reply: Reply | None = None
    _cause = ""

    @property
    def cause(self) -> str:
        """The stable name of the error's cause, such as "no_majority"."""
        return self._cause or _name_cause(self.exit_code)


class LibraryError(Error):
    """A function of libassent or a request has failed. `error` is an ErrorCode. `exit_code` is 1
    unless libassent has reported a more specific code.
    """

    def __init__(self, error: int, detail: str, exit_code: int = 0, cause: str = "") -> None:
        super().__init__(detail)
        self.error = _to_error(error)
        self.exit_code = exit_code or 1
        self._cause = cause


class CallError(Error):
    """A call did not return a result."""


class NotDone(CallError):
    """The call had no effect, so it is safe to retry. `cause` gives the reason."""


class OutcomeUnknown(CallError):
    """The command or write timed out, and may or may not take effect."""

    exit_code = 112


class NoResult(CallError):
    """The command or write is confirmed, so do not repeat it. However, too few applications have
    applied it in time or agree on its result, or the result is too large, is no longer known or
    has the wrong type.
    """


class Fatal(Error):
    """A replica cannot start or continue. `error` is an assent.ErrorCode. `exit_code` is 78 if the
    program does not fit the group, and 1 otherwise. A command or a storage may raise this to stop
    its replica after a failure that the other replicas may not share.
    """

    def __init__(self, message: str, error: int = 2) -> None:
        super().__init__(message)
        self.error = error
        self.exit_code = 78 if error == ErrorCode.NOT_SUPPORTED else 1


class Refused(CallError):
    """The application refuses a request. Raise it before you change the state.

    In a state machine, derive a class for each cause. The caller receives the message in an
    exception of the class with the same name, or in a Refused if it has no such class. `name` is
    the name of the class that the method raised. Set `http_status` in the class to choose the
    status code of assent-gateway(8), from 400 to 499 except 401, 407, 408 and 421.

    An Application raises it in prepare() or query(). Its client receives only the message: a write
    raises Refused, and a read has it as the reason of the reply. A Storage or a SqliteApplication
    may also raise it in apply(), even after a change, because that write is then undone.
    """

    exit_code = 108
    name = "Refused"
    http_status = 409

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        if len(cls.__name__.encode()) > 64:
            raise TypeError(f"the name of the refusal {cls.__name__} is longer than 64 bytes")
        cls.name = cls.__name__


@dataclass(frozen=True)
class WriteId:
    """Identifies a write. In a reply, `random` is the client's secret, so repr() omits it."""

    creation_index: int
    random: int = field(repr=False)
    sequence: int


@dataclass(frozen=True)
class ClusterId:
    """Identifies the cluster to which a store belongs. Both fields are 0 while it is unknown."""

    high: int = 0
    low: int = 0


@dataclass(frozen=True)
class Receipt:
    """Whether one application has processed a write. `pid` and `name` describe a subscriber.
    `result` is None if the acknowledgement is missing or the result is not known.
    """

    node: int
    pid: int
    name: str
    has_acknowledged: bool
    result: Optional[bytes]


@dataclass(frozen=True)
class Process:
    """A member of a group, or the sender of a message."""

    id: int
    node: int
    pid: int
    name: str = ""
    reason: MemberReason = MemberReason.UNCHANGED


@dataclass(frozen=True)
class Membership:
    """A change of the members. `members` lists all of them after the change."""

    members: tuple[Process, ...] = ()
    left: tuple[Process, ...] = ()
    joined: tuple[Process, ...] = ()


@dataclass(frozen=True)
class MemberEvent:
    """An event of a member. assent_join(3) describes the fields of each kind."""

    kind: MemberEventKind
    index: int
    fencing_number: int
    may_be_repeated: bool
    process: Process
    data: bytes
    membership: Membership
    gap_from: int
    reason: str


@dataclass(frozen=True)
class Reply:
    """The reply to a request. assent_write(3) and assent_read(3) describe the fields."""

    outcome: Outcome
    error: int
    exit_code: int
    index: int
    epoch: int
    id: WriteId
    data: bytes
    reason: str
    cause: str = ""
    receipts: tuple[Receipt, ...] = ()

    @property
    def ok(self) -> bool:
        """Whether the request has succeeded. This is also the truth value of the reply."""
        return self.error == ErrorCode.OK

    def __bool__(self) -> bool:
        return self.ok


@dataclass(frozen=True)
class Entry:
    """A write. The fields after `data` are equal on all nodes. `history` and `fencing_number` are
    set only in `confirm`. The others are 0 unless the client uses `stamp_writes`. See
    assent_entry_t in assent.h.
    """

    index: int
    epoch: int
    data: bytes
    time_us: int = 0
    seed: int = 0
    node: int = 0
    version: int = 0
    elapsed_us: int = 0
    history: ClusterId = ClusterId()
    fencing_number: int = 0
    pid: int = 0


@dataclass(frozen=True)
class Watched:
    """A watch event. It is a confirmed write, unless `id` is None, which means that all writes up
    to `index` have been reported.
    """

    index: int
    epoch: int
    id: Optional[WriteId]
    data: bytes
    position: str = field(default="", compare=False)
    """Pass this to Client.watch() to resume after this event."""


@dataclass(frozen=True)
class Status:
    """Whether the group can accept writes through this node. `details` contains the output of
    `assentctl -g GROUP -o json status`. The truth value of the status is `can_write`.
    """

    can_write: bool
    exit_code: int
    reason: str
    details: dict[str, Any]

    def __bool__(self) -> bool:
        return self.can_write


@dataclass(frozen=True)
class State:
    """The local state of a handle. See assent_state_get(3)."""

    connected: bool
    attached: Attachment
    master: bool
    node: int
    outstanding: int
    max_outstanding: int
    queued_bytes: int
    max_queued_bytes: int
    max_request_bytes: int
    cluster: ClusterId
    delivered: int
    applied: int
    connects: int


# ---- The C interface


class _Cluster(ctypes.Structure):
    _fields_ = [("high", c_uint64), ("low", c_uint64)]


class _WriteId(ctypes.Structure):
    _fields_ = [("creation_index", c_uint64), ("random", c_uint64), ("sequence", c_uint64)]


class _Acks(ctypes.Structure):
    _fields_ = [("scope", c_int), ("nodes", POINTER(c_uint32)), ("node_count", c_size_t)]


class _Receipt(ctypes.Structure):
    _fields_ = [
        ("node", c_uint32),
        ("pid", c_uint32),
        ("name", c_char_p),
        ("has_acknowledged", c_int),
        ("has_result", c_int),
        ("result", c_void_p),
        ("result_length", c_size_t),
    ]


class _Process(ctypes.Structure):
    _fields_ = [
        ("id", c_uint64),
        ("node", c_uint32),
        ("pid", c_uint32),
        ("name", c_char_p),
        ("join_index", c_uint64),
        ("flags", c_uint32),
        ("reason", c_int),
    ]


class _Membership(ctypes.Structure):
    _fields_ = [
        ("members", POINTER(_Process)),
        ("member_count", c_size_t),
        ("left", POINTER(_Process)),
        ("left_count", c_size_t),
        ("joined", POINTER(_Process)),
        ("joined_count", c_size_t),
    ]


class _JoinOptions(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("flags", c_uint32),
        ("name", c_char_p),
        ("id", c_uint64),
        ("member_timeout_ms", c_uint32),
        ("timeout_ms", c_uint32),
    ]


class _MemberEvent(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("kind", c_int),
        ("index", c_uint64),
        ("fencing_number", c_uint64),
        ("may_be_repeated", c_int),
        ("process", _Process),
        ("data", c_void_p),
        ("length", c_size_t),
        ("membership", _Membership),
        ("gap_from", c_uint64),
        ("max_write_bytes", c_uint64),
        ("error", c_int),
        ("exit_code", c_int32),
        ("cause", c_int),
        ("reason", c_char_p),
    ]


class _Reply(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("outcome", c_int),
        ("error", c_int),
        ("exit_code", c_int32),
        ("index", c_uint64),
        ("epoch", c_uint64),
        ("id", _WriteId),
        ("data", c_void_p),
        ("length", c_size_t),
        ("reason", c_char_p),
        ("cause", c_int),
        ("receipts", POINTER(_Receipt)),
        ("receipt_count", c_size_t),
    ]


class _Caller(ctypes.Structure):
    _fields_ = [("principal", c_char_p), ("is_privileged", c_int)]


class _Entry(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("index", c_uint64),
        ("epoch", c_uint64),
        ("prepare_token", c_uint64),
        ("data", c_void_p),
        ("length", c_size_t),
        ("time_us", c_uint64),
        ("seed", c_uint64),
        ("node", c_uint32),
        ("version", c_uint32),
        ("elapsed_us", c_uint64),
        ("history", _Cluster),
        ("fencing_number", c_uint64),
        ("skipped_steps", POINTER(c_uint32)),
        ("skipped_step_count", c_size_t),
        ("caller", _Caller),
        ("pid", c_uint32),
        ("member", c_uint64),
    ]


class _State(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("state", c_int),
        ("exit_code", c_int32),
        ("reason", c_char_p),
        ("cluster", _Cluster),
        ("next", c_uint64),
        ("history", _Cluster),
    ]


class _HandleState(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("connected", c_uint32),
        ("attached", c_uint32),
        ("master", c_uint32),
        ("node", c_uint32),
        ("outstanding", c_uint32),
        ("max_outstanding", c_uint32),
        ("queued_bytes", c_uint32),
        ("max_queued_bytes", c_uint32),
        ("max_request_bytes", c_uint32),
        ("cluster", _Cluster),
        ("delivered", c_uint64),
        ("applied", c_uint64),
        ("connects", c_uint64),
    ]


class _Watched(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("event", c_int),
        ("index", c_uint64),
        ("epoch", c_uint64),
        ("id", _WriteId),
        ("data", c_void_p),
        ("length", c_size_t),
        ("error", c_int),
        ("exit_code", c_int32),
        ("reason", c_char_p),
        ("position", c_char_p),
    ]


_WATCH_WRITE, _WATCH_PROGRESS, _WATCH_ENDED = range(1, 4)
_MAX_WATCH_BYTES, _WATCH_EVENT_BYTES = 4 << 20, 512
_JOIN_SUBSCRIBE, _JOIN_START_NOW, _JOIN_KEEPALIVE, _JOIN_APPLICATION = 1, 2, 4, 8
_EVENT_ENDED = 7

_ReplyFn = CFUNCTYPE(None, c_uint64, POINTER(_Reply), c_void_p)
_WatchFn = CFUNCTYPE(None, c_uint64, POINTER(_Watched), c_void_p)
_MemberFn = CFUNCTYPE(None, c_uint64, POINTER(_MemberEvent), c_void_p)
_ConnectionFn = CFUNCTYPE(None, c_uint64, c_int, c_char_p, c_void_p)
_ValidityFn = CFUNCTYPE(None, c_uint64, c_int, c_char_p, c_void_p)
_PlainFn = CFUNCTYPE(None, c_uint64, c_void_p)
_EntryFn = CFUNCTYPE(None, c_uint64, POINTER(_Entry), c_void_p)
_CancelFn = CFUNCTYPE(None, c_uint64, c_uint64, c_char_p, c_void_p)
_IndexFn = CFUNCTYPE(None, c_uint64, c_uint64, c_void_p)
_QueryFn = CFUNCTYPE(None, c_uint64, c_uint64, c_void_p, c_size_t, c_void_p)
_RoleFn = CFUNCTYPE(None, c_uint64, c_int, c_uint64, c_void_p)
_StateFn = CFUNCTYPE(None, c_uint64, POINTER(_State), c_void_p)
_SaveFn = CFUNCTYPE(None, c_uint64, c_uint64, c_int, c_void_p)
_TestFn = CFUNCTYPE(None, c_uint64, c_uint64, c_int, c_uint64, c_void_p)
_LoadFn = CFUNCTYPE(
    None, c_uint64, c_uint64, c_int, c_uint64, c_uint64, POINTER(_Cluster), c_void_p
)


class _Model(ctypes.Structure):
    _fields_ = [
        ("model", c_int),
        ("size", c_uint32),
        ("flags", c_uint32),
        ("address", c_char_p),
        ("group", c_char_p),
        ("program", c_char_p),
        ("timeout_ms", c_uint32),
        ("max_outstanding", c_uint32),
        ("max_queued_bytes", c_uint32),
        ("max_pending", c_uint32),
        ("spool", c_char_p),
        ("connection", _ConnectionFn),
        ("writable", _PlainFn),
        ("prepare", _EntryFn),
        ("confirm", _EntryFn),
        ("cancel", _CancelFn),
        ("withdraw", _IndexFn),
        ("query", _QueryFn),
        ("role", _RoleFn),
        ("attached", _StateFn),
        ("snapshot_save", _SaveFn),
        ("snapshot_load", _LoadFn),
        ("digest", _IndexFn),
        ("promised", _EntryFn),
        ("key_file", c_char_p),
        ("checkpoint_requested", _IndexFn),
        ("version", c_uint32),
        ("validity", _ValidityFn),
        ("snapshot_test", _TestFn),
    ]


# "make install" sets this to the directory of the installed library.
_LIBRARY_DIRECTORY = ""


@cache
def _library() -> ctypes.CDLL:
    default = os.path.join(_LIBRARY_DIRECTORY, "libassent.so.1")
    try:
        lib = ctypes.CDLL(os.environ.get("ASSENT_LIBRARY", default))
    except OSError as cause:
        raise OSError(
            f"cannot load libassent: {cause}. Install the library, or set the environment "
            "variable ASSENT_LIBRARY to the path of libassent.so.1"
        ) from None
    h, size = c_uint64, c_size_t
    for name, arguments in {
        "model_initialize": [POINTER(h), c_int, POINTER(_Model), c_void_p],
        "finalize": [h],
        "fd_get": [h, POINTER(c_int)],
        "dispatch": [h, c_int],
        "state_get": [h, POINTER(_HandleState)],
        "status": [h, c_uint32, _ReplyFn, c_void_p],
        "write": [h, c_char_p, size, c_uint32, _ReplyFn, c_void_p],
        "write_as": [h, POINTER(_WriteId), c_uint64, c_char_p, size, c_uint32, _ReplyFn, c_void_p],
        "write_acked": [h, c_char_p, size, POINTER(_Acks), c_uint32, _ReplyFn, c_void_p],
        "join": [h, POINTER(_JoinOptions), _MemberFn, c_void_p],
        "leave": [h, c_uint32],
        "acknowledge": [h, c_uint64, c_char_p, size],
        "identity": [h, c_uint32, _ReplyFn, c_void_p],
        "read": [h, c_int, c_uint64, c_char_p, size, c_uint32, _ReplyFn, c_void_p],
        "outcome": [h, POINTER(_WriteId), c_uint32, _ReplyFn, c_void_p],
        "watch": [h, c_char_p, _WatchFn, c_void_p, POINTER(c_uint64)],
        "unwatch": [h, c_uint64],
        "application_attach": [h, c_uint64, POINTER(_Cluster)],
        "accept": [h, c_uint64],
        "reject": [h, c_uint64, c_char_p],
        "applied": [h, c_uint64, c_uint64, c_char_p, size],
        "answer": [h, c_uint64, c_char_p, c_char_p, size],
        "snapshot_saved": [h, c_uint64, c_uint64, c_char_p],
        "snapshot_loaded": [h, c_uint64, c_char_p],
        "digest": [h, c_uint64, c_uint64],
    }.items():
        function = getattr(lib, "assent_" + name)
        function.argtypes = arguments
        function.restype = c_int
    lib.assent_error_detail.restype = lib.assent_cause_name.restype = c_char_p
    return lib


def _name_cause(cause: int) -> str:
    return _text(_library().assent_cause_name(cause))


def _check(error: int) -> None:
    if error != ErrorCode.OK:
        raise LibraryError(error, _library().assent_error_detail().decode(errors="replace"))


def _bytes(address: Optional[int], length: int) -> bytes:
    return ctypes.string_at(address, length) if address else b""


def _id(i: _WriteId) -> WriteId:
    return WriteId(i.creation_index, i.random, i.sequence)


def _entry(entry: Any) -> Entry:
    e = entry.contents
    stamp = e.time_us, e.seed, e.node, e.version, e.elapsed_us
    history = ClusterId(e.history.high, e.history.low)
    data = _bytes(e.data, e.length)
    return Entry(e.index, e.epoch, data, *stamp, history, e.fencing_number, e.pid)


def _acks(acks: Acks) -> _Acks:
    scopes = {"majority": 0, "local": 1, "all": 3}
    if isinstance(acks, str):
        if acks not in scopes:
            raise ValueError(f"expected 'majority', 'local', 'all' or node IDs, got {acks!r}")
        return _Acks(scopes[acks])
    nodes = list(acks)
    if not nodes or not all(0 < node < 1 << 32 for node in nodes):
        raise ValueError(f"expected one or more node IDs, got {nodes!r}")
    return _Acks(2, (c_uint32 * len(nodes))(*nodes), len(nodes))


def _receipt(r: _Receipt) -> Receipt:
    result = _bytes(r.result, r.result_length) if r.has_result else None
    return Receipt(r.node, r.pid, _text(r.name), bool(r.has_acknowledged), result)


def _reply(r: _Reply) -> Reply:
    outcome = Outcome(r.outcome), _to_error(r.error), r.exit_code
    contents = _bytes(r.data, r.length), _text(r.reason), _name_cause(r.cause)
    receipts = tuple(map(_receipt, r.receipts[: r.receipt_count]))
    return Reply(*outcome, r.index, r.epoch, _id(r.id), *contents, receipts)


def _process(p: _Process) -> Process:
    return Process(p.id, p.node, p.pid, _text(p.name), MemberReason(p.reason))


def _membership(m: _Membership) -> Membership:
    lists = m.members[: m.member_count], m.left[: m.left_count], m.joined[: m.joined_count]
    return Membership(*(tuple(map(_process, processes)) for processes in lists))


def _text(text: Optional[bytes]) -> str:
    return (text or b"").decode(errors="replace")


def _reason(cause: BaseException) -> bytes:
    """Encodes an exception's message, escaping file names that are not valid UTF-8."""
    return str(cause).encode(errors="backslashreplace")


_T = TypeVar("_T", bound="_Handle")

# The tasks that run the ordered methods of an Application, with its group and address.
_ordered_tasks: dict[Optional[aio.Task[Any]], tuple[bytes, Optional[bytes]]] = {}


def _exit_child(error: BaseException) -> None:
    """Exits a child process that a callback forked, because the child must not return to the event
    loop that it shares with its parent.
    """
    code = 1
    if isinstance(error, SystemExit):
        code = error.code if isinstance(error.code, int) else int(error.code is not None)
    else:
        traceback.print_exception(type(error), error, error.__traceback__)
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


class _Handle:
    """The base of Client and Application. It owns the handle and registers its descriptor with the
    event loop.
    """

    def __init__(
        self,
        group: str,
        address: Optional[str],
        timeout_ms: int,
        max_pending: int,
        key_file: Optional[str] = None,
        flags: int = 0,
        program: Optional[str] = None,
    ) -> None:
        self._model = _Model(
            model=1,
            size=ctypes.sizeof(_Model),
            flags=flags,
            group=group.encode(),
            key_file=key_file.encode() if key_file else None,
            address=address.encode() if address else None,
            timeout_ms=timeout_ms,
            max_pending=max_pending,
            program=program.encode() if program else None,
        )
        self._handle = c_uint64(0)
        self._fd = -1
        self._process = os.getpid()
        self._callback_error: Optional[BaseException] = None
        self._ended: Optional[aio.Future[None]] = None
        # The daemon's window bounds this queue. None or an error marks its end.
        self._member_events: aio.Queue[Union[MemberEvent, LibraryError, None]] = aio.Queue()
        self._member_events.put_nowait(LibraryError(ErrorCode.NOT_EXIST, "call join() first"))
        self._member_callback = _MemberFn(self._wrap_callback(self._on_member_event))
        self._event_task: Optional[aio.Task[Any]] = None
        self._unacknowledged = 0

    def _open(self) -> None:
        if self._fd >= 0:
            raise RuntimeError(
                f"this {type(self).__name__} is already open. Enter 'async with' once, and let the "
                "tasks share the object inside that block"
            )
        loop = aio.get_running_loop()
        fd = c_int(-1)
        _check(_library().assent_model_initialize(byref(self._handle), 1, byref(self._model), None))
        _check(_library().assent_fd_get(self._handle, byref(fd)))
        self._fd = fd.value
        self._ended = loop.create_future()
        loop.add_reader(self._fd, self._dispatch)
        self._dispatch()

    def _require_loop(self) -> aio.AbstractEventLoop:
        """Returns the running loop, which must be the one that polls this handle."""
        loop = aio.get_running_loop()
        if self._ended is None or self._ended.get_loop() is not loop:
            raise RuntimeError(
                f"this {type(self).__name__} was not opened in the running event loop. Open one "
                "with 'async with' in each loop"
            )
        return loop

    def _dispatch(self) -> None:
        if os.getpid() != self._process:
            _exit_child(
                OSError(
                    "assent: a child of fork() cannot use its parent's event loop; "
                    "exit the child with os._exit()"
                )
            )
        _check(_library().assent_dispatch(self._handle, _DISPATCH_ALL))
        if self._callback_error is not None:
            self.close()

    def state(self) -> State:
        """Returns the local state of the handle."""
        s = _HandleState(size=ctypes.sizeof(_HandleState))
        _check(_library().assent_state_get(self._handle, byref(s)))
        return State(
            bool(s.connected),
            Attachment(s.attached),
            bool(s.master),
            s.node,
            s.outstanding,
            s.max_outstanding,
            s.queued_bytes,
            s.max_queued_bytes,
            s.max_request_bytes,
            ClusterId(s.cluster.high, s.cluster.low),
            s.delivered,
            s.applied,
            s.connects,
        )

    def close(self) -> None:
        """Closes the handle. Writes that were already submitted may still take effect."""
        if self._fd < 0:
            return
        aio.get_running_loop().remove_reader(self._fd)
        self._fd = -1
        _library().assent_finalize(self._handle)
        self._member_events.put_nowait(None)
        self._on_closed()
        if self._ended is None or self._ended.done():
            return
        if self._callback_error is not None:
            self._ended.set_exception(self._callback_error)
        else:
            self._ended.set_result(None)

    def _on_member_event(self, _handle: int, event: Any, _user: int) -> None:
        e = event.contents
        if e.kind == _EVENT_ENDED:
            error = LibraryError(e.error, _text(e.reason), e.exit_code, _name_cause(e.cause))
            self._member_events.put_nowait(None if e.error == ErrorCode.OK else error)
            return
        order = e.index, e.fencing_number, bool(e.may_be_repeated)
        contents = _process(e.process), _bytes(e.data, e.length), _membership(e.membership)
        self._member_events.put_nowait(
            MemberEvent(MemberEventKind(e.kind), *order, *contents, e.gap_from, _text(e.reason))
        )

    async def join(
        self,
        name: str = "",
        *,
        subscribe: bool = False,
        start_now: bool = False,
        keepalive: bool = False,
        member_timeout_ms: int = 0,
    ) -> Process:
        """Unstable: makes this process a member of the group, and returns it. Raises LibraryError
        if the join fails. An Application joins as its node's application. See assent_join(3).
        """
        flags = _JOIN_SUBSCRIBE * subscribe | _JOIN_START_NOW * start_now
        flags |= _JOIN_KEEPALIVE * keepalive | _JOIN_APPLICATION * isinstance(self, Application)
        size = ctypes.sizeof(_JoinOptions)
        options = _JoinOptions(size, flags, name.encode(), 0, member_timeout_ms)
        _check(_library().assent_join(self._handle, byref(options), self._member_callback, None))
        self._member_events = aio.Queue()
        self._event_task = None
        self._unacknowledged = 0
        first = await self._member_events.get()
        if isinstance(first, MemberEvent):
            return first.process
        raise first or LibraryError(ErrorCode.BAD_HANDLE, "the handle has left or was closed")

    async def events(self) -> AsyncIterator[MemberEvent]:
        """Unstable: yields the events that follow join(), and ends after leave(). Raises
        LibraryError if the membership ends for another reason. Asking for the next event
        acknowledges the previous one, so a second task that iterates gets a RuntimeError.
        """
        task, previous = aio.current_task(), self._event_task
        if previous and previous is not task and not previous.done():
            raise RuntimeError("another task receives this handle's events; use a second handle")
        self._event_task = task
        while isinstance(event := await self._member_events.get(), MemberEvent):
            self._unacknowledged = event.index
            yield event
            self.acknowledge()
        self._member_events.put_nowait(event)
        if event:
            raise event

    def acknowledge(self, result: bytes = b"") -> None:
        """Unstable: acknowledges the current event at once. Waiting senders receive `result`."""
        if self._unacknowledged and self._fd >= 0:
            index = self._unacknowledged
            error = _library().assent_acknowledge(self._handle, index, result, len(result))
            if error != ErrorCode.NOT_EXIST:
                _check(error)
        self._unacknowledged = 0

    def leave(self) -> None:
        """Unstable: starts to leave the group. events() ends after the departure."""
        _check(_library().assent_leave(self._handle, 0))

    def _on_closed(self) -> None:
        pass

    def _wrap_callback(self, function: Callable[..., None]) -> Callable[..., None]:
        """Wraps a callback so that no exception reaches the C library. An exception finalizes the
        handle, as if the process had crashed, and wait_closed() raises it.
        """

        def run(*arguments: Any) -> None:
            try:
                function(*arguments)
            except BaseException as error:  # pylint: disable=broad-except
                if os.getpid() != self._process:
                    _exit_child(error)
                self._callback_error = error
                _library().assent_finalize(self._handle)

        return run

    async def wait_closed(self) -> None:
        """Waits until the handle is closed, and raises any exception that a callback raised. No
        callbacks run afterwards, so an application must exit or restart from its store.
        """
        assert self._ended is not None
        await aio.shield(self._ended)

    async def __aenter__(self: _T) -> _T:
        self._open()
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._ended is not None and self._ended.done() and not self._ended.cancelled():
            self._ended.exception()  # marks the exception as retrieved
        self.close()


@dataclass
class _WatchQueue:
    """The events of Client.watch() that have not been consumed. None or an error marks the end."""

    position: str
    events: aio.Queue[Union[Watched, LibraryError, None]] = field(default_factory=aio.Queue)
    size: int = 0
    # The library's ID, or 0 while the watch is paused at `position`.
    watch: c_uint64 = field(default_factory=c_uint64)


def _make_error(error: int, reason: str, exit_code: int = 0, cause: str = "") -> Error:
    """Returns the exception for a request that has had no effect."""
    if error not in (ErrorCode.TRY_AGAIN, ErrorCode.TIMEOUT, ErrorCode.FAILED_OPERATION):
        return LibraryError(error, reason, exit_code, cause)
    failure = NotDone(reason)
    failure.exit_code, failure._cause = exit_code or 75, cause
    return failure


def _check_write(reply: Reply) -> Reply:
    if reply.ok:
        return reply
    failure: Error
    if reply.cause in ("write_rejected", "compare_failed"):
        failure = Refused(reply.reason)
    elif reply.outcome == Outcome.CONFIRMED:
        failure = NoResult(reply.reason)
    elif reply.outcome == Outcome.UNKNOWN:
        failure = OutcomeUnknown(reply.reason)
    else:
        failure = _make_error(reply.error, reply.reason)
    failure.exit_code, failure._cause, failure.reply = reply.exit_code, reply.cause, reply
    raise failure


class Client(_Handle):
    """Writes to, reads from and watches a group. Use it as an asynchronous context manager: `async
    with Client("jobs") as client: reply = await client.write(b"...")`.
    """

    def __init__(
        self,
        group: str = "kv",
        address: Optional[str] = None,
        timeout_ms: int = 0,
        key_file: Optional[str] = None,
        fail_fast: bool = False,
        program: Optional[str] = None,
        stamp_writes: bool = False,
        use_disk_reserve: bool = False,
    ) -> None:
        """`address` is one or more daemon addresses, separated by commas and tried in order.
        `key_file` is needed for TCP addresses. With `fail_fast`, requests fail immediately if there
        is no master, majority or daemon. `program` is the name in the daemon's log and status.
        With `stamp_writes`, the master adds a stamp to each write; see Entry. With
        `use_disk_reserve`, the writes are accepted even if the ledgers' disks are nearly full.
        """
        flags = (_FAIL_FAST if fail_fast else 0) | (_STAMP_WRITES if stamp_writes else 0)
        flags |= _USE_DISK_RESERVE if use_disk_reserve else 0
        super().__init__(group, address, timeout_ms, 0, key_file, flags, program)
        self._pending: dict[int, aio.Future[Reply]] = {}
        self._watches: dict[int, _WatchQueue] = {}
        self._has_room = aio.Event()
        self._submit_order = aio.Lock()  # keeps sender order among requests that wait for room
        self._last_token = 0
        self._done = _ReplyFn(self._wrap_callback(self._on_reply))
        self._watched = _WatchFn(self._wrap_callback(self._on_watch_event))
        self._model.writable = _PlainFn(
            self._wrap_callback(lambda _handle, _context: self._has_room.set())
        )

    def _on_reply(self, _handle: int, reply: Any, user: int) -> None:
        future = self._pending.pop(user)
        if not future.done():
            future.set_result(_reply(reply.contents))

    def _on_closed(self) -> None:
        for future in self._pending.values():
            if not future.done():
                future.set_exception(
                    LibraryError(
                        ErrorCode.BAD_HANDLE, "the client was closed: the outcome is unknown"
                    )
                )
        for queue in self._watches.values():
            queue.events.put_nowait(None)
        # Wake the requests that wait for room, so that they fail with BAD_HANDLE.
        self._has_room.set()

    async def _request(
        self, function: Callable[..., int], *arguments: Any, needs_application: bool = True
    ) -> Reply:
        """Calls `function` with the handle, `arguments` and a callback, and awaits the reply."""
        application = _ordered_tasks.get(aio.current_task()) if _ordered_tasks else None
        if needs_application and application == (self._model.group, self._model.address):
            raise LibraryError(
                ErrorCode.BAD_OPERATION,
                "this method of an Application cannot await a request to its own group, because "
                "the request could wait for the method to return. Await it in another task",
            )
        loop = self._require_loop()
        self._last_token += 1
        number = self._last_token
        async with self._submit_order:
            while True:
                self._has_room.clear()
                error = function(self._handle, *arguments, self._done, number)
                if error != ErrorCode.TRY_AGAIN:
                    break
                await self._has_room.wait()  # the queue is full, so nothing was submitted
        _check(error)
        future: aio.Future[Reply] = loop.create_future()
        # The reply cannot arrive before this, because callbacks run only from the event loop.
        self._pending[number] = future
        return await future

    async def _ask_daemon(self, function: Callable[..., int], timeout_ms: int) -> Reply:
        reply = await self._request(function, timeout_ms, needs_application=False)
        if not reply.ok:
            raise LibraryError(reply.error, reply.reason, reply.exit_code, reply.cause)
        return reply

    async def write(self, data: bytes, timeout_ms: int = 0, acks: Optional[Acks] = None) -> Reply:
        """Returns once a majority of the applications has applied the write with the same result.
        Concurrent writes of one client take effect in the order in which their coroutines started:
        see "Sender order" in assent_write(3).

        With `acks`, the write also waits until those applications have processed it, and the reply
        lists them in `receipts`. See assent_write_acked(3).

        Raises Refused if the application has refused the write, NotDone if it is safe to repeat,
        OutcomeUnknown if it may still take effect, NoResult if it is confirmed and must not be
        repeated, and LibraryError if the request is invalid.
        """
        if acks is None:
            reply = await self._request(_library().assent_write, data, len(data), timeout_ms)
        else:
            arguments = data, len(data), byref(_acks(acks)), timeout_ms
            reply = await self._request(_library().assent_write_acked, *arguments)
        return _check_write(reply)

    async def identity(self, timeout_ms: int = 0) -> WriteId:
        """Returns a new client ID for write_as(), with sequence 1. Save it durably before use."""
        return (await self._ask_daemon(_library().assent_identity, timeout_ms)).id

    async def write_as(
        self, id: WriteId, data: bytes, first_unanswered: int = 0, timeout_ms: int = 0
    ) -> Reply:
        """Like write(), but with an ID that you supply. After a crash, you can resubmit the write
        and receive the outcome of the first attempt. See assent_write_as(3) for the rules.
        """
        write_id = _WriteId(id.creation_index, id.random, id.sequence)
        arguments = byref(write_id), first_unanswered, data, len(data), timeout_ms
        return _check_write(await self._request(_library().assent_write_as, *arguments))

    async def read(
        self,
        query: bytes = b"",
        level: ReadLevel = ReadLevel.LINEARIZABLE,
        index: int = 0,
        timeout_ms: int = 0,
    ) -> Reply:
        """Sends a query to the application. See assent_read(3)."""
        arguments = level, index, query, len(query), timeout_ms
        return await self._request(_library().assent_read, *arguments)

    async def status(self, timeout_ms: int = 0) -> Status:
        """Returns the group's status. Raises LibraryError if the daemon does not answer."""
        reply = await self._ask_daemon(_library().assent_status, timeout_ms)
        return Status(reply.exit_code == 0, reply.exit_code, reply.reason, json.loads(reply.data))

    async def outcome(self, id: WriteId, timeout_ms: int = 0) -> Reply:
        """Returns the outcome of an earlier write. See assent_outcome(3)."""
        write_id = _WriteId(id.creation_index, id.random, id.sequence)
        return await self._request(_library().assent_outcome, byref(write_id), timeout_ms)

    def _on_watch_event(self, _handle: int, watched: Any, user: int) -> None:
        w, queue = watched.contents, self._watches[user]
        if w.event == _WATCH_ENDED:
            queue.events.put_nowait(LibraryError(w.error, _text(w.reason), w.exit_code))
            return
        write_id = _id(w.id) if w.event == _WATCH_WRITE else None
        data, queue.position = _bytes(w.data, w.length), _text(w.position)
        queue.events.put_nowait(Watched(w.index, w.epoch, write_id, data, queue.position))
        queue.size += len(data) + _WATCH_EVENT_BYTES
        if queue.size > _MAX_WATCH_BYTES:
            _library().assent_unwatch(self._handle, queue.watch)
            queue.watch.value = 0

    async def watch(self, first: Union[int, str] = 0) -> AsyncIterator[Watched]:
        """Yields every confirmed write from `first` on, including future writes. The watch pauses
        while 4 MiB of events have not been consumed.

        `first` is an index, or the `position` of an earlier event to resume after. Store the
        position rather than the index, because only a position detects a change of the history.

        Raises LibraryError if the history changed, for example because the cluster was restored
        from a backup. Read the current state then, and start a new watch after its index.
        """
        self._last_token += 1
        number, queue = self._last_token, _WatchQueue(str(first))
        self._watches[number] = queue
        try:
            while True:
                if not queue.watch.value and queue.events.empty():
                    start = queue.position.encode(), self._watched, number, byref(queue.watch)
                    _check(_library().assent_watch(self._handle, *start))
                event = await queue.events.get()
                if isinstance(event, LibraryError):
                    raise event
                if event is None:
                    return
                queue.size -= len(event.data) + _WATCH_EVENT_BYTES
                yield event
        finally:
            _library().assent_unwatch(self._handle, queue.watch)
            del self._watches[number]  # no callback runs after assent_unwatch()


# A generator that calls an application method and then responds to the library. It yields the
# method's return value, and is resumed with the awaited result or exception. Unlike a coroutine it
# needs no task, so a plain method can respond inside the library's callback.
_Steps = Generator[Any, Any, None]


def _begin(steps: _Steps) -> Optional[Awaitable[Any]]:
    """Runs `steps` to completion and returns None, or returns the awaitable that it needs."""
    returned = next(steps, None)
    if inspect.isawaitable(returned):
        return returned
    with suppress(StopIteration):
        steps.send(returned)
    return None


async def _finish(steps: _Steps, awaited: Awaitable[Any]) -> None:
    with suppress(StopIteration):
        try:
            value = await awaited
        except Exception as error:  # pylint: disable=broad-except
            steps.throw(error)
        else:
            steps.send(value)


def _throw(error: BaseException, *_: Any) -> None:
    raise error


def _describe_exception(error: BaseException) -> bytes:
    name = "" if isinstance(error, Refused) else f"{type(error).__name__}: "
    return name.encode() + _reason(error)


class Application(_Handle):
    """The low-level interface of a group's application on this node; see also Storage. Override
    prepare, confirm, query, durable and any optional methods. Then run `async with App("jobs") as
    app: app.attach(applied, cluster); await app.wait_closed()`.

    prepare, confirm, query, snapshot_save and snapshot_load may be coroutines. Queries then run
    concurrently with other methods. All other methods are called one at a time and in order, each
    after the previous coroutine has finished. Writes therefore wait for snapshot_save and digest,
    so override freeze instead if those take long.
    """

    def __init__(
        self,
        group: str = "kv",
        address: Optional[str] = None,
        max_pending: int = 0,
        program: Optional[str] = None,
        version: int = 0,
        existing_data: bool = False,
    ) -> None:
        """`version` is announced to the other nodes, and stamps contain the lowest version of all
        voters. `existing_data` declares data from before assent; see `assentctl group import`.
        """
        flags = _LATE_DIGESTS | _EXISTING_DATA * existing_data
        super().__init__(group, address, 0, max_pending, flags=flags, program=program)
        self._model.version = version
        self._call_queue: deque[_Steps] = deque()  # the first call is in progress
        self._tasks: set[aio.Task[None]] = set()
        self._failure_callback: Any = None
        self._applied_index = 0
        self._is_comparing = False
        self._durable_index = 0  # the highest durable index reported to the library
        wrap, m = self._wrap_callback, self._model
        m.prepare = _EntryFn(wrap(self._prepare))
        m.confirm = _EntryFn(wrap(self._confirm))
        m.cancel = _CancelFn(
            wrap(lambda _h, index, reason, _c: self._notify(self.cancel, index, _text(reason)))
        )
        m.withdraw = _IndexFn(wrap(lambda _h, index, _c: self._notify(self.withdraw, index)))
        m.query = _QueryFn(wrap(self._query))
        if type(self).promised is not Application.promised:
            m.promised = _EntryFn(wrap(self._promised))
        m.role = _RoleFn(
            wrap(lambda _h, master, epoch, _c: self._notify(self.role, bool(master), epoch))
        )
        m.attached = _StateFn(wrap(self._state))
        m.validity = _ValidityFn(
            wrap(lambda _h, ok, why, _c: self._notify(self.validity, bool(ok), _text(why)))
        )
        if type(self).snapshot_save is not Application.snapshot_save:
            m.snapshot_save = _SaveFn(wrap(self._save))
            m.snapshot_load = _LoadFn(wrap(self._restore))
        if type(self).snapshot_test is not Application.snapshot_test:
            m.snapshot_test = _TestFn(wrap(self._test_snapshot))
        if type(self).digest is not Application.digest:
            m.digest = _IndexFn(wrap(self._digest))
        if type(self).freeze is not Application.freeze:
            m.snapshot_save = _SaveFn(wrap(self._save_view))
            m.snapshot_load = _LoadFn(wrap(self._restore))
            m.digest = _IndexFn(wrap(self._digest_view))
        if type(self).checkpoint_requested is not Application.checkpoint_requested:
            m.checkpoint_requested = _IndexFn(
                wrap(lambda _h, index, _c: self._notify(self.checkpoint_requested, index))
            )

    # ---- Methods to override

    def prepare(self, entry: Entry) -> Later[None]:
        """Return None to accept the write permanently. Any exception but Fatal rejects it.
        assent_accept(3) explains what the decision may depend on.
        """
        return None

    def promised(self, entry: Entry) -> None:
        """Reports an undecided write that this node accepted before the daemon or this program
        restarted. If your decisions depend on the state, reserve resources for it. If you do not
        override this method, prepare is called instead and its response has no effect.
        """

    def confirm(self, entry: Entry) -> Later[bytes]:
        """Applies the write and returns the client's result. `durable` reports whether it is on
        disk. For a result above 1 MiB, the client only learns that the write is confirmed."""
        raise NotImplementedError

    def query(self, data: bytes) -> Later[bytes]:
        """Returns an answer of at most 1 MiB, or raises Refused. Any other exception is reported to
        the client and to the event loop's exception handler.
        """
        raise NotImplementedError

    def durable(self, index: int) -> int:
        """Returns the index up to which the state would survive a power loss. It is called after
        `confirm` has applied `index`. The ledger may drop all writes up to the result.

        Return `index` if `confirm` syncs each write to disk. If you sync later, call `synced` then.
        The default reports nothing as durable, so the ledger keeps every write and replays it after
        a restart. No data is lost, but writes are refused once the ledger reaches its quota."""
        return 0

    def cancel(self, index: int, reason: str) -> None:
        """Reports that the write at `index` will never take effect."""

    def withdraw(self, first: int) -> None:
        """Tells the application to forget the writes that it prepared from index `first` on."""

    def role(self, master: bool, epoch: int) -> None:
        """Reports whether this node is the master. True is reported only after all earlier writes
        are applied.
        """

    def attached(self, state: Attachment, reason: str, cluster: ClusterId) -> None:
        """Reports a change of the attachment. Save `cluster` in the store. After REFUSED, the
        handle does not attach again, so report `reason` and exit.
        """

    def validity(self, valid: bool, reason: str) -> None:
        """Reports whether the state may be served to clients that do not go through the daemon. It
        is invalid after `attach` until this method reports otherwise.
        """

    def freeze(self) -> View:
        """Quickly returns a view of the applied state, which is then saved or checksummed in
        another thread while writes continue. It replaces snapshot_save and digest.
        """
        raise NotImplementedError

    def snapshot_save(self, fd: int) -> Later[int]:
        """Writes the complete state to `fd` and returns its applied index."""
        raise NotImplementedError

    def snapshot_load(self, fd: int, length: int, index: int, cluster: ClusterId) -> Later[None]:
        """Durably replaces the state with the snapshot in `fd`, whose applied index is `index`."""
        raise NotImplementedError

    def snapshot_test(self, fd: int, length: int) -> Later[None]:
        """Raises the exception that snapshot_load would raise, but leaves the state unchanged."""
        raise NotImplementedError

    def digest(self, index: int) -> int:
        """Returns a 64-bit checksum of the complete state after `index`."""
        raise NotImplementedError

    def checkpoint_requested(self, index: int) -> None:
        """Asks the application to make its state durable up to at least `index`, because the ledger
        needs the space or the write has been unsaved for half a minute. Call `synced` afterwards.
        """

    # ---- Methods to call

    def attach(self, applied: int = 0, cluster: ClusterId = ClusterId()) -> None:
        """Attaches a store that is durable up to `applied`. See assent_application_attach(3)."""
        _check(
            _library().assent_application_attach(
                self._handle, applied, byref(_Cluster(cluster.high, cluster.low))
            )
        )
        self._applied_index = self._durable_index = applied
        if getattr(self.durable, "__func__", None) is Application.durable:
            warnings.warn(
                f"{type(self).__name__} does not override durable(), so the ledger keeps every "
                "write and will refuse new ones at its quota. If confirm() syncs each write to "
                "disk, define durable(self, index) to return index.",
                RuntimeWarning,
                stacklevel=2,
            )

    def synced(self, applied: int, durable: int) -> None:
        """Reports that the writes up to `durable` are now on disk."""
        _check(_library().assent_applied(self._handle, applied, durable, None, 0))
        self._durable_index = durable

    # ---- Deferred responses

    def _enqueue_call(self, steps: _Steps) -> None:
        if self._call_queue:
            self._call_queue.append(steps)
        elif (awaited := _begin(steps)) is not None:
            self._call_queue.append(steps)
            self._start(self._drain_call_queue(awaited))

    async def _drain_call_queue(self, awaited: Optional[Awaitable[Any]]) -> None:
        task = aio.current_task()
        _ordered_tasks[task] = self._model.group, self._model.address
        try:
            while self._call_queue:
                if awaited is not None:
                    await _finish(self._call_queue[0], awaited)
                self._call_queue.popleft()
                awaited = _begin(self._call_queue[0]) if self._call_queue else None
        finally:
            del _ordered_tasks[task]

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        task = aio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._task_ended)

    def _task_ended(self, task: aio.Task[None]) -> None:
        """Closes the handle if the task raised an exception, as for a plain method. A cancelled
        task also closes it, because its response would never be sent.
        """
        self._tasks.discard(task)
        error = (
            RuntimeError("assent: a coroutine of the application was cancelled")
            if task.cancelled()
            else task.exception()
        )
        if error is None or self._fd < 0 or self._failure_callback is not None:
            return
        # The daemon attributes a failure to the current write only if the handle is finalized
        # inside a callback. Send a status request to trigger a callback that raises the error.
        self._failure_callback = _ReplyFn(self._wrap_callback(partial(_throw, error)))
        if _library().assent_status(self._handle, 1, self._failure_callback, None) != ErrorCode.OK:
            self._callback_error = error
            self.close()

    def _on_closed(self) -> None:
        self._call_queue.clear()
        for task in self._tasks:
            task.cancel()

    def _notify(self, method: Callable[..., Any], *arguments: Any) -> None:
        def steps() -> _Steps:
            yield method(*arguments)

        self._enqueue_call(steps())

    # ---- Callbacks from the library. Their arguments are valid only until they return.

    def _prepare(self, _handle: int, entry: Any, _context: int) -> None:
        def steps(write: Entry, token: int) -> _Steps:
            try:
                returned = yield self.prepare(write)
            except Fatal:
                raise
            except Exception as cause:
                _library().assent_reject(self._handle, token, _describe_exception(cause))
            else:
                if returned is not None:
                    raise TypeError("prepare() must return None; raise Refused to reject a write")
                _library().assent_accept(self._handle, token)

        self._enqueue_call(steps(_entry(entry), entry.contents.prepare_token))

    def _promised(self, _handle: int, entry: Any, _context: int) -> None:
        self._notify(self.promised, _entry(entry))

    def _confirm(self, _handle: int, entry: Any, _context: int) -> None:
        def steps(write: Entry) -> _Steps:
            self._report_applied(write.index, (yield self.confirm(write)))

        self._enqueue_call(steps(_entry(entry)))

    def _report_applied(self, index: int, result: bytes) -> None:
        self._applied_index = index
        self._durable_index = max(self._durable_index, self.durable(index))
        error = _library().assent_applied(
            self._handle, index, self._durable_index, result, len(result)
        )
        if error != ErrorCode.TOO_BIG:  # the write is applied even if its result is too big
            _check(error)

    def _query(self, _handle: int, query: int, data: int, length: int, _context: int) -> None:
        steps = self._answer(query, _bytes(data, length))
        if (awaited := _begin(steps)) is not None:
            self._start(_finish(steps, awaited))

    def _answer(self, query: int, data: bytes) -> _Steps:
        try:
            answer = yield self.query(data)
            if not isinstance(answer, bytes):
                raise TypeError(f"the answer is {type(answer).__name__}, not bytes")
        except Refused as cause:
            _library().assent_answer(self._handle, query, _reason(cause), None, 0)
        except Exception as error:  # pylint: disable=broad-except
            # A query changes no state, so report the error to the client and keep running.
            aio.get_running_loop().call_exception_handler(
                {
                    "message": "assent: query() failed, and the error was sent to the client",
                    "exception": error,
                }
            )
            _library().assent_answer(self._handle, query, _describe_exception(error), None, 0)
        else:
            # If the answer is too long, the library sends the client an error instead.
            _library().assent_answer(self._handle, query, None, answer, len(answer))

    def _state(self, _handle: int, state: Any, _context: int) -> None:
        s = state.contents
        self._notify(
            self.attached,
            Attachment(s.state),
            _text(s.reason),
            ClusterId(s.cluster.high, s.cluster.low),
        )

    def _digest(self, _handle: int, index: int, _context: int) -> None:
        self._notify(lambda: _library().assent_digest(self._handle, index, self.digest(index)))

    def _digest_view(self, _handle: int, index: int, _context: int) -> None:
        async def compare(view: View) -> None:
            try:
                value = await aio.to_thread(_compute_checksum, view)
            finally:
                self._is_comparing = False
            _library().assent_digest(self._handle, index, value)

        if not self._is_comparing:
            self._is_comparing = True
            self._notify(lambda: self._start(compare(self.freeze())))

    def _save_view(self, _handle: int, snapshot: int, fd: int, _context: int) -> None:
        async def save(view: View, index: int) -> None:
            error = None
            try:
                await aio.to_thread(_write_view, view, fd)
            except OSError as cause:
                error = _reason(cause)
            _library().assent_snapshot_saved(self._handle, snapshot, index, error)

        self._notify(lambda: self._start(save(self.freeze(), self._applied_index)))

    def _save(self, _handle: int, snapshot: int, fd: int, _context: int) -> None:
        def steps() -> _Steps:
            try:
                index = yield self.snapshot_save(fd)
            except OSError as cause:
                _library().assent_snapshot_saved(self._handle, snapshot, 0, _reason(cause))
            else:
                _library().assent_snapshot_saved(self._handle, snapshot, index, None)

        self._enqueue_call(steps())

    def _test_snapshot(self, _handle: int, snapshot: int, fd: int, length: int, _c: int) -> None:
        def steps() -> _Steps:
            error = None
            try:
                yield self.snapshot_test(fd, length)
            except Exception as cause:
                error = _reason(cause)
            _library().assent_snapshot_loaded(self._handle, snapshot, error)

        self._enqueue_call(steps())

    def _restore(
        self,
        _handle: int,
        snapshot: int,
        fd: int,
        length: int,
        index: int,
        cluster: Any,
        _context: int,
    ) -> None:
        def steps(cluster_id: ClusterId) -> _Steps:
            yield self.snapshot_load(fd, length, index, cluster_id)
            if _library().assent_snapshot_loaded(self._handle, snapshot, None) == ErrorCode.OK:
                self._applied_index = self._durable_index = index

        self._enqueue_call(steps(ClusterId(cluster.contents.high, cluster.contents.low)))


# These imports come last, because the modules use the definitions above.
from ._sqlite import SqliteApplication  # noqa: E402
from ._storage import Damaged, Storage, View, Write, _compute_checksum, _write_view  # noqa: E402
from ._store import (  # noqa: E402
    Change,
    CompareFailed,
    EndsWith,
    Item,
    KeyWatch,
    Lock,
    LockInfo,
    LockLost,
    LockTaken,
    Op,
    PositionLost,
    Scan,
    Store,
    TxnResult,
)
