"""The time scale of the cohorts: how long pods wait before they count a run, and how many runs form one cohort."""

from __future__ import annotations

from itertools import accumulate, pairwise
from math import ceil, inf

from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, Cohort
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SCRAPES_PER_RATE, Observation, SignalName
from agentscaler.core.model.state import Capacity

HORIZON_RUNS, MIN_HORIZON_RUNS, MAX_HORIZON_RUNS = 3.0, 1.5, 10.0
"""A new horizon is the first number of mean run times. It is replaced only outside the other two, because a change
can make the pods drop the runs that they have not counted yet."""
LONG_HORIZON_RUNS = 2.0
"""For long runs, it is only this many plus the default horizon, because all evidence is delayed by the horizon."""
MIN_HORIZON_SECONDS, MAX_HORIZON_SECONDS = 15, 3840
"""The bounds of the horizon."""
COHORTS_PER_HORIZON = 4
"""A cohort spans this fraction of the horizon, and at least one scrape interval."""
QUICK_SHARE, QUICK_RUNS = 0.05, 0.25
"""The horizon ignores the shortest runs that together take the first share of the worker time, if they are more than
the second share of all runs."""


def gather_cohort(ctx: DecisionContext) -> Cohort | None:
    """Return the cohort in progress, extended by the newest runs. No run is counted twice."""
    return extended(ctx.state.cohort, ctx.observation.cohort, span_seconds(ctx.state.capacity, ctx.observation))


def extended(old: Cohort | None, new: Cohort | None, seconds: float) -> Cohort | None:
    """Return `old` extended by `new`. A cohort that spans `seconds` is complete, so the next one begins."""
    if old is not None and old.end - old.start >= seconds:
        old = Cohort(old.end, old.end)
    if new is None or new.end <= new.start or (old is not None and new.start < old.end):
        return old
    return old.joined(new) if old is not None and new.start - old.end < new.end - new.start else new


def is_complete(ctx: DecisionContext, cohort: Cohort) -> bool:
    """Return whether a cohort spans enough time."""
    return cohort.end - cohort.start >= span_seconds(ctx.state.capacity, ctx.observation)


def span_seconds(capacity: Capacity, observation: Observation) -> float:
    """Return the least time that a complete cohort spans."""
    horizon_seconds = capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS
    seconds = max(horizon_seconds / COHORTS_PER_HORIZON, observation.rate_seconds / SCRAPES_PER_RATE)
    return 0.9 * seconds  # decisions are not evenly spaced


def applied_horizon(ctx: DecisionContext) -> int:
    """Return the horizon with which the pods count."""
    return ctx.state.capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS


def horizon(ctx: DecisionContext) -> int | None:
    """Return the horizon for the current run time, or None while the default will do."""
    current, seconds = ctx.state.capacity.horizon_seconds, _run_seconds(ctx)
    if not seconds or MIN_HORIZON_RUNS <= applied_horizon(ctx) / seconds <= MAX_HORIZON_RUNS:
        return current
    # For short runs, a longer horizon delays little, and it keeps the durations of a deep overload measurable.
    wide = min(0.8 * MAX_HORIZON_RUNS * seconds, DEFAULT_HORIZON_SECONDS)
    usual = min(HORIZON_RUNS * seconds, LONG_HORIZON_RUNS * seconds + DEFAULT_HORIZON_SECONDS)
    return ceil(min(max(usual, wide, MIN_HORIZON_SECONDS), MAX_HORIZON_SECONDS))


def _run_seconds(ctx: DecisionContext) -> float:
    """Return the mean duration of the runs that take almost all of the worker time, or 0 if it is unknown."""
    mean, buckets = ctx.amount(SignalName.SERVICE_TIME), ctx.observation.service_buckets
    # The time that the runs of each bucket add to the mean. Both signals are read at different times.
    pairs = list(pairwise(((0.0, 0.0), *(each for each in buckets if each[0] < inf))))
    times = [(share - below) * (low + high) / 2 for (low, below), (high, share) in pairs]
    has_no_tail = bool(pairs) and pairs[-1][1][1] >= 1
    total = sum(times) if has_no_tail else mean
    shares = (
        share for (_, (_, share)), spent in zip(pairs, accumulate(times), strict=True) if spent <= QUICK_SHARE * total
    )
    quick = max((share for share in shares if share < 1), default=0.0)
    return total / (1.0 - quick) if quick > QUICK_RUNS else mean
