"""The figures of one arm."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise

from benchmarks.live.plan import TIMEOUT_SECONDS, Plan, Span
from benchmarks.live.recording import Run, Sample

DELAY_SECONDS = 5.0
"""A run is delayed if it takes this much longer than it would without waiting."""


@dataclass(frozen=True)
class Outcome:
    """The result of a set of requests.

    Attributes:
        p95_seconds: See the function of this name.
        successful_p95_seconds: The p95 without the failed requests. Infinite if none succeeded.
    """

    count: int
    failed: int
    p95_seconds: float
    successful_p95_seconds: float

    @property
    def is_p95_a_failure(self) -> bool:
        """Whether more than 5 % failed, so that the p95 is the timeout."""
        return 20 * self.failed > self.count


@dataclass(frozen=True)
class Burst:
    """The figures of one burst. A duration is infinite if the event did not occur."""

    runs: Outcome
    unqueued_p95_seconds: float
    replicas_at_start: int
    scale_out_seconds: float


@dataclass(frozen=True)
class Figures:
    bursts: tuple[Burst, ...]
    pod_minutes: float
    pod_minutes_since_outage: float
    peak_pods: int
    runs: Outcome
    quick_calls: Outcome
    failed_before_first_burst: int
    failed_after_first_burst: int
    delayed: int
    one_pod_seconds: float
    """Time from the end of the last burst until the arm stays at one pod. Infinite if it ends with more."""


def figures(plan: Plan, runs: Sequence[Run], samples: Sequence[Sample], quick_calls: Sequence[Run] = ()) -> Figures:
    """Compute the figures from the runs and samples of one arm."""
    planned = [each for each in samples if each.second <= plan.seconds]
    first = next(iter(plan.bursts), Span(math.inf, math.inf))
    outage_start = next((span.start for phase, span in plan.spans() if phase.name == "outage"), plan.seconds)
    return Figures(
        bursts=tuple(_burst(span, runs, planned) for span in plan.bursts),
        pod_minutes=_pod_seconds(samples, Span(0, plan.seconds)) / 60,
        pod_minutes_since_outage=_pod_seconds(samples, Span(outage_start, plan.seconds)) / 60,
        peak_pods=max((each.pods for each in planned), default=0),
        runs=_outcome(runs),
        quick_calls=_outcome(quick_calls),
        failed_before_first_burst=sum(run.second < first.start for run in runs if run.error),
        failed_after_first_burst=sum(run.second >= first.end for run in runs if run.error),
        delayed=sum(not run.error and run.seconds - run.unqueued_seconds > DELAY_SECONDS for run in runs),
        one_pod_seconds=_one_pod_seconds(planned, max((span.end for span in plan.bursts), default=0.0)),
    )


def p95_seconds(runs: Iterable[Run]) -> float:
    """Return the 95th percentile of the durations. A failed run counts as a timeout, so failing fast is no gain."""
    return _p95(TIMEOUT_SECONDS if run.error else run.seconds for run in runs)


def _outcome(runs: Sequence[Run]) -> Outcome:
    successful = [run for run in runs if not run.error]
    return Outcome(len(runs), len(runs) - len(successful), p95_seconds(runs), p95_seconds(successful))


def _p95(values: Iterable[float]) -> float:
    ordered = sorted(values)
    return ordered[math.ceil(0.95 * len(ordered)) - 1] if ordered else math.inf


def _burst(span: Span, runs: Sequence[Run], samples: Sequence[Sample]) -> Burst:
    arrived = [run for run in runs if run.second in span]
    before = [each.replicas for each in samples if each.second < span.start]
    raised = (b.second for a, b in pairwise(samples) if b.second in span and b.replicas > a.replicas)
    return Burst(
        runs=_outcome(arrived),
        unqueued_p95_seconds=_p95(run.unqueued_seconds for run in arrived),
        replicas_at_start=before[-1] if before else 0,
        scale_out_seconds=next(raised, math.inf) - span.start,
    )


def _pod_seconds(samples: Sequence[Sample], span: Span) -> float:
    return sum(a.pods * max(0.0, min(b.second, span.end) - max(a.second, span.start)) for a, b in pairwise(samples))


def _one_pod_seconds(samples: Sequence[Sample], since: float) -> float:
    reached = math.inf
    for sample in reversed(samples):
        if sample.pods > 1:
            break
        reached = sample.second
    return max(0.0, reached - since)
