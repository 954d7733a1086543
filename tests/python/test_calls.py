#!/usr/bin/python3
"""Tests that a call means what its sender meant. Run it from the build directory."""

from __future__ import annotations

import os
import sys
import unittest
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

os.environ.setdefault("ASSENT_LIBRARY", os.path.abspath("src/client/libassent/.libs/libassent.so"))
sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../../bindings/python"))

import assent.machine as am  # noqa: E402 (needs the sys.path entry above)
from assent.machine import Context, Json, command, query  # noqa: E402
from assent.machine.testing import TestCluster  # noqa: E402


@dataclass
class Spec:
    tags: set[str]
    weights: dict[str, float]


@dataclass
class ZonedSpec(Spec):
    zone: str = "a"


@dataclass
class Fleet:
    log: list[Json] = field(default_factory=list)

    @command
    def note(self, value: Json) -> Json:
        self.log.append(value)
        return value

    @command
    def create(self, cpus: int = 1, gib: int = 1) -> Json:
        return self.note([cpus, gib])

    @command
    def create_later(self, context: Context, name: str) -> None:
        context.set_timer(name, 5, Fleet.create, 2, 16)

    @command
    def place(self, spec: Spec) -> None:
        self.note("placed")

    @command
    def grow(self, gib: int) -> int:
        return gib

    @command
    def grow_later(self, context: Context) -> None:
        context.set_timer("grow", 5, Fleet.grow, 1)

    @command
    def renew(self) -> int:
        return 60

    @query
    def quote(self, gib: int) -> Json:
        return [gib]


Base: Any = Fleet


@dataclass
class Fleet2(Base):  # type: ignore[misc]
    VERSION, PREVIOUS = 2, Base

    @command
    def create(self, cpus: int = 4, gpus: int = 0, gib: int = 1) -> Json:
        return self.note([cpus, gpus, gib])

    @command
    def place(self, spec: ZonedSpec) -> str:
        return str(self.note(spec.zone))

    @command
    def grow(self, mib: int = 512) -> int:
        return mib

    @command
    def renew(self) -> timedelta:
        return timedelta(minutes=1)

    @query
    def quote(self, gpus: int = 0, gib: int = 1) -> Json:
        return [gpus, gib]


@dataclass
class Fleet2Alone(Fleet2):
    VERSION, PREVIOUS = 2, None


