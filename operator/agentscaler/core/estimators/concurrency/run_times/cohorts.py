"""Which runs started at about the same time, so that their durations can be compared?

Runs get slower if their pod is too full, but also if the model provider slows down. Runs that started at about the same
time met the same provider, so only their pods can explain a difference between them. Such a group of runs is a
*cohort*. The modules `curve` and `proof` use cohorts to find out whether runs are slower in fuller pods.

A pod does not add a run to its counters when the run ends, but a fixed time after it started. That time is the
*horizon*, which the module `horizon` chooses. The runs that the pods count within a short period have therefore also
started within a short period.

Each decision of the operator reads the runs that were counted in about the last 15 s. If runs are long, those are too
few to compare. This module joins successive readings, until the cohort spans a quarter of the horizon.

Invariant: no run is counted in two cohorts.

Example: the horizon is 240 s, so a cohort should span 60 s. Four readings of 15 s complete it. That decision evaluates
the cohort, and the next decision starts a new one.
"""

from __future__ import annotations

from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, Cohort
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SCRAPES_PER_RATE, Observation

COHORTS_PER_HORIZON = 4
"""The number of cohorts that span one horizon. Shorter cohorts have fewer runs to compare. In longer ones, the
provider's speed has more time to change."""
MIN_SPAN_SHARE = 0.9
"""A cohort is complete at this share of its intended span. Decisions are not evenly spaced, and a cohort that is a
second short would otherwise have to wait for a whole further reading."""


def gather_cohort(ctx: DecisionContext) -> Cohort | None:
    """Return the cohort in progress, extended by the newest reading of the pods' counters."""
    complete_seconds = span_seconds(ctx.state.capacity, ctx.observation)
    return extended(gathered=ctx.state.cohort, reading=ctx.observation.cohort, complete_seconds=complete_seconds)


def extended(gathered: Cohort | None, reading: Cohort | None, complete_seconds: float) -> Cohort | None:
    """Add a reading to the cohort in progress.

    Args:
        gathered: The cohort so far; None before the first reading.
        reading: The runs that the pods have counted most recently; None if the metrics are missing.
        complete_seconds: The span at which a cohort is complete.
    """
    if gathered is not None and gathered.end - gathered.start >= complete_seconds:
        # The last decision has evaluated this cohort, so the next one starts without runs. It keeps the end time, so
        # that the check below still notices a reading that repeats runs of the old cohort.
        gathered = Cohort(start=gathered.end, end=gathered.end)

    if reading is None:
        return gathered
    reading_seconds = reading.end - reading.start
    if reading_seconds <= 0:
        return gathered
    if gathered is None:
        return reading

    gap_seconds = reading.start - gathered.end
    if gap_seconds < 0:
        # The reading overlaps the cohort, so some of its runs have been counted already. A reading has only sums, from
        # which those runs cannot be removed, so all of it is skipped.
        return gathered
    if gap_seconds < reading_seconds:
        return gathered.joined(reading)
    # At least a whole reading is missing, so the gathered runs and the new ones did not start at about the same time.
    # The gathered runs are dropped, and the cohort starts again.
    return reading


def is_complete(ctx: DecisionContext, cohort: Cohort) -> bool:
    """Return whether a cohort spans enough time to be evaluated."""
    return cohort.end - cohort.start >= span_seconds(ctx.state.capacity, ctx.observation)


def span_seconds(capacity: Capacity, observation: Observation) -> float:
    """Return the time that a cohort has to span to be complete."""
    horizon_seconds = capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS
    # The window of the rates is sized to contain `SCRAPES_PER_RATE` scrapes, so it shows how often Prometheus scrapes.
    scrape_interval_seconds = observation.rate_seconds / SCRAPES_PER_RATE
    # Prometheus sees the counters change only once per scrape, so no cohort can be shorter than that.
    intended_seconds = max(horizon_seconds / COHORTS_PER_HORIZON, scrape_interval_seconds)
    return MIN_SPAN_SHARE * intended_seconds


def applied_horizon(ctx: DecisionContext) -> int:
    """Return the horizon with which the pods currently count, in seconds."""
    return ctx.state.capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS
