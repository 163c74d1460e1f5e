"""The timeline as an SVG, with one column per agent."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from benchmarks.live import validity
from benchmarks.live.analysis import p95_seconds
from benchmarks.live.arms import Arm, Scaler
from benchmarks.live.plan import Plan, Span
from benchmarks.live.recording import Recording

Points = list[tuple[float, float]]

WIDTH, HEIGHT, LEFT, TOP, GAP = 420, 130, 44, 74, 50
"""The size of a panel, and the margins."""
COLORS = {Scaler.KEDA: "#f29900", Scaler.CURRENT: "#1a73e8", Scaler.BASELINE: "#9aa0a6"}
BIN_SECONDS = 30


def _open_runs(recording: Recording, arm: Arm) -> Points:
    runs = recording.runs_of(arm)
    seconds = range(0, int(recording.setup.plan.seconds) + 1, 5)
    return [(second, sum(run.second <= second < run.second + run.seconds for run in runs)) for second in seconds]


def _pods(recording: Recording, arm: Arm) -> Points:
    return [(sample.second, sample.pods) for sample in recording.samples_of(arm)]


def _latency(recording: Recording, arm: Arm) -> Points:
    runs = recording.runs_of(arm)
    bins = [Span(start, start + BIN_SECONDS) for start in range(0, int(recording.setup.plan.seconds), BIN_SECONDS)]
    points = [(span.start + BIN_SECONDS / 2, p95_seconds(run for run in runs if run.second in span)) for span in bins]
    return [point for point in points if math.isfinite(point[1])]


PANELS: dict[str, Callable[[Recording, Arm], Points]] = {
    "Open runs": _open_runs,
    "Pods": _pods,
    f"p95 by {BIN_SECONDS} s of arrivals (s)": _latency,
}


def _panel(plan: Plan, column: int, row: int, title: str, lines: Sequence[tuple[str, Points]]) -> Iterator[str]:
    highest = max((value for _, points in lines for _, value in points), default=0)
    step = next(each * 10**power for power in range(9) for each in (1, 2, 5) if 5 * each * 10**power >= highest)
    top = step * max(1, math.ceil(highest / step))

    def x(second: float) -> str:
        return f"{WIDTH * second / plan.seconds:.1f}"

    def y(value: float) -> str:
        return f"{HEIGHT * (1 - value / top):.1f}"

    yield f'<g transform="translate({LEFT + column * (WIDTH + GAP)} {TOP + row * (HEIGHT + GAP)})">'
    yield f'<text y="-8">{title}</text>'
    for span in (span for phase, span in plan.spans() if phase.name in ("burst", "outage")):
        yield f'<rect x="{x(span.start)}" width="{x(span.end - span.start)}" height="{HEIGHT}" fill="#f1f3f4"/>'
    for value in range(0, top + 1, step):
        yield f'<path d="M0 {y(value)}H{WIDTH}" stroke="#dadce0"/>'
        yield f'<text x="-6" y="{y(value)}" dy="4" text-anchor="end">{value}</text>'
    for minute in range(0, int(plan.seconds / 60) + 1, 2):
        yield f'<text x="{x(60 * minute)}" y="{HEIGHT + 15}" text-anchor="middle">{minute}</text>'
    for color, points in lines:
        path = " ".join(f"{x(second)},{y(value)}" for second, value in points if 0 <= second <= plan.seconds)
        yield f'<polyline points="{path}" fill="none" stroke="{color}" stroke-width="1.6" stroke-opacity="0.85"/>'
    yield "</g>"


def svg(recording: Recording) -> str:
    setup = recording.setup
    panel = partial(_panel, setup.plan)
    agents = dict.fromkeys(arm.agent for arm in setup.arms)
    shaded = "The outage is shaded." if setup.plan.has_outage else "The bursts are shaded."
    width, height = LEFT + 2 * (WIDTH + GAP) - 30, TOP + (len(PANELS) + 1) * (HEIGHT + GAP) - 20
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}">',
        "<style>text { font: 12px sans-serif }</style>",
        f'<rect width="{width}" height="{height}" fill="#fff"/>',
        f'<text x="{LEFT + WIDTH + GAP}" y="20">The horizontal axis is in minutes. {shaded}</text>',
    ]
    for index, scaler in enumerate(dict.fromkeys(arm.scaler for arm in setup.arms)):
        parts.append(f'<circle cx="{LEFT + 5 + 110 * index}" cy="16" r="5" fill="{COLORS[scaler]}"/>')
        parts.append(f'<text x="{LEFT + 15 + 110 * index}" y="20">{scaler.label}</text>')
    for column, agent in enumerate(agents):
        parts.append(f'<text x="{LEFT + column * (WIDTH + GAP)}" y="46" style="font-weight: bold">{agent.title}</text>')
        arms = [arm for arm in reversed(setup.arms) if arm.agent == agent]
        for row, (title, points) in enumerate(PANELS.items()):
            parts += panel(column, row, title, [(COLORS[arm.scaler], points(recording, arm)) for arm in arms])
    cpu = [(second, 100 * share) for second, share in validity.cpu_shares(recording.cpu)]
    parts += panel(
        0, len(PANELS), f"CPU use of the machine over {validity.CPU_WINDOW_SECONDS:.0f} s (%)", [("#000", cpu)]
    )
    return "\n".join([*parts, "</svg>\n"])
