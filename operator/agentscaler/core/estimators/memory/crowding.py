"""How many replicas does memory need if no worker limit protects the pods?

Without a worker limit, only more pods can lower the runs in a pod. Runs reach pods at random, so the busiest pod has a
few standard deviations more than the mean, and one standard deviation is the square root of the mean. The replicas are
sized so that this busiest pod fits into its memory.

Invariant: the operator does not scale in to a count at which the busiest pod may run out of memory. To keep pods, it is
enough that the samples allow large runs. To add pods, memory must have followed the runs, or a pod was OOMKilled.

Example: a pod has a limit of 1,000 MiB and an objective of 800 MiB. An idle pod uses 200 MiB and a run adds 20 MiB, so
30 runs fit below the objective. A mean of 15.3 runs leaves room for 3.75 standard deviations, because
15.3 + 3.75 * sqrt(15.3) = 30. A load of 100 runs therefore needs 7 pods.
"""

from __future__ import annotations

from math import ceil, sqrt
from statistics import fmean
from typing import NamedTuple

from agentscaler.core.estimators.memory.fit import RUN_SHARE, min_cache_bytes
from agentscaler.core.estimators.memory.footprint import (
    MEMORY_LAG_SECONDS,
    MIN_RUN_BYTES,
    MIN_SAMPLES,
    covariation,
    memory_variation,
    run_variation,
)
from agentscaler.core.estimators.memory.response import UNRESPONSIVE_SHARE, moved_bytes_per_run
from agentscaler.core.estimators.slo import crashes, means, misses
from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Objective
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.state import Moments

OBJECTIVE_SIGMAS = 3.75
"""A pod with this many standard deviations above its mean runs still meets the memory objective. The margin is wide,
because the objective applies to the largest of all pods at every moment."""
KILL_SIGMAS = 5.5
"""A pod with this many standard deviations above its mean runs is still below its memory limit. The margin is wider
still, because an OOM kill aborts runs and passes their load to the other pods."""
FOLLOWS_SIGMAS = 3.0
"""Memory follows the runs if the slope is this many standard errors above zero, so that chance rarely adds pods. Half
as many are enough while the memory objective is missed."""
MIN_RUNS_PER_POD = 0.5
"""Pods are not sized for a lower mean than this many runs. Most of them would be idle."""
MIN_SHARE_OF_SAMPLED_RUNS = 0.5
"""Pods are not sized for less than this share of the runs per pod in the lower samples. The model is not extrapolated
further, so added pods test it before it can add more."""


class _RunSize(NamedTuple):
    """What the samples say about the memory of a run."""

    max_bytes: float
    """The most memory per run that they allow."""
    is_confirmed: bool
    """Whether there is evidence that runs use memory at all."""


def memory_replicas(ctx: DecisionContext) -> int:
    """Return the replicas that keep the busiest pod within its memory, or 0 if memory needs none."""
    moments = ctx.state.footprint.moments
    budget = ctx.memory_budget_bytes
    limit = ctx.target.memory_limit_bytes
    if budget is None or limit is None or moments.n < MIN_SAMPLES or ctx.limits_runs:
        return 0

    run_bytes, is_confirmed = _run_size(ctx)
    if run_bytes < MIN_RUN_BYTES:
        return 0
    idle_bytes = (moments.y - run_bytes * moments.x) / moments.n + min_cache_bytes(ctx)
    own_worker_limit = ctx.value(SignalName.WORKER_LIMIT)
    if own_worker_limit and idle_bytes + own_worker_limit * run_bytes <= budget:
        return 0  # The pods have a limit that the operator does not set, and even a full pod meets the objective.

    runs_per_pod = _mean_with_room_for((limit - idle_bytes) / run_bytes, KILL_SIGMAS)
    # If an idle pod uses up most of the objective, no number of pods would meet it, so only the limit counts.
    is_objective_reachable = budget - idle_bytes >= RUN_SHARE * min(limit - idle_bytes, budget)
    if is_objective_reachable:
        runs_per_pod = min(runs_per_pod, _mean_with_room_for((budget - idle_bytes) / run_bytes, OBJECTIVE_SIGMAS))
    runs_per_pod = max(runs_per_pod, MIN_RUNS_PER_POD, MIN_SHARE_OF_SAMPLED_RUNS * _runs_in_lower_samples(moments))

    replicas = ceil(_steady_load(ctx) / runs_per_pod)
    return replicas if is_confirmed else min(replicas, ctx.current.replicas)


