"""Computes and formats the tables of `machine`."""

import collections
import math
import statistics

from report import format_ratio, format_table, format_value

KV, MACHINE = "kv", "state machine"

# If `is_in_process` is set, the state machine's client runs in the process of the master's replica.
Row = collections.namedtuple("Row", "title operation outstanding clients is_in_process")
ROWS = (
    Row("writes/s, 256 outstanding", "put", 256, 1, False),
    Row("writes/s, 16 outstanding", "put", 16, 1, False),
    Row("writes/s, 16 clients with one write each", "put", 16, 16, False),
    Row("lone write, per second", "put", 1, 1, False),
    Row("reads/s, 64 outstanding", "get", 64, 1, False),
    Row("lone read in another process, per second", "get", 1, 1, False),
    Row("lone read in the application's process, per second", "get", 1, 1, True),
)
COSTS = ("syncs", "context switches", "server CPU, µs", "client CPU, µs")


def format_cost(value):
    return format_value(value) if value >= 1 else f"{value:.3f}"


def format_comparison(title, rounds, metric, format_median):
    """Returns a table row with the medians of both sides and the ratios of the rounds."""
    medians = [statistics.median(runs[side][metric] for runs in rounds) for side in (KV, MACHINE)]
    ratios = [runs[MACHINE][metric] / runs[KV][metric] for runs in rounds]
    ratio = statistics.median(ratios)
    spread = f" ({format_ratio(min(ratios))} to {format_ratio(max(ratios))})" if ratios[1:] else ""
    return [title, *map(format_median, medians), format_ratio(ratio) + spread]


def format_speed(results):
    """Returns both tables for {row: [{side: {metric: value}} for each round]}."""
    speeds, syncs, costs = [], [], []
    for row, rounds in results.items():
        speeds.append(format_comparison(row.title, rounds, "rate", format_value))
        if row.operation == "put" and row.outstanding == 1:
            syncs.append(format_comparison("syncs per lone write", rounds, "syncs", format_cost))
        costs.append([row.title.replace("/s", "").replace(", per second", "")])
        for cost in COSTS:
            medians = (
                statistics.median(runs[side][cost] for runs in rounds) for side in (KV, MACHINE)
            )
            costs[-1].append(" / ".join(map(format_cost, medians)))
    return "\n\n".join(
        [
            format_table(["", KV, MACHINE, "ratio: median (range)"], speeds + syncs),
            f"Cost per request, summed over the three nodes. Each cell is {KV} / {MACHINE}.",
            format_table(["", *COSTS], costs),
        ]
    )


def split_latencies(requests, checkpoints):
    """Returns the latencies of the requests that overlap no checkpoint, and those of the others.

    Both arguments are lists of (start, end) on the same clock.
    """
    normal, during = [], []
    for start, end in requests:
        overlaps = any(start <= last and first <= end for first, last in checkpoints)
        (during if overlaps else normal).append(end - start)
    return normal, during


def percentile(values, percent):
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]


def format_checkpoints(rounds):
    """Returns the table for a list of (requests, checkpoints), with times in nanoseconds."""
    rows, ratios = [], []
    for number, (requests, checkpoints) in enumerate(rounds, 1):
        samples = split_latencies(requests, checkpoints)
        if not all(samples):
            raise RuntimeError("too few requests to compare. Raise --rate or --seconds.")
        ratios.append(percentile(samples[1], 99) / percentile(samples[0], 99))
        longest = max(end - start for start, end in checkpoints)
        rows.append([str(number), format_value(longest / 1e9)])
        rows[-1].append(" / ".join(f"{len(sample):,}" for sample in samples))
        for percent in (50, 99, 100):
            values = (format_value(percentile(sample, percent) / 1e6) for sample in samples)
            rows[-1].append(" / ".join(values))
        rows[-1].append(format_ratio(ratios[-1]))
    ratio = statistics.median(ratios)
    header = ["round", "longest checkpoint, s", "writes", "p50, ms", "p99, ms", "maximum, ms"]
    return "\n\n".join(
        [
            "Each pair is normal / during a checkpoint.",
            format_table([*header, "p99 ratio"], rows),
            f"The median ratio is {format_ratio(ratio)}.",
        ]
    )
