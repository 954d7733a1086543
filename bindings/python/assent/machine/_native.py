"""The declarations of <assent/machine.h>, and the protection of callbacks against signals."""

from __future__ import annotations

import ctypes
import enum
import functools
import importlib
import itertools
import os
import signal
import threading
from ctypes import CFUNCTYPE, POINTER, c_char_p, c_int, c_int32, c_size_t, c_uint32, c_uint64
from ctypes import c_void_p
from types import FrameType, SimpleNamespace
from typing import Any, NamedTuple

import assent

SIGNAL_READINESS = 1 << 16
RESULT_RESTORED = 1
RESULT_FINAL = 2
RESULT_CONTACT_LOST = 4
RESULT_CONTACT_REGAINED = 8
SAME_PRINCIPAL = 1
SAME_CLIENT = 2
ERROR_INTERRUPT = 16
# Slicing such a pointer copies the bytes.
Bytes = POINTER(ctypes.c_char)


class Status(enum.IntEnum):
    OK = 0
    REFUSED = 1
    INVALID = 3
    UNSUPPORTED = 4
    FAILED = 5
    NO_RESULT = 6
    FENCED = 7
    NOT_DONE = 8
    UNKNOWN = 9
    FATAL = 10


class Kind(enum.IntEnum):
    UNSPECIFIED = 0
    COMMAND = 1
    QUERY = 2
    INTERNAL = 3


class MethodFlag(enum.IntFlag):
    USE_DISK_RESERVE = 1
    SHARE_WATCHES = 16


class Result(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("status", c_int),
        ("exit_code", c_int32),
        ("index", c_uint64),
        ("data", Bytes),
        ("length", c_size_t),
        ("error_name", c_char_p),
        ("message", c_char_p),
        ("watch", c_uint64),
        ("flags", c_uint32),
        ("cause", c_int),
    ]


class Method(ctypes.Structure):
    _fields_ = [("name", c_char_p), ("kind", c_int), ("signature", c_char_p), ("flags", c_uint32)]


class Member(ctypes.Structure):
    _fields_ = [("id", c_uint64), ("node", c_uint32), ("is_replica", c_uint32)]


class Context(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("time_us", c_uint64),
        ("index", c_uint64),
        ("seed", c_uint64),
        ("sender", c_uint64),
        ("sender_node", c_uint32),
        ("is_sender_member", c_uint32),
        ("members", POINTER(Member)),
        ("member_count", c_size_t),
        ("principal", c_char_p),
        ("sender_pid", c_uint32),
        ("reason", c_int),
    ]


ResultFn = CFUNCTYPE(None, POINTER(Result), c_void_p)
CheckFn = CFUNCTYPE(c_int, c_void_p, c_size_t, Bytes, c_size_t, c_void_p)
ExecuteFn = CFUNCTYPE(c_int, c_void_p, c_size_t, Bytes, c_size_t, c_void_p, c_void_p)
EventFn = CFUNCTYPE(c_int, c_void_p, c_int, c_void_p, c_void_p)
HandlerFn = CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)
SaveFn = CFUNCTYPE(c_int, c_void_p, c_void_p)
LoadFn = CFUNCTYPE(c_int, c_void_p, Bytes, c_size_t, c_void_p)
ForkFn = CFUNCTYPE(c_int, use_errno=True)
LogFn = CFUNCTYPE(None, c_void_p, c_int, c_char_p)
MastershipFn = CFUNCTYPE(None, c_void_p, c_uint64)


class MachineType(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("version", c_uint32),
        ("methods", POINTER(Method)),
        ("method_count", c_size_t),
        ("schema", c_char_p),
        ("schema_length", c_size_t),
        ("check_arguments", CheckFn),
        ("execute", ExecuteFn),
        ("handle_event", EventFn),
        ("create", HandlerFn),
        ("upgrade", HandlerFn),
        ("save", SaveFn),
        ("load", LoadFn),
        ("fork", ForkFn),
        ("status", POINTER(c_int)),
        ("previous", c_void_p),
        ("has_create_handler", c_uint32),
        ("has_upgrade_handler", c_uint32),
    ]


