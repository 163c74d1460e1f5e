"""How many replicas does memory need if the operator cannot limit the runs in a pod?

Usually, the operator protects a pod's memory by lowering its workers, the runs that it admits at a time. Some pods have
no such limit, for example because they have no gate. Only more pods can then lower the runs in each pod.

Runs reach pods at random, so the busiest pod has a few standard deviations more than the mean, and one standard
deviation is the square root of the mean. The replicas are sized so that this busiest pod stays below two bounds. The
*objective* is the memory that the user wants a pod to stay below. The *limit* is the container's memory limit, at which
the pod is OOMKilled.

That needs the memory of one run. `run_size` gives the largest size that is plausible, given the *samples*: the mean
runs and the mean memory of the pods at each scrape of about the last hour. Such a cautious guess is reason enough not
to remove pods. It adds pods only if it is *confirmed*: memory has clearly risen with the runs, or a pod was OOMKilled.

Invariant: the operator does not scale in to a count at which the busiest pod may run out of memory. The exception is an
estimate so high that it would size pods below `MIN_RUNS_PER_POD` or `MIN_SHARE_OF_SAMPLED_RUNS`.

Example: a pod has a limit of 1,000 MiB and an objective of 800 MiB. An idle pod uses 200 MiB and a run adds 20 MiB, so
30 runs fit below the objective. A mean of 15.3 runs leaves room for 3.75 standard deviations, because
15.3 + 3.75 * sqrt(15.3) = 30. A load of 100 runs therefore needs 7 pods.
"""

from __future__ import annotations

from math import ceil, sqrt
from statistics import fmean

from agentscaler.core.estimators.memory.fit import RUN_SHARE
from agentscaler.core.estimators.memory.footprint import (
    MIN_RUN_BYTES,
    MIN_SAMPLES,
    min_cache_bytes,
)
from agentscaler.core.estimators.memory.run_size import estimate_run_size
from agentscaler.core.estimators.slo import crashes, means
from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.memory import Moments
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName

OBJECTIVE_SIGMAS = 3.75
"""A pod with this many standard deviations above its mean runs still meets the memory objective. The margin is wide,
because the objective applies to the largest of all pods at every moment."""

KILL_SIGMAS = 5.5
"""A pod with this many standard deviations above its mean runs is still below its memory limit. The margin is wider
still, because an OOM kill aborts runs and passes their load to the other pods."""

MIN_RUNS_PER_POD = 0.5
"""Pods are not sized for a lower mean than this many runs. Most of them would be idle."""

MIN_SHARE_OF_SAMPLED_RUNS = 0.5
"""Pods are sized for at least this share of the runs that they have had at quieter times. If pods have had 20 to 30
runs, for example, they are sized for no fewer than about 10. The estimate may be wrong far outside its samples, so the
added pods have to give new samples before it can add more."""


def memory_replicas(ctx: DecisionContext) -> int:
    """Return the replicas that keep the busiest pod within its memory, or 0 if memory needs none."""
    moments = ctx.state.footprint.moments  # the sums over the samples
    objective_bytes = ctx.memory_budget_bytes
    limit_bytes = ctx.target.memory_limit_bytes
    has_enough_samples = moments.n >= MIN_SAMPLES
    # If the operator can limit the runs in a pod, it lowers the workers instead.
    if objective_bytes is None or limit_bytes is None or not has_enough_samples or ctx.limits_runs:
        return 0

    run_bytes, is_confirmed = estimate_run_size(ctx)
    if run_bytes < MIN_RUN_BYTES:
        return 0  # Runs use no memory worth mentioning, so more pods would free none.
    idle_bytes = _base_bytes(moments, run_bytes) + min_cache_bytes(ctx)
    agents_own_workers = ctx.value(SignalName.WORKER_LIMIT)
    if agents_own_workers and idle_bytes + agents_own_workers * run_bytes <= objective_bytes:
        return 0  # The agent itself bounds its runs, and even a full pod meets the objective.

    runs_per_pod = _mean_runs_that_fit(run_bytes, idle_bytes, objective_bytes, limit_bytes)
    # These two minimums bound the pods that a wrong estimate can cost.
    runs_per_pod = max(runs_per_pod, MIN_RUNS_PER_POD, MIN_SHARE_OF_SAMPLED_RUNS * _runs_at_quieter_times(moments))

    replicas = ceil(_steady_load(ctx) / runs_per_pod)
    # An unconfirmed size may prevent a scale-in, but may not cause a scale-out.
    return replicas if is_confirmed else min(replicas, ctx.current.replicas)


