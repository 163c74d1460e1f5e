"""One simulation in equal time steps: the data for plots, and its worst minutes with their causes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, fields
from math import ceil
from typing import Final

import numpy as np
from numpy.typing import NDArray

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.world import World
from agentscaler_cli.simulate.run import Timeline

Bools = NDArray[np.bool_]

STEP_SECONDS: Final = 15.0
LOSS_MINUTES: Final = 10
"""Number of worst minutes to report."""
RISE: Final = 1.3
"""A load must grow by this factor within two minutes to count as a burst."""
AFTERWARDS_SECONDS: Final = 600.0
"""An OOM kill up to this long after a run arrived may be what lost the run."""
FULL: Final = 0.95
"""Utilization from which all slots count as busy. The slots of draining pods are not visible."""
_GAUGES: Final = frozenset({"running", "queued", "ordered", "ready", "existing", "workers"})
_VIOLATIONS: Final = ("late", "timed_out", "failed", "killed", "refused")


@dataclass(frozen=True, slots=True, eq=False)
class Steps:
    """Arrays with one entry per step. Requests count in the step in which they arrived."""

    step_seconds: float
    arrivals: Floats
    late: Floats
    """Served, after a wait beyond the objective."""
    timed_out: Floats
    failed: Floats
    killed: Floats
    refused: Floats
    unavoidable: Floats
    """Failed by the provider under any policy. Not included in the five fields above."""
    running: Floats
    """This gauge and the following ones are as of the last decision in the step."""
    queued: Floats
    ordered: Floats
    """Requested replicas."""
    ready: Floats
    existing: Floats
    """Billed pods, including those that are starting or draining."""
    workers: Floats
    """Worker limit of a pod."""
    billed_seconds: Floats
    """Replica-seconds of the step."""
    oom_kills: Floats
    outage: Floats
    """Share of the provider's calls that fail."""

    @property
    def times(self) -> Floats:
        """Seconds from the start of the trace to the end of each step."""
        steps: Floats = np.arange(1, len(self.arrivals) + 1, dtype=np.float64)
        return steps * self.step_seconds

    @property
    def violations(self) -> Floats:
        """All requests that missed the objective avoidably."""
        total: Floats = self.late + self.timed_out + self.failed + self.killed + self.refused
        return total

    @property
    def slots(self) -> Floats:
        """Runs that fit into the ready pods."""
        product: Floats = self.ready * self.workers
        return product


def steps(world: World, noted: Timeline, replica_hours: float, step_seconds: float = STEP_SECONDS) -> Steps:
    """Summarize a finished simulation in equal steps.

    Args:
        world: The final state.
        noted: The state at each decision, at any interval.
        replica_hours: The total of the simulation.
        step_seconds: The step length of the result.
    """
    state = world.state
    workload = world.workload
    step_count = max(1, ceil(workload.duration_seconds / step_seconds))
    step = np.minimum((state.arrival / step_seconds).astype(np.int64), step_count - 1)

    def count(chosen: Bools) -> Floats:
        counts: Floats = np.bincount(step[chosen], minlength=step_count).astype(np.float64)
        return counts

    seconds = np.array([0.0, *noted.seconds, workload.duration_seconds])
    edges = np.minimum(np.arange(step_count + 1) * step_seconds, workload.duration_seconds)
    last = np.clip(np.searchsorted(seconds[1:-1], edges[1:], side="right") - 1, 0, None)

    def gauge(values: Sequence[float]) -> Floats:
        known: Floats = np.array(values or [0.0], dtype=np.float64)[last]
        return known

    billed = np.interp(edges, seconds, [0.0, *noted.pod_seconds, 3600.0 * replica_hours])
    kills = np.interp(edges, seconds, [0.0, *noted.oom_kills, float(state.ints[layout.OOM_KILLS])])
    spared = state.doomed == 0
    fates = {"timed_out": layout.TIMED_OUT, "failed": layout.FAILED, "killed": layout.KILLED, "refused": layout.REFUSED}
    fate = np.where(state.fate == layout.ABANDONED, layout.TIMED_OUT, state.fate)
    unsuccessful = np.isin(fate, list(fates.values()))
    return Steps(
        step_seconds=step_seconds,
        arrivals=np.bincount(step, minlength=step_count).astype(np.float64),
        late=count(spared & ~unsuccessful & (state.wait > state.constants[layout.LATE_AFTER])),
        **{name: count(spared & (fate == value)) for name, value in fates.items()},
        unavoidable=count(~spared & unsuccessful),
        running=gauge(noted.running),
        queued=gauge(noted.queued),
        ordered=gauge(noted.wanted),
        ready=gauge(noted.ready),
        existing=np.diff(billed) / np.diff(edges),
        workers=gauge(noted.workers),
        billed_seconds=np.diff(billed),
        oom_kills=np.diff(kills),
        outage=workload.outages.share_at(edges[:-1] + step_seconds / 2),
    )


