"""Draws the charts of the benchmarks as SVG. They are simple enough not to need a library."""

import math
import os
from xml.sax.saxutils import escape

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
        'font-family="sans-serif">'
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


def write(results, directory):
    """Writes every chart for which `results` has data to the directory."""
    charts = {"latency.svg": latency_of_throughput(results)}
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
