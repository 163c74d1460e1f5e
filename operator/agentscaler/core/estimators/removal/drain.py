"""How many pods may a scale-in remove without interrupting too many runs?

A removed pod has its termination grace period to finish its runs. A run that takes longer is interrupted, or *cut*.
The *cut budget* is a token bucket, in runs: every completed run adds a small share of a token, and removing a pod
spends the runs that this is expected to cut. Idle pods cost nothing.

Invariant: as far as the estimates hold, scale-in cuts at most `CUT_SHARE` of all runs, or one run in 12 hours if that
is more. If no run ever ends, it removes one pod in that time.

Example: 5 pods have 45 runs, and a fifth of them would outlast the grace period. The least loaded pod has about
9 - sqrt(9) = 6 runs, so its removal cuts 1.2 runs. At 2 completed runs per second, the budget earns that in 25 minutes.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import ceil, exp, sqrt

from agentscaler.core.estimators.demand import queue
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import LONG_TERM_SECONDS
from agentscaler.core.model.target import PodLoad, Removal
from agentscaler.core.model.values import last_result

CUT_SHARE = 0.0004
"""The share of all runs that scale-in may cut: a 25th of the error budget of a 99 % SLO."""
MAX_DRAIN_SECONDS = 12 * 3600.0
"""In this time the budget grows by at least one run, or by a whole pod's runs if no run ever ends. Without such a
minimum, a small service would earn too little ever to remove a pod."""
MAX_SAVED_REMOVALS = 1.5
"""The budget saves up what it earns in an hour, or the cost of removing this many pods if that is more. It is above 1,
so that a slowly earning service can afford one pod although the cost fluctuates."""


# What the removal of a pod costs


@last_result
def cut_runs(ctx: DecisionContext) -> float:
    """Return the number of runs that removing the least loaded pod is expected to cut."""
    work = ctx.work
    if work is None or not work.running:
        return 0.0
    mean_runs = work.running * _pods_per_run(ctx) / ctx.serving_pods
    # The least loaded pod is about one standard deviation below the mean.
    runs_of_least_loaded_pod = max(mean_runs - sqrt(mean_runs), mean_runs / 2)
    return outlasting_share(ctx) * runs_of_least_loaded_pod


def _pods_per_run(ctx: DecisionContext) -> float:
    """Return on how many pods a run depends on average. A run that a gate has passed to a peer depends on both."""
    completion_rate = ctx.amount(SignalName.REQUEST_RATE_300)
    if not completion_rate:
        return 1.0
    passed_share = min(ctx.amount(SignalName.SHARED_RUN_RATE) / completion_rate, 1.0)
    return 1.0 + passed_share


def outlasting_share(ctx: DecisionContext) -> float:
    """Return the share of the runs in flight that would outlast the grace period; 1 if nothing is known about them."""
    if _reports_no_completed_runs(ctx):
        return 0.0 if queue.finishes_jobs(ctx) else 1.0  # Only the user can say whether these runs end in time.

    work = ctx.work
    if work is not None and work.running:
        return max(_share_by_duration(ctx), _share_by_throughput(ctx, work.running), 0.0)
    return max(_share_by_duration(ctx), 0.0) if ctx.value(SignalName.SERVICE_TIME) else 1.0


def is_share_measured(ctx: DecisionContext) -> bool:
    """Return whether run durations give `outlasting_share`. Otherwise it is a precaution, which may be far too high."""
    return bool(ctx.value(SignalName.SERVICE_TIME)) and _share_by_duration(ctx) >= outlasting_share(ctx)


def _reports_no_completed_runs(ctx: DecisionContext) -> bool:
    """Return whether the pods export their runs in flight, but no count or duration of completed runs."""
    return ctx.has_only_gauge and not ctx.value(SignalName.SERVICE_TIME)


def _share_by_duration(ctx: DecisionContext) -> float:
    """Estimate the share of the runs in flight that outlast the grace period, from the durations of completed runs.

    A run can finish only if the removal falls into its last `grace` seconds. The share of the worker time that lies in
    such seconds is mean(min(duration, grace)) / mean(duration). This is the residual life of renewal theory.
    """
    mean_seconds = ctx.value(SignalName.SERVICE_TIME)
    if not mean_seconds:
        return 0.0
    return 1.0 - _mean_seconds_within_grace(ctx, mean_seconds) / mean_seconds


def _mean_seconds_within_grace(ctx: DecisionContext, mean_seconds: float) -> float:
    """Return the mean of min(duration, grace period).

    It equals the area under the survival curve of the durations, from 0 to the grace period. That curve is the share of
    the runs that last longer than each time. It is taken as linear within each bucket of the histogram.
    """
    buckets = ctx.observation.service_buckets
    grace_seconds = ctx.target.grace_seconds
    if len(buckets) < 2 or buckets[-1][1] <= 0:  # Without a histogram, assume exponential durations.
        return mean_seconds * (1.0 - exp(-grace_seconds / mean_seconds))

    area = 0.0
    lower_bound = 0.0
    ended_at_lower = 0.0
    for upper_bound, ended_at_upper in buckets:
        if upper_bound > grace_seconds:
            # The grace period ends within this bucket. If the bucket has no upper bound, the curve stays flat in it.
            width = grace_seconds - lower_bound
            ending_within_width = (ended_at_upper - ended_at_lower) * width / (upper_bound - lower_bound)
            return area + width * (1.0 - ended_at_lower - ending_within_width / 2)
        area += (upper_bound - lower_bound) * (1.0 - (ended_at_lower + ended_at_upper) / 2)
        lower_bound = upper_bound
        ended_at_lower = ended_at_upper
    return area + (grace_seconds - lower_bound) * (1.0 - ended_at_lower)


def _share_by_throughput(ctx: DecisionContext, running: float) -> float:
    """Estimate the same share from how many runs complete within one grace period. It is negative for short runs.

    Few long sessions end in ten minutes, and those may all be short ones. Their durations then say nothing about the
    sessions that are still open, but their number does.
    """
    completion_rate = ctx.value(SignalName.REQUEST_RATE_600)
    if completion_rate is None:
        return 0.0
    completed_within_grace = completion_rate * ctx.target.grace_seconds
    return 1.0 - completed_within_grace / running


# Pods that cost nothing


def idle_pods(ctx: DecisionContext) -> int:
    """Return the number of replicas that certainly have no runs, because there are fewer runs than pods."""
    work = ctx.work
    if work is None:
        return 0
    # At worst, each run occupies a pod of its own. But the runs of the busiest pod occupy only one. That is used for
    # pods that export only a gauge, because no busy one of them may be removable.
    runs_that_share_a_pod = max(work.busiest - 1.0, 0.0) if ctx.has_only_gauge else 0.0
    max_busy_pods = ceil(work.load * _pods_per_run(ctx) - runs_that_share_a_pod)
    return unstarted_replicas(ctx) + max(ctx.serving_pods - max_busy_pods, 0)


def unstarted_replicas(ctx: DecisionContext) -> int:
    """Count the replicas that have never been ready: Pending, starting, or not even created.

    A pod that has lost readiness may still have runs. Without the list of pods, the two cannot be told apart.
    """
    if not ctx.target.pods:
        return 0
    lost_readiness = sum(pod.was_ready for pod in ctx.target.pods)
    return max(ctx.target.replicas - ctx.serving_pods - lost_readiness, 0)


# Workloads whose controller chooses the pods to remove, such as a StatefulSet


def leaving_pods(removal: Removal) -> tuple[PodLoad, ...]:
    """Return the pods in the order of their removal.

    If that is unknown, assume the worst: pods with sessions are removed first, and then the busiest.
    """
    if removal.ordered:
        return removal.pods
    return tuple(sorted(removal.pods, key=lambda pod: (not pod.has_sessions, -pod.runs, pod.name)))


def drainable_pods(ctx: DecisionContext, removal: Removal) -> int:
    """Count the `leaving_pods` up to the first one that has to stay, or that the budget does not cover."""
    share = outlasting_share(ctx)
    may_run_in_background = has_background_work(ctx, removal.pods)

    expected_cut_runs = 0.0
    for pods_before, pod in enumerate(leaving_pods(removal)):
        expected_cut_runs += share * pod.runs
        has_work_of_unknown_length = pod.has_sessions or (pod.runs and may_run_in_background)
        if has_work_of_unknown_length or expected_cut_runs > ctx.state.cut_budget_runs:
            return pods_before
    return len(removal.pods)


def has_background_work(ctx: DecisionContext, pods: Iterable[PodLoad]) -> bool:
    """Return whether the pods report work beyond the service's runs in flight. Its duration is not measured."""
    return sum(pod.runs for pod in pods) >= ctx.amount(SignalName.IN_FLIGHT) + 1