def replicas_after_kills(ctx: DecisionContext) -> int:
    """Return the replicas to keep after an OOM kill, and twice as many if most pods are down after one; otherwise 0.

    The load of a killed pod kills the next one. No pod then lives long enough to be scraped, so this needs no metrics.
    """
    if not crashes.was_killed(ctx) or ctx.memory_budget_bytes is None:
        return 0
    # Pods that count cohorts have a worker limit, although they may not report it now. Queue workers take their jobs
    # themselves, so more pods would not lower the runs in one.
    has_bounded_runs = ctx.limits_runs or ctx.state.capacity.has_cohort_counters or ctx.policy.replicas.queue
    if has_bounded_runs:
        return 0

    pods_down = sum(pod.killed_at is not None and pod.was_ready for pod in ctx.target.pods)
    most_pods_are_down = 2 * pods_down > ctx.target.replicas
    if most_pods_are_down and not starting_pods(ctx):
        return 2 * ctx.current.replicas
    return ctx.current.replicas


def _steady_load(ctx: DecisionContext) -> float:
    """Return the runs in flight without the noise of single scrapes.

    Little's law gives a smooth value. It is used as far as the mean of the recent scrapes allows it within chance.
    """
    by_littles_law = means.run_rate(ctx) * ctx.amount(SignalName.SERVICE_TIME)
    scraped = fmean(scrape.running for scrape in ctx.state.work)
    noise = NOISE_SIGMAS * sqrt(max(scraped, 0.0) / len(ctx.state.work))
    return min(max(by_littles_law or scraped, scraped - noise), scraped + noise)


def _run_size(ctx: DecisionContext) -> _RunSize:
    """Estimate the memory of a run from the samples of the memory line. Unlike the line, this needs no varying load."""
    footprint = ctx.state.footprint
    moments = footprint.moments
    if min(run_variation(moments), memory_variation(moments), moments.x) <= 0:
        return _RunSize(0.0, is_confirmed=False)

    slope = covariation(moments) / run_variation(moments)
    squared_residuals = max(memory_variation(moments) - slope * covariation(moments), 0.0)
    standard_error = sqrt(squared_residuals / run_variation(moments) / (moments.n - 2.0))
    max_bytes = _max_run_bytes(ctx, max(slope, 0.0) + NOISE_SIGMAS * standard_error)

    moved_bytes = moved_bytes_per_run(footprint.response)
    if moved_bytes is not None and moved_bytes < UNRESPONSIVE_SHARE * max_bytes:
        return _RunSize(moved_bytes, is_confirmed=False)  # The slope comes from a heap that changes slowly.

    required_sigmas = FOLLOWS_SIGMAS / 2 if misses.find(ctx, Objective.MEMORY) else FOLLOWS_SIGMAS
    follows_runs = slope > required_sigmas * standard_error
    return _RunSize(max_bytes, is_confirmed=follows_runs or crashes.was_killed(ctx))


def _max_run_bytes(ctx: DecisionContext, steepest_slope: float) -> float:
    """Correct the steepest plausible slope for late memory samples, as far as the samples allow."""
    moments = ctx.state.footprint.moments
    # A part of the runs' variation is chance, and changes from one sample to the next.
    random_variation = moments.x / ctx.serving_pods
    total_variation = run_variation(moments)
    if ctx.observation.signal(SignalName.IN_FLIGHT).derived:
        total_variation += random_variation  # Runs that are derived from a rate lack that part, although memory has it.

    # A late memory sample misses that part, and the more so the shorter the runs are. That flattens the slope.
    run_seconds = max(ctx.amount(SignalName.SERVICE_TIME), 1.0)
    random_share = min(random_variation / total_variation, 1.0)
    missed_share = random_share * MEMORY_LAG_SECONDS / (MEMORY_LAG_SECONDS + run_seconds)
    slope_without_lag = steepest_slope / (1.0 - missed_share)

    if_runs_cause_all_variation = sqrt(memory_variation(moments) / total_variation)
    if_runs_use_all_memory = moments.y / moments.x
    return min(slope_without_lag, if_runs_cause_all_variation, if_runs_use_all_memory)


def _runs_in_lower_samples(moments: Moments) -> float:
    """Return the runs per pod that are one standard deviation below the mean of the samples."""
    mean = moments.x / moments.n
    variance = max(moments.xx / moments.n - mean * mean, 0.0)
    return mean - sqrt(variance)


def _mean_with_room_for(max_runs: float, sigmas: float) -> float:
    """Return the mean runs per pod that solve mean + sigmas * sqrt(mean) = max_runs."""
    return (sqrt(max(max_runs, 0.0) + sigmas * sigmas / 4) - sigmas / 2) ** 2
