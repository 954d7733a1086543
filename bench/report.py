"""Stores the results of `bench` as they arrive, and formats them as Markdown tables."""

import json
import os
import statistics
import tempfile
import textwrap

import baseline
from loads import BATCHED_WRITES, FAILOVER, LIGHT_WRITES, LONE_WRITE, MANY_CLIENTS, READS, SUSTAINED

STORE = "assent"
STATE_MACHINE = "assent-machine"
COMPARED_WITH_BASELINE = (STORE, STATE_MACHINE)
DID_NOT_FINISH = "did not finish"

RATE = "requests/s"
P50 = "p50, ms"
P99 = "p99, ms"
CPU = "CPU s per 100,000"
OUTAGE = "longest outage, ms"


def latency_ms(run, percentile):
    return (run.get("puts") or run["gets"])["latency_us"][percentile] / 1000


METRICS = {
    RATE: lambda run: run["per_second"],
    P50: lambda run: latency_ms(run, "p50"),
    P99: lambda run: latency_ms(run, "p99"),
    CPU: lambda run: run["cpu_seconds_per_100k"],
    OUTAGE: lambda run: run["longest_silence_us"] / 1000,
}

README_ROWS = (
    ("50 writes/s, p50", LIGHT_WRITES, P50, " ms"),
    ("writes/s, 256 outstanding", BATCHED_WRITES, RATE, ""),
    ("writes/s, 64 clients with one write each", MANY_CLIENTS, RATE, ""),
    ("writes/s over 60 s, 256 outstanding", SUSTAINED, RATE, ""),
    ("lone write, p50", LONE_WRITE, P50, " ms"),
    ("reads/s, 64 outstanding", READS, RATE, ""),
    ("CPU time of all servers per 100,000 writes", BATCHED_WRITES, CPU, " s"),
)

RATIO_LEGEND = (
    "Each figure is the median of its rounds. The parentheses show how many times better assent "
    "was in the same round: the median ratio, then the lowest and the highest. A ratio below 1 "
    "means that assent was worse."
)


