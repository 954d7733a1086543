#!/usr/bin/python3
"""Tests how assent.machine refuses or contains mistakes. Run it from the build directory."""

from __future__ import annotations

import asyncio
import contextlib
import heapq
import itertools
import os
import signal
import subprocess
import sys
import time
import tracemalloc
import unittest
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, field, make_dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any, Literal, NamedTuple, NotRequired, TypedDict
from unittest import mock
from uuid import UUID, uuid4

os.environ.setdefault("ASSENT_LIBRARY", os.path.abspath("src/client/libassent/.libs/libassent.so"))
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../bindings/python"))

import assent.machine as am  # noqa: E402 (needs the sys.path entry above)
from assent.machine import Context, _native, command, query  # noqa: E402
from assent.machine._codec import Mismatch, Tolerance, Use, Writer, make_codec, parse  # noqa: E402
from assent.machine._defaults import is_constant  # noqa: E402
from assent.machine._loader import load_state  # noqa: E402
from assent.machine.testing import Divergence, TestCluster  # noqa: E402


@dataclass
class Job:
    id: UUID = field(default_factory=uuid4)
    tags: list[str] = field(default_factory=lambda: ["new"])


class Slot(NamedTuple):
    day: date
    size: Literal["small", "large"] = "small"


class Options(TypedDict):
    note: NotRequired[str]
    level: Literal[1, 2, None]


@dataclass
class Cron:
    jobs: list[Job] = field(default_factory=list)
    owners: dict[str, str] = field(default_factory=dict)
    slots: dict[Slot, Options] = field(default_factory=dict)
    workers: int = 1
    runs: int = 0

    @command
    def add(self, job: Job) -> list[str]:
        self.jobs.append(job)
        job.tags.append("added")
        return job.tags

    @command
    def set_owner(self, name: str, owner: str | None) -> None:
        self.owners[name] = owner  # type: ignore[assignment]

    @command
    def book(self, slot: Slot, *, note: str = "none", options: Options) -> tuple[Slot, Options]:
        self.slots[slot] = options
        options["note"] = note
        return slot, options

    @command
    def set_workers(self, count: int) -> None:
        self.workers = count

    @command
    def start(self, context: Context) -> None:
        context.set_periodic_timer("tick", 10, Cron.tick, amount=1)

    @command
    def tick(self, *, amount: int = 1) -> None:
        self.runs += amount // self.workers

    @command
    def fail_late(self) -> None:
        self.runs += 1
        raise KeyError("late")

    @command
    def fail_later(self, context: Context) -> None:
        context.set_timer("late", 1, Cron.fail_late)

    @am.on_node_joined
    def welcome(self, context: Context) -> None:
        self.fail_late()

    @query
    def count(self) -> int:
        return self.runs


def extend_cron(*fields: Any) -> Any:
    return make_dataclass("Cron", fields, bases=(Cron,), namespace={"VERSION": 2, "PREVIOUS": Cron})


class DefaultsTest(unittest.TestCase):
    def test_only_constant_factories_are_recognized(self) -> None:
        for constant in (dict, lambda: deque(maxlen=3), lambda: [str(n) for n in range(3)], Cron):
            self.assertTrue(is_constant(constant), constant)
        ids = itertools.count()
        for varying in (
            uuid4,
            Job,
            date.today,
            lambda: datetime.now(),
            lambda: next(ids),
            lambda: [time.time() for _ in "a"],
        ):
            self.assertFalse(is_constant(varying), varying)

    def test_argument_needs_the_field_whose_default_varies(self) -> None:
        cluster = TestCluster(Cron)
        self.assertRaisesRegex(am.Invalid, "'id' of Job is missing", cluster.call, "add", {})
        for _ in range(2):
            self.assertEqual(cluster.call("add", {"id": uuid4()}), ["new", "added"])

    def test_import_time_defaults_come_from_the_group(self) -> None:
        def import_in(process: int) -> Any:
            part = make_dataclass("Part", [("pid", int, process), ("load", float, 0)])

            def note(self: Any, parts: Any, pid: int = process) -> None:
                self.notes.append(f"{parts} {pid}")

            def note_later(self: Any, context: Context) -> None:
                context.set_timer("note", 1, note, [])

            note.__annotations__["parts"] = list[part]  # type: ignore[valid-type]
            methods = {"note": command(note), "note_later": command(note_later)}
            fields = [("notes", list[str], field(default_factory=list))]
            return make_dataclass("Notes", fields, namespace=methods)

        cluster = TestCluster(import_in(1))
        cluster.restart(1, machine=import_in(2))
        cluster.call("note", [{}])
        cluster.call("note_later")
        cluster.advance(1)
        self.assertEqual(cluster.state.notes, ["[Part(pid=1, load=0.0)] 1", "[] 1"])

    def test_new_field_with_varying_default_is_refused(self) -> None:
        newer = extend_cron(("salt", UUID, field(default_factory=uuid4)))
        self.assertRaisesRegex(Divergence, "self.salt", TestCluster(Cron).upgrade, newer)


