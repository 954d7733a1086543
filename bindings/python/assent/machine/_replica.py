"""A node's replica of a state machine, and the work that only the master performs."""

from __future__ import annotations

import asyncio
import ctypes
import logging
import os
import signal
import sys
import threading
import time
from traceback import format_exception_only
from typing import Any, Callable, Generic, Iterator, TypeVar

import assent

from . import _native
from ._client import Client, Connection
from ._errors import Fatal, Fenced
from ._driver import Driver, logger
from ._task import Handler, Mastership, PerClass, Task, assign_tasks

_S = TypeVar("_S")

# The logging levels for the priorities of syslog(3).
_LEVELS = [logging.CRITICAL] * 3 + [logging.ERROR, logging.WARNING] + [logging.INFO] * 2
_TASK_EXIT_SECONDS = 5.0
_TASK_POLL_SECONDS = 0.005
# A signal that another thread receives does not end a wait in the library, so waits are short.
_WAIT_MS = 500


class _ExitHook:
    """A sys.excepthook that gives the process the exit code of an uncaught Fatal, so that systemd
    does not keep restarting a program that does not fit its data.
    """

    def __init__(self) -> None:
        self._previous = sys.excepthook

    def __call__(self, kind: type[BaseException], error: BaseException, traceback: Any) -> None:
        self._previous(kind, error, traceback)
        if isinstance(error, Fatal) and not (sys.flags.inspect or hasattr(sys, "ps1")):
            sys.exit(error.exit_code)


class _ReplicaTask(Task):
    def __init__(self, replica: Replica[Any], function: Handler, number: int) -> None:
        super().__init__(function, number)
        self._replica, self._machine = replica, replica._driver.definition.cls

    def _begin_run(self) -> Client[Any]:
        self._replica._call_if_open(_native.library().replica_task_begin, self._number)
        return Client(self._machine, replica=self._replica, fencing_number=self._number)

    def _end_run(self, error: BaseException | None) -> None:
        failure = None
        if error is not None and not self.is_set():
            logger.error("the master task raised an exception", exc_info=error)
            lines = format_exception_only(type(error), error)
            failure = _native.encode_text("".join(lines).strip())
        elif error is not None and not isinstance(error, Fenced):
            logger.info("the master task failed after it was cancelled", exc_info=error)
        self._replica._call_if_open(_native.library().replica_task_end, failure)


