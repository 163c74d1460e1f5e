"""The part of `agentscaler explain` that shows a pod's capacity and the evidence for it."""

from __future__ import annotations

from collections.abc import Iterator
from math import exp
from typing import Final

from rich.console import RenderableType

from agentscaler.cli.formatting import plain_table
from agentscaler.core.explanation.report import UNMEASURED
from agentscaler.core.model.state import Capacity, ControllerState
from agentscaler.core.model.wording import counted

_MIN_RUNS: Final = 5
"""The mean of fewer runs is mostly noise."""
_BAR_PER_UNIT, _MAX_BAR = 8, 40


def capacity_rows(state: ControllerState) -> Iterator[tuple[str, str]]:
    """Describe what the pods have been seen to deliver."""
    capacity = state.capacity
    if capacity.ceiling is not None:
        yield "Concurrency ceiling", f"{counted(capacity.ceiling, 'run')} per pod; more add latency but no throughput"
    elif capacity.curve.scores:
        yield "Concurrency ceiling", f"none found up to {counted(capacity.proven_concurrency, 'run')} per pod"
    elif capacity.counted:
        yield "Concurrency ceiling", "not known yet"
    if capacity.counted is False:
        yield "Conservative sizing", UNMEASURED
    if state.latency_limit is not None:
        yield "Latency objective", f"needs at most {state.latency_limit.concurrency:.1f} runs per pod on average"


def curve_chart(capacity: Capacity) -> list[RenderableType]:
    """Draw the duration of runs by the concurrency that they met, relative to runs that did not wait in the agent."""
    points = [point for point in capacity.curve.points if point.runs >= _MIN_RUNS]
    chart = plain_table("RUNS IN POD", "SAMPLES", "RUN TIME", "")
    for point in points:
        slowdown = exp(min(point.log_slowdown, 10.0))
        bar = "#" * min(max(round(_BAR_PER_UNIT * slowdown), 1), _MAX_BAR)
        mark = "  <- ceiling" if point.concurrency == capacity.ceiling else ""
        chart.add_row(str(point.concurrency), f"{point.runs:.0f}", f"{slowdown:.2f}x", bar + mark)
    return [chart] if points else []
