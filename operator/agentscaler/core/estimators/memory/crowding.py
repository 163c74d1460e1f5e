"""The replicas that memory needs if no worker limit protects a pod.

Invariant: the operator does not scale in to a count at which the busiest pod may run out of memory.

Runs reach pods at random, so the busiest pod has a few standard deviations more than the mean. The largest memory per
run that the samples allow keeps pods. It adds pods only if memory was seen to follow the runs, or a pod was OOMKilled.
"""

from __future__ import annotations

from math import ceil, sqrt
from statistics import fmean

from agentscaler.core.estimators.memory.fit import RUN_SHARE, min_cache_bytes
from agentscaler.core.estimators.memory.footprint import (
    MEMORY_LAG_SECONDS,
    MIN_RUN_BYTES,
    MIN_SAMPLES,
    UNRESPONSIVE,
    moved_bytes_per_run,
)
from agentscaler.core.estimators.slo import misses
from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Objective
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.state import Moments

OBJECTIVE_SIGMAS, KILL_SIGMAS = 3.75, 5.5
"""A pod stays below the objective with the first number of standard deviations above its mean runs, and below its
memory limit with the second."""
FOLLOWS_SIGMAS = 3.0
"""Memory follows the runs if the slope is this many standard errors above zero. Half suffice above the objective."""
MIN_RUNS, MIN_SHARE = 0.5, 0.5
"""Pods are not sized for fewer runs than the first number, or than this share of the lower samples. Added pods
therefore test the model before it can add more."""


def memory_replicas(ctx: DecisionContext) -> int:
    """Return the replicas that keep the busiest pod within its memory, or 0 if memory needs none."""
    moments, budget, limit = ctx.state.footprint.moments, ctx.memory_budget_bytes, ctx.target.memory_limit_bytes
    if budget is None or limit is None or moments.n < MIN_SAMPLES or ctx.limits_runs:
        return 0
    run, follows = _run_bytes(ctx)
    if run < MIN_RUN_BYTES:
        return 0
    base = (moments.y - run * moments.x) / moments.n + min_cache_bytes(ctx)
    if (most := ctx.value(SignalName.WORKER_LIMIT)) and base + most * run <= budget:
        return 0
    each = _mean_runs((limit - base) / run, KILL_SIGMAS)
    if budget - base >= RUN_SHARE * min(limit - base, budget):  # otherwise an idle pod uses up the objective
        each = min(each, _mean_runs((budget - base) / run, OBJECTIVE_SIGMAS))
    each = max(each, MIN_RUNS, MIN_SHARE * _few_runs(moments))
    load = misses.run_rate(ctx) * ctx.amount(SignalName.SERVICE_TIME)
    running = fmean(work.running for work in ctx.state.work)
    noise = NOISE_SIGMAS * sqrt(max(running, 0.0) / len(ctx.state.work))
    need = ceil(min(max(load or running, running - noise), running + noise) / each)
    return need if follows else min(need, ctx.current.replicas)


def replicas_after_kills(ctx: DecisionContext) -> int:
    """Return the replicas to keep after an OOM kill, and twice as many if most pods are down after one; otherwise 0.

    The load of a killed pod kills the next one. None then lives long enough to be scraped, so this needs no metrics.
    """
    if not misses.was_killed(ctx) or ctx.memory_budget_bytes is None or ctx.limits_runs or ctx.policy.replicas.queue:
        return 0
    if ctx.state.capacity.counted:  # these pods have a worker limit, although they may not report now
        return 0
    down = sum(pod.killed_at is not None and pod.was_ready for pod in ctx.target.pods)
    spreads = 2 * down > ctx.target.replicas and not starting_pods(ctx)
    return ctx.current.replicas * (2 if spreads else 1)


def _run_bytes(ctx: DecisionContext) -> tuple[float, bool]:
    """Return the most memory per run that the samples allow, and whether they show that runs use any."""
    footprint, seconds = ctx.state.footprint, max(ctx.amount(SignalName.SERVICE_TIME), 1.0)
    sums = footprint.moments
    xx, xy = sums.xx - sums.x * sums.x / sums.n, sums.xy - sums.x * sums.y / sums.n
    yy = sums.yy - sums.y * sums.y / sums.n
    if min(xx, yy, sums.x) <= 0:
        return 0.0, False
    slope = xy / xx
    error = sqrt(max(yy - slope * xy, 0.0) / xx / (sums.n - 2.0))
    steepest = max(slope, 0.0) + NOISE_SIGMAS * error
    by_chance = sums.x / ctx.serving_pods  # the part of the runs' variance that changes from sample to sample
    if ctx.observation.signal(SignalName.IN_FLIGHT).derived:
        xx += by_chance  # runs that are derived from a rate lack that part, although memory has it
    # A late memory sample misses that part, which flattens the slope. The ratio of the spreads stays intact.
    steepest /= 1.0 - min(by_chance / xx, 1.0) * MEMORY_LAG_SECONDS / (MEMORY_LAG_SECONDS + seconds)
    run = min(steepest, sqrt(yy / xx), sums.y / sums.x)
    moved = moved_bytes_per_run(footprint.response)
    if moved is not None and moved < UNRESPONSIVE * run:
        return moved, False  # a heap that changes slowly
    sigmas = FOLLOWS_SIGMAS / 2 if misses.find(ctx, Objective.MEMORY) else FOLLOWS_SIGMAS
    return run, slope > sigmas * error or misses.was_killed(ctx)


def _few_runs(sums: Moments) -> float:
    """Return the runs per pod that are one standard deviation below the mean of the samples."""
    mean = sums.x / sums.n
    return mean - sqrt(max(sums.xx / sums.n - mean * mean, 0.0))


def _mean_runs(most: float, sigmas: float) -> float:
    """Solve mean + sigmas * sqrt(mean) = most."""
    return (sqrt(max(most, 0.0) + sigmas * sigmas / 4) - sigmas / 2) ** 2
