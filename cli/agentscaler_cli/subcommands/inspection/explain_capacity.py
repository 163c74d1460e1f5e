"""The part of `agentscaler explain` that shows a pod's capacity and the evidence for it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from math import exp
from typing import Any, Final

from rich.console import RenderableType

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.estimators.concurrency.capacity import (
    Source,
    SourcedRuns,
    ceilings,
    lowest_ceiling,
    pod_capacity_with_source,
)
from agentscaler.core.estimators.concurrency.open_calls.knee import open_calls
from agentscaler.core.estimators.concurrency.run_times.curve import suspected
from agentscaler.core.explanation.metrics import UNMEASURED
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.cohort import LEVELS
from agentscaler.core.model.policy import Mode, WorkerPolicy
from agentscaler.core.model.search import Sign
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.wording import counted
from agentscaler_cli.terminal.formatting import plain_table

_MIN_RUNS: Final = 5
"""The mean of fewer runs is mostly noise."""
_MIN_SECONDS: Final = 3
"""So are the open calls of a shorter time."""
_UNSEEN: Final = (
    "no provider calls are seen, so the capacity is measured from run times, which takes longer; "
    "list the agent's model provider in spec.gate.providers, or set spec.tuning.workers.initial if it runs in the pod"
)
_BAR_PER_UNIT, _MAX_BAR = 8, 40
_CEILINGS: Final = {
    Source.CALLS: "more wait inside the agent",
    Source.CURVE: "more add latency but no throughput",
    Source.REFUSALS: "the agent refuses more",
    Source.CPU: "more bring the pod near its CPU limit",
    Source.PROBES: "more keep the agent too busy to answer its readiness probe",
}
_SOURCES: Final = {
    Source.TOLD: "told by spec.tuning.workers",
    Source.ASSUMED: "assumed; if you know the agent's pool size, set spec.tuning.workers.initial and max to it",
    Source.CALLS: "measured from open provider calls",
    Source.PROOF: "measured; runs were no slower up to this concurrency",
    Source.CURVE: "measured; runs were slower above this concurrency",
    Source.REFUSALS: "measured from refused runs",
    Source.CPU: "measured from CPU use",
    Source.PROBES: "measured from slow readiness probes",
}


def assumed_capacity(state: ControllerState, effective: Mapping[str, Any], applied: int) -> int | None:
    """Return the runs that a pod is planned for if neither the user nor a measurement gives a number, else None."""
    runs, source = _planned_capacity(state, effective, applied)
    return runs if source is Source.ASSUMED and not _workers_block(effective).get("initial") else None


def _planned_capacity(state: ControllerState, effective: Mapping[str, Any], applied: int) -> SourcedRuns:
    """Return the runs that a pod is planned for, with their source."""
    block = _workers_block(effective)
    bounds = {name: block[name] for name in ("min", "max", "initial") if block.get(name)}
    return pod_capacity_with_source(state.capacity, WorkerPolicy(Mode(block.get("mode", Mode.AUTO)), **bounds), applied)


def _workers_block(effective: Mapping[str, Any]) -> Mapping[str, Any]:
    return (effective.get("tuning") or {}).get("workers") or {}


_HARMS = {
    Sign.ERRORS: "runs failed",
    Sign.LATENCY: "the latency objective was missed",
    Sign.WAITS: "runs became slower",
    Sign.KILLS: "a pod ran out of memory",
}


def capacity_rows(state: ControllerState, effective: Mapping[str, Any], applied: int) -> Iterator[tuple[str, str]]:
    """Describe what a pod is planned for and why, given `status.effective` and the pods' concurrency limit."""
    capacity = state.capacity
    runs, source = _planned_capacity(state, effective, applied)
    if state.peak.runs >= 1 and not _workers_block(effective).get("initial") and not capacity.reports_run_times:
        yield from _seen_rows(state)
    else:
        yield "Capacity", f"{counted(runs, 'run')} per pod, {_SOURCES[source]}"
    if (ceiling := lowest_ceiling(capacity)) is not None:
        yield "Concurrency ceiling", f"{counted(ceiling.runs, 'run')} per pod; {_CEILINGS[ceiling.source]}"
    elif capacity.knee.is_suspected and capacity.knee.runs >= capacity.proven_concurrency:
        yield "Concurrency ceiling", f"probably at most {counted(capacity.knee.runs, 'run')} per pod"
    elif capacity.knee.runs:
        yield "Concurrency ceiling", "none found"
    elif capacity.curve.scores:
        yield "Concurrency ceiling", f"none found up to {counted(capacity.proven_concurrency, 'run')} per pod"
    elif capacity.reports_run_times:
        yield "Concurrency ceiling", "not known yet"
    if capacity.reports_no_run_times:
        yield "Conservative sizing", UNMEASURED
    if (limit := state.search.limit) > 0:
        harm = _HARMS[state.search.sign]
        yield "Rate per pod", f"at most {counted(60 * limit, 'run')} a minute, because {harm} above that"


def _seen_rows(state: ControllerState) -> Iterator[tuple[str, str]]:
    """Describe the evidence for pods that export only their own metrics."""
    yield "Capacity", f"unknown; a pod was seen to have at least {counted(round(state.peak.runs), 'run')}"
    if good_rate := state.search.good:
        yield (
            "Served rate",
            f"{counted(60 * good_rate, 'run')} a minute per pod; scale-in exceeds it only in small steps",
        )


def unseen_calls_rows(capacity: Capacity, limits: Collection[str]) -> Iterator[tuple[str, str]]:
    """Name the remedy if the service has pods only because its capacity is not proven yet."""
    if Cause.CONSOLIDATION.label in limits and not capacity.knee.runs and not lowest_ceiling(capacity):
        yield "Extra pods", _UNSEEN


def calls_chart(capacity: Capacity) -> list[RenderableType]:
    """Draw the open provider calls of a pod by its runs."""
    levels = [each for each in capacity.knee.levels if each.run_seconds >= _MIN_SECONDS * each.concurrency]
    most = max([1.0, *map(open_calls, levels)])
    marked = {each.runs for each in ceilings(capacity) if each.source is Source.CALLS}
    chart = plain_table("RUNS IN POD", "OPEN CALLS", "PER RUN", "")
    for each in levels:
        bar = "#" * round(_MAX_BAR / 2 * open_calls(each) / most)
        mark = "  <- ceiling" if each.concurrency in marked else ""
        first = 1 + max((level for level in LEVELS if level < each.concurrency), default=0)
        runs = str(first) if first == each.concurrency else f"{first}-{each.concurrency}"
        chart.add_row(runs, f"{open_calls(each):.1f}", f"{each.calls_per_run:.2f}", bar + mark)
    return [chart] if levels else []


def curve_chart(capacity: Capacity) -> list[RenderableType]:
    """Draw the duration of runs by the concurrency that they met, relative to runs that did not wait in the agent."""
    curves = (capacity.long_curve, capacity.curve)
    shown = next((each for each in curves if suspected(each)), curves[0] if curves[0].points else curves[1])
    points = [point for point in shown.points if point.runs >= _MIN_RUNS]
    chart = plain_table("RUNS IN POD", "SAMPLES", "RUN TIME", "")
    for point in points:
        slowdown = exp(min(point.log_slowdown, 10.0))
        bar = "#" * min(max(round(_BAR_PER_UNIT * slowdown), 1), _MAX_BAR)
        mark = "  <- ceiling" if point.concurrency == capacity.ceiling else ""
        chart.add_row(str(point.concurrency), f"{point.runs:.0f}", f"{slowdown:.2f}x", bar + mark)
    return [chart] if points else []
