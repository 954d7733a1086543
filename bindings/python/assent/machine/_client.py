"""The blocking client and the client for asyncio."""

from __future__ import annotations

import asyncio
import ctypes
import functools
import itertools
import os
import threading
from contextlib import suppress
from typing import Any, Callable, Concatenate, Generic, ParamSpec, Protocol, TypeVar, overload

import assent

from . import _native
from ._codec import Codec, Mismatch, Untyped, Use, parse
from ._context import Context
from ._definition import get_method, get_version
from ._errors import Invalid, NoResult, NotDone, OutcomeUnknown, TaskCancelled, make_error
from ._native import Kind, Reply, Status
from ._watch import AsyncWatch, Mailbox, Watch

_P = ParamSpec("_P")
_R = TypeVar("_R")
_S = TypeVar("_S")
_Self = TypeVar("_Self", bound="Connection[Any]")

_CALL_SIZE = ctypes.sizeof(_native.Call)
# Reading a member of an enumeration takes as long as calling a function.
_INTERNAL, _RESULT = Kind.INTERNAL, Use.RESULT
# Signal handlers and close() in other threads wait for the library, so each wait there is short.
_WAIT_MS = 100


class Request:
    """An encoded call, which knows how to decode its reply."""

    def __init__(
        self, method: Any, args: tuple[Any, ...], kwargs: dict[str, Any], machine: type
    ) -> None:
        """`machine` is the caller's class."""
        self._method = method
        self._result: Codec
        try:
            if isinstance(method, str):
                self.name, self._result = method, Untyped()
                kind, version, flags = Kind.UNSPECIFIED, 0, 0
                if (args and kwargs) or "\0" in method:
                    raise Mismatch("a call by name takes either positional or keyword arguments")
                data = self._result.encode(kwargs or args, Use.ARGUMENT)
            else:
                target = get_method(method)
                self.name, self._result = target.name, target.signature.result
                kind, flags = target.kind, target.flags
                is_own = getattr(machine, self.name, None) is method
                version = get_version(machine if is_own else target.owner)
                data = target.signature.encode_arguments(args, kwargs)
        except Mismatch as error:
            raise Invalid(f"invalid arguments for {self.name}: {error}") from None
        if kind is _INTERNAL:
            raise Invalid(f"cannot call {self.name}, because it is internal")
        name, self.data = self.name.encode(), data
        self.call = _native.Call(_CALL_SIZE, kind, name, data, len(data), 0, version, flags)

    def make_local(self) -> Request:
        self._require_query(f"call {self.name} locally")
        self.call.level = assent.ReadLevel.LOCAL
        return self

    def make_watched(self) -> Request:
        self._require_query(f"watch {self.name}")
        return self

    def make_idempotent(self, key: str) -> Request:
        if not isinstance(key, str) or not 1 <= len(key.encode()) <= 255 or "\0" in key:
            raise Invalid("an idempotency key must be a str of 1 to 255 bytes, none of which is 0")
        self.call.idempotency_key = key.encode()
        return self

    def _require_query(self, action: str) -> None:
        if self.call.kind == Kind.COMMAND:
            raise Invalid(f"cannot {action}, because it is not a query")
        self.call.kind = Kind.QUERY

    def decode(self, reply: Reply) -> Any:
        if reply.status != Status.OK:
            raise make_error(reply, getattr(self._method, "__module__", None))
        return self.decode_value(reply.data)

    def decode_value(self, data: bytes) -> Any:
        try:
            return self._result.read(parse(data, _RESULT))
        except Mismatch as error:
            raise NoResult(f"{self.name} ran, but its result is invalid: {error}") from None


def _check(error: int) -> None:
    if error == _native.ERROR_INTERRUPT:
        raise TaskCancelled
    if error != assent.ErrorCode.OK:
        raise NotDone(_native.get_error_detail())


def _make_timeout_error(method: Any, timeout: float) -> NotDone:
    name = getattr(method, "__name__", method)
    error = NotDone(f"the query '{name}' did not return the expected result within {timeout} s")
    error.exit_code = 124
    return error


