#!/usr/bin/python3
"""Tests the load selection, statistics and failure handling of `peers` with fake systems."""

import json
import os
import subprocess
import sys
import tempfile
import types
import unittest
from functools import partial

HERE = os.path.dirname(os.path.realpath(__file__))
sys.path[:0] = [HERE, os.path.join(HERE, "..", "tests", "cluster")]
sys.dont_write_bytecode = True
import plot  # noqa: E402 (the path comes first)
from baseline import BaselineSystem  # noqa: E402
from cases import Case, format_cells, run_case  # noqa: E402
from loads import BATCHED_WRITES, LOADS, LONE_WRITE, READS, select_loads  # noqa: E402
from machine_report import COSTS, KV, MACHINE, ROWS  # noqa: E402
from machine_report import format_checkpoints, format_speed, split_latencies  # noqa: E402
from report import DID_NOT_FINISH, P50, RATE, Results  # noqa: E402
from rounds import Participant, run_all  # noqa: E402
from systems import SYSTEMS, System  # noqa: E402


def make_report(rate=1000, p50_us=500, errors=0):
    return {
        "per_second": rate,
        "operations": rate,
        "seconds": 1,
        "connections": 8,
        "puts": {"latency_us": {"p50": p50_us, "p99": 2 * p50_us}},
        "cpu_seconds_per_100k": 2,
        "client_cpu_seconds": 0.1,
        "longest_silence_us": 1000,
        "errors": {"1": errors} if errors else {},
        "first_error": "no space left",
    }


class FakeSystem:
    """Appends (name, step) to `events`. Each step consumes one outcome from script[step].

    An outcome is an exception to raise or a report to return. Without one, the step succeeds.
    """

    peak = 0
    apply = System.apply

    def __init__(self, name, events, script):
        self.name, self.events, self.script = name, events, script

    def _step(self, step):
        self.events.append((self.name, step))
        outcome = self.script[step].pop(0) if self.script.get(step) else None
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome or make_report()

    def start(self):
        self._step("start")

    def warm_up(self):
        pass

    def settings(self):
        return {"version": "1.2.3", "TLS": "none"}

    def check_alive(self):
        self._step("alive")

    def measure(self, *_, timeout=None):
        return self._step("fill" if timeout else "measure")

    def wait_until_idle(self, _):
        self._step("idle")

    def close(self, _=None):
        self._step("close")


class SelectionTest(unittest.TestCase):
    def test_pattern_with_comma_selects_one_load(self):
        self.assertEqual(select_loads(["writes, 256"]), [BATCHED_WRITES])

    def test_exact_name_does_not_select_longer_names(self):
        self.assertEqual(select_loads(["lone read"]), ["lone read"])

    def test_repeated_patterns_keep_the_standard_order(self):
        self.assertEqual(select_loads(["reads, 64", "lone w", "lone write"]), [LONE_WRITE, READS])

    def test_store_loads_run_only_on_request(self):
        self.assertEqual(set(LOADS) - set(select_loads(None)), set(select_loads(["store"])))
        self.assertEqual(select_loads(["all"]), list(LOADS))

    def test_every_system_has_a_colour_and_skips_only_known_loads(self):
        for name, system in SYSTEMS.items():
            self.assertIn(name, plot.COLOURS)
            self.assertLessEqual(set(system.skips), set(LOADS))

    def test_unknown_load_or_system_is_a_usage_error(self):
        for option, kind in (("--only", "load"), ("--systems", "system")):
            result = subprocess.run(
                [sys.executable, os.path.join(HERE, "peers"), option, "typo"],
                capture_output=True,
                text=True,
                check=False,
            )
            self.assertEqual(result.returncode, 2)
            self.assertIn(f'unknown {kind} "typo"', result.stderr)


