"""Turn the metrics history of a real service into loads and a model that can be simulated.

- The arrivals of each minute follow from the completed, rejected, running and queued runs.
- Durations are drawn from the duration histogram, without the waits in overloaded pods.
- Runs that failed at a low load also fail in the simulation. Runs that a circuit breaker rejected are ignored.
- The memory per run is a linear fit. If the load varied too little for one, the simulated workers stay fixed.
- A run fails after it has waited for 60 s, unless an overload in the history shows another limit.

Each period between two gaps in the history is simulated on its own, and starts with the pods that the service had.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from math import inf, isfinite
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from agentscaler_cli.simulate.engine.model import MEGABYTE, ServiceModel
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.score import Row
from agentscaler_cli.simulate.traces import arrivals, synthetic
from agentscaler_cli.simulate.traces.recording import Trace

Bools = NDArray[np.bool_]
Shares = tuple[tuple[float, float], ...]

MIN_SPAN_SECONDS: Final = 900.0
"""A shorter period between two gaps is dominated by its initial state, so it is not simulated."""
MIN_POINTS: Final = 30
MIN_SPREAD_RUNS: Final = 0.4
"""Standard deviation of runs per pod below which memory per run cannot be fitted."""
TAIL_FACTOR: Final = 2.0
"""Runs beyond the last bucket's bound are assumed to last up to this multiple of the bound."""
FIRST_FACTOR: Final = 0.25
"""Runs in the first bucket are assumed to last at least this share of its bound."""
MIN_RUN_MB: Final = 1e-3
"""The negligible memory per run that is assumed when the real value is unknown."""
_OF_A_RUN: Final = ("run_mb", "peak_median_mb", "peak_p90_mb", "typical_max_mb", "heavy_p99_mb", "heavy_max_mb")


@dataclass(frozen=True, slots=True, eq=False)
class History:
    """The metrics of one service, as arrays with one value per step. Unknown values are NaN.

    Attributes:
        name: the name of the object.
        started_at: Unix time of the beginning of the first step.
        step_seconds: the length of a step. All values are those at its end.
        completed: runs that ended in the step, per second.
        completed_600: the same over the ten minutes that `service_seconds` covers.
        in_flight: runs in flight.
        queued: queued runs; None if the service exports no queue.
        refused: runs rejected for lack of capacity, per second; NaN counts as 0.
        refused_by_breaker: runs rejected by an open breaker, per second.
        service_seconds: the mean duration of a run, without its queue wait.
        workers: the worker limit per pod.
        pods: the number of pods.
        busiest_pod: the runs in flight in the pod with the most; unknown without a gauge.
        error_ratios: the share of the completed runs that failed.
        scrapes_wait: whether scrapes waited or timed out, as they do in the queue of an overloaded pod.
        memory_mean_bytes: the mean over the pods.
        memory_max_bytes: the maximum over the pods.
        durations: (upper bound in seconds, share of runs at or below it), ascending; empty if unknown.
        waits: the same for queue waits.
    """

    name: str
    started_at: float
    step_seconds: float
    completed: Floats
    completed_600: Floats
    in_flight: Floats
    queued: Floats | None
    refused: Floats
    refused_by_breaker: Floats
    service_seconds: Floats
    workers: Floats
    pods: Floats
    busiest_pod: Floats
    error_ratios: Floats
    scrapes_wait: Bools
    memory_mean_bytes: Floats
    memory_max_bytes: Floats
    durations: Shares = ()
    waits: Shares = ()

    def __len__(self) -> int:
        return len(self.completed)

    @property
    def known(self) -> Bools:
        """The steps in which the whole demand is known."""
        found = np.isfinite(self.completed) & np.isfinite(self.in_flight)
        return found if self.queued is None else found & np.isfinite(self.queued)

    @property
    def load(self) -> Floats:
        """Runs in flight plus queued runs."""
        return self.in_flight if self.queued is None else self.in_flight + self.queued

    @property
    def mean_service_seconds(self) -> float:
        """The mean run duration: as measured, or else by Little's law. NaN if there was no run."""
        weights = np.where(np.isfinite(self.service_seconds), np.nan_to_num(self.completed), 0.0)
        if weights.sum() > 0:
            return float(np.average(np.nan_to_num(self.service_seconds), weights=weights))
        known = self.known
        ended = float(self.completed[known].sum())
        return float(self.in_flight[known].sum()) / ended if ended > 0 else float("nan")

    def refusals(self, within: Sequence[Span]) -> float:
        """Return the number of runs that were rejected for lack of capacity in these spans."""
        return sum(float(np.nansum(self.refused[span.first : span.last])) for span in within) * self.step_seconds

    def waited_longer_percent(self, seconds: float) -> float | None:
        """Return the actual percentage of runs that waited longer than this, or None if it is unknown."""
        if not self.waits or seconds > self.waits[-1][0]:
            return None
        bounds, shares = zip((0.0, 0.0), *self.waits, strict=True)
        return 100.0 * (1.0 - float(np.interp(seconds, bounds, shares)))