class ReplicaOptions(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("flags", c_uint32),
        ("group", c_char_p),
        ("directory", c_char_p),
        ("address", c_char_p),
        ("checkpoint_bytes", c_uint64),
        ("member_timeout_ms", c_uint32),
        ("log", LogFn),
        ("mastership", MastershipFn),
    ]


class ClientOptions(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("timeout_ms", c_uint32),
        ("group", c_char_p),
        ("address", c_char_p),
        ("key_file", c_char_p),
        ("replica", c_void_p),
        ("fencing_number", c_uint64),
        ("acks", POINTER(assent._Acks)),
    ]


class Call(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("kind", c_int),
        ("method", c_char_p),
        ("arguments", c_char_p),
        ("length", c_size_t),
        ("level", c_int),
        ("version", c_uint32),
        ("flags", c_uint32),
        ("idempotency_key", c_char_p),
        ("on_behalf_of", c_char_p),
    ]


class Step(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("version", c_uint32),
        ("time_us", c_uint64),
        ("index", c_uint64),
        ("seed", c_uint64),
        ("client", c_uint64),
        ("node", c_uint32),
        ("event", c_uint32),
        ("call", POINTER(Call)),
        ("principal", c_char_p),
        ("announced", c_void_p),
        ("upgrades", c_uint32),
    ]


class Position(ctypes.Structure):
    _fields_ = [("version", c_uint32), ("index", c_uint64), ("time_us", c_uint64)]


@functools.cache
def library() -> SimpleNamespace:
    """Returns the functions of the C library, without the prefix "assent_"."""
    pointer, text, size, out = c_void_p, c_char_p, c_size_t, POINTER(c_void_p)
    done = (ResultFn, pointer)
    # Each entry lists the return type and then the parameters.
    prototypes: dict[str, tuple[Any, ...]] = {
        "error_detail": (text,),
        "output_write": (None, pointer, text, size),
        "output_error_set": (None, pointer, text, text),
        "timer_set": (c_int, pointer, text, size, c_uint64, text, text, size),
        "periodic_timer_set": (c_int, pointer, text, size, c_uint64, text, text, size),
        "timer_cancel": (c_int, pointer, text, size),
        "timer_exists": (c_int, pointer, text, size),
        "topic_depend": (None, pointer, text, size),
        "topic_notify": (None, pointer, text, size),
        "caller_depend": (None, pointer, c_int),
        "replica_open": (c_int, POINTER(ReplicaOptions), POINTER(MachineType), pointer, out),
        "replica_fd_get": (c_int, pointer),
        "replica_dispatch": (c_int, pointer, c_int),
        "replica_stop": (None, pointer),
        "replica_task_begin": (None, pointer, c_uint64),
        "replica_task_end": (None, pointer, text),
        "replica_close": (None, pointer),
        "client_open": (c_int, POINTER(ClientOptions), out),
        "client_id_get": (c_uint64, pointer),
        "client_call": (c_int, pointer, POINTER(Call), *done),
        "client_fd_get": (c_int, pointer),
        "client_dispatch": (c_int, pointer, c_int),
        "client_watch": (c_int, pointer, POINTER(Call), *done, POINTER(c_uint64)),
        "client_watch_wait": (c_int, pointer, c_uint64, c_int, *done),
        "client_watch_request": (c_int, pointer, c_uint64, *done),
        "client_unwatch": (None, pointer, c_uint64),
        "client_call_begin": (c_int, pointer, POINTER(Call), POINTER(c_uint64)),
        "client_join_begin": (c_int, pointer, c_uint32, POINTER(c_uint64)),
        "client_finish": (c_int, pointer, c_uint64, c_int, *done),
        "client_abandon": (None, pointer, c_uint64),
        "client_cancel": (None, pointer),
        "client_close": (None, pointer),
        "machine_create": (c_int, POINTER(MachineType), pointer, out),
        "machine_step": (c_int, pointer, POINTER(Step), *done),
        "machine_next_timer_get": (c_int, pointer, POINTER(c_uint64), POINTER(text)),
        "machine_save": (c_int, pointer, *done),
        "machine_load": (c_int, pointer, text, size),
        "machine_load_backup": (c_int, pointer, text, text),
        "machine_position_get": (c_int, pointer, POINTER(Position)),
        "machine_destroy": (None, pointer),
    }
    functions = SimpleNamespace()
    for name, prototype in prototypes.items():
        # These functions take no locks. They keep the interpreter's lock, because regaining it from
        # a busy thread takes milliseconds.
        keeps_lock = name.startswith(("output_", "timer_", "topic_", "caller_"))
        declare: Any = ctypes.PYFUNCTYPE if keeps_lock else CFUNCTYPE
        setattr(functions, name, declare(*prototype)(("assent_" + name, assent._library())))
    # A client without a replica never waits for a thread that runs Python code.
    for name in ("client_call", "client_call_begin", "client_dispatch"):
        function = ctypes.PYFUNCTYPE(*prototypes[name])(("assent_" + name, assent._library()))
        setattr(functions, name + "_keeping_lock", function)
    return functions


