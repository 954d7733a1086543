"""Tests a state machine without a daemon, under pytest, unittest or any other framework.

    def test_lease_expires():
        pool = TestCluster(Pool)
        pool.call(Pool.allocate, "alice", 60)
        pool.advance(60)
        assert pool.call(Pool.list) == {}

A TestCluster runs several replicas in this process and compares them after every method. It raises
Divergence as soon as a method breaks a rule of replication.
"""

from __future__ import annotations

import copy
import ctypes
import dataclasses
import enum
import math
import os
import random
import threading
import weakref
from collections import Counter, deque
from datetime import timedelta
from itertools import combinations
from typing import Any, Callable, Collection, Mapping, Sequence, TypeVar

import assent

from . import _native
from ._client import Caller, Request
from ._codec import _IMMUTABLE, Mismatch, Tolerance, Untyped, Use, parse
from ._context import Context
from ._definition import Event, Method, get_method
from ._errors import Failed, NotDone
from ._driver import Failure, Driver
from ._native import Kind, Reply, Status
from ._perturb import Environment
from ._task import Mastership, PerClass, assign_tasks
from ._test_task import TaskRun
from ._watch import Mailbox, Watch

__all__ = ["Divergence", "TestClient", "TestCluster"]

# pytest omits the frames of this module from tracebacks, so that a failure points at the test.
__tracebackhide__ = True

_S = TypeVar("_S")
_MAX_TIMER_STEPS = 100_000
_MAX_CHECKED_QUERIES = 32
_CONTAINERS = (list, tuple, deque, set, frozenset, dict)
_ABSENT = "absent"
_EXPELLED = Reply(Status.FENCED, 108, b"", "", "the membership has ended. Join again", 0, 0, 0)
_GENERAL_CAUSES = (
    "the method depends on something other than the state, its arguments and the context, such as "
    "the clock, a random number, an address, a global variable or a file"
)
_VERSION_CAUSE = (
    "the class of the group's version, or a helper that it uses, was edited (restore it, and make "
    "the change in a class with a higher VERSION)"
)


class Divergence(AssertionError):
    """A method broke a rule of replication. The cluster cannot continue."""


def _shorten(text: str) -> str:
    return text if len(text) <= 120 else text[:117] + "..."


def _describe(value: Any, depth: int = 0) -> str:
    """Returns a text that is equal for equal values, including those that cannot be saved."""
    if value is None or isinstance(value, (int, float, str, bytes, bytearray, enum.Enum)):
        return repr(value)
    if type(value) in _IMMUTABLE:
        return str(value)
    if depth > 16:
        return "..."
    if isinstance(value, dict):
        pairs = (f"{_describe(k, depth + 1)}: {_describe(v, depth + 1)}" for k, v in value.items())
        return "{" + ", ".join(pairs) + "}"
    if isinstance(value, (set, frozenset)):
        return "{" + ", ".join(sorted(_describe(item, depth + 1) for item in value)) + "}"
    if isinstance(value, _CONTAINERS):
        return "[" + ", ".join(_describe(item, depth + 1) for item in value) + "]"
    if _is_record(value):
        return type(value).__name__ + _describe(_get_attributes(value), depth + 1)
    return f"<{type(value).__name__}>"


def _is_record(value: Any) -> bool:
    if isinstance(value, tuple):
        return hasattr(value, "_asdict")
    return dataclasses.is_dataclass(value) and not isinstance(value, type)


def _get_attributes(record: Any) -> dict[str, Any]:
    if isinstance(record, tuple):
        return dict(getattr(record, "_asdict")())
    fields = {field.name: getattr(record, field.name, None) for field in dataclasses.fields(record)}
    return {**fields, **getattr(record, "__dict__", {})}


