"""Implements the callbacks of assent_machine_type_t for one object."""

from __future__ import annotations

import ctypes
import dataclasses
import gc
import logging
import os
import time
from functools import partial
from typing import Any, Callable, Sequence

import assent

from . import _native
from ._carry import plan_fields
from ._codec import Mismatch, Tolerance, Use, Writer
from ._context import Context
from ._definition import Definition, Event, Method
from ._errors import Fatal, Refused
from ._loader import load_state
from ._native import Kind, Status, encode_text

logger = logging.getLogger("assent.machine")

# These exceptions depend on the condition of this process, so other replicas may not raise them.
# They stop the replica only in a confirmed command, which the other replicas may complete.
_LOCAL_ERRORS = (Fatal, MemoryError, RecursionError)
# A method raises SystemExit like any other exception, because signal handlers are postponed.
_METHOD_ERRORS = (Exception, SystemExit)
# Reading a member of an enumeration takes as long as calling a function.
_OK, _QUERY, _RESULT = int(Status.OK), Kind.QUERY, Use.RESULT


class Failure(Exception):
    """Ends a callback with a status other than OK."""

    def __init__(self, status: Status, message: str, name: str = "") -> None:
        super().__init__(message)
        self.status, self.message, self.name = status, message, name


def _fork() -> int:
    """Forks the process that writes a checkpoint. The child has only the calling thread, and the
    runtime keeps its signals blocked.
    """
    parent, was_collecting = os.getpid(), gc.isenabled()
    # In the child, the collector would copy every page that holds an object, and would run
    # finalizers that may need the locks of other threads or affect the parent's files.
    gc.disable()
    try:
        return os.fork()
    except BaseException as error:
        if os.getpid() != parent:
            os._exit(1)
        ctypes.set_errno(getattr(error, "errno", None) or 0)
        return -1
    finally:
        if was_collecting and os.getpid() == parent:
            gc.enable()