def joined(pieces: Sequence[tuple[float, Steps]], total_seconds: float) -> Steps:
    """Put several simulations on one time axis. Between them, counts are 0 and gauges are NaN.

    Args:
        pieces: (start in seconds on the axis, run), all with equal steps.
        total_seconds: Length of the axis.
    """
    width = pieces[0][1].step_seconds
    step_count = ceil(total_seconds / width)
    by_name: dict[str, Floats] = {}
    for field in fields(Steps):
        if field.name == "step_seconds":
            continue
        values = np.full(step_count, np.nan if field.name in _GAUGES else 0.0)
        for start, piece in pieces:
            first = round(start / width)
            part = getattr(piece, field.name)[: step_count - first]
            values[first : first + len(part)] = part
        by_name[field.name] = values
    return Steps(step_seconds=width, **by_name)


@dataclass(frozen=True, slots=True)
class Loss:
    """One minute with violations."""

    at_seconds: float
    """Its start, in seconds from the start of the trace."""
    violations: int
    share_percent: float
    """Its share of all violations in the simulation."""
    reason: str


def losses(series: Steps, most: int = LOSS_MINUTES) -> list[Loss]:
    """Return the minutes with the most violations, worst first, each with its cause."""
    violations = series.violations
    total = violations.sum()
    if total <= 0:
        return []
    per_minute = max(1, round(60.0 / series.step_seconds))
    starts = np.arange(0, len(violations), per_minute)
    sums = np.add.reduceat(violations, starts)
    order = np.argsort(-sums, kind="stable")[:most]
    return [
        Loss(
            float(starts[minute] * series.step_seconds),
            int(sums[minute]),
            float(100.0 * sums[minute] / total),
            _reason(series, int(starts[minute]), int(min(starts[minute] + per_minute, len(violations)))),
        )
        for minute in order
        if sums[minute] > 0
    ]


def shortened(series: Steps, most: int) -> Steps:
    """Merge steps until at most `most` remain. Counts add up, gauges keep their last value, the queue its peak."""
    width = -(-len(series.arrivals) // most)
    if width <= 1:
        return series
    starts = np.arange(0, len(series.arrivals), width)
    ends = np.minimum(starts + width, len(series.arrivals)) - 1
    by_name: dict[str, Floats] = {}
    for field in fields(series):
        values = getattr(series, field.name)
        if field.name in _GAUGES - {"queued"}:
            by_name[field.name] = values[ends]
        elif field.name in {"queued", "outage"}:
            by_name[field.name] = np.fmax.reduceat(values, starts)
        elif field.name != "step_seconds":
            by_name[field.name] = np.add.reduceat(values, starts)
    return Steps(step_seconds=series.step_seconds * width, **by_name)


def _reason(series: Steps, first: int, last: int) -> str:
    """Explain the violations in the steps from `first` up to `last`."""
    sums = {name: float(getattr(series, name)[first:last].sum()) for name in _VIOLATIONS}
    worst = max(sums, key=lambda name: sums[name])
    outage = float(series.outage[first:last].max())
    if worst == "killed":
        soon = int(series.oom_kills[first : last + round(AFTERWARDS_SECONDS / series.step_seconds)].sum())
        if soon:
            return f"OOM kills of {_pods(soon)}."
        if series.oom_kills.any():
            return "Long runs were lost later, in an OOM kill or at the end of their pod's grace period."
        return "Runs were still in flight when their pod's grace period ended."
    if worst == "refused":
        return f"Circuit breakers rejected runs. {_provider(outage)}"
    if worst == "failed":
        return f"Provider calls failed. {_provider(outage)}"
    return _waiting(series, first, last) + (f" {_provider(outage)}" if outage > 0 else "")


def _provider(outage: float) -> str:
    return f"An outage failed {100 * outage:.0f} % of the calls." if outage > 0 else "There was no outage."


def _waiting(series: Steps, first: int, last: int) -> str:
    """Explain why requests waited."""
    per_minute = max(1, round(60.0 / series.step_seconds))
    now = _rate(series, first, last)
    before = _rate(series, max(0, first - 2 * per_minute), max(first - per_minute, 0))
    coming = float((series.ordered[first:last] - series.ready[first:last]).max())
    slots = float(series.slots[first:last].min())
    busy = float(series.running[first:last].max())
    lost = float(series.oom_kills[max(0, first - 2 * per_minute) : last].sum())
    have = f"{busy:.0f} of {slots:.0f} worker slots were busy."
    if lost > 0:
        return f"{_pods(lost)} restarted after an OOM kill. {have}"
    if before > 0 and now > RISE * before:
        pods = f"Waiting for {_pods(coming)} to start." if coming >= 1 else "No pods were starting."
        return f"The load rose from {before:.2g} to {now:.2g} requests/s within two minutes. {have} {pods}"
    if coming >= 1:
        return f"Waiting for {_pods(coming)} to start. {have}"
    if busy < FULL * slots:
        return f"Runs queued in a short burst, or at busy pods while others had free workers. {have}"
    return f"There were too few replicas for {now:.2g} requests/s, and no more were requested. {have}"


def _pods(count: float) -> str:
    return f"{count:.0f} pod{'' if round(count) == 1 else 's'}"


def _rate(series: Steps, first: int, last: int) -> float:
    seconds = (last - first) * series.step_seconds
    return float(series.arrivals[first:last].sum()) / seconds if seconds > 0 else 0.0