def _mean_runs_that_fit(run_bytes: float, idle_bytes: float, objective_bytes: float, limit_bytes: float) -> float:
    """Return the highest mean runs per pod at which the busiest pod stays below the limit and the objective."""
    free_below_limit = limit_bytes - idle_bytes
    free_below_objective = objective_bytes - idle_bytes
    runs_per_pod = _mean_with_room_for(free_below_limit / run_bytes, KILL_SIGMAS)

    # The objective counts only if it leaves runs a third (`RUN_SHARE`) of what an idle pod has free below its limit.
    # Otherwise an idle pod nearly exceeds the objective by itself, and more pods would hardly help. An objective far
    # below the limit would fail that test even for a tiny idle pod, so a third of the objective is enough too.
    is_objective_reachable = free_below_objective >= RUN_SHARE * min(free_below_limit, objective_bytes)
    if not is_objective_reachable:
        return runs_per_pod
    return min(runs_per_pod, _mean_with_room_for(free_below_objective / run_bytes, OBJECTIVE_SIGMAS))


def _mean_with_room_for(max_runs: float, sigmas: float) -> float:
    """Return the mean runs per pod that solve mean + sigmas * sqrt(mean) = max_runs.

    This is a quadratic equation in sqrt(mean). For example, 30 runs and 3.75 standard deviations give a mean of 15.3.
    """
    return (sqrt(max(max_runs, 0.0) + sigmas * sigmas / 4) - sigmas / 2) ** 2


def _base_bytes(moments: Moments, run_bytes: float) -> float:
    """Return the part of a pod's mean memory that runs of this size do not explain. It excludes the cache."""
    sum_of_bytes = moments.y
    sum_of_runs = moments.x
    return (sum_of_bytes - run_bytes * sum_of_runs) / moments.n


def _runs_at_quieter_times(moments: Moments) -> float:
    """Return the runs per pod that are one standard deviation below the mean of the samples."""
    mean_runs = moments.x / moments.n
    mean_of_squared_runs = moments.xx / moments.n
    variance = max(mean_of_squared_runs - mean_runs * mean_runs, 0.0)
    return mean_runs - sqrt(variance)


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


def replicas_after_kills(ctx: DecisionContext) -> int:
    """Return the replicas to keep after an OOM kill, and twice as many if most pods are down after one; otherwise 0.

    The runs of a killed pod move to the other pods, and cause OOM kills there too. No pod then lives long enough to be
    scraped, so this function uses only the pods' status, and no metrics.
    """
    if not crashes.was_killed(ctx) or ctx.memory_budget_bytes is None:
        return 0
    # More pods help only if nothing else bounds the runs in a pod. A pod that takes jobs from a message queue decides
    # itself how many it takes.
    has_bounded_runs = ctx.limits_runs or ctx.pods_bound_their_runs or ctx.policy.replicas.queue
    if has_bounded_runs and not ctx.is_unlimited:
        return 0

    # `was_ready` means that a pod has been ready, and is not ready now.
    pods_down = sum(pod.killed_at is not None and pod.was_ready for pod in ctx.target.pods)
    most_pods_are_down = 2 * pods_down > ctx.target.replicas
    # Pods that are already starting may end the kills, so the count does not double again before they are ready.
    if most_pods_are_down and not starting_pods(ctx):
        return 2 * ctx.current.replicas
    return ctx.current.replicas