# The budget


def cut_budget_after(ctx: DecisionContext, removed_pods: int) -> float:
    """Return the budget after a decision that removes this many pods. The number is negative for a scale-out."""
    cost_per_pod = cut_runs(ctx)
    earned_per_second = CUT_SHARE * ctx.amount(SignalName.REQUEST_RATE_60)
    income_per_second = max(earned_per_second, _min_income_per_second(ctx, cost_per_pod))

    spent_tokens = _cost_of_removal(ctx, removed_pods, cost_per_pod)
    tokens = ctx.state.cut_budget_runs + income_per_second * ctx.elapsed - spent_tokens
    max_tokens = max(MAX_SAVED_REMOVALS * cost_per_pod, earned_per_second * LONG_TERM_SECONDS)
    return max(min(tokens, max_tokens), 0.0)


def _min_income_per_second(ctx: DecisionContext, cost_per_pod: float) -> float:
    """Return the tokens that the budget gains per second even if few runs complete."""
    if _reports_no_completed_runs(ctx):
        return 0.0  # A gauge alone does not show that runs never end.
    # If some runs end, the long ones are healthy sessions, and only one of them may be cut. If none ends, they hang.
    some_runs_end = bool(ctx.amount(SignalName.REQUEST_RATE_600))
    runs = min(cost_per_pod, 1.0) if some_runs_end else cost_per_pod
    return runs / MAX_DRAIN_SECONDS


def _cost_of_removal(ctx: DecisionContext, removed_pods: int, cost_per_pod: float) -> float:
    """Return the number of runs that removing this many pods is expected to cut."""
    removal = ctx.target.removal
    if removal is None:  # The operator chooses the pods, and removes idle ones first.
        return cost_per_pod * max(removed_pods - idle_pods(ctx), 0)
    leaving = leaving_pods(removal)[: max(removed_pods, 0)]
    return outlasting_share(ctx) * sum(pod.runs for pod in leaving)