class _Image:
    """A copy of an object as a table from paths, such as "self.leases['bob']", to values."""

    def __init__(
        self, root: Any, caches: Collection[str], name: str = "self", has_on_load: bool = False
    ) -> None:
        self.values: dict[str, str] = {}
        # The attributes that an @on_load method may have built. Their values are not compared,
        # because an index such as a heap can have several correct forms.
        self.derived: dict[str, str] = {}
        self._has_on_load = has_on_load
        # Describes the places that refer to the same mutable object.
        self.aliases: list[str] = []
        self._caches = caches
        self._paths: dict[int, str] = {}
        self._add(name, root, ())

    def _add(self, path: str, value: Any, ancestors: tuple[int, ...]) -> None:
        is_record = _is_record(value)
        if isinstance(value, (list, deque, set, dict)) or (is_record and not value.__hash__):
            if (first := self._paths.setdefault(id(value), path)) != path:
                self.aliases.append(f"{first} and {path} are one object, but two after a restart")
        if id(value) in ancestors:
            return
        ancestors += (id(value),)
        if is_record:
            self.values[path] = "an object"
            fields = getattr(value, "__dataclass_fields__", None)
            for name, item in _get_attributes(value).items():
                if name in self._caches:
                    continue
                if self._has_on_load and fields is not None and name not in fields:
                    self.values[f"{path}.{name}"] = "set"
                    self.derived.update(_Image(item, self._caches, f"{path}.{name}").values)
                else:
                    self._add(f"{path}.{name}", item, ancestors)
        elif isinstance(value, dict):
            self.values[path] = "a dict"
            for key, item in value.items():
                self._add(f"{path}[{_describe(key)}]", item, ancestors)
            self.values[f"list({path})"] = _describe(list(value))
        elif isinstance(value, (list, tuple, deque)):
            self.values[path] = "a sequence"
            for position, item in enumerate(value):
                self._add(f"{path}[{position}]", item, ancestors)
            self.values[f"len({path})"] = str(len(value))
        else:
            self.values[path] = _describe(value)


def _find_difference(first: dict[str, str], second: dict[str, str]) -> tuple[str, str, str] | None:
    """Returns the first path whose values differ, and both values."""
    if first != second:
        for path in {**first, **second}:
            if first.get(path) != second.get(path):
                values = (_shorten(table.get(path, _ABSENT)) for table in (first, second))
                return path, next(values), next(values)
    return None


@dataclasses.dataclass
class _Execution:
    """The record of one run of a method on one replica."""

    title: str
    kind: Kind
    before: _Image
    after: _Image
    failure: Failure | None
    # The result or the error, as a table like that of an image.
    outcome: dict[str, str]
    # The timers that the method has set or cancelled.
    timers: dict[str, str]
    # A change of the attributes of the class, which are not part of any replica.
    class_change: tuple[str, str, str] | None
    uses: list[str]
    is_upgrade: bool


class _Replica(Driver):
    """An assent_machine_t that records every run of a method."""

    def __init__(self, cls: type, number: int, caches: Collection[str], now: float) -> None:
        self.cls, self.number, self._caches = cls, number, caches
        self.environment = Environment(number)
        with self.environment.activate(cls, now):
            super().__init__(cls)
        self.executions: list[_Execution] = []
        # The topics that the last step has notified, or on which it depends.
        self.topics: set[str] = set()
        # A real replica cannot reject the writes that it replays.
        self.is_replaying = False
        self._context = Context(0)
        self.handle = ctypes.c_void_p()
        self.check(self._library.machine_create(self.type, None, self.handle))
        weakref.finalize(self, self._library.machine_destroy, self.handle)

    def take_image(self) -> _Image:
        return _Image(self.object, self._caches, has_on_load=bool(self.definition.load_handler))

    def _describe_class(self) -> dict[str, str]:
        return {
            f"{base.__name__}.{name}": _describe(value)
            for base in self.definition.cls.__mro__
            for name, value in vars(base).items()
            if not name.startswith("__") and name not in self._caches
        }

    def report_exception(self, method: Method, error: BaseException) -> None:
        """Logs nothing, because the test receives the exception as the cause of Failed."""

    def _check_arguments(self, *arguments: Any) -> None:
        if not self.is_replaying:
            super()._check_arguments(*arguments)

    def _adopt_fields(self, source: Any) -> None:
        if not (handler := self.definition.load_handler):
            return super()._adopt_fields(source)
        before: list[bytes] = []
        after: list[bytes] = []
        self.object = source
        self.write_state(before.append, Tolerance())
        super()._adopt_fields(source)
        self.write_state(after.append, Tolerance())
        if before != after:
            message = f"the @on_load method {handler.__name__} has changed a field"
            raise Failure(Status.FAILED, message)

    def make_context(self, address: int) -> Context:
        self._context = Context(address)
        return self._context

    def run(self, method: Method, arguments: Sequence[Any], context_address: int) -> bytes:
        self._context = Context(0)
        title = f"{method.name}({', '.join(_shorten(_describe(value)) for value in arguments)})"
        before, class_before = self.take_image(), self._describe_class()
        self.environment.uses = []
        result, failure = b"", None
        try:
            result = super().run(method, arguments, context_address)
            value = method.signature.result.read(parse(result, Use.RESULT))
            outcome = {"the outcome": "success", **_Image(value, (), "result").values}
        except Failure as error:
            failure = error
            outcome = {"the outcome": error.name or "Failed", "the message": repr(error.message)}
        timers = {
            f"the timer {name!r}": _describe_timer(timer)
            for name, timer in self._context._timer_changes.items()
        }
        self.topics |= self._context._topics
        self.executions.append(
            _Execution(
                title,
                method.kind,
                before,
                self.take_image(),
                failure,
                outcome,
                timers,
                _find_difference(class_before, self._describe_class()),
                self.environment.uses,
                method.is_upgrade,
            )
        )
        if failure:
            raise failure
        return result

    def step(self, step: _native.Step) -> Reply:
        self.executions, self.topics = [], set()
        with self.environment.activate(self.cls, step.time_us / 1e6):
            return self._call(self._library.machine_step, step)

    def save(self) -> bytes:
        return self._call(self._library.machine_save).data

    def load(self, checkpoint: bytes, now: float) -> None:
        with self.environment.activate(self.cls, now):
            self.check(self._library.machine_load(self.handle, checkpoint, len(checkpoint)))

    def load_backup(self, path: str | os.PathLike[str], group: str | None, now: float) -> None:
        name = group.encode() if group else None
        with self.environment.activate(self.cls, now):
            self.check(self._library.machine_load_backup(self.handle, os.fsencode(path), name))

    def get_position(self) -> _native.Position:
        position = _native.Position()
        self.check(self._library.machine_position_get(self.handle, position))
        return position

    def _call(self, function: Any, *arguments: Any) -> Reply:
        error, reply = _native.call_for_reply(function, self.handle, *arguments)
        self.check(error)
        assert reply is not None
        return reply

    def get_next_timer_us(self) -> int | None:
        due_us, method = ctypes.c_uint64(), ctypes.c_char_p()
        error = self._library.machine_next_timer_get(self.handle, due_us, method)
        return due_us.value if error == assent.ErrorCode.OK else None


