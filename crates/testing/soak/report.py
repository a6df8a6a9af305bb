"""Measures the nodes, and makes the summary and the charts."""

import collections
import html
import os
import re
import statistics
import time
from pathlib import Path

from members import STEADY

MIB = 1 << 20
# The most growth in the second half of a run, in percent. Files and threads vary with the requests.
GOALS = {"memory, MiB": 5, "disk, MiB": 5, "open files": 25, "threads": 25}
FOLDERS = f"disk of node {STEADY} by folder, MiB"
COLOURS = ["#1f77b4", "#ff7f0e", "#2ca02c", "#d62728", "#9467bd", "#8c564b", "#e377c2", "#7f7f7f", "#17becf"]


def disk_use(folder):
    """The allocated MiB of a data folder, by subfolder."""
    sizes = collections.Counter()
    for parent, _, names in os.walk(folder):
        for name in names:
            try:
                size = os.lstat(f"{parent}/{name}").st_blocks * 512
            except FileNotFoundError:
                continue
            sizes[(*Path(parent).relative_to(folder).parts, "(files)")[0]] += size / MIB
    # The space that a node sets aside for a full disk is constant, and would make all growth look smaller.
    del sizes["reserve"]
    return sizes


class Samples:
    def __init__(self, cluster):
        self.cluster, self.begin = cluster, time.monotonic()
        # For each chart and each of its lines, the points as (minute, value).
        self.charts = collections.defaultdict(lambda: collections.defaultdict(list))

    def minute(self, moment=None):
        return ((moment or time.monotonic()) - self.begin) / 60

    def take(self):
        now = self.minute()
        for number, node in list(self.cluster.nodes.items()):
            try:
                status = dict(re.findall(r"(\w+):\s+(\d+)", Path(f"/proc/{node.pid}/status").read_text()))
                values = {"memory, MiB": int(status["RssAnon"]) / 1024, "threads": int(status["Threads"])}
                values["open files"] = len(os.listdir(f"/proc/{node.pid}/fd"))
            except (OSError, KeyError):
                # A fault has killed the node.
                continue
            folders = disk_use(self.cluster.home / f"n{number}")
            for chart, value in (values | {"disk, MiB": folders.total()}).items():
                self.charts[chart][f"node {number}"].append((now, value))
            for folder, size in folders.items() if number == STEADY else []:
                self.charts[FOLDERS][folder].append((now, size))

    def steady(self, chart):
        return self.charts[chart][f"node {STEADY}"]


def second_half(points):
    """The values at the middle and at the end of a run, on a straight line through the second half.

    Single samples would mislead, since memory and disk rise and fall with each checkpoint and collection.
    """
    end = points[-1][0]
    half = [point for point in points if point[0] >= end / 2]
    if len(half) < 2:
        return points[-1][1], points[-1][1]
    slope, start = statistics.linear_regression(*zip(*half))
    return start + slope * end / 2, start + slope * end


def percentile(values, part):
    return sorted(values)[int(len(values) * part)] if values else float("nan")


def growth_table(samples):
    """The lines of the table, and the names of the measures that miss their goal."""
    lines, missed = [f"{f'node {STEADY}':24}{'middle':>9}{'end':>9}{'growth':>9}{'goal':>9}"], []
    rows = [(chart, samples.steady(chart)) for chart in GOALS]
    rows[2:2] = [(f"  {folder}", points) for folder, points in sorted(samples.charts[FOLDERS].items())]
    for name, points in rows:
        middle, end = second_half(points)
        percent = 100 * (end - middle) / max(middle, 0.1)
        goal = f"< {GOALS[name]} %" if name in GOALS else ""
        lines.append(f"{name:24}{middle:9.1f}{end:9.1f}{percent:+7.1f} %{goal:>9}")
        if percent >= GOALS.get(name, float("inf")):
            missed.append(name)
    return lines, missed


def load_table(loads):
    lines = [f"{'load':24}{'steps':>9}{'failed':>9}{'lost':>9}{'p50, ms':>9}{'p99, ms':>9}{'max, ms':>9}"]
    for load in loads:
        times = [1000 * seconds for _, seconds in load.done]
        counts = f"{len(times):9}{len(load.failures):9}{len(load.losses):9}"
        lines.append(f"{load.name:24}{counts}" + "".join(f"{percentile(times, p):9.1f}" for p in [0.5, 0.99, 1 - 1e-9]))
    return lines


def latency_lines(samples, load):
    """Two percentiles of a load's steps for each minute."""
    minutes = collections.defaultdict(list)
    for moment, seconds in load.done:
        minutes[int(samples.minute(moment))].append(1000 * seconds)
    parts = {"p50": 0.5, "p99": 0.99}
    return {name: [(at, percentile(times, part)) for at, times in minutes.items()] for name, part in parts.items()}


def chart(title, lines, minutes):
    """One chart in SVG. Both axes begin at zero."""
    top = max((value for points in lines.values() for _, value in points), default=0) or 1
    parts = [f'<text x="50" y="16" font-weight="bold">{title}</text>']
    for step in range(5):
        y, x = 190 - 40 * step, 50 + 100 * step
        parts.append(f'<path d="M50 {y}h400" stroke="#ddd"/>')
        parts.append(f'<text x="45" y="{y + 4}" text-anchor="end">{top * step / 4:.4g}</text>')
        parts.append(f'<text x="{x}" y="206" text-anchor="middle">{minutes * step / 4:.3g} min</text>')
    for index, (name, points) in enumerate(lines.items()):
        colour = COLOURS[index % len(COLOURS)]
        path = " ".join(f"{50 + 400 * at / minutes:.1f},{190 - 160 * value / top:.1f}" for at, value in points)
        parts.append(f'<polyline points="{path}" fill="none" stroke="{colour}"/>')
        parts.append(f'<text x="458" y="{34 + 14 * index}" fill="{colour}">{name}</text>')
    return f'<svg width="560" height="220" font-family="sans-serif" font-size="11">{"".join(parts)}</svg>'


def page(samples, loads, summary):
    charts = {name: samples.charts[name] for name in [*GOALS, FOLDERS]}
    charts |= {f"latency of {load.name}, ms": latency_lines(samples, load) for load in loads}
    minutes = samples.steady("threads")[-1][0]
    drawn = "\n".join(chart(title, lines, minutes) for title, lines in charts.items())
    return f'<!doctype html><meta charset="utf-8"><title>Soak</title>\n<pre>{html.escape(summary)}</pre>\n{drawn}\n'
