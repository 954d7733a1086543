"""The interface of an application that keeps its data in SQLite, on libassent-sqlite."""

from __future__ import annotations

import abc
import ctypes
import functools
import os
import threading
from collections.abc import Callable
from ctypes import CFUNCTYPE, POINTER, c_char_p, c_int, c_uint32, c_void_p
from typing import TYPE_CHECKING, Any

from . import _LIBRARY_DIRECTORY, Fatal, _bytes, _Entry, _library
from ._storage import (
    _DAMAGED,
    _REFUSED,
    Write,
    _append_result,
    _make_write,
    _Replica,
    _report_exception,
)

if TYPE_CHECKING:
    import sqlite3

_SQLITE_OK, _SQLITE_ERROR, _SQLITE_IOERR, _SQLITE_CORRUPT = 0, 1, 10, 11

_RequestFn = CFUNCTYPE(c_int, c_void_p, c_void_p, POINTER(_Entry), c_void_p)
_ConnectFn = CFUNCTYPE(c_int, c_void_p, c_char_p, POINTER(c_void_p), c_void_p)
_DisconnectFn = CFUNCTYPE(None, c_void_p, c_void_p)


class _Functions(ctypes.Structure):
    _fields_ = [
        ("size", c_uint32),
        ("migrate", _RequestFn),
        ("check", _RequestFn),
        ("apply", _RequestFn),
        ("query", _RequestFn),
        ("connect", _ConnectFn),
        ("disconnect", _DisconnectFn),
    ]


@functools.cache
def _load_library() -> ctypes.CDLL:
    _library()
    default = os.path.join(_LIBRARY_DIRECTORY, "libassent-sqlite.so.1")
    try:
        return ctypes.CDLL(os.environ.get("ASSENT_SQLITE_LIBRARY", default))
    except OSError as cause:
        raise OSError(
            f"cannot load libassent-sqlite: {cause}. Install the library, or set the environment "
            "variable ASSENT_SQLITE_LIBRARY to the path of libassent-sqlite.so.1"
        ) from None


# The module sqlite3 does not reveal a connection's handle, but SQLite passes it to an extension.
_opened = threading.local()


def _record_handle(db: int, _error: int, _api: int) -> int:
    _opened.handle = db
    return _SQLITE_OK


_extension = CFUNCTYPE(c_int, c_void_p, c_void_p, c_void_p)(_record_handle)


def _connect(uri: str) -> tuple[int, sqlite3.Connection]:
    """Returns a new connection and its handle."""
    import sqlite3

    class Connection(sqlite3.Connection):
        def executescript(self, script: str, /) -> sqlite3.Cursor:
            """Unlike the inherited method, this one does not commit first."""
            statement = ""
            for part in script.split(";"):
                statement += part + ";"
                if sqlite3.complete_statement(statement):
                    self.execute(statement).fetchall()
                    statement = ""
            return self.execute(statement)

    _opened.handle = None
    _load_library().sqlite3_auto_extension(_extension)
    try:
        sqlite3.connect(":memory:").close()
        if not _opened.handle:
            raise Fatal(
                "this Python has its own copy of SQLite. Use one that is linked with the system's "
                "libsqlite3, such as /usr/bin/python3"
            )
        connection = sqlite3.connect(uri, uri=True, isolation_level=None, factory=Connection)
    finally:
        _load_library().sqlite3_cancel_auto_extension(_extension)
    return _opened.handle, connection


def _report_sqlite_exception(output: int, error: BaseException) -> int:
    """Returns the result code for an exception."""
    code: int = getattr(error, "sqlite_errorcode", 0)
    status = _report_exception(output, error, is_expected=bool(code))
    if status == _REFUSED:
        return code or _SQLITE_ERROR
    return _SQLITE_CORRUPT if status == _DAMAGED else _SQLITE_IOERR


class SqliteApplication(_Replica):
    """The base class of an application that keeps its data in SQLite. Exceptions have the same
    effects as in Storage. The methods run one at a time, in the thread of `run`, and may use `db`
    only until they return.
    """

    def migrate(self, db: sqlite3.Connection, version: int) -> None:
        """Creates the schema for version 1, or converts it to a later version."""

    @abc.abstractmethod
    def apply(self, db: sqlite3.Connection, write: Write) -> bytes | str | None:
        """Applies a write inside a savepoint, and returns the client's result. It may be repeated,
        so it must change only `db`. It must not commit or roll back.
        """

    @abc.abstractmethod
    def query(self, db: sqlite3.Connection, question: bytes) -> bytes | str | None:
        """Returns the answer to a query. `db` is read-only."""

    def run(
        self, group: str, directory: str | os.PathLike[str], address: str | None = None
    ) -> None:
        """Runs the replica of `group` until SIGTERM or SIGINT. The database is store/data.db in
        `directory`, and `address` is the daemon's socket. After a failure, it prints the reason and
        raises SystemExit.
        """
        connections: dict[int, sqlite3.Connection] = {}

        def wrap(method: Callable[[Any, Any], object]) -> Any:
            def call(_context: int, db: int, request: Any, output: int) -> int:
                try:
                    entry = request.contents
                    if db:
                        self.active_version = entry.version
                    _append_result(output, method(connections.get(db), entry))
                except BaseException as error:
                    return _report_sqlite_exception(output, error)
                return _SQLITE_OK

            return _RequestFn(call)

        def connect(_context: int, uri: bytes, db: Any, output: int) -> int:
            try:
                handle, connection = _connect(os.fsdecode(uri))
            except BaseException as error:
                return _report_sqlite_exception(output, error)
            db[0], connections[handle] = handle, connection
            return _SQLITE_OK

        def migrate(db: sqlite3.Connection, entry: Any) -> None:
            self.migrate(db, entry.version)

        def check(_db: None, entry: Any) -> None:
            self.check(_make_write(entry))

        functions = _Functions(
            migrate=wrap(migrate),
            apply=wrap(lambda db, entry: self.apply(db, _make_write(entry))),
            query=wrap(lambda db, entry: self.query(db, _bytes(entry.data, entry.length))),
            connect=_ConnectFn(connect),
            disconnect=_DisconnectFn(lambda _context, db: connections.pop(db).close()),
        )
        if type(self).check is not _Replica.check:
            functions.check = wrap(check)
        self._run(_load_library().assent_sqlite_run, functions, group, directory, address)
