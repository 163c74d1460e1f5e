"""How many pods do the good rate and the limit need?

The package's docstring explains both. A pod rate is the runs per second of one pod.

Invariant: the search asks for no pods that would be mostly idle.

For example, a service has 2 runs per second, a good rate of 0.25 and a limit of 0.3. It needs 7 pods for the limit. A
scale-in may go down to the 8 pods of the good rate at once, and to 7 only as a step.
"""

from __future__ import annotations

from math import ceil, sqrt

from agentscaler.core.estimators.slo.means import mean_in_flight, run_rate
from agentscaler.core.estimators.slo.measurement import targets
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.misses import Objective
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.search import Search, Verdict

STEP_FACTOR = 1.25
"""The factor by which one step raises the pod rate. A larger step saves pods sooner, but overloads them more."""

SAME_RATE_FACTOR = 1.08
"""Two pod rates that differ by less than this factor count as the same, because the rate of runs is noisy."""

MIN_CONCURRENCY = 0.25
"""A pod with a lower mean number of runs is mostly idle, so further pods would change nothing."""

RATE_SIGMAS = 1.5
"""The standard deviations of the five-minute rate by which `steady_rate` may differ from the current rate."""

RATE_WINDOW_SECONDS = 300.0
"""The time that the current rate usually covers."""

MAX_RATE_NOISE_SHARE = 0.25
"""With very few runs, the noise of a rate is as large as the rate. `steady_rate` allows only this share of it."""

REACHED_SIGMAS = 3.0
"""By chance, the concurrency of a pod reaches about this many standard deviations above its mean."""


def replicas(ctx: DecisionContext) -> int:
    """Return the replicas that keep the pod rate within the limit, or 0 without a limit."""
    limit = ctx.state.search.limit
    if limit <= 0:
        return 0
    needed = _replicas_at(ctx, limit)
    is_clearly_above_limit = _replicas_at(ctx, SAME_RATE_FACTOR * limit) > ctx.current.replicas
    # The operator never scales in pods that keep state in memory, so pods added for a test would stay forever.
    may_add_pods = is_clearly_above_limit and not ctx.policy.state_in_memory
    return needed if may_add_pods else min(needed, ctx.current.replicas)


def fewest_replicas(ctx: DecisionContext) -> int:
    """Return the fewest replicas that a scale-in may leave to pods of unknown capacity; 0 for other pods.

    The good rate is known to be harmless, so a scale-in may return to it at once. Beyond it, only one step is allowed.
    """
    if not ctx.has_unknown_capacity or ctx.work is None:
        return 0
    current = ctx.current.replicas
    if ctx.state.search.excess >= 1:  # Full pods complete fewer runs when these slow down, which is no lower demand.
        return current
    good = ctx.state.search.good
    for_good_rate = _replicas_at(ctx, good) if good > 0 else most_useful_replicas(ctx)
    return min(for_good_rate, after_step(current) if may_step(ctx) else current)


def may_step(ctx: DecisionContext) -> bool:
    """Return whether the last period allows a step, no run has done badly since, and the pod rate has not grown."""
    search = ctx.state.search
    has_rate_grown = steady_rate(ctx) > SAME_RATE_FACTOR * search.usual.pod_rate * ctx.serving_pods
    return search.may_step and not search.excess and not has_rate_grown


def after_step(pods: int) -> int:
    """Return the pods that one step leaves. It removes at least one."""
    return min(ceil(pods / STEP_FACTOR), pods - 1)


def verdict_on(ctx: DecisionContext, objective: Objective) -> Verdict | None:
    """Return why the search adds no more pods for a missed objective, or None if it may still add some."""
    tolerated = ctx.state.search.tolerated
    target = targets(ctx).get(objective)
    if tolerated is None or target is None:
        return None
    outcome = tolerated.outcome
    value = outcome.latency_seconds if objective is Objective.LATENCY else outcome.error_ratio
    return tolerated.verdict if value > target else None


def earned_runs(search: Search) -> float:
    """Return the most runs that a pod is likely to have had at once at the good rate.

    For example, a pod with a mean of 9 runs reaches 9 + 3 * sqrt(9) = 18 now and then. If the result is above the
    default capacity, `core.learn` assumes it as the pod's capacity instead.
    """
    mean_runs = max(search.good * search.expected.run_seconds, 0.0)
    return mean_runs + REACHED_SIGMAS * sqrt(mean_runs)


def most_useful_replicas(ctx: DecisionContext) -> int:
    """Return the replicas above which each would be mostly idle."""
    return ceil(mean_in_flight(ctx) / MIN_CONCURRENCY)


def steady_rate(ctx: DecisionContext) -> float:
    """Return the ten-minute rate of runs of the whole service, moved to within the noise of the current rate.

    A scale-in that followed each random dip of the rate would exceed the good rate without any step.
    """
    rate = run_rate(ctx)
    noise = min(RATE_SIGMAS * sqrt(rate / RATE_WINDOW_SECONDS), MAX_RATE_NOISE_SHARE * rate)
    return min(max(ctx.amount(SignalName.REQUEST_RATE_600), rate - noise), rate + noise)


def _replicas_at(ctx: DecisionContext, pod_rate: float) -> int:
    """Return the replicas that have at most this pod rate."""
    return ceil(min(steady_rate(ctx) / pod_rate, most_useful_replicas(ctx)))
