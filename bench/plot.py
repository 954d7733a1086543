"""Draws the charts of the benchmarks as SVG. They are simple enough not to need a library."""

import math
import os
from xml.sax.saxutils import escape

import baseline
from loads import BATCHED_WRITES, LONE_WRITE, MANY_CLIENTS, READS
from report import CPU, OUTAGE, P50, RATE

COLOURS = {
    "assent": "#c0392b",
    "etcd": "#2e86c1",
    "zookeeper": "#229954",
    "redis": "#7d6608",
    "floor": "#7f8c8d",
    "storing-floor": "#b2babb",
    "assent-cpg": "#e67e22",
    "assent-machine": "#d81b60",
    "libraft": "#884ea0",
    "libraft-defaults": "#bb8fce",
}
FALLBACK_COLOURS = ("#c0392b", "#2e86c1", "#229954", "#7d6608", "#884ea0", "#566573")
WIDTH, HEIGHT, LEFT, BOTTOM, TOP = 720, 420, 70, 50, 46
WRITES = (
    "lone write",
    "writes, 16 outstanding",
    "writes, 256 outstanding",
    "writes, 1000 outstanding",
)
# The panels of the overview, and the labels of its systems.
PANELS = {
    BATCHED_WRITES: "Writes, 256 outstanding",
    MANY_CLIENTS: "Writes, 64 clients with one each",
    LONE_WRITE: "Writes, one at a time",
    READS: "Reads, 64 outstanding",
}
LABELS = {
    "assent": "assent store",
    "assent-machine": "assent machine",
    "libraft": "libraft",
    "redis": "Redis",
    "zookeeper": "ZooKeeper",
    "etcd": "etcd",
}


class Axis:
    """A logarithmic axis that covers `values` and runs from pixel `start` to pixel `end`."""

    def __init__(self, values, start, end):
        self.low, self.high = math.floor(math.log10(min(values))), math.ceil(
            math.log10(max(values))
        )
        self.high = max(self.high, self.low + 1)
        self.start, self.end = start, end

    def at(self, value):
        return self.start + (math.log10(value) - self.low) / (self.high - self.low) * (
            self.end - self.start
        )

    def ticks(self):
        return [10.0**power for power in range(self.low, self.high + 1)]


def text(x, y, label, anchor="middle", colour="#333", size=13):
    return (
        f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{colour}" '
        f'font-size="{size}">{escape(label)}</text>'
    )


def svg_document(title, body, height=HEIGHT):
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height:.0f}" '
        f'width="{WIDTH}" role="img" font-family="sans-serif"><title>{escape(title)}</title>'
        # The opaque background keeps the chart legible on a dark page.
        f'<rect width="{WIDTH}" height="{height:.0f}" fill="white"/>'
        f'{text(WIDTH / 2, 22, title, size=15)}{"".join(body)}</svg>\n'
    )


def curves(title, lines, x_label, y_label):
    """Returns a line chart with logarithmic axes. `lines` is {name: [(x, y), …]}."""
    points = [point for line in lines.values() for point in line]
    x = Axis([at for at, _ in points], LEFT, WIDTH - 110)
    y = Axis([value for _, value in points], HEIGHT - BOTTOM, TOP)
    body = []
    for tick in x.ticks():
        body.append(
            f'<line x1="{x.at(tick):.0f}" x2="{x.at(tick):.0f}" y1="{TOP}" y2="{HEIGHT - BOTTOM}" '
            'stroke="#ddd"/>'
        )
        body.append(text(x.at(tick), HEIGHT - BOTTOM + 18, f"{tick:,.0f}"))
    for tick in y.ticks():
        body.append(
            f'<line x1="{LEFT}" x2="{WIDTH - 110}" y1="{y.at(tick):.0f}" y2="{y.at(tick):.0f}" '
            'stroke="#ddd"/>'
        )
        body.append(text(LEFT - 8, y.at(tick) + 4, f"{tick:,g}", anchor="end"))
    colours = dict(
        zip(
            lines,
            [
                COLOURS.get(name) or FALLBACK_COLOURS[i % len(FALLBACK_COLOURS)]
                for i, name in enumerate(lines)
            ],
        )
    )
    for name, line in lines.items():
        path = " ".join(f"{x.at(at):.0f},{y.at(value):.0f}" for at, value in line)
        body.append(
            f'<polyline points="{path}" fill="none" stroke="{colours[name]}" stroke-width="2.5"/>'
        )
        body += [
            f'<circle cx="{x.at(at):.0f}" cy="{y.at(value):.0f}" r="4" fill="{colours[name]}"/>'
            for at, value in line
        ]
    label_y = TOP - 20
    for name, line in sorted(lines.items(), key=lambda item: y.at(item[1][-1][1])):
        # Keep the labels at least 16 pixels apart, so that they do not overlap.
        label_y = max(label_y + 16, y.at(line[-1][1]) + 4)
        body.append(
            text(x.at(line[-1][0]) + 8, label_y, name, anchor="start", colour=colours[name])
        )
    body.append(text(WIDTH / 2, HEIGHT - 10, x_label))
    body.append(text(LEFT - 8, TOP - 8, y_label, anchor="end"))
    return svg_document(title, body)


