"""The plots of the demo report. They share the time axis, and show the phases as bands."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from html import escape
from textwrap import wrap
from typing import Any

from agentscaler_cli.simulate.report import plot
from agentscaler_cli.simulate.report.plot import COLOURS, GREY_BAND, OUTAGE_BAND, Figure
from demo import timelines
from demo.judge import changed_settings
from demo.observed import AgentSample, Observations, SettingsWrite
from demo.plan import Manifest
from demo.report import Report
from demo.timelines import Clock, Line
from harness.load_generator import Record

MI = 2**20
PANEL_PIXELS = 210
GAP = 0.06
HOVER_WIDTH = 90
BLUE, RED, GREEN, PINK, YELLOW = COLOURS[:5]
GRAY = "#777777"
PLAIN_BANDS = ("rgba(0,0,0,0)", "rgba(0,0,0,0.04)")


@dataclass(frozen=True)
class Plot:
    """A figure with its title."""

    title: str
    figure: Figure


def figures(report: Report, manifest: Manifest, observed: Observations, records: Sequence[Record]) -> list[Plot]:
    """Return all plots of a demo run."""
    clock = Clock(report.spans[0].began, report.spans[-1].ended)
    return [
        _load(report, clock, observed, records),
        _replicas_and_workers(report, clock, observed),
        _waits(report, clock, manifest, records),
        _latency(report, clock, records),
        _memory(report, clock, manifest, observed),
        _provider(report, clock, observed),
        _settings(report, clock, observed),
    ]


def _load(report: Report, clock: Clock, observed: Observations, records: Sequence[Record]) -> Plot:
    failed = [record.finished_at for record in records if record.status != "ok"]
    workers = timelines.among_agents(clock, observed.agents, _applied_workers)
    data = [
        _line(timelines.per_second(clock, [r.sent_at for r in records]), "sent", GRAY, 1),
        _line(timelines.per_second(clock, failed), "failed or rejected", RED, 1),
        _line(timelines.in_system(clock, records), "in flight or queued", BLUE, 2, fill=True),
        _line(workers, "total workers", GREEN, 2, steps=True),
    ]
    return Plot("Load", _figure(report, clock, data, "runs/s", "runs"))


def _applied_workers(samples: Sequence[AgentSample]) -> float:
    return float(sum({sample.pod: sample.workers for sample in samples}.values()))


def _replicas_and_workers(report: Report, clock: Clock, observed: Observations) -> Plot:
    decisions = sorted(
        (at, each["decision"]) for at, each in observed.records.items() if clock.began <= at < clock.ended
    )
    hpa = Line(tuple(clock.since(at) for at, _ in decisions), tuple(each["hpa_replicas"] for _, each in decisions))
    min_workers, max_workers = (
        timelines.among_agents(clock, observed.agents, aggregate) for aggregate in (_min_workers, _max_workers)
    )
    data = [
        _line(timelines.held(clock, observed.sizes, lambda size: size.replicas), "replicas", BLUE, 1, steps=True),
        _line(timelines.held(clock, observed.sizes, lambda size: size.ready), "ready", GREEN, 1, steps=True),
        _line(timelines.held(clock, observed.settings_writes, _workers), "workers per pod", BLUE, 2, steps=True),
        _line(min_workers, "applied: min", GREEN, 2, steps=True, dash="dot"),
        _line(max_workers, "applied: max", YELLOW, 2, steps=True, dash="dot"),
    ]
    if observed.ceilings:
        ceiling = timelines.held(clock, observed.ceilings, lambda each: each.runs)
        data.append(_line(ceiling, "concurrency ceiling", RED, 2, steps=True, dash="dash"))
    if decisions:
        data.append(_line(hpa, "HPA formula", GRAY, 1, steps=True, dash="dot"))
        data += _decisions(clock, observed, decisions)
    return Plot("Replicas and workers", _figure(report, clock, data, "replicas", "workers"))


def _min_workers(samples: Sequence[AgentSample]) -> float:
    return float(min(sample.workers for sample in samples))


def _max_workers(samples: Sequence[AgentSample]) -> float:
    return float(max(sample.workers for sample in samples))


def _decisions(clock: Clock, observed: Observations, decisions: Sequence[tuple[float, Any]]) -> list[Figure]:
    """Return a marker for each decision on the replica line. Decisions that changed a setting get a large one."""
    markers = []
    for name, changing, marker in (
        ("decision: change", True, {"symbol": "diamond", "size": 10, "color": PINK}),
        ("decision: no change", False, {"symbol": "circle", "size": 4, "color": GRAY}),
    ):
        selected = [(at, decision) for at, decision in decisions if bool(changed_settings(decision)) is changing]
        sizes = [observed.replicas_at(at) for at, _ in selected]
        markers.append(
            {
                "type": "scatter",
                "mode": "markers",
                "name": name,
                "x": [clock.since(at) for at, _ in selected],
                "y": [size.replicas if size else None for size in sizes],
                "text": [_hover(decision) for _, decision in selected],
                "hovertemplate": "%{x:.0f} s<br>%{text}<extra></extra>",
                "marker": marker,
            }
        )
    return markers


def _hover(decision: Any) -> str:
    """Return the hover text of a decision, escaped so that Plotly does not interpret tags."""
    text = f"{decision['diagnosis']}, {decision['reason']}: {decision['summary']}"
    return "<br>".join(escape(each, quote=False) for each in wrap(text, HOVER_WIDTH))


def _waits(report: Report, clock: Clock, manifest: Manifest, records: Sequence[Record]) -> Plot:
    objective = manifest.policy.objectives.queue_wait
    assert objective is not None
    high, late = timelines.waits(clock, records, objective.quantile, objective.target_seconds, report.outages)
    data = [
        _line(high, f"queue wait p{100 * objective.quantile:g}", BLUE, 1, steps=True),
        _line(_level(clock, objective.target_seconds), "objective", RED, 1, dash="dash"),
        _line(late, "runs over the wait target", BLUE, 2, steps=True, fill=True),
        _line(_level(clock, 100 * (1 - objective.quantile)), "allowed per phase", RED, 2, dash="dash"),
    ]
    return Plot("Queue wait", _figure(report, clock, data, "seconds", "% of runs"))


def _latency(report: Report, clock: Clock, records: Sequence[Record]) -> Plot:
    median, high = timelines.latencies(clock, records)
    data = [_line(median, "latency p50", BLUE, 1, steps=True), _line(high, "latency p95", PINK, 1, steps=True)]
    return Plot("Latency", _figure(report, clock, data, "seconds"))


def _memory(report: Report, clock: Clock, manifest: Manifest, observed: Observations) -> Plot:
    inside = [sample for sample in observed.pods if clock.began <= sample.at < clock.ended]
    worst = Line(tuple(clock.since(s.at) for s in inside), tuple(s.worst_rss_bytes / MI for s in inside))
    data = [
        _line(worst, "highest pod", BLUE, 1),
        _line(_level(clock, manifest.memory_allowed_bytes / MI), "objective", YELLOW, 1, dash="dash"),
        _line(_level(clock, manifest.memory_limit_bytes / MI), "limit", RED, 1, dash="dash"),
    ]
    return Plot("Memory", _figure(report, clock, data, "MiB"))


def _provider(report: Report, clock: Clock, observed: Observations) -> Plot:
    sent, wasted = timelines.calls(clock, observed.upstream)
    breakers = timelines.among_agents(clock, observed.agents, timelines.open_breakers)
    data = [
        _line(sent, "calls to the provider", BLUE, 1),
        _line(wasted, "failed calls", RED, 1, fill=True),
        _line(breakers, "pods with an open or half-open breaker", YELLOW, 2, steps=True),
    ]
    return Plot("Provider", _figure(report, clock, data, "calls/s", "pods"))


def _settings(report: Report, clock: Clock, observed: Observations) -> Plot:
    def of(group: str, name: str, unit: float = 1.0) -> Line:
        def value(written: SettingsWrite) -> float | None:
            found = written.settings.get(group, {}).get(name)
            return None if found is None else found / unit

        return timelines.held(clock, observed.settings_writes, value)

    breaker = "circuitBreaker"
    threshold = of(breaker, "failureRateThresholdPercent")
    wait = of(breaker, "waitDurationInOpenStateSeconds")
    data = [
        _line(of("cache", "maxBytes", MI), "cache per pod", BLUE, 1, steps=True),
        _line(threshold, "breaker: failure threshold (%)", RED, 2, steps=True),
        _line(wait, "breaker: open duration (s)", GREEN, 2, steps=True),
    ]
    return Plot("Cache and circuit breaker", _figure(report, clock, data, "MiB", "% and s"))


def _workers(written: SettingsWrite) -> float | None:
    found: float | None = written.settings.get("workers", {}).get("maxConcurrent")
    return found


def _level(clock: Clock, value: float) -> Line:
    return Line((0.0, clock.since(clock.ended)), (value, value))


def _line(line: Line, name: str, color: str, panel: int, **style: Any) -> Figure:
    return plot.line(line.x, line.y, name, color, panel, **style)


def _figure(report: Report, clock: Clock, data: list[Figure], *titles: str) -> Figure:
    """Return a figure of stacked panels of equal height."""
    height = (1 + GAP) / len(titles) - GAP
    lows = [1 - n * (height + GAP) - height for n in range(len(titles))]
    placed = [(title, max(0.0, low), low + height) for title, low in zip(titles, lows, strict=True)]
    lowest = plot.axis("y", len(titles))
    layout = {
        "height": 90 + PANEL_PIXELS * len(titles),
        "hovermode": "closest",
        "xaxis": {"anchor": lowest, "title": {"text": "seconds"}, "range": [0, clock.since(clock.ended)]},
        "shapes": _phases(report, clock),
    }
    return {"data": data, "layout": layout | plot.panels(placed)}


def _phases(report: Report, clock: Clock) -> list[Figure]:
    bands = []
    for number, span in enumerate(report.spans):
        color = PLAIN_BANDS[number % 2]
        if span.phase.provider_outage or span.phase.without_metrics:
            color = OUTAGE_BAND if span.phase.provider_outage else GREY_BAND
        name = escape(span.phase.name, quote=False)
        bands.append(plot.band(clock.since(span.began), clock.since(span.ended), color, name))
    return bands
