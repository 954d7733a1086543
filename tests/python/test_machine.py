#!/usr/bin/python3
"""Tests assent.machine and its test kit without a daemon. Run it from the build directory."""

from __future__ import annotations

import copy
import ctypes
import enum
import importlib.util
import logging
import multiprocessing
import os
import queue
import random
import select
import signal
import subprocess
import sys
import tempfile
import threading
import time
import tracemalloc
import unittest
import uuid
from collections import defaultdict, deque
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, make_dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address
from time import time as get_time
from typing import Any, Callable, ClassVar, Optional
from unittest import mock

DIRECTORY = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../bindings/python")
os.environ.setdefault("ASSENT_LIBRARY", os.path.abspath("src/client/libassent/.libs/libassent.so"))
sys.path.insert(0, DIRECTORY)

import assent.machine as am  # noqa: E402 (needs the sys.path entry above)
from assent.machine import Context, Refused, _native, command, query  # noqa: E402
from assent.machine._client import Request  # noqa: E402
from assent.machine._codec import Mismatch, Use, Writer, make_codec, parse  # noqa: E402
from assent.machine._driver import Driver  # noqa: E402
from assent.machine.testing import Divergence, TestCluster  # noqa: E402


class Colour(enum.Enum):
    RED = "red"
    BLUE = 2


@dataclass(frozen=True)
class Point:
    x: int
    y: float = 0.0


@dataclass
class Tree:
    children: list[Tree]


def encode(hint: Any, value: Any, use: Use = Use.STATE) -> bytes:
    return make_codec(hint, use, "test").encode(value, use)


def decode(hint: Any, data: bytes, use: Use = Use.STATE) -> Any:
    return make_codec(hint, use, "test").read(parse(data, use))


class CodecTest(unittest.TestCase):
    def test_values_survive_a_round_trip(self) -> None:
        values: list[tuple[Any, Any]] = [
            (list[Optional[int]], [None, -(2**63), 2**64 - 1]),
            (tuple[bool, float, str, bytes], (True, 0.1, "é\0", b"\xff")),
            (tuple[Colour, ...], (Colour.RED, Colour.BLUE)),
            (dict[Point, deque[int]], {Point(2): deque([1]), Point(1): deque()}),
            (dict[tuple[int, frozenset[int]], set[int]], {(1, frozenset({2})): {3}}),
        ]
        for use in Use:
            for hint, value in values:
                self.assertEqual(repr(decode(hint, encode(hint, value, use), use)), repr(value))

    def test_state_keeps_details_that_affect_behaviour(self) -> None:
        values = [(int, -(2**200)), (float, 1), (str, "\udc80"), (deque[int], deque([1], 3))]
        for hint, value in values:
            self.assertEqual(repr(decode(hint, encode(hint, value))), repr(value))
        with self.assertRaisesRegex(Mismatch, "got defaultdict"):
            encode(dict[str, int], defaultdict(int))

    def test_equal_sets_have_equal_encodings(self) -> None:
        first, second = set([0, 8]), set([8, 0])
        self.assertNotEqual(list(first), list(second))
        self.assertEqual(encode(set[int], first), encode(set[int], second))

    def test_all_nans_have_one_encoding(self) -> None:
        for nan in (float("nan"), -float("nan")):
            self.assertEqual(encode(float, nan), bytes.fromhex("cb7ff8000000000000"))

    def test_saving_streams(self) -> None:
        pieces: list[bytes] = []
        out, value = Writer(Use.STATE, pieces.append), {"key": [bytes(1000)] * 1000}
        make_codec(dict[str, list[bytes]], Use.STATE, "test").write(value, out)
        out.flush()
        self.assertLess(max(map(len, pieces)), 100_000)
        self.assertEqual(decode(dict[str, list[bytes]], b"".join(pieces)), value)

    def test_unknown_field_is_ignored_only_in_results(self) -> None:
        data = encode(dict[str, int], {"x": 1, "y": 0, "z": 2})
        self.assertRaises(Mismatch, decode, Point, data, Use.STATE)
        self.assertEqual(decode(Point, data, Use.RESULT), Point(1))
        with self.assertRaisesRegex(Mismatch, "Point has no field 'z'"):
            decode(Point, data, Use.ARGUMENT)

    def test_announced_lengths_allocate_nothing(self) -> None:
        data = (b"\xdc\x27\x10" * 100).ljust(10_000, b"\0")
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        with self.assertRaises(Mismatch):
            parse(data, Use.ARGUMENT)
        self.assertLess(tracemalloc.get_traced_memory()[1], 1_000_000)

    def test_damaged_input_raises_only_mismatch(self) -> None:
        hint = dict[Point, tuple[Colour, set[str], Optional[bytes]]]
        valid = encode(hint, {Point(1): (Colour.RED, {"a"}, b"b")})
        for position in range(len(valid)):
            for byte in range(256):
                try:
                    data = valid[:position] + bytes([byte]) + valid[position + 1 :]
                    decode(hint, data, Use.ARGUMENT)
                except Mismatch:
                    pass


class DefinitionTest(unittest.TestCase):
    def test_unsupported_types_are_reported(self) -> None:
        for hint in (Any, list, int | complex, set[list[int]], dict[Tree, int], Tree):
            with self.assertRaisesRegex(TypeError, "^test: "):
                make_codec(hint, Use.STATE, "test")

    def test_method_is_checked_when_it_is_defined(self) -> None:
        def schedule(self: Any, when: complex) -> None:
            pass

        with self.assertRaisesRegex(TypeError, "schedule, parameter 'when': the type complex"):
            command(schedule)

    def test_method_that_hides_a_type_is_explained(self) -> None:
        with self.assertRaisesRegex(TypeError, "Shop.list hides the type 'list'"):

            class Shop:
                @query
                def list(self) -> None:
                    pass

                Names = list[str]  # type: ignore

    def test_field_is_checked_when_the_class_is_defined(self) -> None:
        # Python 3.11 wraps the exception in a RuntimeError.
        with self.assertRaises((TypeError, RuntimeError)) as raised:

            class Calendar:
                start: complex

                @query
                def count(self) -> int:
                    return 0

        self.assertIn("Calendar.start", str(raised.exception.__cause__ or raised.exception))

    def test_subclass_without_dataclass_is_reported(self) -> None:
        class Derived(Bank):
            extra: int = 0

        with self.assertRaisesRegex(TypeError, "Derived.extra would be missing"):
            TestCluster(Derived)