class ResultsTestCase(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.results = Results(directory.name, ["assent", "etcd"], "Test conditions.")
        self.results.log = lambda line: None

    def read(self, name):
        with open(os.path.join(self.results.directory, name)) as file:
            return file.read()

    def cell(self, load, system, metric=RATE):
        return self.results.format_cell(load, system, metric)


class StatisticsTest(ResultsTestCase):
    def add_rounds(self, system, *reports):
        for number, report in enumerate(reports):
            self.results.add_run(system, READS, number, report)

    def test_ratio_is_the_median_of_the_ratios_within_each_round(self):
        # The ratio of the two medians would be 4.
        self.add_rounds("assent", *map(make_report, (1000, 2000, 9000)))
        self.add_rounds("etcd", *map(make_report, (500, 200, 3000)))
        self.assertEqual(self.cell(READS, "assent"), "2,000")
        self.assertEqual(self.cell(READS, "etcd"), "500 (3.0×, 2.0 to 10.0)")

    def test_lower_latency_counts_as_better(self):
        self.add_rounds("assent", make_report(p50_us=500))
        self.add_rounds("etcd", make_report(p50_us=2000))
        self.assertEqual(self.cell(READS, "etcd", P50), "2.00 (4.0×)")

    def test_table_states_how_many_proposals_went_over_cpg(self):
        report = {**make_report(), "proposals": {"cpg": 900, "tcp": 100}}
        self.add_rounds("assent", report, report)
        self.assertIn("assent: 1,800 of 2,000 proposals went over CPG.", self.results.format_all())

    def test_table_compares_the_state_machine_with_libraft(self):
        self.results.systems = ["assent", "assent-machine", "libraft"]
        for system, rate in zip(self.results.systems, (4000, 3000, 1000)):
            self.add_rounds(system, make_report(rate))
        self.assertIn(
            "assent-machine reached 3.0 times the rate of libraft.", self.results.format_all()
        )

    def test_each_system_is_compared_with_its_own_baseline_which_is_not_plotted(self):
        self.results.systems = ["assent", "assent-machine", "assent-machine-baseline"]
        for system, rate in zip(self.results.systems, (4000, 3000, 2000)):
            self.add_rounds(system, make_report(rate))
        self.assertIn(f"| {READS} | assent-machine | 1.50× |", self.results.format_all())
        plot.write(self.results.medians(), self.results.directory)
        self.assertIn(">3,000<", self.read("throughput.svg"))
        self.assertNotIn(">2,000<", self.read("throughput.svg"))

    def test_incomplete_round_has_no_ratio(self):
        self.add_rounds("assent", make_report(1000), make_report(9000))
        self.add_rounds("etcd", make_report(500))
        self.assertEqual(self.results.ratios(READS, "etcd", RATE), [2])


class BaselineTest(unittest.TestCase):
    def test_worker_uses_the_other_tree_and_survives_an_error(self):
        with tempfile.TemporaryDirectory() as tree:
            os.mkdir(f"{tree}/bench")
            with open(f"{tree}/bench/systems.py", "w") as file:
                file.write("import io\nSYSTEMS = {'text': io.StringIO}\n")
            system = BaselineSystem(tree, "text", "contents")
            self.addCleanup(system.close)
            self.assertRaisesRegex(RuntimeError, "no attribute 'start'", system.start)
            self.assertEqual(system.read(3), "con")


class CasesTest(unittest.TestCase):
    def run_rounds(self, script, **fields):
        self.events = []
        case = Case("title", lambda system, _: {"rate": system.measure()["per_second"]}, **fields)
        return run_case(case, lambda: ((n, FakeSystem(n, self.events, script)) for n in "ab"), 2)

    def list_names(self, step):
        return "".join(event[0] for event in self.events if event[1] == step)

    def test_order_rotates_and_ratios_are_taken_within_each_round(self):
        results = self.run_rounds({"measure": [make_report(rate) for rate in (200, 100, 300, 900)]})
        self.assertEqual((self.list_names("start"), self.list_names("measure")), ("ab", "abba"))
        self.assertEqual(
            format_cells(results["title: rate"], [("a", "b"), ("a", "absent")]),
            ("a 550; b 200", "a : b 2.5×, 2.0 to 3.0"),
        )

    def test_each_round_can_have_new_clusters(self):
        self.run_rounds({}, has_new_clusters_per_round=True)
        self.assertEqual((self.list_names("start"), self.list_names("close")), ("abab", "baba"))

    def test_interrupted_start_destroys_all_clusters(self):
        with self.assertRaises(KeyboardInterrupt):
            self.run_rounds({"start": [None, KeyboardInterrupt()]})
        self.assertEqual(self.list_names("close"), "ba")


class MachineReportTest(unittest.TestCase):
    def test_speed_table_shows_the_median_ratio_of_the_rounds(self):
        def make_rounds(*rates):
            return [
                {
                    side: {"rate": rate, **dict.fromkeys(COSTS, cost)}
                    for side, rate, cost in zip((KV, MACHINE), pair, (3, 6))
                }
                for pair in rates
            ]

        text = format_speed(
            {
                ROWS[0]: make_rounds((100, 90), (200, 400), (900, 450)),
                ROWS[3]: make_rounds((100, 70)),
            }
        )
        self.assertIn("256 outstanding | 200 | 400 | 0.90 (0.50 to 2.0) |", text)
        self.assertIn("| lone write, per second | 100 | 70.0 | 0.70 |", text)
        self.assertIn("| syncs per lone write | 3.00 | 6.00 | 2.0 |", text)

    def test_request_that_overlaps_any_checkpoint_counts_as_affected(self):
        requests = [(0, 1), (8, 11), (12, 16), (19, 24), (25, 27), (29, 50)]
        self.assertEqual(split_latencies(requests, [(10, 20), (30, 40)]), ([1, 2], [3, 4, 5, 21]))

    def test_checkpoint_ratio_depends_on_the_99th_percentile(self):
        for slow_count, ratio in ((1, "2.0"), (2, "80.0")):
            requests = [(0, 10)] + [(100, 120)] * (100 - slow_count) + [(100, 900)] * slow_count
            self.assertTrue(format_checkpoints([(requests, [(50, 200)])]).endswith(f"{ratio}."))


class RoundsTest(ResultsTestCase):
    def run_loads(self, loads, **etcd_script):
        self.events = []
        participants = [
            Participant(name, partial(FakeSystem, name, self.events, script), (), self.results)
            for name, script in (("assent", {}), ("etcd", etcd_script))
        ]
        options = types.SimpleNamespace(repeat=2, seconds=1, fill_timeout=5)
        run_all(loads, participants, self.results, options)

    def test_order_rotates_and_each_run_is_followed_by_an_idle_wait(self):
        self.run_loads([READS])
        events = [event for event in self.events if event[1] in ("measure", "idle")][2:]
        self.assertEqual(
            events,
            [
                (name, step)
                for name in ("assent", "etcd", "etcd", "assent")
                for step in ("measure", "idle")
            ],
        )

    def test_timeout_affects_one_cell_and_stops_the_cluster_at_once(self):
        self.run_loads([BATCHED_WRITES, READS], measure=[None, subprocess.TimeoutExpired("x", 30)])
        self.assertEqual(self.cell(BATCHED_WRITES, "etcd"), DID_NOT_FINISH)
        self.assertEqual(len(self.results.runs[BATCHED_WRITES]["assent"]), 2)
        self.assertEqual(self.cell(READS, "etcd"), "1,000 (1.00×, 1.00 to 1.00)")
        self.assertEqual(self.events[self.events.index(("etcd", "close")) - 1], ("etcd", "measure"))
        self.assertIn("etcd did not finish: timed out after 30 s", self.read("tables.md"))
        plot.write(self.results.medians(), self.results.directory)
        self.assertNotIn("etcd", self.read("cpu.svg"))

    def test_failed_start_is_not_retried(self):
        self.run_loads([LONE_WRITE, READS], start=[RuntimeError("port in use")])
        self.assertEqual(
            self.results.failures,
            {(load, "etcd"): "failed to start: port in use" for load in (LONE_WRITE, READS)},
        )
        self.assertEqual(self.events.count(("etcd", "start")), 1)

    def test_failed_fill_affects_both_store_loads(self):
        loads = select_loads(["store"])
        self.run_loads(loads, fill=[subprocess.TimeoutExpired("x", 5)])
        self.assertEqual(list(self.results.failures), [(load, "etcd") for load in loads])
        self.assertEqual(self.events.count(("etcd", "fill")), 1)
        self.assertEqual(self.events.count(("assent", "fill")), 1)

    def test_server_exit_during_a_run_invalidates_the_run(self):
        self.run_loads([READS], alive=[None, RuntimeError("node 2 exited")])
        self.assertEqual(self.results.failures, {(READS, "etcd"): "node 2 exited"})

    def test_many_failed_requests_invalidate_the_run(self):
        self.run_loads([READS], measure=[make_report(errors=100)])
        self.assertEqual(self.results.failures[READS, "etcd"], "100 requests failed: no space left")

    def test_cluster_that_stays_busy_is_replaced(self):
        self.run_loads([READS], idle=[None, RuntimeError("still busy")])
        self.assertEqual(self.results.failures, {})
        self.assertEqual(self.events.count(("etcd", "start")), 2)

    def test_interrupt_keeps_results_and_stops_all_clusters(self):
        with self.assertRaises(KeyboardInterrupt):
            self.run_loads([READS], measure=[KeyboardInterrupt()])
        self.assertEqual(self.events[-2:], [("assent", "close"), ("etcd", "close")])
        last = json.loads(self.read("results.jsonl").splitlines()[-1])
        self.assertEqual((last["type"], last["system"]), ("run", "assent"))
        self.assertIn("| reads/s, 64 outstanding | 1,000 | not measured |", self.read("tables.md"))


if __name__ == "__main__":
    unittest.main()