def save(hint: Any, value: Any) -> bytes:
    out = Writer(Use.STATE, tolerance=Tolerance())
    make_codec(list[hint], Use.STATE, "test").write([value], out)
    return bytes(out.buffer)


def load(hint: Any, data: bytes) -> Any:
    return make_codec(list[hint], Use.STATE, "test").read(parse(data, Use.STATE))


class WrongTypeTest(unittest.TestCase):
    def test_built_in_values_survive_in_any_place(self) -> None:
        values: list[Any] = [None, 2**80, 1.5, "\udc80", b"b", bytearray(1), 1j, (1, [None]), {1}]
        values += [deque("a", 2), {(1,): {}}, defaultdict(list, a=[1]), Counter("aab"), Decimal(1)]
        values += [OrderedDict(a=1), datetime(2020, 1, 1, fold=1), date.max, uuid4(), timedelta(1)]
        values += [datetime(2020, 1, 1, tzinfo=timezone(timedelta(hours=1))), {"level": 3}]
        hints: list[Any] = [str, bytes, date, datetime, Job, Slot, Options, set[str], Literal["a"]]
        hints += [list[int] | None, dict[str, str], tuple[str, str], int | dict[str, int]]
        for hint, value in itertools.product(hints, values):
            self.assertEqual(repr(load(hint, save(hint, value))), repr([value]), hint)

    def test_wrong_container_keeps_its_records(self) -> None:
        for hint, value in [(list[Job], (Job(),)), (dict[str, Job], defaultdict(Job, a=Job()))]:
            self.assertEqual(repr(load(hint, save(hint, value))), repr([value]))

    def test_other_values_fail_with_their_path(self) -> None:
        cycle: list[Any] = []
        cycle += [cycle, cycle]
        for value in (object(), [object()], {object()}, cycle, defaultdict(lambda: 0)):
            self.assertRaisesRegex(Mismatch, r"^\[0\]\[7\]", save, dict[int, str], {7: value})

    def test_arguments_cannot_use_the_extension(self) -> None:
        codec = make_codec(list[str], Use.ARGUMENT, "test")
        self.assertRaises(Mismatch, codec.read, parse(save(str, None), Use.ARGUMENT))

    def test_damaged_extension_raises_only_mismatch(self) -> None:
        valid = save(str, defaultdict(int, a=deque([datetime.min, {1}], 2)))
        for position, byte in itertools.product(range(len(valid)), b"\0\x7f\x80\x90\x91\xa0\xc0"):
            with contextlib.suppress(Mismatch):
                load(str, valid[:position] + bytes([byte]) + valid[position + 1 :])

    def test_save_succeeds_and_reports_the_path(self) -> None:
        replica = TestCluster(Cron)._replicas[0]
        replica.object.owners["backup"] = None
        with mock.patch.object(_native.library(), "output_error_set") as report:
            replica.save()
        message = b"Cron.owners['backup']: expected str, got None"
        report.assert_called_once_with(mock.ANY, None, message)

    def test_large_state_is_loaded_without_a_second_copy(self) -> None:
        hints = [
            ("recent", deque[int]),
            ("queues", dict[str, list[Slot]]),
            ("ids", dict[int, set[int]]),
        ]
        cls = make_dataclass("Large", hints)
        state = cls(deque([1], 5), {"a": [Slot(date.min)] * 10_000}, {n: {n} for n in range(99)})
        codec: Any = make_codec(cls, Use.STATE, "test")
        data = codec.encode(state, Use.STATE)
        tracemalloc.start()
        loaded = load_state(codec, data)
        kept, peak = tracemalloc.get_traced_memory()
        tracemalloc.stop()
        self.assertEqual((loaded, loaded.recent.maxlen), (state, 5))
        self.assertLess(peak, 1.5 * kept)
        self.assertRaises(Mismatch, load_state, codec, data[:-1])
        state.ids, out = None, Writer(Use.STATE, tolerance=Tolerance())
        codec.write(state, out)
        self.assertEqual(load_state(codec, bytes(out.buffer)), state)

    def test_large_state_is_loaded_without_a_call_per_value(self) -> None:
        part: Any = make_dataclass("Part", [("size", float)])
        row: Any = make_dataclass("Row", [("name", str), ("tags", set[str]), ("parts", list[part])])
        cls = make_dataclass("Table", [("rows", dict[int, row])])
        state = cls({n: row(str(n), {"a"}, [part(n)] * (n % 3)) for n in range(10_000)})
        state.rows[70].name = state.rows[700].tags = state.rows[7_000] = None
        codec: Any = make_codec(cls, Use.STATE, "test")
        out = Writer(Use.STATE, tolerance=Tolerance())
        codec.write(state, out)
        events: list[str] = []
        sys.setprofile(lambda frame, event, argument: events.append(event))
        try:
            loaded = load_state(codec, bytes(out.buffer))
        finally:
            sys.setprofile(None)
        self.assertTrue(repr(loaded) == repr(state))
        self.assertLess(events.count("call"), len(state.rows))

    def test_new_version_can_permit_none(self) -> None:
        cluster = TestCluster(Cron)
        cluster.restart(
            machine=extend_cron(("owners", dict[str, str | None], field(default_factory=dict)))
        )
        for replica in cluster._replicas:
            replica.object.owners["backup"] = None
        cluster.upgrade()
        self.assertEqual(cluster.state.owners, {"backup": None})

    def test_kit_fails_the_command(self) -> None:
        with self.assertRaisesRegex(Divergence, r"owners\['a'\]: expected str, got None"):
            TestCluster(Cron).call(Cron.set_owner, "a", None)


