"""The interface of an application that keeps its data in its own files or database."""

from __future__ import annotations

import abc
import ctypes
import errno
import functools
import hashlib
import io
import os
import traceback
from collections.abc import Callable
from ctypes import (
    CFUNCTYPE,
    POINTER,
    byref,
    c_char_p,
    c_int,
    c_size_t,
    c_uint32,
    c_uint64,
    c_void_p,
)
from dataclasses import dataclass
from pathlib import Path
from typing import Any, BinaryIO

from . import Error, Fatal, Refused, _bytes, _describe_exception, _Entry, _library

# The values of assent_storage_status_t.
_OK, _REFUSED, _FAILED, _DAMAGED = range(4)


class Damaged(Error):
    """A storage raises this if its store is damaged. The store is then set aside and rebuilt."""


@dataclass(slots=True)
class Write:
    """A write. All fields are equal on every node."""

    data: bytes
    time: float
    """The master's time in seconds since 1970. It can jump in either direction."""
    seed: int
    """A seed for random numbers. It is not suitable for secrets."""
    fencing_number: int
    """Greater than that of every earlier write, even after a restore. It is 0 in `check`."""


@dataclass(frozen=True)
class View:
    """A state that later writes do not change. Its functions run in another thread."""

    save: Callable[[BinaryIO], object]
    """Writes the state to the file without seeking."""
    checksum: Callable[[], int] | None = None
    """Returns 64 bits. Without it, `save` must write equal bytes for equal states."""


def _write_view(view: View, fd: int) -> None:
    with open(fd, "wb", closefd=False) as file:
        view.save(file)


class _HashingFile(io.RawIOBase):
    def __init__(self) -> None:
        self.hash = hashlib.blake2b(digest_size=8)

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self.hash.update(data)
        return len(data)


def _compute_checksum(view: View) -> int:
    if view.checksum:
        return view.checksum()
    sink = _HashingFile()
    with io.BufferedWriter(sink) as file:
        view.save(file)
    return int.from_bytes(sink.hash.digest())


# ---- The C interface. The first argument of each function is the unused context.

_OutputFn = CFUNCTYPE(c_int, c_void_p, c_void_p)
_RequestFn = CFUNCTYPE(c_int, c_void_p, POINTER(_Entry), c_void_p)
_FUNCTIONS: dict[str, Any] = {
    "open": CFUNCTYPE(c_int, c_void_p, c_char_p, c_void_p),
    "close": CFUNCTYPE(None, c_void_p),
    "check": _RequestFn,
    "savepoint": _OutputFn,
    "apply": _RequestFn,
    "rollback": _OutputFn,
    "migrate": _RequestFn,
    "query": _RequestFn,
    "commit": CFUNCTYPE(c_int, c_void_p, c_char_p, c_int, c_void_p),
    "sync": _OutputFn,
    "freeze": CFUNCTYPE(c_int, c_void_p, POINTER(c_void_p), c_void_p),
    "save": CFUNCTYPE(c_int, c_void_p, c_void_p, c_int, c_void_p),
    "checksum": CFUNCTYPE(c_int, c_void_p, c_void_p, POINTER(c_uint64), c_void_p),
    "release": CFUNCTYPE(None, c_void_p, c_void_p),
    "load": CFUNCTYPE(c_int, c_void_p, c_int, c_char_p, c_void_p),
}


class _Functions(ctypes.Structure):
    _fields_ = [("size", c_uint32), *_FUNCTIONS.items()]


class _Options(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("group", c_char_p),
        ("directory", c_char_p),
        ("address", c_char_p),
        ("version", c_uint32),
        ("stop_fd", c_int),
    ]


@functools.cache
def _get_append() -> Callable[[int, bytes, int], None]:
    # A PYFUNCTYPE keeps the interpreter's lock, which another thread might not return quickly.
    prototype = ctypes.PYFUNCTYPE(None, c_void_p, c_char_p, c_size_t)
    return prototype(("assent_storage_output_append", _library()))


def _append_result(output: int, result: object) -> None:
    if result is None:
        return
    if isinstance(result, str):
        result = result.encode()
    if not isinstance(result, bytes):
        raise TypeError(f"the result is {type(result).__name__}, not bytes, str or None")
    _get_append()(output, result, len(result))


def _report_exception(output: int, error: BaseException, is_expected: bool = False) -> int:
    """Makes the exception's message the output, and returns its status."""
    if not is_expected and not isinstance(error, (Refused, Damaged)):
        traceback.print_exception(error)
    _append_result(output, _describe_exception(error))
    if isinstance(error, Damaged):
        return _DAMAGED
    if isinstance(error, OSError):
        return int(_library().assent_storage_errno_classify(error.errno or errno.EIO))
    is_local = isinstance(error, (Fatal, MemoryError)) or not isinstance(error, Exception)
    return _FAILED if is_local else _REFUSED


def _make_write(entry: Any) -> Write:
    return Write(
        _bytes(entry.data, entry.length), entry.time_us / 1e6, entry.seed, entry.fencing_number
    )


class _Replica(abc.ABC):
    version = 1
    """The version of this release, from 1 to 1000. Raise it when a write's effect changes."""
    active_version = 1
    """The version of the store, in `apply` and `query`. It rises once all nodes are upgraded."""

    def check(self, write: Write) -> None:
        """Raises an exception if the write is malformed. It must not read the state."""

    def _run(
        self,
        function: Any,
        callbacks: ctypes.Structure,
        group: str,
        directory: str | os.PathLike[str],
        address: str | None,
    ) -> None:
        if not 1 <= self.version <= 1000:
            raise ValueError(f"the version must be from 1 to 1000, but is {self.version}")
        callbacks.size = ctypes.sizeof(callbacks)
        options = _Options(
            ctypes.sizeof(_Options),
            group.encode(),
            os.fsencode(directory),
            os.fsencode(address) if address else None,
            self.version,
        )
        if exit_code := function(byref(callbacks), byref(options), None):
            raise SystemExit(exit_code)