def format_value(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def format_ratio(ratio):
    return f"{ratio:.0f}" if ratio >= 100 else f"{ratio:.1f}" if ratio >= 2 else f"{ratio:.2f}"


def format_ratios(ratios):
    """Returns the median of the ratios, followed by their range if there are several."""
    spread = f", {format_ratio(min(ratios))} to {format_ratio(max(ratios))}" if ratios[1:] else ""
    return f"{format_ratio(statistics.median(ratios))}×{spread}"


def format_table(header, rows):
    lines = ["| " + " | ".join(row) + " |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


class Results:
    """All outcomes of one benchmark run.

    Every addition is appended to results.jsonl in `directory` and updates tables.md, so that both
    files are current if the benchmark is interrupted.
    """

    def __init__(self, directory, systems, conditions):
        self.directory = directory
        self.systems = systems
        self.conditions = conditions
        # {system: {column: text}}
        self.settings = {}
        # {load: {system: {round: the client's report}}}
        self.runs = {}
        # {(load, system): reason}
        self.failures = {}
        os.makedirs(directory, exist_ok=True)
        self._save({"type": "conditions", "text": conditions}, mode="w")

    def log(self, line):
        print(line, flush=True)

    def new_log_directory(self, system):
        """Creates and returns a directory for the server logs of a failed cluster."""
        path = tempfile.mkdtemp(prefix=f"logs-{system}-", dir=self.directory)
        self.log(f"{system}: saving the server logs in {path}")
        return path

    def add_system(self, system, settings):
        self.settings[system] = settings
        self._save({"type": "system", "system": system, **settings})

    def add_run(self, system, load, round_number, run):
        self.runs.setdefault(load, {}).setdefault(system, {})[round_number] = run
        self._save({"type": "run", "system": system, "load": load, "round": round_number, **run})
        self.log(
            f"  {system:23}"
            + "".join(
                f"  {metric} {format_value(METRICS[metric](run)):>7}"
                for metric in self._metrics(load)
            )
        )

    def add_failure(self, system, load, reason):
        self.runs.setdefault(load, {}).setdefault(system, {})
        self.failures[load, system] = reason
        self._save({"type": "failure", "system": system, "load": load, "reason": reason})
        self.log(f'  {system} {DID_NOT_FINISH} "{load}": {reason}')

    def _save(self, record, mode="a"):
        with open(os.path.join(self.directory, "results.jsonl"), mode) as file:
            file.write(json.dumps(record) + "\n")
        with open(os.path.join(self.directory, "tables.md"), "w") as file:
            file.write(self.format_all())

    @staticmethod
    def _metrics(load):
        return (OUTAGE,) if load == FAILOVER else (RATE, P50, P99, CPU)

    def _finished_runs(self, load, system):
        """Returns {round: report}. A failure in any round invalidates the other rounds too."""
        return {} if (load, system) in self.failures else self.runs.get(load, {}).get(system, {})

    def _values(self, load, system, metric):
        runs = self._finished_runs(load, system)
        return {number: METRICS[metric](run) for number, run in runs.items()}

    def ratios(self, load, system, metric, reference=STORE):
        """Returns how many times better `reference` was than `system` in each common round."""
        ours, theirs = self._values(load, reference, metric), self._values(load, system, metric)
        pairs = [(ours[number], theirs[number]) for number in ours if number in theirs]
        return [a / b if metric == RATE else b / a for a, b in pairs if a and b]

    def medians(self):
        """Returns {load: {system: {metric: median}}} for the systems that finished each load."""
        return {
            load: {
                system: {
                    metric: statistics.median(values.values())
                    for metric in self._metrics(load)
                    if (values := self._values(load, system, metric))
                }
                for system in self.systems
                if self._finished_runs(load, system)
            }
            for load in self.runs
        }

    def format_cell(self, load, system, metric, unit=""):
        if (load, system) in self.failures:
            return DID_NOT_FINISH
        values = self._values(load, system, metric)
        if not values:
            return "not measured"
        cell = format_value(statistics.median(values.values())) + unit
        ratios = self.ratios(load, system, metric) if system != STORE else []
        return f"{cell} ({format_ratios(ratios)})" if ratios else cell

    def _format_baselines(self):
        rows = []
        for load in self.runs:
            for system in COMPARED_WITH_BASELINE:
                cells = {
                    metric: format_ratios(ratios)
                    for metric in self._metrics(load)
                    if (ratios := self.ratios(load, system + baseline.SUFFIX, metric, system))
                }
                if cells:
                    rows.append([load, system, *(cells.get(metric, "") for metric in METRICS)])
        if not rows:
            return []
        return [
            "### Comparison with the baseline",
            "Each cell shows how many times better a system was than its own baseline.",
            format_table(["load", "system", *METRICS], rows),
        ]

    def _format_load(self, load):
        metrics, rows, notes, rounds = self._metrics(load), [], [], 0
        for system in (system for system in self.systems if system in self.runs[load]):
            row = [system, *(self.format_cell(load, system, metric) for metric in metrics), "", ""]
            if runs := list(self._finished_runs(load, system).values()):
                rounds = max(rounds, len(runs))
                share = statistics.median(
                    run["client_cpu_seconds"] / run["seconds"] for run in runs
                )
                row[-2:] = str(runs[0]["connections"]), f"{share * 100:.0f} %"
                errors = sum(sum(run["errors"].values()) for run in runs)
                if errors and load != FAILOVER:
                    notes.append(f"{system}: {errors} requests failed.")
                cpg, tcp = (
                    sum(run.get("proposals", {}).get(path, 0) for run in runs)
                    for path in ("cpg", "tcp")
                )
                if cpg or tcp:
                    notes.append(f"{system}: {cpg:,} of {cpg + tcp:,} proposals went over CPG.")
                ratios = self.ratios(load, system, RATE, STATE_MACHINE)
                if ratios and system.startswith("libraft"):
                    ratio = format_ratio(statistics.median(ratios))
                    notes.append(f"{STATE_MACHINE} reached {ratio} times the rate of {system}.")
            else:
                notes.append(f"{system} {DID_NOT_FINISH}: {self.failures[load, system]}")
            rows.append(row)
        return [
            f"**{load}** ({rounds} round{'' if rounds == 1 else 's'})",
            format_table(["", *metrics, "connections", "client CPU"], rows),
            *(textwrap.fill(note, 100) for note in notes),
        ]

    def _format_settings(self):
        described = [system for system in self.systems if system in self.settings]
        if not described:
            return []
        return [
            format_table(
                ["", *self.settings[described[0]]],
                [[system, *self.settings[system].values()] for system in described],
            )
        ]

    def _format_readme(self):
        systems = [name for name in self.systems if not name.endswith(("floor", baseline.SUFFIX))]
        rows = [
            [title, *(self.format_cell(load, system, metric, unit) for system in systems)]
            for title, load, metric, unit in README_ROWS
            if load in self.runs
        ]
        if not rows or not systems:
            return []
        settings = [self.settings.get(system, {}) for system in systems]
        header = [
            f"{system} {of.get('version', '')}".strip() for system, of in zip(systems, settings)
        ]
        rows += [
            [column, *(of.get(column, "") for of in settings)]
            for column in ("TLS", "write is confirmed when", "reads")
        ]
        return [
            "### Summary for the README",
            format_table(["", *header], rows),
            textwrap.fill(f"{self.conditions} {RATIO_LEGEND}", 100),
        ]

    def format_all(self):
        """Returns the settings, one table per load, and the summary for the README."""
        blocks = [
            "### Settings",
            textwrap.fill(self.conditions, 100),
            *self._format_settings(),
            "### Results",
            textwrap.fill(RATIO_LEGEND, 100),
        ]
        for load in self.runs:
            blocks += self._format_load(load)
        return "\n\n".join(blocks + self._format_baselines() + self._format_readme()) + "\n"
