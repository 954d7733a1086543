"""Runs the master's task in a TestCluster, with the cluster's simulated time."""

from __future__ import annotations

import math
import threading
from typing import Any, Callable, cast

from ._client import Caller, Client, Request
from ._errors import TaskCancelled
from ._native import Reply
from ._task import Handler, Task
from ._watch import Watch

__tracebackhide__ = True

_MAX_TURN_SECONDS = 60.0


class TaskRun(Task):
    """A task that has its own thread, but runs only while the test's thread waits in resume(), so
    that a test is deterministic.
    """

    def __init__(self, cluster: Any, function: Handler, number: int) -> None:
        super().__init__(function, number)
        self.cluster = cluster
        # The simulated time at which the task's wait ends.
        self.wake_us = math.inf
        self._error: BaseException | None = None
        self._has_ended = False
        self._task_turn, self._test_turn = threading.Semaphore(0), threading.Semaphore(0)
        self.thread = threading.Thread(target=self._run, name="assent master task", daemon=True)
        self.thread.start()

    def resume(self) -> None:
        """Runs the task until it waits or returns, and raises the task's exception."""
        if self._has_ended:
            return
        self.wake_us = math.inf
        self._task_turn.release()
        if not self._test_turn.acquire(timeout=_MAX_TURN_SECONDS):
            self._has_ended = True
            self.set()
            raise RuntimeError(
                "the master task has run for a minute without waiting. It must wait in "
                "mastership.cancelled.wait() or in a watch, and return when it is cancelled."
            )
        error, self._error = self._error, None
        if error:
            raise error

    def exit_if_abandoned(self) -> None:
        if self._has_ended:
            raise SystemExit

    def wait(self, timeout: float | None = None) -> bool:
        self.wait_for(lambda: None, math.inf if timeout is None else timeout)
        return self.is_set()

    def wait_for(self, poll: Callable[[], Any], seconds: float) -> Any:
        """Returns the first true result of `poll`, or None at the timeout or the cancellation."""
        self.exit_if_abandoned()
        end_us = self.cluster._time_us + math.ceil(min(round(seconds * 1e6, 3), 2**62))
        result = None
        while not self.is_set() and not (result := poll()) and self.cluster._time_us < end_us:
            self.wake_us = end_us
            self._test_turn.release()
            self._task_turn.acquire()
        return result

    def _begin_run(self) -> Client[Any]:
        return cast(Client[Any], _TaskClient(self, self.cluster.add_client()))

    def _end_run(self, error: BaseException | None) -> None:
        if not self.is_set() or isinstance(error, AssertionError):
            self._error = error

    def _run(self) -> None:
        self._task_turn.acquire()
        self.run()
        self._has_ended = True
        self._test_turn.release()


class _TaskClient(Caller[Any]):
    def __init__(self, run: TaskRun, client: Any) -> None:
        self._run, self._client = run, client
        self.id, self._class = client.id, client._class
        self._is_cancelled = False

    def _cancel(self) -> None:
        self._is_cancelled = True

    def _require_uncancelled(self) -> None:
        self._run.exit_if_abandoned()
        if self._is_cancelled:
            raise TaskCancelled

    def close(self) -> None:
        self._client.close()

    def join(self, timeout: float = 3.0) -> None:
        self._require_uncancelled()
        self._client.join()

    def _perform(self, request: Request) -> Any:
        run, cluster = self._run, self._run.cluster
        if cluster._fenced_command == request.name and not run.is_set():
            cluster._fenced_command = None
            run.set()
        self._require_uncancelled()
        return self._client._perform(request)

    def _watch(self, request: Request) -> Watch[Any]:
        self._require_uncancelled()
        inner: Watch[Any] = self._client._watch(request)

        def poll() -> Reply | None:
            try:
                return inner._fetch(0)
            except EOFError:
                return None

        def fetch(seconds: float) -> Reply:
            reply: Reply | None = self._run.wait_for(poll, seconds)
            self._require_uncancelled()
            if reply is None:
                raise EOFError
            return reply

        return Watch(request.decode, inner.close, fetch, lambda: float(self._run.cluster.now))