class Overdrawn(Refused):
    def __init__(self, name: str, amount: int) -> None:
        super().__init__(f"{name} lacks {amount}")


ERRORS = {
    "key": KeyError(object()),
    "long": am.Fatal("é" * 400),
    "fatal": am.Fatal("the device is missing"),
    "memory": MemoryError(),
    "recursion": RecursionError(),
    "exit": SystemExit(3),
    "interrupt": KeyboardInterrupt(),
}


class Undecodable:
    """An argument whose conversion raises the entry of ERRORS that its encoding names."""


def raise_error(kind: str) -> Undecodable:
    raise ERRORS[kind]


am.register_type(Undecodable, str, str, raise_error)


@dataclass
class Bank:
    balances: dict[str, int] = field(default_factory=dict)
    log: list[str] = field(default_factory=list)

    @command
    def deposit(self, name: str, amount: int = 1) -> int:
        self.balances[name] = self.balances.get(name, 0) + amount
        return self.balances[name]

    @command
    def take(self, value: Undecodable) -> None:
        pass

    @command
    def withdraw(self, name: str, amount: int) -> None:
        raise Overdrawn(name, amount)

    @command
    def replace_log(self, lines: list[str]) -> list[str]:
        self.log = lines
        return self.log

    @command
    def remind(self, context: Context, name: str, seconds: float) -> bool:
        was_set = context.cancel_timer(name)
        context.set_timer(name, seconds, Bank.note, text=name)
        return was_set

    @command(internal=True)
    def note(self, context: Context, text: str) -> None:
        self.log.append(f"{text} at {context.now}")

    @command
    def fail(self, kind: str) -> None:
        if kind == "signal":
            signal.raise_signal(signal.SIGUSR1)
            self.log.append("finished")
        else:
            raise ERRORS[kind]

    @command
    def roll(self, context: Context) -> int:
        return context.random.getrandbits(60)

    @query
    def get_zeros(self, count: int) -> bytes:
        return bytes(count)

    @query
    def fail_in_query(self, kind: str) -> None:
        raise ERRORS[kind]

    @am.on_client_left
    def forget_client(self, context: Context) -> None:
        self.log.append(f"client {context.sender} left node {context.sender_node}")

    @am.on_node_joined
    def greet_node(self, context: Context) -> None:
        self.log.append(f"nodes {[m.node for m in context.members if m.is_replica]}")


@dataclass
class NewBank(Bank):
    VERSION, PREVIOUS = 2, Bank
    frozen: set[str] = field(default_factory=set)

    @command
    def freeze(self, name: str) -> None:
        self.frozen.add(name)


@dataclass
class Gate:
    last: int = 0

    @command
    def enter(self, number: int) -> None:
        self.last = number

    @command
    def enter_later(self, context: Context) -> None:
        context.set_timer(5, 1, Gate.enter, 0)  # type: ignore


class CallTest(unittest.TestCase):
    def setUp(self) -> None:
        self.bank = TestCluster(Bank, now=1000)

    def test_calls_take_defaults_keywords_and_names(self) -> None:
        self.assertEqual(self.bank.call(Bank.deposit, "ann"), 1)
        self.assertEqual(self.bank.call(Bank.deposit, amount=2, name="ann"), 3)
        self.assertEqual(self.bank.call("deposit", "ann", 4), 7)
        self.assertEqual(self.bank.call("get_zeros", 1), b"\0")
        self.assertEqual(self.bank.call_local(Bank.get_zeros, 1), b"\0")

    def test_errors_are_typed(self) -> None:
        calls: list[tuple[tuple[Any, ...], type[am.CallError], int, str]] = [
            ((Bank.withdraw, "ann", 5), Overdrawn, 108, "^ann lacks 5$"),
            ((Bank.deposit, "ann", "1"), am.Invalid, 65, "amount: expected int, got str"),
            (("replace_log", ["a", 1]), am.Invalid, 65, r"lines\[1\]: expected str, got int"),
            (("deposit",), am.Invalid, 65, "expected 2 arguments, got 0"),
            (("steal",), am.Invalid, 65, "steal"),
            (("note", "text"), am.Invalid, 65, "note"),
            ((Bank.fail, "key"), am.Failed, 1, "KeyError"),
            ((Bank.get_zeros, 2_000_000), am.NoResult, 1, ""),
        ]
        for call, cls, exit_code, pattern in calls:
            with self.subTest(call), self.assertRaisesRegex(cls, pattern) as raised:
                self.bank.call(*call)
            self.assertEqual(raised.exception.exit_code, exit_code)
        self.assertEqual(self.bank.state, Bank())

    def test_timer_name_must_be_a_string(self) -> None:
        with self.assertRaisesRegex(am.Failed, "name of a timer must be a str, not int"):
            TestCluster(Gate).call(Gate.enter_later)

    def test_old_replicas_explain_a_new_command(self) -> None:
        with self.assertRaisesRegex(am.Unsupported, "needs version 2"):
            self.bank.add_client(version=2).call(NewBank.freeze, "ann")  # type: ignore
        with self.assertRaisesRegex(am.Invalid, "machine upgrade"):
            self.bank.call("freeze", "ann")

    def test_caller_shares_no_values_with_the_state(self) -> None:
        lines = ["a"]
        self.bank.call(Bank.replace_log, lines).append("b")
        lines.append("c")
        self.bank.state.log.append("d")
        self.assertEqual(self.bank.state.log, ["a"])

    def test_timers_run_at_their_times_after_a_restart(self) -> None:
        self.assertFalse(self.bank.call(Bank.remind, "a", 1))
        self.assertTrue(self.bank.call(Bank.remind, "a", 3))
        self.bank.call(Bank.remind, "b", 2.5)
        self.bank.restart()
        self.bank.advance(10)
        self.assertEqual(self.bank.state.log, ["b at 1002.5", "a at 1003.0"])

    def test_events_reach_their_handlers(self) -> None:
        self.bank.join_node(2)
        self.bank.join_node(3)
        self.bank.leave_node(2)
        self.bank.join_node(1)
        with self.bank.add_client(node=3) as client:
            client.join()
        expected = ["nodes [2]", "nodes [2, 3]", "nodes [1, 3]", f"client {client.id} left node 3"]
        self.assertEqual(self.bank.state.log, expected)

    def test_each_command_has_its_own_random_numbers(self) -> None:
        self.assertNotEqual(self.bank.call(Bank.roll), self.bank.call(Bank.roll))

    def test_new_command_waits_for_the_upgrade_of_all_replicas(self) -> None:
        for replica in (1, 2, 3):
            self.bank.call(Bank.deposit, "ann")
            with self.assertRaises(am.Invalid):
                self.bank.call("freeze", "ann")
            self.bank.restart(replica, machine=NewBank)
        self.assertRaises(am.Unsupported, self.bank.call, NewBank.freeze, "ann")
        self.bank.upgrade()
        self.bank.call("freeze", "ann")
        self.assertEqual(self.bank.state, NewBank({"ann": 3}, [], {"ann"}))
        with self.assertRaisesRegex(am.Fatal, "version") as raised:
            self.bank.restart(1, machine=Bank)
        self.assertIsInstance(raised.exception, am.Error)
        self.assertEqual(raised.exception.exit_code, 78)

    def test_local_errors_stop_the_replica(self) -> None:
        with self.assertRaisesRegex(am.Fatal, "'fail' at index 1.*skip 1.1") as raised:
            self.bank.call(Bank.fail, "memory")
        self.assertIsInstance(raised.exception.__cause__, MemoryError)
        self.assertRaises(am.Fatal, TestCluster(Bank).call, Bank.fail, "fatal")
        with self.assertRaises(KeyboardInterrupt):
            TestCluster(Bank).call(Bank.fail, "interrupt")

    def test_exit_decoding_and_queries_cannot_stop_the_replica(self) -> None:
        self.assertRaises(am.Failed, self.bank.call, Bank.fail, "exit")
        for kind in ("fatal", "memory", "recursion", "exit"):
            self.assertRaises(
                am.Invalid if kind == "exit" else am.NotDone, self.bank.call, "take", kind
            )
            self.assertRaises(am.Failed, self.bank.call, Bank.fail_in_query, kind)
        self.assertEqual(self.bank.call(Bank.deposit, "ann"), 1)

    def test_long_rejection_ends_at_a_character(self) -> None:
        self.assertRaisesRegex(am.NotDone, ": é{90,128}$", self.bank.call, "take", "long")

    def test_idempotency_key_belongs_to_its_principal(self) -> None:
        other = self.bank.add_client(principal="key:web")
        self.assertEqual(self.bank.call_idempotent("k", Bank.deposit, "ann"), 1)
        with self.assertRaises(am.Invalid) as refusal:
            other.call_idempotent("k", Bank.deposit, "ann")
        self.assertEqual(refusal.exception.cause, "result_unavailable")
        for client, name in ((self.bank, "ann"), (other, "eve")) * 2:
            self.assertEqual(client.call_idempotent("k", Bank.deposit, name), 1)
        self.assertRaises(am.Invalid, other.call_idempotent, "k", Bank.deposit, "bob")
        self.assertRaises(am.Invalid, other.call_idempotent, "", Bank.deposit, "bob")