def _describe_timer(timer: tuple[int, bool, str, bytes] | None) -> str:
    if timer is None:
        return "cancelled"
    delay_us, repeats, method, arguments = timer
    when = "every" if repeats else "in"
    return f"{method}{_describe(parse(arguments, Use.ARGUMENT))} {when} {delay_us / 1e6} s"


@dataclasses.dataclass
class _Write:
    """A confirmed step, which another build must be able to repeat."""

    step: _native.Step
    title: str
    reply: Reply
    # The replica to which `step.announced` points.
    announced: _Replica | None


@dataclasses.dataclass(eq=False)
class _WatchedQuery:
    """A query that is repeated after each write. It has no mailbox if the test did not watch it,
    and then only serves to check the query's topics.
    """

    request: Request
    client: TestClient[Any]
    reply: Reply
    topics: set[str]
    mailbox: Mailbox | None = None
    is_expulsion_due: bool = False


def _get_outcome(reply: Reply) -> tuple[int, bytes, str]:
    return reply.status, reply.data, reply.error_name


def _describe_reply(reply: Reply) -> str:
    if reply.status != Status.OK:
        return reply.error_name or repr(reply.message)
    return _shorten(_describe(Untyped().read(parse(reply.data, Use.RESULT))))


class TestCluster(Caller[_S]):
    """Several replicas of a state machine, with a simulated clock. Use it in one thread only.

    The calls work as in Client, and act for the principal "user:test" on node 1. A watch never
    waits, so its iteration ends when it has no new result. The replicas are numbered from 1. The
    last replica is restarted from a checkpoint after every step.
    """

    # Tells pytest that this class contains no tests, despite its name.
    __test__ = False

    def __init__(
        self,
        machine: type[_S],
        *,
        replicas: int = 3,
        seed: int = 0,
        now: float = 1_800_000_000,
        caches: Collection[str] = (),
    ) -> None:
        """`seed` determines the seeds of the commands, and `now` is the initial time in seconds
        since 1970. `caches` names attributes that are deliberately missing from checkpoints.
        """
        if replicas < 2:
            raise ValueError(f"invalid number of replicas {replicas}: expected at least 2")
        self._time_us = round(now * 1_000_000)
        self._caches = frozenset(caches)
        self._random = random.Random(seed)
        self._index = 0
        self._command_count = 0
        self._client_count = 0
        self._divergence: Divergence | None = None
        self._replicas = [
            _Replica(machine, number, self._caches, now) for number in range(1, replicas + 1)
        ]
        self._watches: list[_WatchedQuery] = []
        # A checkpoint from the start of the group's version, and the writes since then.
        self._checkpoint = b""
        self._writes: list[_Write] = []
        # The values of the wrong type that a backup has brought, counted by their classes.
        self._mistyped: Counter[type] = Counter()
        self._task_run: TaskRun | None = None
        # The argument of while_master(), and the class for which the task has last started.
        self._tasks: PerClass | None = None
        self._task_class: type | None = None
        self._fencing_number = 0
        self._fenced_command: str | None = None
        self._client = self.add_client()
        self._compare_states("the initial state")
        self._step(announced=self._replicas[0])
        self._start_history()

    @property
    def now(self) -> float:
        """The simulated time in seconds since 1970. Only advance() changes it."""
        return self._time_us / 1_000_000

    @property
    def _class(self) -> type:  # type: ignore[override]
        return self._replicas[0].definition.cls

    @property
    def _version(self) -> int:
        return self._replicas[0].definition.version

    @property
    def state(self) -> _S:
        """A copy of the object of replica 1, which has the class of the group's version."""
        state: _S = copy.deepcopy(self._replicas[0].object)
        return state

    def add_client(
        self, node: int = 1, principal: str = "user:test", version: int = 0
    ) -> TestClient[_S]:
        """Returns a client with a new ID that is connected through `node`. `version` is that of
        the class with which the client was written, by default that of each called method.
        """
        self._client_count += 1
        return TestClient(self, self._client_count, node, principal, version)

    def load_backup(self, path: str | os.PathLike[str], group: str | None = None) -> None:
        """Replaces the state and the time with those in a backup, a snapshot file or a replica's
        checkpoint. `group` selects one of several groups in a backup. If the backup is from an
        earlier version, its class runs until upgrade(). Only a checkpoint can be read without
        assentctl in the PATH. Raises Fatal.
        """
        source = self._replicas[0]
        source.load_backup(path, group, self.now)
        position, checkpoint = source.get_position(), source.save()
        self._index, self._time_us = position.index, position.time_us or self._time_us
        for replica in self._replicas:
            replica.load(checkpoint, self.now)
        tolerance = Tolerance()
        source.write_state(lambda piece: None, tolerance)
        self._mistyped = tolerance.counts
        self._repeat_watches("the backup", None, _native.RESULT_RESTORED)
        self._start_history()
        for replica in {replica.cls: replica for replica in self._replicas}.values():
            self._step(node=replica.number, announced=replica)

    def advance(self, duration: float | timedelta) -> None:
        """Advances the time by `duration` seconds, and runs each timer at the time at which it is
        due. Raises Failed if the command of a timer raises an unexpected exception.
        """
        seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
        if seconds < 0:
            raise ValueError(f"cannot advance by {seconds} seconds: the time never decreases")
        end_us = self._time_us + round(seconds * 1_000_000)
        for _ in range(_MAX_TIMER_STEPS):
            due_us = self._replicas[0].get_next_timer_us()
            wake_us = self._task_run.wake_us if self._task_run else math.inf
            if due_us is not None and due_us <= min(end_us, wake_us):
                self._time_us = max(self._time_us, due_us)
                self._step()
            elif wake_us <= end_us:
                self._time_us = max(self._time_us, int(wake_us))
                self._resume_task()
            else:
                self._time_us = end_us
                return
        raise RuntimeError(
            f"timers or the master task ran {_MAX_TIMER_STEPS} times in one call of advance(). "
            "Check for a timer that sets itself without a delay, or advance in smaller steps."
        )

    def while_master(self, task: Callable[[Mastership[_S]], object] | PerClass) -> None:
        """Starts `task` as the master's Replica would, in place of any earlier task.

        The task and the test take turns. Each method of the cluster returns when the task waits in
        `cancelled.wait()` or in a watch, which use the simulated time. That method also raises the
        task's exceptions. A dict gives the task of each class, including those of later upgrades.
        """
        self.stop_master_task()
        self._tasks = task if isinstance(task, Mapping) else {self._replicas[0].cls: task}
        self._resume_task()

    def stop_master_task(self) -> None:
        """Cancels the task, and waits until it has returned."""
        self._tasks = self._task_class = None
        run, self._task_run = self._task_run, None
        if run:
            run.set()
            run.resume()

    def fail_over(self) -> None:
        """Cancels the task, and starts it again with a higher fencing number."""
        if self._tasks is None:
            raise RuntimeError("call while_master() before fail_over()")
        self.while_master(self._tasks)

    def fail_over_before(self, command: Callable[..., object]) -> None:
        """Causes one failover when the task next calls `command`. That call raises Fenced, so the
        next run of the task repeats the work that the command would have recorded.
        """
        if get_method(command).kind is not Kind.COMMAND:
            raise TypeError("fail_over_before() takes a command that clients can call")
        self._fenced_command = command.__name__

    def _resume_task(self) -> None:
        if self._tasks is None:
            return
        first = self._replicas[0]
        function = assign_tasks(self._tasks, first.program)[first.definition.cls]
        if self._task_class is None:
            self._task_class = first.definition.cls
            self._fencing_number += 1
            self._task_run = TaskRun(self, function, self._fencing_number) if function else None
        elif self._task_class is not first.definition.cls:
            return self.fail_over()
        run = self._task_run
        if run and run.thread is not threading.current_thread():
            run.resume()
            if self._divergence:
                raise self._divergence
            if run.is_set():
                self.fail_over()

    def join_node(self, node: int) -> None:
        """Reports that the replica of `node` has joined. Initially, no node is a member."""
        self._step(self._get_node_client(node), node, event=Event.NODE_JOINED)

    def leave_node(self, node: int) -> None:
        """Reports that the replica of `node` has left."""
        self._step(self._get_node_client(node), node, event=Event.NODE_LEFT)

    @staticmethod
    def _get_node_client(node: int) -> int:
        return (1 << 32) + node

    def restart(self, replica: int | None = None, *, machine: type | None = None) -> None:
        """Restarts one replica, or all, from a checkpoint. With `machine`, the replica then runs
        that program, as in a rolling upgrade or a rollback. Its class for the group's version must
        reproduce all commands so far. Raises Fatal if the program does not fit the data.
        """
        if replica is not None and not 1 <= replica <= len(self._replicas):
            raise ValueError(f"invalid replica {replica}: expected 1 to {len(self._replicas)}")
        for number in range(1, len(self._replicas) + 1) if replica is None else [replica]:
            old = self._replicas[number - 1]
            new = self._make_replica(machine or old.cls, number, old.save())
            if all(other.definition.cls is not new.definition.cls for other in self._replicas):
                self._check_history(old, new)
            self._replicas[number - 1] = new
            self._compare_states(f"the restart of replica {number}")
            if new.cls is not old.cls:
                self._step(node=number, announced=new)

    def upgrade(self, machine: type | None = None, *, force: bool = False) -> None:
        """Restarts all replicas with `machine`, if it is given, and switches to their version, like
        "assentctl machine upgrade". Raises Failed if the migration fails, after which the cluster
        continues with the old version and its state. Unless `force` is true, that also happens if
        old clients could no longer call a method, and the message lists those methods.
        """
        if machine:
            self.restart(machine=machine)
        version, step = self._version, self._make_step(0, 0)
        step.upgrades = 2 if force else 1
        reply = self._run_write(step, None)
        if self._version == version:
            raise Failed(reply.message or "not all replicas run the same build of a newer version")
        self._compare_states(f"the switch to version {self._version}")
        self._check_checkpoint(f"the switch to version {self._version}")

    def _make_replica(self, cls: type, number: int, checkpoint: bytes | None = None) -> _Replica:
        replica = _Replica(cls, number, self._caches, self.now)
        if checkpoint is not None:
            replica.load(checkpoint, self.now)
        return replica

    def _perform(self, request: Request) -> Any:
        return self._client._perform(request)

    def _watch(self, request: Request) -> Watch[Any]:
        return self._client._watch(request)

    # ---- Steps

    def _make_step(self, client: int, node: int) -> _native.Step:
        if self._divergence:
            raise self._divergence
        return _native.Step(
            size=ctypes.sizeof(_native.Step),
            version=min(replica.program.version for replica in self._replicas),
            time_us=self._time_us,
            index=self._index,
            client=client,
            node=node,
        )

    def _step(
        self, client: int = 0, node: int = 0, *, event: int = 0, announced: _Replica | None = None
    ) -> None:
        """Runs a step without a call. An announcement does what the join of a real replica does."""
        step = self._make_step(client, node)
        step.event = event
        step.announced = announced.handle if announced else None
        self._run_write(step, announced)

    def _find_version(self, request: Request) -> int:
        """Returns the version of the class that has the called method."""
        known = [each for replica in self._replicas for each in replica.program.list_versions()]
        for definition in (self._replicas[0].definition, *known):
            if getattr(definition.cls, request.name, None) is request._method:
                return definition.version
        return int(request.call.version)

    def _call(self, request: Request, client: TestClient[Any]) -> Any:
        request.call.version = client._own_version or self._find_version(request)
        step = self._make_step(client.id, client._node)
        step.call, step.principal = ctypes.pointer(request.call), client._principal.encode()
        # As in a cluster, a query needs only one replica that has the method.
        answering = [replica for replica in self._replicas if _has_query(replica, request.name)]
        if not answering:
            return request.decode(_EXPELLED if client._is_expelled else self._run_write(step, None))
        _, reply = self._run_step(step, answering)
        _raise_failure(answering[0].executions)
        if answering[0].topics and len(self._watches) < _MAX_CHECKED_QUERIES:
            self._watches.append(self._observe(request, client))
        return request.decode(reply)

    def _run_step(self, step: _native.Step, replicas: list[_Replica]) -> tuple[str, Reply]:
        replies = [replica.step(step) for replica in replicas]
        if title := self._check_step(replicas, replies):
            self._check_checkpoint(title)
        return title, replies[0]

    def _run_write(self, step: _native.Step, announced: _Replica | None) -> Reply:
        first = self._replicas[0]
        version = first.get_position().version
        if not announced:
            self._index += 1
            step.index, step.seed = self._index, self._random.getrandbits(64)
        title, reply = self._run_step(step, self._replicas)
        executions, notified = first.executions, first.topics
        has_switched = first.get_position().version != version
        if has_switched:
            self._start_history()
        elif first.get_position().index == step.index and not step.upgrades:
            self._writes.append(_Write(step, title, reply, announced))
        self._repeat_watches(title, None if announced or has_switched else notified)
        self._resume_task()
        _raise_failure(executions)
        return reply

    # ---- Watches

    def _observe(self, request: Request, client: TestClient[Any]) -> _WatchedQuery:
        step = self._make_step(client.id, 0)
        step.call, step.principal = ctypes.pointer(request.call), client._principal.encode()
        replica = max(self._replicas, key=lambda replica: _has_query(replica, request.name))
        return _WatchedQuery(request, client, replica.step(step), replica.topics)

    def _add_watch(self, request: Request, client: TestClient[Any]) -> Watch[Any]:
        request.call.version = client._own_version or self._find_version(request)
        query = self._observe(request, client)
        mailbox = query.mailbox = Mailbox()
        mailbox.put(query.reply)
        query.is_expulsion_due = client._is_expelled
        self._watches.append(query)

        def fetch(_timeout: float) -> Reply:
            if query.is_expulsion_due:
                query.is_expulsion_due = False
                return _EXPELLED
            if reply := mailbox.take():
                return reply
            raise EOFError

        return Watch(request.decode, lambda: self._watches.remove(query), fetch)

    def _set_expelled(self, client: TestClient[Any], is_expelled: bool) -> None:
        if client._is_expelled != is_expelled:
            client._is_expelled = is_expelled
            for query in self._watches:
                if query.client is client:
                    query.is_expulsion_due = is_expelled

    def _repeat_watches(self, title: str, notified: set[str] | None, flags: int = 0) -> None:
        """`notified` is None if a real replica would repeat every watch."""
        for query in list(self._watches):
            current = self._observe(query.request, query.client)
            has_changed = _get_outcome(current.reply) != _get_outcome(query.reply)
            if (
                has_changed
                and notified is not None
                and query.topics
                and not query.topics & notified
            ):
                problem = (
                    f"a watch would miss it. The result of {query.request.name} changed from "
                    f"{_describe_reply(query.reply)} to {_describe_reply(current.reply)}"
                )
                cause = f"the command does not call context.notify({min(query.topics)!r})"
                self._fail(title, problem, [cause])
            query.reply, query.topics = current.reply, current.topics
            if query.mailbox and (has_changed or flags):
                query.mailbox.put(current.reply._replace(flags=current.reply.flags | flags))

    # ---- Versions

    def _start_history(self) -> None:
        self._checkpoint, self._writes = self._replicas[0].save(), []

    def _check_history(self, old: _Replica, new: _Replica) -> None:
        """Repeats what `new` would do without a recent checkpoint, and compares it with `old`."""
        name = new.definition.cls.__name__
        replaying = self._make_replica(new.cls, old.number, self._checkpoint)
        replaying.is_replaying = True
        for write in self._writes:
            reply = replaying.step(write.step)
            if _get_outcome(reply) != _get_outcome(write.reply):
                problem = (
                    f"its result was {_describe_reply(write.reply)}, but is "
                    f"{_describe_reply(reply)} when {name} replays it"
                )
                self._fail(write.title or "a step", problem, [_VERSION_CAUSE])
        if difference := _find_difference(old.take_image().values, replaying.take_image().values):
            self._fail(
                f"the replay by {name}",
                "{} was {}, but is {}".format(*difference),
                [_VERSION_CAUSE],
            )

    # ---- Checks

    def _fail(
        self, title: str, problem: str, causes: Sequence[str], error: BaseException | None = None
    ) -> None:
        lines = [f"{title}: {problem}.", *(f"Likely cause: {cause}." for cause in causes)]
        self._divergence = Divergence("\n".join(lines))
        raise self._divergence from error

    def _check_step(self, replicas: list[_Replica], replies: list[Reply]) -> str:
        """Checks the methods that ran in a step, and returns the title of the last one."""
        title = ""
        for position in range(max(len(replica.executions) for replica in replicas)):
            runs = [(r, r.executions[position]) for r in replicas if position < len(r.executions)]
            execution = runs[0][1]
            if execution.kind is Kind.QUERY:
                title = f"the query {execution.title} after command {self._command_count}"
            else:
                self._command_count += 1
                title = f"command {self._command_count}, {execution.title}"
            for replica, reply in zip(replicas, replies):
                if position >= len(replica.executions):
                    problem = f"only some replicas ran it. Replica {replica.number} reported: "
                    cause = "the conversion of an argument is not deterministic, or has changed"
                    self._fail(title, problem + reply.message, [cause])
            for _, execution in runs:
                self._check_rules(title, execution)
            if execution.kind is not Kind.QUERY or _depends_on_restart([run for _, run in runs]):
                for first, second in combinations(runs, 2):
                    self._compare_executions(title, first, second)
        return title

    def _check_rules(self, title: str, execution: _Execution) -> None:
        change = _find_difference(execution.before.values, execution.after.values)
        changed = "changed {} from {} to {}".format(*change) if change else ""
        if execution.class_change:
            problem = "it changed {} from {} to {}".format(*execution.class_change)
            cause = "an attribute of the class is missing from the checkpoint (make it a field)"
            self._fail(title, problem, [cause])
        if execution.kind is Kind.QUERY and change:
            cause = "a query changes the state, but runs on only one replica (use @command)"
            self._fail(title, f"it {changed}", [cause])
        # A migration that fails never takes effect.
        if (
            (failure := execution.failure)
            and (change or execution.timers)
            and not execution.is_upgrade
        ):
            changed = changed or f"changed {next(iter(execution.timers))}"
            if failure.status == Status.REFUSED:
                cause = "a change is made before a refusal, and is not undone (check first)"
                self._fail(title, f"it {changed} and then raised {failure.name}", [cause])
            error = failure.__cause__
            ending = failure.message if isinstance(error, Mismatch) else f"raised {error!r}"
            cause = (
                "a change is made before an exception, and is not undone (perform the work that "
                "can fail first, and repeat a timer with set_periodic_timer())"
            )
            self._fail(title, f"it {changed} and then {ending}", [cause], error)

    def _compare_executions(
        self, title: str, first: tuple[_Replica, _Execution], second: tuple[_Replica, _Execution]
    ) -> None:
        (one, run), (other, other_run) = first, second
        difference = (
            _find_difference(run.after.values, other_run.after.values)
            or _find_difference(run.outcome, other_run.outcome)
            or _find_difference(run.timers, other_run.timers)
        )
        if difference:
            causes = list(dict.fromkeys(run.uses + other_run.uses))
            if one.definition.cls is not other.definition.cls:
                causes.append(_VERSION_CAUSE)
            causes = causes or _blame_index(run, other_run)
            causes = causes or run.before.aliases[:1] or [_GENERAL_CAUSES]
            self._report_difference(title, one, other, difference, causes)

    def _report_difference(
        self,
        title: str,
        one: _Replica,
        other: _Replica,
        difference: tuple[str, str, str],
        causes: Sequence[str],
    ) -> None:
        path, value, other_value = difference
        problem = f"the replicas diverged. On replica {one.number}, {path} is {value}"
        self._fail(title, f"{problem}, but on replica {other.number} it is {other_value}", causes)

    def _compare_states(self, title: str) -> None:
        images = [replica.take_image().values for replica in self._replicas]
        for (one, image), (other, other_image) in combinations(zip(self._replicas, images), 2):
            if difference := _find_difference(image, other_image):
                causes = one.environment.uses + other.environment.uses or [
                    "a default is not deterministic"
                ]
                self._report_difference(title, one, other, difference, causes[:1])

    def _check_checkpoint(self, title: str) -> None:
        replica = self._replicas[-1]
        before = replica.take_image().values
        tolerance = Tolerance(self._mistyped)
        try:
            replica.write_state(lambda piece: None, tolerance)
            self._mistyped = tolerance.counts
        except Failure as failure:
            self._fail(title, failure.message, ["a value does not match its field's type hint"])
        replica.load(replica.save(), self.now)
        if difference := _find_difference(before, replica.take_image().values):
            problem = "{} is {}, but after a restart it is {}".format(*difference)
            cause = (
                "the attribute is missing from the checkpoint (make it a field with a type hint, "
                "or build it in a method with @on_load)"
            )
            self._fail(title, problem, [cause])