@dataclass(frozen=True, slots=True)
class Span:
    """The steps from `first` up to, but not including, `last`."""

    first: int
    last: int

    @property
    def steps(self) -> int:
        """The number of steps."""
        return self.last - self.first


def spans(history: History, *, known: bool = True) -> list[Span]:
    """Return the maximal ranges of steps in which demand is known, or in which it is unknown."""
    mask = history.known if known else ~history.known
    edges = np.diff(np.concatenate([[False], mask, [False]]).astype(np.int8))
    starts, ends = np.flatnonzero(edges == 1), np.flatnonzero(edges == -1)
    return [Span(int(first), int(last)) for first, last in zip(starts, ends, strict=True)]


def judged(history: History) -> list[Span]:
    """Return the spans with known demand that are long enough and contain at least one run."""
    return [
        span
        for span in spans(history)
        if span.steps * history.step_seconds >= MIN_SPAN_SECONDS and history.completed[span.first : span.last].sum() > 0
    ]


def holes(history: History, simulated: Sequence[Span]) -> list[tuple[float, float]]:
    """Return the gaps between the simulated spans, in seconds since the start."""
    edges = [0, *(edge for span in simulated for edge in (span.first, span.last)), len(history)]
    pairs = zip(edges[::2], edges[1::2], strict=True)
    return [(first * history.step_seconds, last * history.step_seconds) for first, last in pairs if last > first]


def max_requests(history: History, found: Sequence[Span]) -> float:
    """Estimate the number of requests in the largest of these spans."""
    step = history.step_seconds
    return max((float(history.completed[each.first : each.last].sum()) * step for each in found), default=0.0)


def trace(history: History, span: Span, seed: int) -> Trace:
    """Draw the arrival times and durations of the requests in one span.

    The arrivals in a step are its completed runs, plus its runs rejected for lack of capacity, plus the growth of the
    load. Durations follow the histogram, scaled to the mean at that time. Runs rejected by an open breaker do not
    count, because an unknown share of them are retries.
    """
    rng = np.random.default_rng([seed, 0xBAC4, span.first])
    step = history.step_seconds
    times = arrivals.spread(_arrivals(history, span), step, rng)
    means = _means(history, span)
    seconds = _draws(history.durations, len(times), rng)
    expected = _mean(history.durations) if history.durations else float(synthetic.call_seconds(100_000, rng).mean())
    at = np.minimum((times / step).astype(np.int64), span.steps - 1)
    return Trace(
        history.name,
        times,
        span.steps * step,
        service_seconds=seconds * means[at] / expected,
    )


@dataclass(frozen=True, slots=True)
class FittedModel:
    """The model of the service that its history supports."""

    model: ServiceModel
    memory_known: bool
    """Whether memory per run is known. Without it, there is no basis for raising the worker limit."""
    notes: tuple[str, ...]
    """Sentences that say what was measured and what was assumed."""


def fit_model(history: History, base: ServiceModel) -> FittedModel:
    """Fit the memory use of the service.

    Args:
        history: the metrics of the service.
        base: the values to use where the history has none.
    """
    notes: list[str] = []
    line = _memory_line(history)
    if line is None:
        notes.append("The history does not show the memory use per run, so workers stay fixed and no pod is OOMKilled.")
        nothing: dict[str, Any] = dict.fromkeys(_OF_A_RUN, MIN_RUN_MB)
        return FittedModel(replace(base, base_mb=0.0, **nothing), memory_known=False, notes=tuple(notes))
    pod, run = line
    scale = run / base.run_mb
    scaled: dict[str, Any] = {name: getattr(base, name) * scale for name in _OF_A_RUN}
    notes.append(
        f"Measured memory: {pod:.0f} MB per pod plus {run:.0f} MB per run. The history does not show the peaks of "
        "individual runs, so they follow those of typical agents."
    )
    return FittedModel(replace(base, base_mb=pod, **scaled), memory_known=True, notes=tuple(notes))


