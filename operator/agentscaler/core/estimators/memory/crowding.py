"""How many replicas does memory need if the operator cannot limit the runs in a pod?

Usually, the operator protects a pod's memory by lowering its workers, the runs that it admits at a time. Some pods have
no such limit, for example because they have no gate. Only more pods can then lower the runs in each pod.

Runs reach pods at random, so the busiest pod has a few standard deviations more than the mean, and one standard
deviation is the square root of the mean. The replicas are sized so that this busiest pod fits into its memory.

That needs the memory of one run, which is estimated from past scrapes. The estimate is uncertain, so this module takes
the largest size that is still plausible. Such a cautious guess is reason enough not to remove pods. It adds pods only
if it is *confirmed*: memory has clearly risen with the runs, or a pod was recently OOMKilled.

Terms:

- The *objective* is the memory that the user wants a pod to stay below, `budget` in the code. The *limit* is the
  container's memory limit, at which the pod is OOMKilled.
- A *sample* is the mean runs per pod (x) and the mean bytes per pod (y) at one scrape.
- The *moments* are sums over the samples of about the last hour: `n` is their number, `x` and `y` are their sums, and
  `xx` is the sum of x * x. So `moments.x / moments.n` is the mean runs per pod.
- The *slope* of the least-squares line through the samples is the bytes that one run adds.
- The *variation* of the runs or of the memory is the sum of its squared deviations from the mean.

Invariant: the operator does not scale in to a count at which the busiest pod may run out of memory.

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
"""The size of a run is confirmed if the slope is this many standard errors above zero, so that chance rarely adds pods.
Half as many are enough while the memory objective is missed."""
MIN_RUNS_PER_POD = 0.5
"""Pods are not sized for a lower mean than this many runs. Most of them would be idle."""
MIN_SHARE_OF_SAMPLED_RUNS = 0.5
"""Pods are sized for at least this share of the runs that they have had at quieter times. If pods have had 20 to 30
runs, for example, they are sized for no fewer than about 10. The estimate may be wrong far outside its samples, so the
added pods have to give new samples before it can add more."""


class _RunSize(NamedTuple):
    """What the samples say about the memory of a run."""

    max_bytes: float
    """The largest size of a run that is plausible, given the samples."""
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
    # The objective counts only if it leaves enough memory for runs: a third of what an idle pod has free below its
    # limit, or a third of the objective if that is less. Otherwise an idle pod nearly exceeds the objective by itself,
    # and more pods would hardly help.
    is_objective_reachable = budget - idle_bytes >= RUN_SHARE * min(limit - idle_bytes, budget)
    if is_objective_reachable:
        runs_per_pod = min(runs_per_pod, _mean_with_room_for((budget - idle_bytes) / run_bytes, OBJECTIVE_SIGMAS))
    runs_per_pod = max(runs_per_pod, MIN_RUNS_PER_POD, MIN_SHARE_OF_SAMPLED_RUNS * _runs_in_lower_samples(moments))

    replicas = ceil(_steady_load(ctx) / runs_per_pod)
    # An unconfirmed size may prevent a scale-in, but may not cause a scale-out.
    return replicas if is_confirmed else min(replicas, ctx.current.replicas)


def replicas_after_kills(ctx: DecisionContext) -> int:
    """Return the replicas to keep after an OOM kill, and twice as many if most pods are down after one; otherwise 0.

    The runs of a killed pod move to the other pods, and cause OOM kills there too. No pod then lives long enough to be
    scraped, so this function uses only the pods' status, and no metrics.
    """
    if not crashes.was_killed(ctx) or ctx.memory_budget_bytes is None:
        return 0
    # More pods help only if nothing else bounds the runs in a pod. Only gates and client libraries export the cohort
    # counters, and both limit the runs, even if a crashing pod does not report that now. A pod that takes jobs from a
    # message queue decides itself how many it takes.
    has_bounded_runs = ctx.limits_runs or ctx.state.capacity.has_cohort_counters or ctx.policy.replicas.queue
    if has_bounded_runs:
        return 0

    pods_down = sum(pod.killed_at is not None and pod.was_ready for pod in ctx.target.pods)
    most_pods_are_down = 2 * pods_down > ctx.target.replicas
    if most_pods_are_down and not starting_pods(ctx):
        return 2 * ctx.current.replicas
    return ctx.current.replicas


def _steady_load(ctx: DecisionContext) -> float:
    """Return the runs in flight in all pods together, without the noise of single scrapes.

    The runs per second times their mean duration give a smooth value (Little's law). That value lags behind a change of
    the load, so it is kept within two standard errors of the mean of the recent scrapes. For example, four scrapes with
    a mean of 100 runs keep it between 90 and 110.
    """
    by_littles_law = means.run_rate(ctx) * ctx.amount(SignalName.SERVICE_TIME)
    scraped = fmean(scrape.running for scrape in ctx.state.work)
    noise = NOISE_SIGMAS * sqrt(max(scraped, 0.0) / len(ctx.state.work))
    return min(max(by_littles_law or scraped, scraped - noise), scraped + noise)


def _run_size(ctx: DecisionContext) -> _RunSize:
    """Return the largest plausible memory of a run, and whether it is confirmed.

    `footprint` gives a slope only after the load has clearly varied. This function also works under a steady load. The
    slope then has a large standard error, so the size is large, but usually not confirmed.
    """
    footprint = ctx.state.footprint
    moments = footprint.moments
    if min(run_variation(moments), memory_variation(moments), moments.x) <= 0:
        return _RunSize(0.0, is_confirmed=False)

    slope = covariation(moments) / run_variation(moments)
    squared_residuals = max(memory_variation(moments) - slope * covariation(moments), 0.0)
    standard_error = sqrt(squared_residuals / run_variation(moments) / (moments.n - 2.0))
    max_bytes = _max_run_bytes(ctx, max(slope, 0.0) + NOISE_SIGMAS * standard_error)

    # Check the size against how far memory moves from one scrape to the next when runs start and end. If it moves far
    # less, the slope comes from something slow, such as a growing heap, and more pods would not help.
    moved_bytes = moved_bytes_per_run(footprint.response)
    if moved_bytes is not None and moved_bytes < UNRESPONSIVE_SHARE * max_bytes:
        # Use the smaller size, which is all that runs were seen to cause.
        return _RunSize(moved_bytes, is_confirmed=False)

    required_sigmas = FOLLOWS_SIGMAS / 2 if misses.find(ctx, Objective.MEMORY) else FOLLOWS_SIGMAS
    follows_runs = slope > required_sigmas * standard_error
    return _RunSize(max_bytes, is_confirmed=follows_runs or crashes.was_killed(ctx))


def _max_run_bytes(ctx: DecisionContext, steepest_slope: float) -> float:
    """Return the largest plausible bytes per run, given the slope of the samples plus two standard errors.

    Even that slope can be too low. A memory reading can be about 15 s older than the count of runs with which it is
    paired. If runs are short, the reading belongs to other runs than those counted, and memory seems to depend less on
    the runs than it does. This function corrects the slope for that lag. The correction can overshoot, so two upper
    bounds apply:

    - Runs cannot cause more than all of the variation of memory. The lag does not change that variation.
    - Runs cannot use more than all of a pod's memory.

    Example: the slope is 10 MiB per run, runs take 15 s, and their number varies only by chance. A reading then misses
    15 / (15 + 15) = half of that variation, so the corrected slope is 10 / (1 - 0.5) = 20 MiB. If memory has a standard
    deviation of 36 MiB and the runs have one of 2, the first bound is 18 MiB. If pods use 560 MiB with 20 runs, the
    second bound is 28 MiB. The result is the smallest of the three, 18 MiB.
    """
    moments = ctx.state.footprint.moments
    # The runs vary for two reasons: the traffic changes slowly, and runs arrive at random. The lag hides only the
    # random variation. In one sample, its variance is the runs per pod divided by the pods. This is the sum over all
    # samples.
    random_variation = moments.x / ctx.serving_pods
    total_variation = run_variation(moments)
    # Without a gauge, the runs in flight are computed from the rate of completed runs. That value is smooth, although
    # the real runs, and with them the memory, varied at random. The random variation is therefore added.
    if ctx.observation.signal(SignalName.IN_FLIGHT).derived:
        total_variation += random_variation

    # The shorter the runs are, the more of them have been replaced during the lag. The slope is too low by the share of
    # the total variation that the readings miss in this way.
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
    """Return the mean runs per pod that solve mean + sigmas * sqrt(mean) = max_runs.

    This is a quadratic equation in sqrt(mean). For example, 30 runs and 3.75 standard deviations give a mean of 15.3.
    """
    return (sqrt(max(max_runs, 0.0) + sigmas * sigmas / 4) - sigmas / 2) ** 2