def latency_of_throughput(results):
    """Returns a chart of median latency against write throughput, with one line per system."""
    lines = {}
    for load in WRITES:
        for system, values in results.get(load, {}).items():
            if not values[P50]:  # No request both started and completed within the run.
                continue
            lines.setdefault(system, []).append((values[RATE], values[P50]))
    return (
        curves(
            "Writes of 256 B: throughput and latency",
            lines,
            "confirmed writes per second; 1, 16, 256 and 1000 outstanding",
            "p50, ms",
        )
        if lines
        else None
    )


def bars(title, unit, values):
    """Returns a horizontal bar chart of {system: value}."""
    body, maximum = [], max(values.values()) or 1
    for i, (system, value) in enumerate(values.items()):
        y = TOP + 20 + i * 60
        width = value / maximum * (WIDTH - 260)
        body.append(text(LEFT + 40, y + 20, system, anchor="end"))
        body.append(
            f'<rect x="{LEFT + 50}" y="{y}" width="{max(width, 1):.0f}" height="30" '
            f'fill="{COLOURS[system]}"/>'
        )
        body.append(
            text(
                LEFT + 58 + width,
                y + 20,
                f"{value:,.3g} {unit}" if value < 100 else f"{value:,.0f} {unit}",
                anchor="start",
            )
        )
    return svg_document(title, body, TOP + 20 + 60 * len(values))


def draw_panel(left, top, title, rates):
    """Returns the elements of one bar chart of the overview. `rates` is {system: rate}."""
    body = [f'<g font-weight="bold">{text(left, top, title, "start")}</g>']
    for row, system in enumerate(sorted(rates, key=rates.get, reverse=True)):
        x, y = left + 110, top + 12 + 22 * row
        width = max(1, 165 * rates[system] / max(rates.values()))
        colour = "#1565c0" if system.startswith("assent") else "#b0bec5"
        body += [
            text(x - 8, y + 13, LABELS[system], "end"),
            f'<rect x="{x}" y="{y}" width="{width:.0f}" height="16" fill="{colour}"/>',
            text(x + width + 6, y + 13, f"{float(f'{rates[system]:.3g}'):,.0f}", "start"),
        ]
    return body


def overview(results):
    """Returns the chart that opens the performance page, with one panel per main load."""
    panels = {
        title: rates
        for load, title in PANELS.items()
        if (
            rates := {
                name: of[RATE] for name, of in results.get(load, {}).items() if name in LABELS
            }
        )
    }
    if not panels:
        return None
    height = 44 + 22 * max(map(len, panels.values()))
    note = "Medians; longer is better. Each panel has its own scale."
    body = [text(WIDTH / 2, 42, note, colour="#666", size=12)]
    for number, panel in enumerate(panels.items()):
        body += draw_panel(16 + number % 2 * 352, 76 + number // 2 * height, *panel)
    title = "Requests per second, with three servers on one machine"
    return svg_document(title, body, 56 + math.ceil(len(panels) / 2) * height)


def write(results, directory):
    """Writes every chart for which `results` has data to the directory. Omits the baselines."""
    results = {
        load: {name: of for name, of in systems.items() if not name.endswith(baseline.SUFFIX)}
        for load, systems in results.items()
    }
    charts = {"throughput.svg": overview(results), "latency.svg": latency_of_throughput(results)}
    if cost := results.get("writes, 256 outstanding"):
        charts["cpu.svg"] = bars(
            "CPU time of all servers per 100,000 writes, 256 outstanding",
            "s",
            {system: values[CPU] for system, values in cost.items()},
        )
    if outages := results.get("failover"):
        charts["failover.svg"] = bars(
            "kill -9 of the leader: longest time without a confirmed write",
            "ms",
            {system: values[OUTAGE] for system, values in outages.items()},
        )
    for name, svg in charts.items():
        if svg:
            with open(os.path.join(directory, name), "w") as file:
                file.write(svg)