class Storage(_Replica):
    """The base class of an application with its own files or database. For SQLite, use
    SqliteApplication. assent_storage_run(3) states the contract of each method.

    An exception in `check`, `apply`, `migrate` or `query` refuses the request. Local failures
    instead stop the replica: Fatal, MemoryError, and an OSError that does not follow from a file's
    name. The methods run one at a time in the thread of `run`, except for `sync` and `load`.
    """

    @abc.abstractmethod
    def open(self, directory: Path) -> str | None:
        """Opens or creates the store. Returns its last committed position, if it has one."""

    def close(self) -> None:
        """Closes the store, and discards the changes since the last commit."""

    @abc.abstractmethod
    def savepoint(self) -> None:
        """Marks the current state, in place of the previous mark."""

    @abc.abstractmethod
    def apply(self, write: Write) -> bytes | str | None:
        """Applies a write, and returns the client's result. Both must be equal on all nodes."""

    @abc.abstractmethod
    def rollback(self) -> None:
        """Returns to the last savepoint."""

    def migrate(self, version: int) -> None:
        """Initializes a new store for version 1, or converts the state to a later version."""

    @abc.abstractmethod
    def query(self, question: bytes) -> bytes | str | None:
        """Returns the answer to a query."""

    @abc.abstractmethod
    def commit(self, position: str, sync: bool) -> None:
        """Stores the changes atomically with `position`. With `sync`, also makes them durable. A
        crash may undo the commits since the last such call.
        """

    def sync(self) -> None:
        """May make all earlier commits durable, in another thread while writes continue. If you do
        not override it, `commit` is asked to sync instead.
        """

    @abc.abstractmethod
    def freeze(self) -> View:
        """Quickly returns a view of the committed state."""

    @abc.abstractmethod
    def load(self, file: BinaryIO, directory: Path) -> None:
        """Builds a store in the empty directory from a saved view. It runs in another thread, and
        must not touch the open store. It need not sync or store a position.
        """

    def run(
        self, group: str, directory: str | os.PathLike[str], address: str | None = None
    ) -> None:
        """Runs the replica of `group` until SIGTERM or SIGINT. `address` is the daemon's socket.
        After a failure, it prints the reason and raises SystemExit.
        """
        adapter, functions = _Adapter(self), _Functions()
        omitted = {
            name
            for name in ("check", "sync")
            if getattr(type(self), name) is getattr(Storage, name)
        }
        for name, prototype in _FUNCTIONS.items():
            if name not in omitted:
                setattr(functions, name, prototype(adapter.make_callback(name)))
        self._run(_library().assent_storage_run, functions, group, directory, address)


class _Adapter:
    """Has the functions of assent_storage_t without their context, and returns their output."""

    def __init__(self, storage: Storage) -> None:
        self.storage = storage
        self.views: dict[int, View] = {}
        self.view_count = 0

    def make_callback(self, name: str) -> Callable[..., int | None]:
        method = getattr(self, name)
        if name in ("close", "release"):
            return lambda _context, *arguments: method(*arguments)

        def call(_context: int, *arguments: Any) -> int:
            try:
                _append_result(arguments[-1], method(*arguments[:-1]))
            except BaseException as error:
                status = _report_exception(arguments[-1], error)
                # The library takes a refusal of these two to mean that they do not exist.
                return max(status, _FAILED) if name in ("sync", "checksum") else status
            return _OK

        return call

    def open(self, directory: bytes) -> str | None:
        return self.storage.open(Path(os.fsdecode(directory)))

    def close(self) -> None:
        self.storage.close()

    def check(self, write: Any) -> None:
        self.storage.check(_make_write(write.contents))

    def savepoint(self) -> None:
        self.storage.savepoint()

    def apply(self, write: Any) -> bytes | str | None:
        self.storage.active_version = write.contents.version
        return self.storage.apply(_make_write(write.contents))

    def rollback(self) -> None:
        self.storage.rollback()

    def migrate(self, write: Any) -> None:
        self.storage.migrate(write.contents.version)

    def query(self, question: Any) -> bytes | str | None:
        self.storage.active_version = question.contents.version
        return self.storage.query(_make_write(question.contents).data)

    def commit(self, position: bytes, sync: int) -> None:
        self.storage.commit(position.decode(), bool(sync))

    def sync(self) -> None:
        self.storage.sync()

    def freeze(self, view: Any) -> None:
        frozen = self.storage.freeze()
        if not isinstance(frozen, View):
            raise TypeError(f"freeze() returned {type(frozen).__name__}, not an assent.View")
        self.view_count += 1
        self.views[self.view_count] = frozen
        view[0] = self.view_count

    def save(self, view: int, fd: int) -> None:
        _write_view(self.views[view], fd)

    def checksum(self, view: int, value: Any) -> None:
        value[0] = _compute_checksum(self.views[view])

    def release(self, view: int) -> None:
        del self.views[view]

    def load(self, fd: int, directory: bytes) -> None:
        with open(fd, "rb", closefd=False) as file:
            self.storage.load(file, Path(os.fsdecode(directory)))