def _blame_index(one: _Execution, other: _Execution) -> list[str]:
    difference = _find_difference(one.before.derived, other.before.derived)
    cause = "{} was {} and {}, so the commands and the @on_load method build it differently"
    return [cause.format(*difference)] if difference else []


def _depends_on_restart(runs: list[_Execution]) -> bool:
    """Returns whether only a restart can explain different results of a query. Other differences
    are harmless, because only one replica provides the result.
    """
    return (
        bool(_blame_index(runs[0], runs[-1]))
        and not any(run.uses for run in runs)
        and all(run.outcome == runs[0].outcome for run in runs[:-1])
    )


def _raise_failure(executions: list[_Execution]) -> None:
    for execution in executions:
        if execution.failure and execution.failure.status == Status.FAILED:
            cause = execution.failure.__cause__
            if isinstance(cause, Mismatch):
                raise Failed(execution.failure.message)
            raise Failed(f"{execution.title} raised {cause!r}") from cause


def _has_query(replica: _Replica, name: str) -> bool:
    return any(m.name == name and m.kind is Kind.QUERY for m in replica.definition.methods)


class TestClient(Caller[_S]):
    """A client of a TestCluster, with the methods of Client. See TestCluster.add_client()."""

    __test__ = False

    def __init__(
        self, cluster: TestCluster[_S], client_id: int, node: int, principal: str, version: int = 0
    ) -> None:
        self.id = client_id
        """The number that Context.sender has in this client's commands."""
        self._own_version = version
        self._cluster, self._node, self._principal = cluster, node, principal
        self._is_member = False
        self._is_expelled = False
        self._is_closed = False

    @property
    def _class(self) -> type:  # type: ignore[override]
        return self._cluster._class

    def _perform(self, request: Request) -> Any:
        if self._is_closed:
            raise NotDone("the client is closed")
        return self._cluster._call(request, self)

    def _watch(self, request: Request) -> Watch[Any]:
        return self._cluster._add_watch(request, self)

    def join(self) -> None:
        """Reports that this client has joined."""
        if self._is_closed:
            raise NotDone("the client is closed")
        if not self._is_member:
            self._is_member = True
            self._cluster._set_expelled(self, False)
            self._cluster._step(self.id, self._node, event=Event.CLIENT_JOINED)

    def expel(self) -> None:
        """Ends the membership. The client then receives Fenced until it joins again."""
        if self._is_member:
            self._is_member = False
            self._cluster._set_expelled(self, True)
            self._cluster._step(self.id, self._node, event=Event.CLIENT_LEFT)

    def close(self) -> None:
        """Closes the client, and reports its departure if it has joined."""
        was_member, self._is_member, self._is_closed = self._is_member, False, True
        if was_member:
            self._cluster._step(self.id, self._node, event=Event.CLIENT_LEFT)

    def __enter__(self) -> TestClient[_S]:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if kind is None:
            self.close()