class DriverTest(unittest.TestCase):
    """Tests the callbacks without the additions of the test kit."""

    def step(self, driver: Driver, *call: Any) -> tuple[int, _native.Reply | None]:
        library, machine = _native.library(), ctypes.c_void_p()
        driver.check(library.machine_create(driver.type, None, machine))
        self.addCleanup(library.machine_destroy, machine)
        request = Request(call[0], call[1:], {}, object)
        step = _native.Step(ctypes.sizeof(_native.Step), 1, 1, 1, call=ctypes.pointer(request.call))
        return _native.call_for_reply(library.machine_step, machine, step)

    def test_exception_has_a_fixed_message_and_a_logged_traceback(self) -> None:
        with self.assertLogs("assent.machine", logging.ERROR) as logs:
            _, reply = self.step(Driver(Bank), Bank.fail, "key")
        assert reply
        self.assertEqual(reply.message, "fail raised KeyError; see the log of a replica")
        self.assertIn("raise ERRORS[kind]", logs.output[0])

    def test_signal_handler_runs_after_the_command(self) -> None:
        def raise_timeout(*_: object) -> None:
            raise TimeoutError()

        self.addCleanup(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, raise_timeout))
        driver = Driver(Bank)
        with self.assertRaises(TimeoutError):
            _native.call_deferring_signals(self.step, driver, Bank.fail, "signal")
        self.assertEqual(driver.object.log, ["finished"])
        self.assertIs(signal.getsignal(signal.SIGUSR1), raise_timeout)

    def test_exception_that_ctypes_swallows_stops_the_replica(self) -> None:
        # A callback that never reports its status looks the same to the runtime.
        driver = Driver(Bank)
        driver.type.execute = _native.ExecuteFn(lambda *_: _native.Status.OK)
        error, _ = self.step(driver, Bank.deposit, "ann")
        with self.assertRaises(am.Fatal):
            driver.check(error)