class MethodsTest(unittest.TestCase):
    def test_further_types_and_keyword_only_parameters(self) -> None:
        cluster: Any = TestCluster(Cron)
        slot, options = Slot(date(2030, 1, 2)), {"level": None}
        result = cluster.call(Cron.book, slot, options=options)
        self.assertEqual(result, (slot, {"level": None, "note": "none"}))
        result = cluster.call("book", {"day": "2030-01-02"}, "", options)
        self.assertEqual(result[0], {"day": "2030-01-02", "size": "small"})
        self.assertRaises(am.Invalid, cluster.call, "book", slot, "")
        self.assertRaises(am.Invalid, cluster.call, Cron.book, slot, "", options)
        for invalid in ({}, {"level": 3}, {"level": True}, {"level": 1, "other": 1}):
            self.assertRaises(am.Invalid, cluster.call, "book", slot, "", invalid)

    def test_periodic_timer_survives_failure_and_skips_missed_runs(self) -> None:
        cluster = TestCluster(Cron)
        cluster.call(Cron.start)
        cluster.advance(20)
        cluster.call(Cron.set_workers, 0)
        self.assertRaises(am.Failed, cluster.advance, 10)
        cluster.call(Cron.set_workers, 1)
        cluster.restart()
        cluster._time_us += 1005_000_000
        cluster.advance(4)
        self.assertEqual(cluster.state.runs, 3)
        cluster.advance(1)
        self.assertEqual(cluster.state.runs, 4)

    def test_change_before_an_exception_fails(self) -> None:
        text = "changed self.runs from 0 to 1 and then raised KeyError"
        self.assertRaisesRegex(Divergence, text, TestCluster(Cron).call, Cron.fail_late)
        self.assertRaisesRegex(Divergence, text, TestCluster(Cron).join_node, 1)
        cluster = TestCluster(Cron)
        cluster.call(Cron.fail_later)
        self.assertRaisesRegex(Divergence, text, cluster.advance, 1)

    def test_index_needs_on_load(self) -> None:
        @dataclass
        class Zone:
            addresses: dict[str, str] = field(default_factory=dict)

            def __post_init__(self) -> None:
                self.names = {address: name for name, address in self.addresses.items()}

            @command
            def add(self, name: str, address: str) -> None:
                self.addresses[name], self.names[address] = address, name

        self.assertRaisesRegex(TypeError, "Zone.names.*@on_load", TestCluster, Zone)
        am.on_load(Zone.__post_init__)
        cluster = TestCluster(Zone)
        cluster.call(Zone.add, "www", "192.0.2.1")
        cluster.restart()
        self.assertEqual(cluster.state.names, {"192.0.2.1": "www"})

    def test_index_is_judged_by_its_effects(self) -> None:
        @dataclass
        class Queue:
            jobs: set[int] = field(default_factory=set)

            @am.on_load
            def build_heap(self) -> None:
                self.heap = sorted(self.jobs)

            @command
            def add(self, job: int, is_indexed: bool = True) -> None:
                self.jobs.add(job)
                if is_indexed:
                    heapq.heappush(self.heap, job)

            @command
            def take(self) -> None:
                self.jobs.remove(heapq.heappop(self.heap))

            @query
            def peek(self) -> int:
                return self.heap[0]

        for method in ("take", "peek"):
            cluster = TestCluster(Queue)
            for job in (3, 2, 1):
                cluster.call(Queue.add, job)
            cluster.restart(2)
            cluster.call(method)
            cluster.call(Queue.add, 0, is_indexed=False)
            self.assertRaisesRegex(Divergence, "self.heap.*@on_load", cluster.call, method)


