"""The blocking client and the client for asyncio."""

from __future__ import annotations

import asyncio
import ctypes
import itertools
import os
import threading
from typing import TYPE_CHECKING, Any, Callable, Concatenate, Generic, ParamSpec, TypeVar, overload

import assent

from . import _native
from ._codec import Codec, Mismatch, Untyped, Use, parse
from ._context import Context
from ._definition import get_method
from ._errors import Invalid, NoResult, NotDone, OutcomeUnknown, make_error
from ._native import Kind, Reply, Status

if TYPE_CHECKING:
    from ._replica import Replica

_P = ParamSpec("_P")
_R = TypeVar("_R")
_S = TypeVar("_S")
_Self = TypeVar("_Self", bound="Connection[Any]")


class Request:
    """An encoded call, which knows how to decode its reply."""

    def __init__(
        self, method: Any, args: tuple[Any, ...], kwargs: dict[str, Any], local: bool = False
    ) -> None:
        self._result: Codec = Untyped()
        since = flags = 0
        self._module = None if isinstance(method, str) else method.__module__
        try:
            if isinstance(method, str):
                self.name, kind = method, Kind.QUERY if local else Kind.UNSPECIFIED
                if kwargs or "\0" in method:
                    raise Mismatch("a call by name takes a name and positional arguments")
                arguments = Untyped().encode(args, Use.ARGUMENT)
            else:
                target = get_method(method)
                self.name, kind, self._result = target.name, target.kind, target.signature.result
                arguments = target.signature.encode_arguments(args, kwargs)
                since, flags = target.since, target.flags
        except Mismatch as error:
            raise Invalid(f"invalid arguments for {self.name}: {error}") from None
        if kind is Kind.INTERNAL:
            raise Invalid(f"cannot call {self.name}, because it is internal")
        if local and kind is not Kind.QUERY:
            raise Invalid(f"cannot call {self.name} locally, because it is not a query")
        level = assent.Level.LOCAL if local else assent.Level.MASTER
        self.call = _native.Call(
            ctypes.sizeof(_native.Call), kind, self.name.encode(), arguments, len(arguments), level
        )
        self.call.since, self.call.flags = since, flags

    def decode(self, reply: Reply) -> Any:
        if reply.status != Status.OK:
            raise make_error(reply, self._module)
        try:
            return self._result.read(parse(reply.data, Use.RESULT))
        except Mismatch as error:
            raise NoResult(f"{self.name} ran, but its result is invalid: {error}") from None