class Calls(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster: Any = TestCluster(Fleet)

    def test_switch_lists_the_methods_that_old_clients_would_lose(self) -> None:
        with self.assertRaises(am.Failed) as raised:
            self.cluster.upgrade(Fleet2)
        self.assertEqual(
            str(raised.exception).partition("must be forced: ")[2].split("; "),
            [
                "create: the parameter 'gib' has moved, which breaks calls by position",
                "grow: the parameter 'gib' no longer exists",
                "place: the field 'spec.zone' is new",
                "quote: the parameter 'gib' has moved, which breaks calls by position",
                "renew: 'result' has another type (microseconds and int differ)",
            ],
        )
        self.assertIs(type(self.cluster.state), Fleet)

    def test_untyped_call_cannot_omit_a_new_field(self) -> None:
        self.cluster.upgrade(Fleet2, force=True)
        spec: dict[str, object] = {"tags": [], "weights": {}}
        self.assertRaisesRegex(am.Invalid, "'zone'", self.cluster.call, "place", spec=spec)
        self.assertEqual(self.cluster.call("place", spec=spec | {"zone": "b"}), "b")

    def test_old_client_is_matched_by_name_or_refused(self) -> None:
        self.cluster.upgrade(Fleet2, force=True)
        for machine in (Fleet2, Fleet2Alone):
            self.cluster.restart(machine=machine)
            self.assertEqual(self.cluster.call(Fleet.create, 2, 16), [2, 0, 16])
            self.assertEqual(self.cluster.call(Fleet.create), [1, 0, 1])
            self.assertEqual(self.cluster.call(Fleet.quote, 16), [0, 16])
            with self.assertRaisesRegex(am.Unsupported, "'spec.zone' is new"):
                self.cluster.call(Fleet.place, Spec(set(), {}))
            self.assertRaisesRegex(am.Unsupported, "'gib'", self.cluster.call, Fleet.grow, 1)
            self.assertRaisesRegex(am.Unsupported, "result", self.cluster.call, Fleet.renew)

    def test_new_group_serves_an_old_client_only_if_it_knows_the_class(self) -> None:
        self.cluster = TestCluster(Fleet2)
        self.assertEqual(self.cluster.call(Fleet.create, 2, 16), [2, 0, 16])
        self.cluster = TestCluster(Fleet2Alone)
        self.assertRaises(am.Unsupported, self.cluster.call, Fleet.create, 2, 16)

    def test_new_client_can_use_nothing_new_before_the_switch(self) -> None:
        self.assertRaises(am.Unsupported, self.cluster.call, Fleet2.create, 2, 16)
        self.cluster.restart(machine=Fleet2)
        self.assertEqual(self.cluster.call(Fleet2.create, gib=16), [4, 16])
        self.assertRaisesRegex(am.Unsupported, "'gpus'", self.cluster.call, Fleet2.create, 2, 16)

    def test_untyped_call_must_be_unambiguous(self) -> None:
        self.cluster.upgrade(Fleet2, force=True)
        self.assertRaisesRegex(am.Invalid, "by name", self.cluster.call, "create", 2, 16)
        self.assertEqual(self.cluster.call("create", 2), [2, 0, 1])
        self.assertEqual(self.cluster.call("create", 2, 3, 16), [2, 3, 16])
        self.assertEqual(self.cluster.call("create", gib=16), [4, 0, 16])
        self.assertRaisesRegex(am.Invalid, "'gob'", self.cluster.call, "create", gob=1)

    def test_parameter_cannot_move_within_a_version(self) -> None:
        @dataclass
        class Edited(Base):  # type: ignore[misc]
            @query
            def quote(self, gpus: int = 0, gib: int = 1) -> Json:
                return None

        self.assertRaisesRegex(
            am.Fatal, "'quote' has changed", self.cluster.restart, machine=Edited
        )

    def test_timers_and_watches_span_the_switch(self) -> None:
        watch = self.cluster.watch(Fleet.quote, 16)
        self.cluster.call(Fleet.create_later, "pending")
        self.cluster.upgrade(Fleet2, force=True)
        self.cluster.call(Fleet.create_later, "inherited")
        self.cluster.advance(5)
        self.assertEqual(self.cluster.state.log, [[2, 0, 16]] * 2)
        self.assertEqual(watch.get(0).value, [0, 16])

    def test_timer_with_a_lost_argument_aborts_the_switch(self) -> None:
        self.cluster.call(Fleet.grow_later)
        self.assertRaisesRegex(am.Failed, "timer.*'gib'", self.cluster.upgrade, Fleet2, force=True)

    def test_retry_is_recognized_by_its_meaning(self) -> None:
        call = self.cluster.call_idempotent
        call("a", Fleet.place, Spec({"x", "y"}, {"p": 1.0, "q": 2.0}))
        call("a", "place", {"weights": {"q": 2, "p": 1}, "tags": ["y", "x"]})
        self.assertRaises(am.Invalid, call, "a", Fleet.place, Spec({"x", "y"}, {"p": 2, "q": 1}))
        call("b", Fleet.create)
        call("b", Fleet.create, 1, 1)
        call("c", Fleet.note, [1, 2])
        self.assertRaises(am.Invalid, call, "c", Fleet.note, [2, 1])
        self.assertEqual(len(self.cluster.state.log), 3)

    def test_kept_results_span_the_switch(self) -> None:
        call = self.cluster.call_idempotent
        call("a", Fleet.create, 1, 16)
        call("b", Fleet.renew)
        self.cluster.upgrade(Fleet2, force=True)
        self.cluster.restart(machine=Fleet2Alone)
        for retry in ((Fleet.create, 1, 16), ("create", 1, 16), (Fleet2.create, 1, 0, 16)):
            self.assertEqual(call("a", *retry), [1, 16])
        self.assertRaises(am.Invalid, call, "a", Fleet2.create, 1, 16)
        self.assertEqual(call("b", Fleet.renew), 60)
        self.assertRaises(am.NoResult, call, "b", Fleet2.renew)
        self.assertRaises(am.Unsupported, call, "new", Fleet.renew)

    def test_json_values_are_checked_and_survive_a_switch(self) -> None:
        value = {"b": [1, 1.0, True, None, "é", [], {}], "a": -(2**63)}
        self.assertEqual(repr(self.cluster.call(Fleet.note, value)), repr(value))
        for invalid in (b"", {1: 2}, [float("nan")], 2**63):
            for method in (Fleet.note, "note"):
                self.assertRaises(am.Invalid, self.cluster.call, method, invalid)
        self.cluster.upgrade(Fleet2, force=True)
        self.cluster.restart()
        self.assertEqual(repr(self.cluster.state.log), repr([value]))


if __name__ == "__main__":
    unittest.main()