class Caller(Generic[_S]):
    """The typed blocking calls that Client and the test kit share."""

    _class: type

    def _perform(self, request: Request) -> Any:
        raise NotImplementedError

    def _watch(self, request: Request) -> Watch[Any]:
        raise NotImplementedError

    @overload
    def call(
        self,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> _R:
        ...

    @overload
    def call(
        self, method: Callable[Concatenate[_S, _P], _R], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> _R:
        ...

    @overload
    def call(self, method: str, /, *args: object, **kwargs: object) -> Any:
        ...

    def call(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Calls a command or a query, such as Pool.allocate or "allocate", and returns its result.

        A command runs at most once. A query sees every command whose result any client had received
        when the query started. Raises a CallError.
        """
        return self._perform(Request(method, args, kwargs, self._class))

    @overload
    def call_local(
        self,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> _R:
        ...

    @overload
    def call_local(
        self, method: Callable[Concatenate[_S, _P], _R], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> _R:
        ...

    @overload
    def call_local(self, method: str, /, *args: object, **kwargs: object) -> Any:
        ...

    def call_local(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Calls a query on the connected node, which needs no master. The result may be stale, but
        it includes this client's completed commands. The call waits while the replica replays its
        ledger or lacks the group's data.
        """
        return self._perform(Request(method, args, kwargs, self._class).make_local())

    @overload
    def call_idempotent(
        self,
        key: str,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> _R:
        ...

    @overload
    def call_idempotent(
        self,
        key: str,
        method: Callable[Concatenate[_S, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> _R:
        ...

    @overload
    def call_idempotent(self, key: str, method: str, /, *args: object, **kwargs: object) -> Any:
        ...

    def call_idempotent(self, key: str, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Like call(), but the group runs the command only once for each `key` of a principal.

        A repetition returns the first result, even in another process, so it is safe after
        OutcomeUnknown. A repetition with other arguments, or by another principal, raises Invalid.
        By default, the group keeps a key for 24 hours, or for at least 10 minutes if its principal
        uses many keys.
        """
        return self._perform(Request(method, args, kwargs, self._class).make_idempotent(key))

    @overload
    def watch(
        self,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> Watch[_R]:
        ...

    @overload
    def watch(
        self, method: Callable[Concatenate[_S, _P], _R], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> Watch[_R]:
        ...

    @overload
    def watch(self, method: str, /, *args: object, **kwargs: object) -> Watch[Any]:
        ...

    def watch(self, method: Any, /, *args: Any, **kwargs: Any) -> Watch[Any]:
        """Starts following the result of a query. Raises NotDone beyond 4000 watches."""
        return self._watch(Request(method, args, kwargs, self._class).make_watched())

    @overload
    def wait_until(
        self,
        is_wanted: Callable[[_R], object],
        timeout: float,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> _R:
        ...

    @overload
    def wait_until(
        self,
        is_wanted: Callable[[_R], object],
        timeout: float,
        method: Callable[Concatenate[_S, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> _R:
        ...

    @overload
    def wait_until(
        self,
        is_wanted: Callable[[Any], object],
        timeout: float,
        method: str,
        /,
        *args: object,
        **kwargs: object,
    ) -> Any:
        ...

    def wait_until(
        self,
        is_wanted: Callable[[Any], object],
        timeout: float,
        method: Any,
        /,
        *args: Any,
        **kwargs: Any,
    ) -> Any:
        """Waits until `is_wanted` is true for the result of a query, and returns that result.

        Raises the errors of the query, or NotDone with the exit code 124 after `timeout` seconds.
        """
        with self.watch(method, *args, **kwargs) as watch:
            deadline = watch._clock() + timeout
            while change := watch.get(deadline - watch._clock()):
                if not change.is_contact_lost and is_wanted(change.value):
                    return change.value
                if watch._clock() > deadline:
                    break
        raise TaskCancelled() if watch._is_task_cancelled else _make_timeout_error(method, timeout)


class LocalReplica(Protocol):
    """The part of a Replica that a client in the same process uses."""

    def _open_client(self, client: Connection[Any], options: Any) -> None:
        ...

    def _forget_client(self, client: Connection[Any]) -> None:
        ...


class Connection(Generic[_S]):
    """Owns an assent_client_t, and keeps it alive while any thread uses it."""

    _handle: int | None = None

    def __init__(
        self,
        machine: type[_S],
        group: str | None = None,
        *,
        address: str | None = None,
        key_file: str | os.PathLike[str] | None = None,
        timeout: float = 5.0,
        replica: LocalReplica | None = None,
        fencing_number: int = 0,
        acks: assent.Acks | None = None,
    ) -> None:
        """Opens a client without waiting for the daemon. It reconnects whenever necessary.

        `machine` is the class of the state machine, or `object` if you call methods only by name.
        `address` lists one or more daemons, and `key_file` is needed for TCP addresses. `timeout`
        limits each call, in seconds. A `replica` in this process provides the group and the
        address, and closes the client when it is closed. With a `fencing_number`, commands run only
        while that number is current. With `acks`, a command also waits until those replicas have
        run it, and raises NoResult with the exit code 113 if one is missing at the timeout. The
        client's later commands wait too.
        """
        if not isinstance(machine, type):
            raise TypeError(f"expected the class of a state machine or 'object', got {machine!r}")
        self._library = _native.library()
        self._class: type = machine
        self._replica = replica
        self._process = os.getpid()
        self._changed = threading.Condition()
        self._user_count = 0
        self._is_closing = False
        options = _native.ClientOptions(
            size=ctypes.sizeof(_native.ClientOptions),
            timeout_ms=_native.to_milliseconds(timeout),
            group=group.encode() if group else None,
            address=os.fsencode(address) if address else None,
            key_file=os.fsencode(key_file) if key_file else None,
            fencing_number=fencing_number,
            acks=None if acks is None else ctypes.pointer(assent._acks(acks)),
        )
        self._options = options
        # Each child of fork() has its own lock, because it may inherit a lock that is held.
        self._reopen_locks: dict[int, threading.RLock] = {}
        if replica is None:
            self._open(options)
        else:
            replica._open_client(self, options)

    def _open(self, options: _native.ClientOptions) -> None:
        handle = ctypes.c_void_p()
        assent._check(self._library.client_open(options, handle))
        self._id = int(self._library.client_id_get(handle))
        self._handle = handle.value

    @property
    def id(self) -> int:
        """The number that Context.sender has in this client's commands."""
        if os.getpid() != self._process:
            self._require_open()
        return self._id

    def _require_open(self) -> None:
        if self._is_closing:
            raise NotDone("the client is closed")
        if os.getpid() != self._process:
            self._reopen()

    def _reopen(self) -> None:
        """Replaces the handle in a child of fork(). The inherited handle is not freed, because its
        threads and locks belong to the parent.
        """
        if self._replica is not None or isinstance(self, AsyncClient):
            raise NotDone(
                "a child of fork() cannot use its parent's replica or event loop; open a new client"
            )
        with self._reopen_locks.setdefault(os.getpid(), threading.RLock()):
            if os.getpid() != self._process:
                self._changed, self._user_count = threading.Condition(), 0
                self._open(self._options)
                self._process = os.getpid()

    def _use_handle(self, function: Callable[..., _R], *arguments: Any) -> _R:
        self._require_open()  # In a child of fork(), the lock may never be released.
        with self._changed:
            self._require_open()
            self._user_count += 1
        try:
            return function(self._handle, *arguments)
        finally:
            with self._changed:
                self._user_count -= 1
                self._changed.notify_all()

    def _wait_for_reply(self, begin: Any, argument: Any) -> Reply:
        """Starts a call or a join with `begin`. The main thread runs signal handlers meanwhile."""
        ticket = ctypes.c_uint64()
        reply: Reply | None = None
        wait_ms = _WAIT_MS if threading.current_thread() is threading.main_thread() else -1

        def wait(handle: int) -> Reply | None:
            if not ticket.value:
                _check(begin(handle, argument, ticket))
            error, reply = _native.call_for_reply(
                self._library.client_finish, handle, ticket, wait_ms
            )
            if error == _native.ERROR_INTERRUPT:
                raise TaskCancelled
            if reply is None and error == assent.ErrorCode.OK:
                raise OutcomeUnknown("the result was lost, because copying it raised an exception")
            if reply is None and error != assent.ErrorCode.TIMEOUT:
                raise OutcomeUnknown(_native.get_error_detail())
            return reply

        try:
            while reply is None:
                # Signals are deferred around _use_handle(), because a handler may close the client.
                reply = _native.call_deferring_signals(self._use_handle, wait)
            return reply
        except NotDone:
            if ticket.value:
                raise OutcomeUnknown("the client was closed before the call returned") from None
            raise
        finally:
            if reply is None and ticket.value:
                with suppress(NotDone):
                    self._use_handle(self._library.client_abandon, ticket)

    def _start_watch(self, request: Request) -> int:
        watch = ctypes.c_uint64()
        arguments = (self._library.client_watch, request.call, _native.ResultFn(0), None, watch)
        _check(_native.call_deferring_signals(self._use_handle, *arguments))
        return watch.value

    def _cancel(self) -> None:
        with suppress(NotDone):
            self._use_handle(self._library.client_cancel)

    def _stop_watch(self, watch: int) -> None:
        with suppress(NotDone):
            self._use_handle(self._library.client_unwatch, watch)

    def _join(self, timeout: float) -> None:
        timeout_ms = _native.to_milliseconds(timeout)
        reply = self._wait_for_reply(self._library.client_join_begin, timeout_ms)
        if reply.status != Status.OK:
            raise make_error(reply, None)

    def close(self) -> None:
        """Waits for the blocking calls of other threads and frees the client. A call in the main
        thread raises OutcomeUnknown instead. A member takes up to a second to report its departure.
        """
        if self._handle is None or os.getpid() != self._process:
            self._is_closing = True
            return
        with self._changed:
            self._is_closing = True
            self._changed.wait_for(lambda: self._user_count == 0)
            if self._handle is not None:
                _native.call_deferring_signals(self._free_handle)
        if self._replica is not None:
            self._replica._forget_client(self)

    def _free_handle(self) -> None:
        self._library.client_close(self._handle)
        self._handle = None

    def __del__(self) -> None:
        Connection.close(self)

    def __enter__(self: _Self) -> _Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Client(Connection[_S], Caller[_S]):
    """Calls the methods of a state machine and waits for the results. Any thread may use it.

    In a child of fork(), the client reconnects with a new ID, and without the parent's membership
    and watches. If a signal handler interrupts a call with an exception, the command may still run.
    """

    def _perform(self, request: Request) -> Any:
        library = self._library
        begin = (
            library.client_call_begin if self._replica else library.client_call_begin_keeping_lock
        )
        return request.decode(self._wait_for_reply(begin, request.call))

    def _watch(self, request: Request) -> Watch[Any]:
        watch, process = self._start_watch(request), os.getpid()

        def cancel() -> None:
            if os.getpid() == process:
                self._stop_watch(watch)

        return Watch(request.decode, cancel, functools.partial(self._fetch_change, watch, process))

    def _fetch_change(self, watch: int, process: int, timeout: float) -> Reply | None:
        if os.getpid() != process:
            raise NotDone("a child of fork() cannot use its parent's watch; start a new watch")
        wait = functools.partial(_native.call_for_reply, self._library.client_watch_wait)
        reply: Reply | None
        try:
            error, reply = _native.call_deferring_signals(
                self._use_handle, wait, watch, round(min(timeout * 1000, _WAIT_MS))
            )
        except NotDone:
            if self._is_closing:
                raise EOFError from None
            raise
        if error == assent.ErrorCode.NOT_EXIST:
            raise EOFError
        if error != assent.ErrorCode.TIMEOUT:
            _check(error)
        return reply

    def join(self, timeout: float = 3.0) -> None:
        """Makes the client a member, and returns after the replicas have handled the join. They
        handle its departure when the client is closed, or has been unreachable for `timeout`
        seconds (0.5 to 3600). Each watch then reports Fenced once, and commands and wait_until()
        raise Fenced until the client joins again.
        """
        self._join(timeout)


class AsyncClient(Connection[_S]):
    """Calls the methods of a state machine from one asyncio event loop.

    A call starts at once and returns a future. Commands run in the order in which they were
    started, and the commands of one iteration of the loop share a write. Cancelling a future does
    not cancel its command.
    """

    def _open(self, options: _native.ClientOptions) -> None:
        self._loop, self._thread = asyncio.get_running_loop(), threading.get_ident()
        self._tokens = itertools.count(1)
        self._pending: dict[int, tuple[Request, asyncio.Future[Any]]] = {}
        self._receive_callback = _native.ResultFn(self._receive)
        self._mailboxes: dict[int, Mailbox] = {}
        self._change_callback = _native.ResultFn(self._receive_change)
        super()._open(options)
        self._fd = self._library.client_fd_get(self._handle)
        self._loop.add_reader(self._fd, self._dispatch)

    def _dispatch(self) -> None:
        if not self._is_closing:
            library = self._library
            function = library.client_dispatch_keeping_lock
            function = library.client_dispatch if self._replica else function
            assent._check(_native.call_deferring_signals(self._use_handle, function, 0))

    def _receive(self, pointer: Any, token: int) -> None:
        request, future = self._pending.pop(token)
        if not future.cancelled():
            try:
                result = pointer[0]
                if result.status:
                    request.decode(_native.copy_result(result))
                future.set_result(request.decode_value(result.data[: result.length]))
            except BaseException as error:
                future.set_exception(error)

    def _request_change(self, watch: int) -> None:
        function = self._library.client_watch_request
        assent._check(self._use_handle(function, watch, self._change_callback, None))

    def _receive_change(self, pointer: Any, _user: None) -> None:
        if mailbox := self._mailboxes.get(pointer[0].watch):
            mailbox.put(_native.copy_result(pointer[0]))

    def _stop_watch(self, watch: int) -> None:
        super()._stop_watch(watch)
        if mailbox := self._mailboxes.pop(watch, None):
            mailbox.close()

    def _require_own_thread(self) -> None:
        if threading.get_ident() != self._thread:
            raise RuntimeError(
                "an AsyncClient belongs to the thread of its event loop. Use a Client in other "
                "threads"
            )

    def _start(self, request: Request) -> asyncio.Future[Any]:
        self._require_own_thread()
        token, future = next(self._tokens), self._loop.create_future()
        self._pending[token] = (request, future)
        try:
            arguments = (request.call, self._receive_callback, token)
            if self._replica is None:
                # Only the thread of the loop closes such a client.
                self._require_open()
                error = self._library.client_call_keeping_lock(self._handle, *arguments)
            else:
                # The replica may answer a query at once.
                function = self._library.client_call
                error = _native.call_deferring_signals(self._use_handle, function, *arguments)
            if error != assent.ErrorCode.OK:
                raise NotDone(_native.get_error_detail())
        except NotDone as failure:
            del self._pending[token]
            future.set_exception(failure)
        return future

    @overload
    def call(
        self,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> asyncio.Future[_R]:
        ...

    @overload
    def call(
        self, method: Callable[Concatenate[_S, _P], _R], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> asyncio.Future[_R]:
        ...

    @overload
    def call(self, method: str, /, *args: object, **kwargs: object) -> asyncio.Future[Any]:
        ...

    def call(self, method: Any, /, *args: Any, **kwargs: Any) -> asyncio.Future[Any]:
        """Starts a command or a query. See Client.call()."""
        return self._start(Request(method, args, kwargs, self._class))

    @overload
    def call_local(
        self,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> asyncio.Future[_R]:
        ...

    @overload
    def call_local(
        self, method: Callable[Concatenate[_S, _P], _R], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> asyncio.Future[_R]:
        ...

    @overload
    def call_local(self, method: str, /, *args: object, **kwargs: object) -> asyncio.Future[Any]:
        ...

    def call_local(self, method: Any, /, *args: Any, **kwargs: Any) -> asyncio.Future[Any]:
        """Starts a query whose result may be stale. See Client.call_local()."""
        return self._start(Request(method, args, kwargs, self._class).make_local())

    @overload
    def call_idempotent(
        self,
        key: str,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> asyncio.Future[_R]:
        ...

    @overload
    def call_idempotent(
        self,
        key: str,
        method: Callable[Concatenate[_S, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> asyncio.Future[_R]:
        ...

    @overload
    def call_idempotent(
        self, key: str, method: str, /, *args: object, **kwargs: object
    ) -> asyncio.Future[Any]:
        ...

    def call_idempotent(
        self, key: str, method: Any, /, *args: Any, **kwargs: Any
    ) -> asyncio.Future[Any]:
        """Starts a command that runs only once for `key`. See Client.call_idempotent()."""
        return self._start(Request(method, args, kwargs, self._class).make_idempotent(key))

    @overload
    def watch(
        self,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> AsyncWatch[_R]:
        ...

    @overload
    def watch(
        self, method: Callable[Concatenate[_S, _P], _R], /, *args: _P.args, **kwargs: _P.kwargs
    ) -> AsyncWatch[_R]:
        ...

    @overload
    def watch(self, method: str, /, *args: object, **kwargs: object) -> AsyncWatch[Any]:
        ...

    def watch(self, method: Any, /, *args: Any, **kwargs: Any) -> AsyncWatch[Any]:
        """Starts following the result of a query. Raises NotDone beyond 4000 watches."""
        self._require_own_thread()
        request = Request(method, args, kwargs, self._class).make_watched()
        watch = self._start_watch(request)
        mailbox = self._mailboxes[watch] = Mailbox()
        cancel = functools.partial(self._stop_watch, watch)
        return AsyncWatch(request.decode, cancel, mailbox, lambda: self._request_change(watch))

    @overload
    async def wait_until(
        self,
        is_wanted: Callable[[_R], object],
        timeout: float,
        method: Callable[Concatenate[_S, Context, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> _R:
        ...

    @overload
    async def wait_until(
        self,
        is_wanted: Callable[[_R], object],
        timeout: float,
        method: Callable[Concatenate[_S, _P], _R],
        /,
        *args: _P.args,
        **kwargs: _P.kwargs,
    ) -> _R:
        ...

    @overload
    async def wait_until(
        self,
        is_wanted: Callable[[Any], object],
        timeout: float,
        method: str,
        /,
        *args: object,
        **kwargs: object,
    ) -> Any:
        ...

    async def wait_until(
        self,
        is_wanted: Callable[[Any], object],
        timeout: float,
        method: Any,
        /,
        *args: Any,
        **kwargs: Any,
    ) -> Any:
        """Waits for a result of a query. See Client.wait_until()."""
        with suppress(TimeoutError), self.watch(method, *args, **kwargs) as watch:
            async with asyncio.timeout(timeout):
                async for change in watch:
                    if not change.is_contact_lost and is_wanted(change.value):
                        return change.value
            raise NotDone("the client is closed")
        raise _make_timeout_error(method, timeout)

    async def join(self, timeout: float = 3.0) -> None:
        """Makes the client a member. See Client.join()."""
        await asyncio.to_thread(self._join, timeout)

    async def __aenter__(self: _Self) -> _Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Frees the client, in the thread of its loop. Outstanding calls raise OutcomeUnknown."""
        if self._handle is None or os.getpid() != self._process:
            return
        self._loop.remove_reader(self._fd)
        super().close()
        for request, future in self._pending.values():
            if not future.done() and not self._loop.is_closed():
                message = f"the client was closed before {request.name} returned"
                future.set_exception(OutcomeUnknown(message))
        self._pending.clear()
        while self._mailboxes and not self._loop.is_closed():
            self._mailboxes.popitem()[1].close()