def get_error_detail() -> str:
    return assent._text(library().error_detail())


def encode_text(text: str) -> bytes:
    return text.encode(errors="backslashreplace").replace(b"\0", b"\\0")


def to_milliseconds(seconds: float) -> int:
    if not 0.001 <= seconds <= 2_000_000:
        raise ValueError(f"invalid timeout {seconds}: expected 0.001 to 2000000 seconds")
    return round(seconds * 1000)


class Reply(NamedTuple):
    """A copy of an assent_result_t."""

    status: int
    exit_code: int
    data: bytes
    error_name: str
    message: str
    write_index: int
    flags: int
    cause: int


def copy_result(result: Result) -> Reply:
    name, message = assent._text(result.error_name), assent._text(result.message)
    data = result.data[: result.length]
    return Reply(
        result.status,
        result.exit_code,
        data,
        name,
        message,
        result.index,
        result.flags,
        result.cause,
    )


_tokens = itertools.count(1)
_replies: dict[int, Reply] = {}


@ResultFn  # type: ignore[misc]
def _store_reply(result: Any, token: int) -> None:
    _replies[token] = copy_result(result[0])


def call_for_reply(function: Any, *arguments: Any) -> tuple[int, Reply | None]:
    """Calls a function that passes one result to a callback. Returns its error and that result."""
    token = next(_tokens)
    try:
        return function(*arguments, _store_reply, token), _replies.get(token)
    finally:
        _replies.pop(token, None)


# The functions of the module signal are ten times slower, because they convert to enumerations.
_signal = importlib.import_module("_signal")
_SIGNALS = [int(number) for number in signal.valid_signals()]


def call_deferring_signals(function: Any, *arguments: Any) -> Any:
    """Calls a C function that runs callbacks, and postpones signal handlers until it returns.

    Python runs a handler between any two instructions of the main thread. An exception from the
    handler would interrupt a command on this replica only, and could not be told from an exception
    of the command. Blocking the signals does not help, because another thread may receive them.
    """
    if threading.current_thread() is not threading.main_thread():
        return function(*arguments)
    actions = list(map(_signal.getsignal, _SIGNALS))
    handlers = dict(itertools.compress(zip(_SIGNALS, actions), map(callable, actions)))
    pending: dict[int, FrameType | None] = {}
    is_deferring = True
    process = os.getpid()

    def defer(number: int, frame: FrameType | None) -> None:
        # A child that another thread has forked inherits this handler, but never returns from here.
        if is_deferring and os.getpid() == process:
            pending[number] = frame
        else:
            handlers[number](number, frame)

    def run_pending() -> None:
        if pending:
            number = next(iter(pending))
            try:
                handlers[number](number, pending.pop(number))
            finally:
                run_pending()

    try:
        for number in handlers:
            _signal.signal(number, defer)
        return function(*arguments)
    finally:
        is_deferring = False
        try:
            for number, handler in handlers.items():
                _signal.signal(number, handler)
        finally:
            run_pending()