class Cron2(Cron):
    VERSION, PREVIOUS = 2, Cron


class MasterTaskTest(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = TestCluster(Cron)
        self.effects: list[int] = []
        self.addCleanup(self.cluster.stop_master_task)

    def test_side_effect_repeats_after_a_failover(self) -> None:
        def send(master: am.Mastership[Cron]) -> None:
            while not master.cancelled.wait(1):
                if master.client.call(Cron.count):
                    self.effects.append(master.fencing_number)
                    master.client.call(Cron.tick, amount=-1)

        self.cluster.while_master(send)
        self.cluster.fail_over_before(Cron.tick)
        self.cluster.call(Cron.tick)
        self.assertEqual(self.effects, [])
        self.cluster.advance(10)
        self.cluster.fail_over()
        self.cluster.call(Cron.tick)
        self.cluster.advance(1)
        self.assertEqual(self.effects, [1, 2, 3])

    def test_task_waits_for_changes_and_restarts_after_an_exception(self) -> None:
        def follow(master: am.Mastership[Cron]) -> None:
            master.client.wait_until(bool, 60, Cron.count)
            for change in master.client.watch(Cron.count):
                self.effects.append(change.value)

        self.cluster.while_master(follow)
        self.assertRaises(am.NotDone, self.cluster.advance, 60)
        self.cluster.call(Cron.start)
        self.cluster.advance(30)
        self.assertEqual(self.effects, [1, 2, 3])

    def test_cancellation_is_not_a_timeout_and_fences_queries(self) -> None:
        def wait(master: am.Mastership[Cron]) -> None:
            self.assertRaises(am.Fenced, master.client.wait_until, bool, 60, Cron.count)
            self.assertRaises(am.Fenced, master.client.call, Cron.count)
            self.assertRaises(am.Fenced, master.client.watch, Cron.count)
            self.effects.append(master.fencing_number)

        self.cluster.while_master(wait)
        self.cluster.fail_over()
        self.assertEqual(self.effects, [1])

    def test_each_version_runs_its_own_or_an_inherited_task(self) -> None:
        def old(master: am.Mastership[Cron]) -> None:
            self.effects.append(1)
            master.cancelled.wait()

        cases: list[tuple[Any, list[int]]] = [
            ({}, [1, 1]),
            ({Cron2: None}, [1]),
            ({Cron2: lambda _: self.effects.append(2)}, [1, 2]),
        ]
        for new, expected in cases:
            cluster, self.effects = TestCluster(Cron), []
            cluster.while_master({Cron: old, **new})
            cluster.restart(machine=Cron2)
            self.assertEqual(self.effects, [1])
            cluster.upgrade()
            self.assertEqual(self.effects, expected)
            self.assertRaisesRegex(am.Fatal, r"Cron: \.\.\., ", cluster.while_master, old)

    def test_forgotten_task_exits_with_78(self) -> None:
        code = "from test_mistakes import *; am.Replica(Cron2, 'g', '/dev/null', while_master=id)"
        directory = os.path.dirname(os.path.abspath(__file__))
        result = subprocess.run([sys.executable, "-Bc", code], cwd=directory, capture_output=True)
        self.assertIn(b"Pass while_master={test_mistakes.Cron: ..., ", result.stderr)
        self.assertEqual(result.returncode, 78)


@dataclass
class Backlog:
    jobs: int = 2

    @command
    def add(self) -> None:
        self.jobs += 1

    @command
    def add_later(self, context: Context) -> None:
        context.set_timer("add", 2, Backlog.add)

    @command
    def take(self) -> bool:
        had_work, self.jobs = self.jobs > 0, max(self.jobs - 1, 0)
        return had_work

    @query
    def has_work(self) -> bool:
        return self.jobs > 0

    @query
    def is_planned(self, context: Context) -> bool:
        return context.has_timer("add")

    @query
    def read_clock(self, context: Context) -> float:
        return context.now


class WorkerTest(unittest.TestCase):
    def test_watch_ignores_own_commands_that_change_nothing(self) -> None:
        cluster = TestCluster(Backlog)
        self.assertEqual([cluster.call(Backlog.take) for _ in cluster.watch(Backlog.has_work)], [1])

    def test_expelled_member_is_fenced_until_it_joins(self) -> None:
        worker = TestCluster(Backlog).add_client()
        worker.join()
        watch = worker.watch(Backlog.has_work)
        next(watch)
        worker.expel()
        self.assertIsInstance(next(watch).error, am.Fenced)
        self.assertRaises(am.Fenced, worker.wait_until, bool, 1, Backlog.has_work)
        self.assertRaises(am.Fenced, worker.call, Backlog.take)
        worker.join()
        self.assertTrue(worker.wait_until(bool, 1, Backlog.has_work) and worker.call(Backlog.take))

    def test_query_sees_timers_but_no_clock(self) -> None:
        cluster = TestCluster(Backlog)
        self.assertRaisesRegex(am.Failed, "cannot read the time", cluster.call, Backlog.read_clock)
        cluster.call(Backlog.add_later)
        self.assertTrue(cluster.call(Backlog.is_planned))
        cluster.advance(2)
        self.assertFalse(cluster.call(Backlog.is_planned))


class AsyncClientTest(unittest.IsolatedAsyncioTestCase):
    async def test_client_stays_in_its_thread(self) -> None:
        async with am.AsyncClient(object, "jobs", address="/no/daemon") as client:
            with self.assertRaisesRegex(RuntimeError, "thread of its event loop"):
                await asyncio.to_thread(lambda: [client.call("add")])


class InterruptTest(unittest.TestCase):
    def test_signal_handler_runs_before_the_call_ends(self) -> None:
        self.addCleanup(signal.signal, signal.SIGINT, signal.getsignal(signal.SIGINT))
        original, replies = _native.call_for_reply, []

        def wait_with_signal(*arguments: Any) -> Any:
            signal.raise_signal(signal.SIGINT)
            error, reply = original(*arguments)
            replies.append(reply)
            return error, reply

        client = am.Client(Cron, "cron", address="/nonexistent", timeout=30)
        with client, mock.patch.object(_native, "call_for_reply", wait_with_signal):
            signal.signal(signal.SIGINT, signal.default_int_handler)
            self.assertRaises(KeyboardInterrupt, client.call, Cron.tick)
            self.assertRaises(KeyboardInterrupt, client.join)
            signal.signal(signal.SIGINT, lambda *_: client.close())
            self.assertRaises(am.OutcomeUnknown, client.call, Cron.tick)
        self.assertEqual(replies, [None] * 3)


if __name__ == "__main__":
    unittest.main()