def _memory_line(history: History) -> tuple[float, float] | None:
    """Fit mean memory against runs per pod. Return the megabytes of an idle pod and of one run."""
    runs = history.in_flight / np.where(history.pods >= 1, history.pods, np.nan)
    used = history.memory_mean_bytes / MEGABYTE
    both = np.isfinite(runs) & np.isfinite(used)
    if both.sum() < MIN_POINTS or np.std(runs[both]) < MIN_SPREAD_RUNS:
        return None
    slope, start = np.polyfit(runs[both], used[both], 1)
    return (float(max(start, 1.0)), float(slope)) if slope > 0 else None


def _arrivals(history: History, span: Span) -> NDArray[np.int64]:
    """Return the arrivals in each step, rounded so that their sum is preserved."""
    inside = slice(span.first, span.last)
    load = history.load[inside]
    refused = np.nan_to_num(history.refused[inside])
    growth = np.diff(load, prepend=load[0])
    exact = (history.completed[inside] + refused) * history.step_seconds + growth
    # Gauges and counters are scraped at different moments, so a deficit in one step is carried into the next.
    total = np.maximum.accumulate(np.maximum(np.cumsum(exact), 0.0))
    whole = np.round(total).astype(np.int64)
    counts: NDArray[np.int64] = np.diff(whole, prepend=0)
    return counts


def _means(history: History, span: Span) -> Floats:
    """Return the mean run duration in each step, interpolated where it is unknown."""
    usual = history.mean_service_seconds
    values = history.service_seconds[span.first : span.last]
    good = np.isfinite(values) & (values > 0)
    if not good.any():
        return np.full(span.steps, usual if isfinite(usual) and usual > 0 else 1.0)
    at = np.arange(span.steps)
    return np.interp(at, at[good], values[good])


def _points(durations: Shares) -> tuple[Floats, Floats]:
    """Return the quantile function as ascending shares and logarithms of seconds."""
    bounds = [bound for bound, _ in durations if 0 < bound < inf]
    shares = [share for bound, share in durations if 0 < bound < inf]
    bounds, shares = [bounds[0] * FIRST_FACTOR, *bounds], [0.0, *shares]
    if shares[-1] < 1.0:
        bounds, shares = [*bounds, bounds[-1] * TAIL_FACTOR], [*shares, 1.0]
    return np.maximum.accumulate(np.array(shares)), np.log(bounds)


def _draws(durations: Shares, count: int, rng: np.random.Generator) -> Floats:
    if not durations:
        return synthetic.call_seconds(count, rng)
    shares, logs = _points(durations)
    return np.exp(np.interp(rng.random(count), shares, logs))


def _mean(durations: Shares) -> float:
    """Return the mean of the distribution that `_draws` samples."""
    shares, logs = _points(durations)
    middle = (np.arange(20_000) + 0.5) / 20_000
    return float(np.exp(np.interp(middle, shares, logs)).mean())


def together(rows: Sequence[Row], hours: Sequence[float], latencies: Floats) -> dict[str, Any]:
    """Combine the results of several spans of one history, for one policy and seed, into one published row.

    Args:
        rows: the result of each span.
        hours: the length of each span.
        latencies: those of the successful runs of all spans.
    """
    offered, whole = sum(row.offered for row in rows), sum(hours)
    replica_hours = sum(row.replica_hours for row in rows)
    best = [row.replica_hours / row.cost_ratio for row in rows if row.cost_ratio]

    def share(name: str) -> float:
        return float(sum(getattr(row, name) * row.offered for row in rows) / offered)

    def per_hour(name: str) -> float:
        return float(sum(getattr(row, name) * each for row, each in zip(rows, hours, strict=True)) / whole)

    return rows[0].published() | {
        **{name: share(name) for name in ("late_percent", "violation_percent", "lost_percent", "wasted_calls_percent")},
        **{name: per_hour(name) for name in ("actions_per_hour", "reversals_per_hour", "worker_changes_per_hour")},
        "cost_ratio": replica_hours / sum(best) if len(best) == len(rows) else None,
        "cost_ratio_hindsight": None,
        "replica_hours": replica_hours,
        "oom_kills": sum(row.oom_kills for row in rows),
        "failed_percent": share("failed_percent"),
        "mean_pods": replica_hours / whole,
        "p95_seconds": float(np.percentile(latencies, 95)) if len(latencies) else None,
    }
