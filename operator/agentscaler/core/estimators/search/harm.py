"""Do clients suffer from the current pod rate?

An excess of failed or slow runs (see `evidence`) is a harm once the miss has lasted for a few minutes. Pods of unknown
capacity have nothing else that protects them, so an OOM kill counts for them too. At a pod rate that is on trial, so do
two or three failed runs or a slowdown, and at once. Their own metrics may omit the wait for a thread, and then never
show a missed objective.

Invariant: a single failed run is no harm.

For example, 10 pods were calm and no run failed. A step leaves 8 pods, and 2 runs fail within a metrics window. That is
a harm, although it is within the error objective. With 10 pods, it would be none.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.search.evidence import target
from agentscaler.core.estimators.search.results import SAME_RATE_FACTOR
from agentscaler.core.estimators.slo import misses
from agentscaler.core.estimators.slo.means import SLOWDOWN_FACTOR, is_slower_than
from agentscaler.core.estimators.slo.measurement import SUSTAINED_WINDOWS
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.misses import Objective
from agentscaler.core.model.search import Outcome, Search, Sign

TRIAL_FAILURES = 1.5
"""The unusual failures in one metrics window that are a harm on trial."""

FAILURE_SIGMAS = 3.0
"""The standard deviations by which the failures may exceed the usual number by chance."""

NEGLIGIBLE_ERROR_SHARE = 0.2
"""Failures below this share of the objective are never unusual. A large service always has a few."""


def find_harm(ctx: DecisionContext, search: Search, window: Outcome) -> Sign | None:
    """Return the first sign that clients suffer, or None if there is none."""
    # Unless the rate is suspect, the cause may be a brief incident, or a burst that the worker limit already handles.
    is_rate_suspect = ctx.has_unknown_capacity and (search.episode is not None or is_on_trial(search, window))
    if search.error_excess >= 1 and (is_rate_suspect or _has_miss_lasted(ctx, search, Objective.ERROR_RATE)):
        return Sign.ERRORS
    if search.latency_excess >= 1 and (is_rate_suspect or _has_miss_lasted(ctx, search, Objective.LATENCY)):
        return Sign.LATENCY
    if not ctx.has_unknown_capacity:
        return None
    if _has_load_killed_pod(ctx):
        return Sign.KILLS
    return _failed_trial(ctx, search, window) if is_on_trial(search, window) else None


def is_on_trial(search: Search, window: Outcome) -> bool:
    """Return whether the pod rate is above the good one, or above that of the last calm period."""
    return 0 < SAME_RATE_FACTOR * min(search.usual.pod_rate, search.good) < window.pod_rate


def unusual_failures(ctx: DecisionContext, search: Search, outcome: Outcome) -> float:
    """Return the failed runs beyond the usual ones, their noise, and a negligible share. It is negative without any."""
    usual = max(search.expected.error_ratio * outcome.runs, 0.0)
    negligible_ratio = NEGLIGIBLE_ERROR_SHARE * min(target(ctx, Objective.ERROR_RATE), 1.0)
    return (outcome.error_ratio - negligible_ratio) * outcome.runs - usual - FAILURE_SIGMAS * sqrt(usual)


def _has_miss_lasted(ctx: DecisionContext, search: Search, objective: Objective) -> bool:
    """Return whether an objective has been missed for longer than a momentary incident stays in its signal."""
    miss = misses.find(ctx, objective)
    if miss is None or miss.seen_at != ctx.now:
        return False
    return ctx.now - max(miss.since, search.settled_at) >= SUSTAINED_WINDOWS * ctx.policy.window_seconds


def _has_load_killed_pod(ctx: DecisionContext) -> bool:
    """Return whether a pod was OOMKilled since the last decision. A leak does that at any load, so it is left out."""
    return ctx.state.pod_limit.killed_at > ctx.state.decided_at and ctx.state.leak is None


def _failed_trial(ctx: DecisionContext, search: Search, window: Outcome) -> Sign | None:
    """Return the sign that a pod rate on trial is too high, or None."""
    if unusual_failures(ctx, search, window) > TRIAL_FAILURES:
        return Sign.ERRORS
    are_runs_slower = is_slower_than(ctx, SLOWDOWN_FACTOR * search.expected.run_seconds)
    # Run times also vary with the provider, so they count only against a pod rate that has never been calm.
    if window.pod_rate > search.good and (are_runs_slower or scrapes.is_wait_harmful(ctx)):
        return Sign.WAITS
    return None