class ReplicaTest(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        self.address = os.path.join(self.directory, "absent.sock")
        self.enterContext(mock.patch.object(logging.getLogger("assent.machine"), "disabled", True))

    def open_replica(self) -> am.Replica[Bank]:
        return am.Replica(Bank, "bank", self.directory, address=self.address)

    def test_directory_is_locked_until_the_replica_is_closed(self) -> None:
        with self.open_replica() as replica:
            client = am.Client(Bank, replica=replica)
            self.assertRaises(am.Fatal, self.open_replica)
        with self.assertRaisesRegex(am.NotDone, "closed"):
            client.call(Bank.roll)
        self.open_replica().close()

    def test_thread_of_the_replica_cannot_block_on_another_client(self) -> None:
        with self.open_replica() as replica, am.Client(
            Bank, "bank", address=self.address
        ) as client:
            replica.dispatch()
            self.assertRaisesRegex(am.NotDone, "its own thread", client.call, Bank.roll)
            self.assertRaisesRegex(am.NotDone, "its own thread", client.join)

    def test_stop_ends_run(self) -> None:
        replica = self.open_replica()
        replica.stop()
        replica.run()
        self.assertIs(signal.getsignal(signal.SIGTERM), signal.SIG_DFL)
        self.assertRaises(am.Fatal, replica.dispatch)

    def test_close_waits_for_the_thread_that_runs_the_replica(self) -> None:
        is_in_callback, may_continue = threading.Event(), threading.Event()

        def block(*_: object) -> None:
            is_in_callback.set()
            may_continue.wait(20)

        with mock.patch.object(am.Replica, "_log", block):
            replica = self.open_replica()
        with ThreadPoolExecutor(2) as threads:
            running = threads.submit(replica.run)
            self.assertTrue(is_in_callback.wait(20))
            closing = threads.submit(replica.close)
            self.assertRaises(TimeoutError, closing.result, 0.1)
            self.assertTrue(replica._handle, "the handle is being freed while it is in use")
            may_continue.set()
            running.result(20)
            closing.result(20)
        self.open_replica().close()

    def test_child_of_fork_cannot_stop_or_close_the_replica(self) -> None:
        def stop_and_close() -> None:
            replica.stop()
            replica.close()

        with self.open_replica() as replica:
            child = multiprocessing.get_context("fork").Process(target=stop_and_close)
            child.start()
            child.join(20)
            self.assertEqual(child.exitcode, 0)
            is_idle = (
                replica.dispatch() and not select.select([replica], [], [], 0)[0]
                for _ in range(1000)
            )
            self.assertTrue(any(is_idle), "the descriptor remains readable")

    def test_child_of_fork_can_be_terminated(self) -> None:
        context = multiprocessing.get_context("fork")
        has_started = context.Event()

        def wait_for_signal() -> None:
            has_started.set()
            time.sleep(20)

        child = context.Process(target=wait_for_signal)

        # The log callback runs while run() has replaced and postponed the signal handlers.
        def terminate_child(*_: object) -> None:
            child.start()
            has_started.wait(20)
            child.terminate()
            child.join(30)
            replica.stop()

        with mock.patch.object(am.Replica, "_log", terminate_child):
            replica = self.open_replica()
        replica.run()
        self.assertEqual(child.exitcode, -signal.SIGTERM)

    def test_master_tasks_never_overlap_and_cancelling_does_not_wait(self) -> None:
        started: queue.Queue[am.Mastership[Bank]] = queue.Queue()
        may_return = threading.Semaphore(0)
        running: list[int] = []

        def work(mastership: am.Mastership[Bank]) -> None:
            running.append(mastership.fencing_number)
            started.put(mastership)
            may_return.acquire(timeout=20)
            running.remove(mastership.fencing_number)
            raise RuntimeError("the task is restarted unless it was cancelled")

        self.enterContext(mock.patch("assent.machine._task._RETRY_SECONDS", 0))
        with am.Replica(Bank, "bank", self.directory, address=self.address, while_master=work) as r:
            report_mastership = r._options.mastership
            report_mastership(None, 1)
            started.get(timeout=20)
            may_return.release()
            retry = started.get(timeout=20)
            self.assertFalse(retry.cancelled.is_set())
            for number in (0, 2, 0, 3):
                report_mastership(None, number)
            self.assertTrue(retry.cancelled.is_set())
            self.assertEqual(running, [1])
            may_return.release()
            last = started.get(timeout=20)
            self.assertEqual(running, [3])
            report_mastership(None, 0)
            may_return.release()
        self.assertTrue(last.cancelled.is_set())
        self.assertEqual(running, [])

    def test_cancellation_ends_every_wait_of_the_task(self) -> None:
        def poll_forever(client: Any) -> None:
            with client.watch("any") as watch:
                while True:
                    watch.get()

        waits: list[tuple[Callable[[Any], object], type]] = [
            (lambda client: list(client.watch("any")), list),
            (poll_forever, am.Fenced),
            (lambda client: client.wait_until(bool, 600, "any"), am.Fenced),
            (lambda client: client.call("any"), am.Fenced),
            (lambda client: client.join(), am.Fenced),
        ]
        events: queue.Queue[object] = queue.Queue()
        is_waiting, original = threading.Event(), _native.call_for_reply

        def announce_wait(*arguments: Any) -> Any:
            is_waiting.set()
            return original(*arguments)

        def work(master: am.Mastership[Bank]) -> None:
            for _ in range(2):
                try:
                    events.put(waits[master.fencing_number - 1][0](master.client))
                except am.Error as error:
                    events.put(error)

        self.enterContext(mock.patch.object(_native, "call_for_reply", announce_wait))
        with am.Replica(Bank, "bank", self.directory, address=self.address, while_master=work) as r:
            for number, (_, outcome) in enumerate(waits, 1):
                is_waiting.clear()
                r._options.mastership(None, number)
                self.assertTrue(is_waiting.wait(20))
                r._options.mastership(None, 0)
                self.assertIsInstance(events.get(timeout=20), outcome)
                self.assertIsInstance(events.get(timeout=20), am.Fenced)

    def test_call_without_a_daemon_is_not_done(self) -> None:
        with am.Client(Bank, "bank", address=self.address, timeout=0.05) as client:
            self.assertRaises(am.NotDone, client.call, Bank.roll)


NAMES = {"ann", "bob"}
# Each expression has a mistake, and the test kit must report the cause that precedes it.
MISTAKES: list[tuple[str, Callable[[Sample], object]]] = [
    ("random number", lambda _: random.random()),
    ("random number", lambda _: random.choice("ab")),
    ("random number", lambda _: random.random() < 0.001),
    ("random number", lambda _: uuid.uuid4()),
    ("random number", lambda _: random.Random().random()),
    ("the clock", lambda _: time.time()),
    ("the clock", lambda _: int(time.time())),
    ("the clock", lambda _: get_time() > 1_800_000_060),
    ("the clock", lambda _: datetime.now().date()),
    ("the clock", lambda _: time.strftime("%Y")),
    (r"id\(\)", lambda sample: id(sample)),
    (r"id\(\)", lambda _: id(NAMES)),
    (r"hash\(\)", lambda _: hash("ann") % 2),
    ("order of a set", lambda sample: [name for name in sample.names]),
    ("order of a set", lambda sample: next(iter(sample.names))),
    ("order of a set", lambda sample: ({"ann", "bob", "eve", "joe"} - sample.names).pop()),
    ("order of a set", lambda _: ",".join(NAMES)),
    ("order of a set", lambda _: max(NAMES, key=len)),
]


@dataclass
class Sample:
    names: set[str] = field(default_factory=lambda: {"ann", "bob"})
    value: str = ""
    left: list[int] = field(default_factory=list)
    right: list[int] = field(default_factory=list)
    shared: ClassVar[list[int]] = []

    @am.on_load
    def create_logger(self) -> None:
        self.logger = logging.getLogger("sample")

    @command
    def evaluate(self, number: int) -> None:
        self.value = str(MISTAKES[number][1](self))

    @command
    def evaluate_later(self, context: Context) -> None:
        context.set_timer("later", 1, Sample.evaluate, 0)

    @command
    def return_first_name(self) -> str:
        for name in self.names:
            return name
        return ""

    @command
    def set_random_timer(self, context: Context) -> None:
        context.set_timer("retry", random.uniform(1, 2), Sample.increment)

    @command
    def increment(self) -> None:
        self.count = 1

    @command
    def append_to_class(self) -> None:
        self.shared.append(1)

    @command
    def share_list(self) -> None:
        self.left = self.right

    @command
    def append_left(self) -> None:
        self.left.append(1)

    @command
    def store_wrong_type(self) -> None:
        self.left.append("1")  # type: ignore[arg-type]

    @command
    def change_and_refuse(self, context: Context, timer: bool) -> None:
        if timer:
            context.set_timer("late", 1, Sample.increment)
        else:
            self.names.add("eve")
        raise Refused("too late")

    @query
    def take(self) -> None:
        self.names.remove("ann")

    @command
    def work_correctly(self, context: Context, name: str) -> list[str]:
        start = time.monotonic()
        self.names |= {name, str(context.random.random())}
        for other in self.names:
            context.set_timer(other, 0, Sample.refuse)
        self.left = [sum(len(other) for other in self.names), hash(5), len(list(self.names))]
        self.right = copy.deepcopy(self.left)
        self.value = f"{min(self.names)} {datetime.fromtimestamp(context.now)} {time.gmtime(0)}"
        self.logger.debug("%s took %f s", id(self), time.monotonic() - start)
        return sorted(self.names)

    @command
    def refuse(self) -> None:
        raise Refused("never")

    @query
    def list_names(self) -> list[str]:
        return list(self.names)


@dataclass
class EditedBank(Bank):
    @command
    def deposit(self, name: str, amount: int = 1) -> int:
        return super().deposit(name, amount * (2 if name == "vip" else 1))


class EagerBank(EditedBank):
    VERSION, PREVIOUS = 2, EditedBank


class KitTest(unittest.TestCase):
    def check(self, pattern: str, *call: Any) -> None:
        """Checks that the call is reported when it is the second command."""
        sample = TestCluster(Sample)
        self.assertRaises(Refused, sample.call, Sample.refuse)
        with self.assertRaisesRegex(Divergence, "(?s)" + pattern):
            sample.call(*call)

    def test_nondeterministic_values_are_named(self) -> None:
        for number, (cause, _) in enumerate(MISTAKES):
            with self.subTest(number):
                pattern = rf"^command 2, evaluate\({number}\).*self.value.*test_machine.py.*{cause}"
                self.check(pattern, Sample.evaluate, number)

    def test_results_and_timers_are_compared(self) -> None:
        self.check("^command 2, return_first_name.*result is.*a set", Sample.return_first_name)
        self.check("^command 2, set_random_timer.*timer 'retry'.*random", Sample.set_random_timer)

    def test_command_of_a_timer_is_named(self) -> None:
        sample = TestCluster(Sample)
        sample.call(Sample.evaluate_later)
        self.assertRaisesRegex(Divergence, r"^command 2, evaluate\(0\)", sample.advance, 1)

    def test_attributes_outside_the_checkpoint_are_named(self) -> None:
        self.check("^command 2, increment.*self.count is set.*missing from the", Sample.increment)
        self.check("^command 2.*Sample.shared.*missing from the", Sample.append_to_class)
        self.check(r"^command 2.*Sample.left\[0\]: expected int", Sample.store_wrong_type)
        TestCluster(Sample, caches=["count"]).call(Sample.increment)

    def test_shared_object_is_named(self) -> None:
        sample = TestCluster(Sample)
        sample.call(Sample.share_list)
        with self.assertRaisesRegex(Divergence, "self.left and self.right are one object"):
            sample.call(Sample.append_left)

    def test_change_before_a_refusal_is_named(self) -> None:
        self.check("^command 2.*self.names.*before a refusal", Sample.change_and_refuse, False)
        self.check("^command 2.*timer 'late'.*before a refusal", Sample.change_and_refuse, True)

    def test_query_that_changes_the_state_is_named(self) -> None:
        self.check(r"^the query take\(\) after command 1.*self.names.*use @command", Sample.take)

    def test_versions_that_behave_differently_are_named(self) -> None:
        bank = TestCluster(Bank)
        bank.restart(1, machine=EagerBank)
        with self.assertRaisesRegex(Divergence, r"(?s)balances\['vip'\].*was edited"):
            bank.call(Bank.deposit, "vip")

    def test_history_that_a_new_version_cannot_repeat_is_named(self) -> None:
        bank = TestCluster(Bank)
        bank.call(Bank.deposit, "vip")
        with self.assertRaisesRegex(Divergence, "^command 1, deposit.*was 1, but is 2 when Edited"):
            bank.restart(1, machine=EagerBank)

    def test_correct_program_raises_no_alarm(self) -> None:
        sample, code = TestCluster(Sample), Sample.work_correctly.__code__
        for number in range(5):
            names = sample.call(Sample.work_correctly, f"name {number}")
            self.assertCountEqual(sample.call(Sample.list_names), names)
            self.assertRaises(Refused, sample.call, Sample.refuse)
            sample.restart(1 + number % 3)
        self.assertIs(Sample.work_correctly.__code__, code)


@dataclass
class Vm1:
    cores: int


@dataclass
class Fleet1:
    vms: list[Vm1] = field(default_factory=list)
    notes: str = ""
    quota: int = 4

    @command
    def create(self, context: Context, vm: Vm1, notifies: bool = True) -> Vm1:
        if notifies:
            context.notify("vms")
        self.vms.append(vm)
        self.notes += "."
        return vm

    @query
    def count(self, context: Context) -> int:
        context.depends_on("vms")
        return len(self.vms)


@dataclass
class Vm2:
    cpus: int = 1
    gpus: int = 0


@dataclass
class ForgetfulFleet:
    VERSION, PREVIOUS = 2, Fleet1
    DISCARDS = ["notes"]
    vms: list[Vm2] = field(default_factory=list)
    quota: int = 2

    @query
    def count(self) -> int:
        return self.cpus

    @am.on_load
    def build_index(self) -> None:
        self.cpus = sum(vm.cpus for vm in self.vms)


class Fleet2(ForgetfulFleet):
    DISCARDS = ["notes", "vms.cores"]

    @am.on_create
    def prepare(self, context: Context) -> None:
        self.quota += 10

    @am.on_upgrade
    def migrate(self, old: Fleet1) -> None:
        self.quota += 100 // len(self.vms)
        for vm, old_vm in zip(self.vms, old.vms):
            vm.cpus = old_vm.cores


class Fleet3(Fleet2):
    VERSION, PREVIOUS = 3, Fleet2  # type: ignore[assignment]


@dataclass(frozen=True)
class Task1:
    name: str
    is_paused: bool = False


@dataclass(frozen=True)
class Task2:
    ASSENT_NAME = "Task1"
    name: str
    owner: str = "root"


@dataclass
class Plan1:
    tasks: dict[str, list[tuple[int, Task1 | str | None]]] = field(default_factory=dict)

    @query
    def get(self) -> Task1:
        return Task1("purge", True)


@dataclass
class Plan2:
    VERSION, PREVIOUS = 2, Plan1
    DISCARDS = ["tasks.Task1.is_paused"]
    tasks: dict[str, list[tuple[int, Task2 | str | None]]] = field(default_factory=dict)
    log: list[str] = field(default_factory=list)

    @query
    def get(self) -> Task2:
        return Task2("purge")

    @am.on_upgrade
    def migrate(self, old: Plan1) -> None:
        pass


@dataclass
class Indexed:
    names: list[str] = field(default_factory=list)

    @command
    def add(self, name: str) -> None:
        self.names.append(name)

    @am.on_load
    def build_index(self) -> None:
        self.names.sort()


def carry(old_hint: Any, value: object, new_hint: Any, *discards: str) -> Any:
    """Returns the value of a field after a switch that changes its type hint."""

    def migrate(self: Any, old: Any) -> None:
        pass

    old = make_dataclass("Old", [("item", old_hint, field(default_factory=lambda: value))])
    declarations = {"VERSION": 2, "PREVIOUS": old, "DISCARDS": discards}
    declarations |= {"migrate": am.on_upgrade(migrate)} if discards else {}
    new = make_dataclass("New", [("item", new_hint | None, None)], namespace=declarations)
    cluster: TestCluster[Any] = TestCluster(old)
    cluster.upgrade(new)
    return cluster.state.item


class SwitchTest(unittest.TestCase):
    def test_failed_migration_keeps_the_old_version_and_its_state(self) -> None:
        cluster: TestCluster[Any] = TestCluster(Fleet1)
        self.assertRaisesRegex(am.Failed, "ZeroDivisionError", cluster.upgrade, Fleet2, force=True)
        self.assertEqual(cluster.state, Fleet1())
        cluster.call("create", Vm1(1))
        cluster.upgrade(force=True)
        self.assertEqual(cluster.state.quota, 104)

    def test_old_client_never_receives_the_default_of_a_dropped_field(self) -> None:
        cluster: TestCluster[Any] = TestCluster(Plan1)
        cluster.upgrade(Plan2, force=True)
        self.assertEqual(cluster.call(Plan2.get), Task2("purge"))
        self.assertRaisesRegex(am.CallError, "is_paused|is missing", cluster.call, Plan1.get)

    def test_values_receive_the_classes_of_the_new_version(self) -> None:
        carried = carry(
            dict[Access1, list[tuple[int, Task1 | str | None]]],
            {Access1.WRITE: [(1, Task1("x")), (2, None), (3, "text")]},
            dict[Access2, deque[tuple[int, Task2 | str | None]]],
            "item.Task1.is_paused",
        )
        self.assertEqual(carried, {Access2.WRITE: deque([(1, Task2("x")), (2, None), (3, "text")])})
        self.assertIsNone(carry(int, 1, str, "item"))

    def test_value_that_would_be_lost_or_misread_is_refused(self) -> None:
        for change in (
            (int, 1, str),
            (Access2, Access2.RUN, Access1),
            (Access1, Access1.READ, enum.Flag("Swapped", "WRITE READ")),
            (list[int | None], [], list[int]),
        ):
            self.assertRaisesRegex(am.Fatal, "'item' has another type", carry, *change)
        with self.assertRaisesRegex(am.Fatal, "'item.cores' needs a constant default"):
            carry(Vm2, Vm2(), Vm1, "item.cpus", "item.gpus")
        with self.assertRaisesRegex(am.Failed, "would lose elements"):
            carry(set[Task1], {Task1("a"), Task1("a", True)}, set[Task2], "item.is_paused")

    def test_handler_cannot_change_the_old_object_through_the_new_one(self) -> None:
        class Refilling(Fleet1):
            VERSION, PREVIOUS = 2, Fleet1

            @am.on_upgrade
            def migrate(self, old: Fleet1) -> None:
                self.vms[0].cores = 0
                self.vms.clear()
                self.vms += [Vm1(2 * vm.cores) for vm in old.vms]

        cluster = TestCluster(Fleet1)
        cluster.call(Fleet1.create, Vm1(3))
        cluster.upgrade(Refilling)
        self.assertEqual(cluster.state.vms, [Vm1(6)])

    def test_switch_rebuilds_the_derived_attributes(self) -> None:
        @dataclass
        class Zone:
            @am.on_load
            def build_index(self) -> None:
                self.index = getattr(self, "limit", 0)

        @dataclass
        class Fixed(Zone):
            VERSION, PREVIOUS = 2, Zone
            limit: int = 7

        cluster: TestCluster[Any] = TestCluster(Zone)
        cluster.upgrade(Fixed)
        self.assertEqual(cluster._replicas[0].object.index, 7)

    def test_inherited_query_is_refused_although_another_field_keeps_the_record(self) -> None:
        @dataclass
        class Jobs:
            active: Task1 | None = None
            archived: Task1 | None = None

            @query
            def get_active(self) -> Task1 | None:
                return self.active

        @dataclass
        class Owned(Jobs):
            VERSION, PREVIOUS = 2, Jobs
            active: Task2 | None = None  # type: ignore[assignment]

        with self.assertRaisesRegex(TypeError, "has replaced Task1"):
            TestCluster(Owned)

    def test_changed_argument_of_an_initial_timer_is_reported(self) -> None:
        @dataclass
        class Purger:
            days: ClassVar[int] = 30

            @am.on_create
            def start(self, context: am.Context) -> None:
                context.set_periodic_timer("purge", 60, Purger.purge, self.days)

            @command
            def purge(self, days: int) -> None:
                pass

        class Eager(Purger):
            VERSION, PREVIOUS, days = 2, Purger, 7

        with self.assertRaisesRegex(am.Failed, "or its arguments"):
            TestCluster(Purger).upgrade(Eager)

    def test_timer_of_a_new_group_must_also_start_in_an_upgraded_one(self) -> None:
        class Ticking(Gate):
            VERSION, PREVIOUS = 2, Gate

            @am.on_create
            def start(self, context: Context) -> None:
                context.set_periodic_timer("tick", 1, Gate.enter, 5)

        class Started(Ticking):
            @am.on_upgrade
            def migrate(self, context: Context, old: Gate) -> None:
                self.start(context)

        cluster: TestCluster[Any] = TestCluster(Gate)
        self.assertRaisesRegex(am.Failed, "timer 'tick' in on_create", cluster.upgrade, Ticking)
        cluster.upgrade(Started)
        cluster.advance(1)
        self.assertEqual(cluster.state.last, 5)

        class Renamed(Started):
            VERSION, PREVIOUS = 3, Started

            @am.on_create
            def start(self, context: Context) -> None:
                context.set_periodic_timer("tock", 1, Gate.enter, 5)

            @am.on_upgrade
            def migrate(self, context: Context, old: Gate) -> None:
                self.start(context)

        self.assertRaisesRegex(am.Failed, "no longer sets.*'tick'", cluster.upgrade, Renamed)

    def test_load_handler_must_not_change_a_field(self) -> None:
        cluster = TestCluster(Indexed)
        cluster.call(Indexed.add, "first")
        with self.assertRaisesRegex(am.Fatal, "has changed a field"):
            cluster.call(Indexed.add, "another")


@dataclass
class UnversionedFleet(Fleet1):
    extra: int = 0


Access1 = enum.Flag("Access1", "READ WRITE")
Access2 = enum.Flag("Access2", "READ WRITE RUN")


@dataclass
class Calls1:
    @command
    def grant(self, access: Access1) -> None:
        pass

    @command
    def label(self, value: int) -> None:
        pass

    @command
    def create(self, vm: Vm1) -> None:
        pass

    @command
    def remind(self, context: Context) -> None:
        context.set_timer("", 5, Calls1.label, 1)

    @query
    def probe(self) -> None:
        pass


@dataclass
class VmWithDefault:
    cores: int = 1


@dataclass
class EditedCalls(Calls1):
    @command
    def grant(self, access: Access2) -> None:  # type: ignore[override]
        pass

    @command
    def label(self, value: int | str) -> None:
        pass

    @command
    def create(self, vm: VmWithDefault) -> None:  # type: ignore[override]
        pass


class Calls2(EditedCalls):
    VERSION, PREVIOUS = 2, Calls1


@dataclass
class OtherBuild(Calls2):
    extra: int = 0


class UpgradeTest(unittest.TestCase):
    def test_class_with_other_commands_does_not_start(self) -> None:
        class Hidden(Calls1):
            @command(internal=True)
            def label(self, value: int) -> None:
                pass

        class Extended(Calls1):
            @command
            def clear(self) -> None:
                pass

        edits: list[tuple[type, type, str]] = [
            (Calls1, Hidden, "'label' has changed: it is another kind"),
            (
                Calls1,
                type("Handling", (Calls1,), {"forget_client": Bank.forget_client}),
                "handlers",
            ),
            (Calls1, Extended, "'clear' is new"),
            (Extended, Calls1, "'clear' is missing"),
        ]
        for name in ("grant", "label", "create"):
            edited = type("Edited", (Calls1,), {name: vars(EditedCalls)[name]})
            edits.append((Calls1, edited, f"'{name}' has changed"))
        for released, edited, pattern in edits:
            with self.assertRaisesRegex(am.Fatal, pattern):
                TestCluster(released).restart(1, machine=edited)

    def test_inherited_query_cannot_drop_a_new_field(self) -> None:
        larger: Any = make_dataclass("Larger", [("gpus", int, 0)], bases=(Vm1,))
        fields = [("vms", list[larger], field(default_factory=list))]
        declarations = {"VERSION": 2, "PREVIOUS": Fleet1}
        newer = make_dataclass("Newer", fields, bases=(Fleet1,), namespace=declarations)
        self.assertRaisesRegex(TypeError, "inherits create.*replaced Vm1", TestCluster, newer)

    def test_timer_that_the_new_version_cannot_run_aborts_the_switch(self) -> None:
        cluster: TestCluster[Any] = TestCluster(Calls1)
        cluster.call(Calls1.remind)
        with self.assertRaisesRegex(am.Failed, "cannot run the pending timer"):
            cluster.upgrade(Calls2, force=True)
        cluster.advance(5)
        cluster.upgrade(force=True)

    def test_switch_waits_until_all_replicas_run_the_same_build(self) -> None:
        cluster: TestCluster[Any] = TestCluster(Calls1)
        for replica, machine in enumerate((Calls2, Calls2, OtherBuild), 1):
            cluster.restart(replica, machine=machine)
        self.assertRaisesRegex(am.Failed, "same build", cluster.upgrade)
        cluster.upgrade(OtherBuild, force=True)
        cluster.call("create", {})

    def setUp(self) -> None:
        self.fleet: TestCluster[Any] = TestCluster(Fleet1)
        self.fleet.call(Fleet1.create, Vm1(1))

    def test_previous_class_runs_until_the_switch_and_each_migration_runs_once(self) -> None:
        self.fleet.restart(machine=Fleet2)
        self.fleet.call(Fleet1.create, Vm1(2))
        self.assertEqual(self.fleet.call(Fleet2.count), 2)
        self.fleet.restart(1, machine=Fleet1)
        self.assertEqual(self.fleet.state, Fleet1([Vm1(1), Vm1(2)], ".."))
        self.fleet.upgrade(Fleet3, force=True)
        self.assertEqual(self.fleet.call(Fleet2.count), 3)
        self.assertEqual(self.fleet.state, Fleet3([Vm2(1), Vm2(2)], 54))

    def test_migration_in_a_mixin_belongs_to_one_version(self) -> None:
        class Doubling:
            @am.on_upgrade
            def migrate(self: Any, old: Any) -> None:
                self.quota *= 2

        second = type("Second", (Doubling, Fleet1), {"VERSION": 2, "PREVIOUS": Fleet1})
        self.fleet.upgrade(type("Third", (second,), {"VERSION": 3, "PREVIOUS": second}))
        self.assertEqual(self.fleet.state.quota, 8)

    def test_override_cannot_expose_an_internal_command(self) -> None:
        class Exposing(Bank):
            VERSION, PREVIOUS = 2, Bank

            @command
            def note(self, context: Context, text: str) -> None:
                pass

        self.assertRaisesRegex(am.Fatal, "internal command 'note'", TestCluster, Exposing)

    def test_state_of_another_format_is_refused(self) -> None:
        for number in (5, 7):
            # This is a MachineState with the fields `format` and `version`.
            tables = bytes([0x08, number, 0x10, 1])
            saved = bytes(8) + len(tables).to_bytes(8, "little") + tables + b"\x80"
            with self.assertRaisesRegex(am.Fatal, f"format {number},.*format is 6") as raised:
                TestCluster(Fleet2)._replicas[0].load(saved, 0)
            self.assertEqual(raised.exception.exit_code, 78)

    def test_only_a_new_group_runs_the_creation_handler(self) -> None:
        cluster = TestCluster(Fleet3)
        cluster.restart()
        self.assertEqual(cluster.state, Fleet3([], 12))

    def test_mistakes_are_named(self) -> None:
        reset = {"VERSION": 2, "PREVIOUS": Fleet1, "DISCARDS": ["quota"]}
        unmarked = {"VERSION": 2, "PREVIOUS": Fleet1, "migrate": lambda self, old: None}
        for machine, error, pattern in (
            (ForgetfulFleet, am.Fatal, "'vms.cores' would be lost"),
            (UnversionedFleet, am.Fatal, "'extra' is new.*new class with version 2"),
            (type("Reset", (Fleet1,), reset), am.Fatal, "'quota' is new, but it has no upgrade"),
            (type("Alone", (Fleet2,), {"VERSION": 3}), am.Fatal, "needs version 1"),
            (type("Same", (Fleet1,), {"PREVIOUS": Fleet1}), am.Fatal, "must follow"),
            (type("Unmarked", (Fleet1,), unmarked), TypeError, "@on_upgrade"),
            (
                type("Plain", (Fleet1,), unmarked | {"count": lambda self: 0}),
                TypeError,
                "decorator",
            ),
        ):
            with self.assertRaisesRegex(error, pattern):
                self.fleet.restart(1, machine=machine)

    def test_watch_reports_the_latest_result_and_a_missing_notify(self) -> None:
        with self.fleet.watch(Fleet1.count) as watch:
            self.assertEqual([change.value for change in watch], [1])
            self.assertIsNone(watch.get())
            for _ in range(2):
                self.fleet.call(Fleet1.create, Vm1(1))
            self.assertEqual([change.value for change in watch], [3])
        self.fleet.call(Fleet1.count)
        with self.assertRaisesRegex(Divergence, r"(?s)from 3 to 4.*notify\('vms'\)"):
            self.fleet.call(Fleet1.create, Vm1(1), False)


class Percent:
    def __init__(self, number: int) -> None:
        if not 0 <= number <= 100:
            raise ValueError(number)
        self.number = number


am.register_type(Percent, int, lambda value: value.number, Percent, format="percent")


class TypeTest(unittest.TestCase):
    def test_standard_types_and_unions_have_the_encodings_of_cpp(self) -> None:
        time_zero = datetime(1970, 1, 1, tzinfo=timezone.utc)
        for hint, value, data in (
            (datetime, time_zero + timedelta(microseconds=5), b"\x05"),
            (timedelta, timedelta(microseconds=-1), b"\xff"),
            (Decimal, Decimal("1.10"), b"\xa41.10"),
            (IPv4Address, IPv4Address("192.0.2.1"), b"\xa9192.0.2.1"),
            (uuid.UUID, uuid.UUID(int=0), b"\xd9\x24" + str(uuid.UUID(int=0)).encode()),
            (int | str | None, None, b"\xc0"),
            (int | str | None, 5, b"\x81\xa3int\x05"),
            (int | bool, True, b"\x81\xa4bool\xc3"),
            (Vm1 | str, Vm1(2), b"\x81\xa3Vm1\x81\xa5cores\x02"),
        ):
            for use in Use:
                self.assertEqual(encode(hint, value, use), data)
                self.assertEqual(repr(decode(hint, data, use)), repr(value))

    def test_invalid_values_are_refused(self) -> None:
        self.assertEqual(decode(Percent, encode(Percent, Percent(7))).number, 7)
        for hint, data in (
            (Percent, b"\x65"),
            (Decimal, b"\xa3NaN"),
            (Decimal, b"\xa61e9999"),
            (datetime, b"\xcf" + b"\xff" * 8),
            (int | str, b"\x81\xa4bool\xc3"),
            (int | str, b"\x05"),
            (dict[int, int], b"\x82\x01\x01\x01\x02"),
        ):
            self.assertRaises(Mismatch, decode, hint, data, Use.ARGUMENT)
        self.assertRaisesRegex(Mismatch, "no time zone", encode, datetime, datetime(2020, 1, 1))
        local = datetime(2020, 1, 1, tzinfo=timezone(timedelta(hours=1)))
        self.assertRaisesRegex(Mismatch, "utc", encode, datetime, local)
        self.assertRaisesRegex(TypeError, "distinguished", encode, list[int] | set[int], [])


class ExampleTest(unittest.TestCase):
    directory = os.path.join(DIRECTORY, "../../examples/allocator")

    def test_allocator_has_at_most_35_lines(self) -> None:
        with open(os.path.join(self.directory, "allocator.py")) as file:
            text = file.read()
        self.assertLessEqual(
            len(text[text.index("from ") : text.index("\n\ndef main")].splitlines()), 35
        )

    def test_allocator_passes_its_tests(self) -> None:
        if not importlib.util.find_spec("pytest"):
            self.skipTest("pytest is not installed")
        argv = [
            sys.executable,
            "-B",
            "-m",
            "pytest",
            "-qp",
            "no:cacheprovider",
            "test_allocator.py",
        ]
        subprocess.run(
            argv, cwd=self.directory, env={**os.environ, "PYTHONPATH": DIRECTORY}, check=True
        )


if __name__ == "__main__":
    unittest.main()