class Caller(Generic[_S]):
    """The typed blocking calls that Client and the test kit share."""

    def _perform(self, request: Request) -> Any:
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
    def call(self, method: str, /, *args: object) -> Any:
        ...

    def call(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Calls a command or a query, such as Pool.allocate or "allocate", and returns its result.

        A command runs at most once. A query sees every command whose result any client had received
        when the query started. Raises a CallError.
        """
        return self._perform(Request(method, args, kwargs))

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
    def call_local(self, method: str, /, *args: object) -> Any:
        ...

    def call_local(self, method: Any, /, *args: Any, **kwargs: Any) -> Any:
        """Calls a query on the connected node, which needs no master. The result may be stale."""
        return self._perform(Request(method, args, kwargs, local=True))


class Connection(Generic[_S]):
    """Owns an assent_client_t, and keeps it alive while any thread uses it."""

    _handle: int | None = None

    def __init__(
        self,
        machine: type[_S],
        group: str | None = None,
        *,
        address: str | None = None,
        key: str | os.PathLike[str] | None = None,
        timeout: float = 5.0,
        replica: Replica[_S] | None = None,
        fencing_number: int = 0,
    ) -> None:
        """Opens a client without waiting for the daemon. It reconnects whenever necessary.

        `machine` is the class of the state machine, or `object` if you call methods only by name.
        `address` lists one or more daemons, and `key` is the key file for TCP addresses. `timeout`
        limits each call, in seconds. A `replica` in this process provides the group and the
        address, and closes the client when it is closed. With a `fencing_number`, commands run only
        while that number is current.
        """
        if not isinstance(machine, type):
            raise TypeError(f"expected the class of a state machine or 'object', got {machine!r}")
        self._library = _native.library()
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
            key=os.fsencode(key) if key else None,
            fencing_number=fencing_number,
        )
        if replica is None:
            self._open(options)
        else:
            replica._open_client(self, options)

    def _open(self, options: _native.ClientOptions) -> None:
        handle = ctypes.c_void_p()
        assent._check(self._library.client_open(options, handle))
        self._id = int(self._library.client_get_id(handle))
        self._handle = handle.value

    @property
    def id(self) -> int:
        """The number that Context.sender has in this client's commands."""
        return self._id

    def _use_handle(self, function: Callable[..., _R], *arguments: Any) -> _R:
        if os.getpid() != self._process:
            raise NotDone("a child of fork() cannot use its parent's client; open a new client")
        with self._changed:
            if self._is_closing:
                raise NotDone("the client is closed")
            self._user_count += 1
        try:
            return function(self._handle, *arguments)
        finally:
            with self._changed:
                self._user_count -= 1
                self._changed.notify_all()

    def _wait_for_reply(self, handle: int, function: Any, argument: Any) -> Reply:
        error, reply = _native.call_for_reply(function, handle, argument)
        if error != assent.OK:
            raise NotDone(_native.get_error_detail())
        if reply is None:
            raise OutcomeUnknown("the result was lost, because copying it raised an exception")
        return reply

    def _join(self, timeout: float) -> None:
        timeout_ms = _native.to_milliseconds(timeout)
        # Signals are deferred around _use_handle(), because a handler may close the client.
        reply = _native.call_deferring_signals(
            self._use_handle, self._wait_for_reply, self._library.client_join, timeout_ms
        )
        if reply.status != Status.OK:
            raise make_error(reply, None)

    def close(self) -> None:
        """Waits for the blocking calls of other threads and frees the client. A member takes up to
        a second to report its departure.
        """
        if self._handle is None or os.getpid() != self._process:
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
    """Calls the methods of a state machine and waits for the results. Any thread may use it."""

    def _perform(self, request: Request) -> Any:
        reply = _native.call_deferring_signals(
            self._use_handle, self._wait_for_reply, self._library.client_call_wait, request.call
        )
        return request.decode(reply)

    def join(self, timeout: float = 3.0) -> None:
        """Makes the client a member, and returns after the replicas have handled CLIENT_JOINED.

        They handle CLIENT_LEFT when the client is closed, or has been unreachable for `timeout`
        seconds (0.5 to 3600). Commands then raise Fenced until the client joins again.
        """
        self._join(timeout)


class AsyncClient(Connection[_S]):
    """Calls the methods of a state machine from one asyncio event loop.

    A call starts at once and returns a future. Commands run in the order in which they were
    started, and the commands of one iteration of the loop share a write. Cancelling a future does
    not cancel its command.
    """

    def _open(self, options: _native.ClientOptions) -> None:
        self._loop = asyncio.get_running_loop()
        self._tokens = itertools.count(1)
        self._pending: dict[int, tuple[Request, asyncio.Future[Any]]] = {}
        self._receive_callback = _native.ResultFn(self._receive)
        super()._open(options)
        self._fd = self._library.client_get_fd(self._handle)
        self._loop.add_reader(self._fd, self._dispatch)

    def _dispatch(self) -> None:
        if not self._is_closing:
            function = self._library.client_dispatch
            assent._check(_native.call_deferring_signals(self._use_handle, function, 0))

    def _receive(self, result: Any, token: int) -> None:
        request, future = self._pending.pop(token)
        if not future.cancelled():
            try:
                future.set_result(request.decode(_native.copy_result(result[0])))
            except BaseException as error:
                future.set_exception(error)

    def _start(self, request: Request) -> asyncio.Future[Any]:
        token, future = next(self._tokens), self._loop.create_future()
        self._pending[token] = (request, future)
        try:
            arguments = (self._library.client_call, request.call, self._receive_callback, token)
            # A replica in this process may answer a query at once.
            if self._replica is None:
                error = self._use_handle(*arguments)
            else:
                error = _native.call_deferring_signals(self._use_handle, *arguments)
            if error != assent.OK:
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
    def call(self, method: str, /, *args: object) -> asyncio.Future[Any]:
        ...

    def call(self, method: Any, /, *args: Any, **kwargs: Any) -> asyncio.Future[Any]:
        """Starts a command or a query. See Client.call()."""
        return self._start(Request(method, args, kwargs))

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
    def call_local(self, method: str, /, *args: object) -> asyncio.Future[Any]:
        ...

    def call_local(self, method: Any, /, *args: Any, **kwargs: Any) -> asyncio.Future[Any]:
        """Starts a query whose result may be stale. See Client.call_local()."""
        return self._start(Request(method, args, kwargs, local=True))

    async def join(self, timeout: float = 3.0) -> None:
        """Makes the client a member. See Client.join()."""
        await asyncio.to_thread(self._join, timeout)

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