class _TaskRunner:
    """Runs the tasks of all masterships in one thread, so that they never overlap."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._task: Task | None = None
        self._is_stopped = False
        self.thread = threading.Thread(target=self._run, name="assent master task", daemon=True)

    def replace_task(self, task: Task | None) -> None:
        with self._changed:
            if self._task:
                self._task.set()
            self._task = task
            self._changed.notify()

    def stop(self) -> None:
        with self._changed:
            self._is_stopped = True
            self.replace_task(None)

    def _run(self) -> None:
        task = None
        while True:
            with self._changed:
                while self._task is task and not self._is_stopped:
                    self._changed.wait()
                if self._is_stopped:
                    return
                task = self._task
            if task:
                task.run()


class Replica(Generic[_S]):
    """Keeps this node's object of a state machine equal to the objects on the other nodes.

    Call run(), await serve(), or call dispatch() whenever fileno() is readable. Only stop() and
    close() may be called from other threads. Messages go to the logger "assent.machine".
    """

    def __init__(
        self,
        machine: type[_S],
        group: str,
        directory: str | os.PathLike[str],
        *,
        address: str | None = None,
        while_master: Callable[[Mastership[_S]], object] | PerClass | None = None,
        signal_readiness: bool = True,
        checkpoint_bytes: int = 64 << 20,
        member_timeout: float = 3.0,
    ) -> None:
        """Locks `directory` and loads its checkpoint, without waiting for the daemon.

        `address` is the path of the local daemon's socket. `while_master` runs in its own thread
        whenever this replica has become master. A checkpoint starts after `checkpoint_bytes` of
        commands. The master reports the departure of a replica that is silent for `member_timeout`
        seconds. Raises Fatal.

        With `signal_readiness`, the replica notifies systemd when it has caught up.

        If the class has a PREVIOUS, give `while_master` as a dict from the classes to their
        functions or None. A class that has no entry uses that of its base class.

        If the program does not catch Fatal, it exits with the exception's `exit_code`.
        """
        if not isinstance(sys.excepthook, _ExitHook):
            sys.excepthook = _ExitHook()
        self._driver = Driver(machine)
        self._tasks = assign_tasks(while_master, self._driver.program)
        self._library = _native.library()
        # Protects the set of clients, and the handle against close().
        self._lock = threading.RLock()
        # Held by the thread that is dispatching or closing the replica.
        self._dispatch_lock = threading.RLock()
        self._process = os.getpid()
        self._clients: set[Connection[_S]] = set()
        self._is_closing = False
        self._runner = _TaskRunner() if while_master else None
        self._options = _native.ReplicaOptions(
            size=ctypes.sizeof(_native.ReplicaOptions),
            flags=_native.SIGNAL_READINESS * signal_readiness,
            group=group.encode(),
            directory=os.fsencode(directory),
            address=os.fsencode(address) if address else None,
            checkpoint_bytes=checkpoint_bytes,
            member_timeout_ms=_native.to_milliseconds(member_timeout),
            log=_native.LogFn(self._wrap_callback(self._log)),
        )
        if self._runner:
            self._options.mastership = _native.MastershipFn(self._wrap_callback(self._replace_task))
        self._handle = ctypes.c_void_p()
        try:
            self._driver.check(
                _native.call_deferring_signals(
                    self._library.replica_open, self._options, self._driver.type, None, self._handle
                )
            )
            if self._driver.fatal_error is not None:
                raise self._driver.fatal_error
            if self._runner:
                self._runner.thread.start()
        except BaseException:
            self.close()
            raise

    def _wrap_callback(self, callback: Callable[..., object]) -> Callable[..., None]:
        """Makes an exception in a callback that returns no status stop the replica."""

        def run(_object: int, *arguments: Any) -> None:
            try:
                callback(*arguments)
            except BaseException as error:
                self._driver.fatal_error = error
                self.stop()

        return run

    def _replace_task(self, number: int) -> None:
        function = self._tasks[self._driver.definition.cls] if number else None
        if self._runner:
            self._runner.replace_task(_ReplicaTask(self, function, number) if function else None)

    @staticmethod
    def _log(priority: int, message: bytes) -> None:
        level = _LEVELS[priority] if priority < len(_LEVELS) else logging.DEBUG
        logger.log(level, "%s", assent._text(message))

    def _get_handle(self) -> ctypes.c_void_p:
        if os.getpid() != self._process:
            message = "a child of fork() cannot use its parent's replica; open it after the fork"
            raise Fatal(message, assent.ErrorCode.BAD_HANDLE)
        if not self._handle:
            raise Fatal("the replica is closed", assent.ErrorCode.BAD_HANDLE)
        return self._handle

    def _open_client(self, client: Connection[_S], options: _native.ClientOptions) -> None:
        with self._lock:
            if self._is_closing:
                raise Fatal("the replica is closed", assent.ErrorCode.BAD_HANDLE)
            options.replica = self._handle
            client._open(options)
            self._clients.add(client)

    def _call_if_open(self, function: Callable[..., object], *arguments: object) -> None:
        with self._lock:
            if self._handle:
                function(self._handle, *arguments)

    def _forget_client(self, client: Connection[_S]) -> None:
        with self._lock:
            self._clients.discard(client)

    def fileno(self) -> int:
        """Returns the descriptor that is readable when dispatch() has work to do."""
        return int(self._library.replica_fd_get(self._get_handle()))

    def dispatch(self, timeout: float = 0) -> bool:
        """Waits up to `timeout` seconds for work and performs it. Returns False after stop().

        Raises Fatal if the replica cannot continue. Signal handlers run only after the work,
        so an exception from a handler, such as KeyboardInterrupt, leaves the replica intact.
        """
        timeout_ms = _native.to_milliseconds(timeout) if timeout else 0
        self._get_handle()
        return bool(_native.call_deferring_signals(self._dispatch, timeout_ms))

    def _call_dispatch(self, timeout_ms: int) -> int:
        with self._dispatch_lock:
            if not self._handle:
                return _native.ERROR_INTERRUPT
            return int(self._library.replica_dispatch(self._handle, timeout_ms))

    def _dispatch(self, timeout_ms: int) -> bool:
        error = self._call_dispatch(timeout_ms)
        if error == _native.ERROR_INTERRUPT:
            if runner := self._runner:
                runner.stop()
            if self._driver.fatal_error is not None:
                raise self._driver.fatal_error
            return False
        self._driver.check(error)
        return True

    def run(self) -> None:
        """Serves until stop() is called, and then closes the replica. In the main thread, SIGINT
        and SIGTERM call stop(), unless the program ignores them or has its own handlers.
        """
        replaced: dict[signal.Signals, Any] = {}

        def handle_signal(number: int, _frame: object) -> None:
            if os.getpid() == self._process:
                return self.stop()
            # A child of fork() inherits this handler, but has no replica to stop.
            signal.signal(number, replaced[signal.Signals(number)])
            signal.raise_signal(number)

        self._get_handle()
        try:
            if threading.current_thread() is threading.main_thread():
                for number in (signal.SIGINT, signal.SIGTERM):
                    if signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
                        replaced[number] = signal.signal(number, handle_signal)
            while _native.call_deferring_signals(self._dispatch, _WAIT_MS):
                pass
        finally:
            for number, handler in replaced.items():
                signal.signal(number, handler)
            self.close()

    async def serve(self) -> None:
        """Serves in the running event loop until stop() is called or the task is cancelled, and
        then closes the replica.
        """
        loop, fd = asyncio.get_running_loop(), self.fileno()
        readable = asyncio.Event()
        loop.add_reader(fd, readable.set)
        try:
            while self.dispatch():
                await readable.wait()
                readable.clear()
        finally:
            loop.remove_reader(fd)
            try:
                for _ in self._stop_task():
                    await asyncio.sleep(_TASK_POLL_SECONDS)
            finally:
                self.close()

    def stop(self) -> None:
        """Makes run() or serve() return. Any thread and any signal handler may call this method."""
        self._call_if_open(self._library.replica_stop)

    def close(self) -> None:
        """Cancels the master task and waits up to 5 seconds for it. Then closes the clients that
        refer to the replica, leaves the group and unlocks the directory. If another thread is in
        run(), that call returns. In a child of fork(), the method does nothing.
        """
        if os.getpid() != self._process:
            return
        self.stop()
        with self._dispatch_lock:
            if not self._handle:
                return
            try:
                for thread in self._stop_task():
                    thread.join(_TASK_POLL_SECONDS)
            finally:
                _native.call_deferring_signals(self._free_handle)

    def _stop_task(self) -> Iterator[threading.Thread]:
        """Cancels the master task, and yields its thread whenever the caller should wait."""
        runner, self._runner = self._runner, None
        if runner is None:
            return
        runner.stop()
        deadline = time.monotonic() + _TASK_EXIT_SECONDS
        while runner.thread.is_alive() and runner.thread is not threading.current_thread():
            if time.monotonic() > deadline:
                logger.warning("the master task has not returned, although it was cancelled")
                return
            # The group must not wait for this replica while the task finishes.
            _native.call_deferring_signals(self._call_dispatch, 0)
            yield runner.thread

    def _free_handle(self) -> None:
        with self._lock:
            self._is_closing = True
            clients = list(self._clients)
        for client in clients:
            client.close()
        with self._lock:
            handle, self._handle = self._handle, ctypes.c_void_p()
        self._library.replica_close(handle)

    def __enter__(self) -> Replica[_S]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