class Driver:
    """Owns the object of a state machine, and the C description through which it is called.

    `program` describes the newest class. `definition` and `object` belong to the group's version.
    """

    def __init__(self, cls: type) -> None:
        self.program = Definition(cls)
        # The exception that has stopped the replica.
        self.fatal_error: BaseException | None = None
        self._library = _native.library()
        self._status = ctypes.c_int()
        self._process = os.getpid()
        self._retained: list[object] = []
        self._next_log_times: dict[tuple[str, type], float] = {}
        self._types: list[_native.MachineType] = []
        for self.definition in reversed(self.program.list_versions()):
            self.object = self.definition.create_object()
            try:
                self.write_state(lambda piece: None)
                self._adopt_fields(self.object)
            except Failure as failure:
                raise TypeError(failure.message) from None
            self._types.append(self._describe_type(self.definition))
        self.type = self._types[-1]

    def _describe_type(self, definition: Definition) -> _native.MachineType:
        methods = [
            _native.Method(
                m.name.encode(),
                m.kind,
                str(m.signature).encode(),
                m.flags | _native.MethodFlag.SHARE_WATCHES,
            )
            for m in definition.methods
        ]
        schema = definition.encode_schema()
        return _native.MachineType(
            size=ctypes.sizeof(_native.MachineType),
            version=definition.version,
            methods=(_native.Method * len(methods))(*methods),
            method_count=len(methods),
            schema=schema,
            schema_length=len(schema),
            check_arguments=_native.CheckFn(
                self._wrap_callback(partial(self._check_arguments, definition))
            ),
            execute=_native.ExecuteFn(self._wrap_callback(self._execute)),
            handle_event=_native.EventFn(self._wrap_callback(self._handle_event)),
            create=_native.HandlerFn(self._wrap_callback(partial(self._create, definition))),
            upgrade=_native.HandlerFn(self._wrap_callback(partial(self._upgrade, definition))),
            save=_native.SaveFn(self._wrap_callback(self._save)),
            load=_native.LoadFn(self._wrap_callback(partial(self._load, definition))),
            fork=_native.ForkFn(_fork),
            status=ctypes.pointer(self._status),
            previous=ctypes.addressof(self._types[-1]) if self._types else None,
            has_create_handler=Event.CREATED in definition.handlers,
            has_upgrade_handler=definition.upgrade_handler is not None,
        )

    def check(self, error: int) -> None:
        """Raises the exception for the result of a C function that may have run callbacks."""
        if self.fatal_error is not None and not isinstance(self.fatal_error, Exception):
            raise self.fatal_error
        if error != assent.ErrorCode.OK:
            message = _native.get_error_detail()
            raise Fatal(message, assent._to_error(error)) from self.fatal_error

    def _wrap_callback(self, callback: Callable[..., None]) -> Callable[..., int]:
        """Converts the exceptions of a callback, whose last argument is the output, to a status.

        If an exception escapes nevertheless, ctypes returns an arbitrary value. The runtime
        therefore reads the status from `_status`, which it sets to FATAL before each callback.
        """

        def run(_object: int, *arguments: Any) -> int:
            try:
                try:
                    callback(*arguments)
                    status = _OK
                except Failure as failure:
                    name, message = encode_text(failure.name), encode_text(failure.message)
                    self._library.output_error_set(arguments[-1], name, message)
                    status = failure.status
            except BaseException as error:
                self.fatal_error, status = error, Status.FATAL
                message = encode_text(f"it raised {error!r}")
                self._library.output_error_set(arguments[-1], None, message)
            self._status.value = status
            return status

        return run

    def _decode_arguments(self, method: Method, data: bytes) -> Sequence[Any]:
        try:
            return method.signature.decode_arguments(data)
        except Mismatch as error:
            message = f"invalid arguments for {method.name}{method.signature}: {error}"
        except _METHOD_ERRORS as error:  # from the author's __hash__, _missing_ or conversion
            if method.kind is not _QUERY and isinstance(error, _LOCAL_ERRORS):
                raise
            message = f"decoding the arguments for {method.name} raised {type(error).__name__}"
        raise Failure(Status.INVALID, message)

    def _check_arguments(
        self, definition: Definition, number: int, data: Any, length: int, _output: int
    ) -> None:
        try:
            self._decode_arguments(definition.methods[number], data[:length])
        except _LOCAL_ERRORS as error:
            raise Failure(Status.FAILED, str(error) or type(error).__name__) from error

    def _execute(self, number: int, data: Any, length: int, context: int, output: int) -> None:
        method = self.definition.methods[number]
        arguments = self._decode_arguments(method, data[:length])
        result = self.run(method, arguments, context)
        self._library.output_write(output, result, len(result))

    def _handle_event(self, event: int, context: int, _output: int) -> None:
        if method := self.definition.handlers.get(event):
            self.run(method, [], context)

    def _create(self, definition: Definition, context: int, output: int) -> None:
        if definition is not self.definition:
            # In a child of fork(), freeing the state would copy all of its pages.
            if os.getpid() != self._process:
                self._retained.append(self.object)
            self.definition = definition
            self._adopt_fields(definition.create_object())
        self._handle_event(Event.CREATED, context, output)

    def _upgrade(self, definition: Definition, context: int, _output: int) -> None:
        old = self.object
        # A handler reads the old object while it changes the new one.
        copies = definition.upgrade_handler is not None
        fields = plan_fields(self.definition.state, definition.state, definition.discards, copies)
        self.definition = definition
        try:
            new = definition.create_object()
            for name, convert in fields.items():
                object.__setattr__(new, name, convert(getattr(old, name)))
            self._adopt_fields(new)
            if definition.upgrade_handler:
                self.run(definition.upgrade_handler, [old], context)
                self._adopt_fields(self.object)
        except Failure:
            raise
        except _METHOD_ERRORS as error:
            raise Failure(Status.FAILED, f"building the new state raised {error!r:.400}") from error

    def make_context(self, address: int) -> Context:
        return Context(address)

    def run(self, method: Method, arguments: Sequence[Any], context_address: int) -> bytes:
        """Runs a method and returns its encoded result, or raises Failure."""
        signature, context = method.signature, None
        try:
            try:
                if signature.takes_context:
                    context = self.make_context(context_address)
                    context._class = type(self.object)
                    value = method.invoke(self.object, context, *arguments)
                else:
                    value = method.invoke(self.object, *arguments)
                return signature.result.encode(value, _RESULT)
            except Refused as refusal:
                name, message = refusal.name, str(refusal) or refusal.name
        except _METHOD_ERRORS as error:
            # The runtime contains every failure of a migration.
            can_continue = method.kind is Kind.QUERY or method.is_upgrade
            if isinstance(error, _LOCAL_ERRORS) and not can_continue:
                raise
            self.report_exception(method, error)
            # The text of an exception may contain addresses, or depend on the version of Python.
            message = f"{method.name} raised {type(error).__name__}; see the log of a replica"
            if method.is_upgrade:
                # This text reaches the other replicas through the ledger, so it may differ.
                message = f"{method.name} raised {error!r:.400}"
            if isinstance(error, Mismatch):
                message = f"{method.name} returned an invalid result: {error}"
            raise Failure(Status.FAILED, message) from error
        finally:
            if context:
                context._address = 0
        raise Failure(Status.REFUSED, message, name)

    def report_exception(self, method: Method, error: BaseException) -> None:
        """Logs each kind of exception of a method at most once per minute."""
        key, now = (method.name, type(error)), time.monotonic()
        if now >= self._next_log_times.get(key, now):
            self._next_log_times[key] = now + 60
            logger.error("%s failed", method.function.__qualname__, exc_info=error)

    def write_state(
        self, sink: Callable[[bytes], None], tolerance: Tolerance | None = None
    ) -> None:
        out = Writer(Use.STATE, sink, tolerance)
        try:
            self.definition.state.write(self.object, out)
        except Mismatch as error:
            error.within(self.definition.cls.__name__)
            raise Failure(Status.FAILED, f"cannot save the state: {error}") from error
        out.flush()

    def _save(self, output: int) -> None:
        def write_piece(piece: bytes) -> None:
            self._library.output_write(output, piece, len(piece))

        tolerance = Tolerance()
        self.write_state(write_piece, tolerance)
        if tolerance.counts:
            # A second pass finds the first path, because tracking paths would slow every save.
            try:
                self.write_state(lambda piece: None)
            except Failure as failure:
                self._library.output_error_set(output, None, encode_text(str(failure.__cause__)))

    def _adopt_fields(self, source: Any) -> None:
        """Moves the fields into a new object, which then rebuilds its derived attributes."""
        self.object = self.definition.create_object()
        for field in dataclasses.fields(source):
            object.__setattr__(self.object, field.name, getattr(source, field.name))
        if handler := self.definition.load_handler:
            handler(self.object)

    def _load(self, definition: Definition, data: Any, length: int, _output: int) -> None:
        self.definition = definition
        # The old state is freed first, so that two large states never exist at once.
        self.object = self.definition.create_object()
        try:
            loaded = load_state(definition.state, data[:length])
        except Mismatch as error:
            error.within(self.definition.cls.__name__)
            raise Failure(Status.FAILED, f"cannot load the state: {error}") from None
        self._adopt_fields(loaded)
